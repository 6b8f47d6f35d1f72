//! Run Command from the API to the agents' messages. The tests play the agents, and run the leader's passes.

use super::dispatch::DispatchCommands;
use super::expire::ExpireCommands;
use super::notifications::PublishNotifications;
use super::{send, store};
use crate::nodes;
use crate::prelude::*;
use breakwater_commands_contract::nodes::NodeFacts;
use breakwater_commands_contract::orders::{Poll, Report, Status, StepResult, Upload, Work};
use breakwater_commands_contract::{AgentRequest, Envelope, InstanceRef, Response};
use breakwater_compute_contract::instances::{Instance, InstanceState, MetadataOptions, ProfileAssociation};
use breakwater_meta::RangeRequest;
use breakwater_meta::records::to_stored;
use breakwater_service_testkit::TestNode;
use breakwater_types::instance::instance_id;
use breakwater_types::{NodeName, Zone};
use std::time::Duration;
use tokio::time::Instant;

const INSTANCE_ID: &str = "i-00000000000000001";

struct Region {
    node: TestNode,
    ctx: Arc<Context>,
    /// In the order of their ids.
    hosts: Vec<NodeName>,
}

fn poll_request(active: &[&str]) -> AgentRequest {
    AgentRequest::Poll(Poll {
        facts: NodeFacts { accepts_commands: true, ..NodeFacts::default() },
        active: active.iter().map(|id| (*id).to_owned()).collect(),
        cancelling: Vec::new(),
        wants_advisories: false,
        is_first: true,
    })
}

impl Region {
    async fn start(host_count: usize) -> Region {
        let (node, ctx) = crate::testing::start().await;
        let mut hosts: Vec<_> = (0..host_count).map(|n| NodeName::new(format!("sql-node-a{n}")).unwrap()).collect();
        hosts.sort_by_key(|host| instance_id(&node.scope.region, host));
        let region = Region { node, ctx, hosts };
        futures::future::join_all((0..host_count).map(|host| region.poll(host, &[]))).await;
        region
    }

    fn id(&self, host: usize) -> String {
        instance_id(&self.node.scope.region, &self.hosts[host])
    }

    async fn request(&self, host: usize, request: AgentRequest) -> Response {
        nodes::respond(&self.ctx, self.hosts[host].clone(), Envelope { instance: None, request }, store::deadline())
            .await
    }

    async fn poll(&self, host: usize, active: &[&str]) -> Work {
        self.node.sync(&self.ctx.commands.running).await.unwrap();
        postcard::from_bytes(&self.request(host, poll_request(active)).await.unwrap()).unwrap()
    }

    async fn report(&self, host: usize, command_id: &str, sequence: u32, status: Status) {
        let (stdout, stderr) = (format!("report {sequence}"), String::new());
        let step = StepResult { status, exit_code: 0, stdout, stderr, started_unix_ms: 1, ended_unix_ms: None };
        let report = Report { command_id: command_id.to_owned(), sequence, status, steps: vec![step] };
        self.request(host, AgentRequest::Report(report)).await.unwrap();
    }

    async fn call(&self, operation: &str, request: Value) -> Value {
        self.node.invoke("ssm", operation, request).await.unwrap()
    }

    /// Sends a command to all nodes. It may run for 100 seconds.
    async fn send(&self, mut request: Value) -> String {
        request["DocumentName"] = json!("AWS-RunShellScript");
        request["Parameters"] = json!({"commands": ["true"], "executionTimeout": ["100"]});
        request["Targets"] = json!([{"Key": "InstanceIds", "Values": ["*"]}]);
        self.call("SendCommand", request).await["Command"]["CommandId"].as_str().unwrap().to_owned()
    }

    /// Runs the leader's passes until they write nothing more.
    async fn dispatch(&self) {
        let mut previous = None;
        loop {
            self.node.sync(&self.ctx.commands.running).await.unwrap();
            self.node.sync(&self.ctx.nodes.mirror).await.unwrap();
            let revision = Some(self.ctx.commands.running.revision());
            if std::mem::replace(&mut previous, revision) == revision {
                return;
            }
            let status = self.node.run_once(&DispatchCommands(self.ctx.clone())).await.unwrap();
            assert!(status.failed_records.is_empty(), "{:?}", status.failed_records);
        }
    }

    /// The details of the command's status, and of its invocations'.
    async fn states(&self, id: &str) -> (&'static str, Vec<&'static str>) {
        let progress = super::progress(&self.ctx, &self.node.scope, id).await.unwrap().unwrap();
        (progress.details, progress.invocations.iter().map(|invocation| invocation.details).collect())
    }

    async fn count_keys(&self, prefix: &str) -> usize {
        let range = RangeRequest::prefix(prefix.as_bytes(), 10_000);
        self.ctx.meta.range(range, store::deadline()).await.unwrap().entries.len()
    }

    async fn store_instance(&self, state: InstanceState, generation: u64, has_profile: bool) {
        let (account, text) = (self.node.scope.account.clone(), String::new);
        let key = breakwater_compute_contract::key("instance", &account, INSTANCE_ID);
        let profile = ProfileAssociation { association_id: text(), name: text(), arn: text(), profile_id: text() };
        let instance = Instance {
            id: INSTANCE_ID.to_owned(),
            account,
            reservation_id: text(),
            launch_index: 0,
            host: NodeName::new("compute-node-a1").unwrap(),
            zone: Zone::new("az-a").unwrap(),
            image_id: text(),
            instance_type: text(),
            vcpus: 1,
            memory_mib: 512,
            state,
            generation,
            is_forced: false,
            reason: None,
            interface_id: text(),
            root_device: text(),
            user_data: Vec::new(),
            key: None,
            profile: has_profile.then_some(profile),
            metadata: MetadataOptions { is_enabled: true, requires_token: true, hop_limit: 1, shows_tags: false },
            launched_unix_ms: 0,
            state_changed_unix_ms: 0,
        };
        self.node.put(key, to_stored(&instance).unwrap()).await.unwrap();
        self.node.sync(&self.ctx.ec2.mirror).await.unwrap();
    }

    /// None if the instance isn't served. The short deadline keeps the poll from being held.
    async fn poll_instance(&self, host: &str) -> Option<Work> {
        self.node.sync(&self.ctx.commands.running).await.unwrap();
        let instance = Some(InstanceRef { account: self.node.scope.account.clone(), id: INSTANCE_ID.to_owned() });
        let (envelope, host) = (Envelope { instance, request: poll_request(&[]) }, NodeName::new(host).unwrap());
        let response = nodes::respond(&self.ctx, host, envelope, Instant::now() + Duration::from_secs(1)).await;
        response.ok().map(|bytes| postcard::from_bytes(&bytes).unwrap())
    }

    async fn ping_status(&self) -> Value {
        self.node.sync(&self.ctx.nodes.mirror).await.unwrap();
        self.call("DescribeInstanceInformation", json!({})).await["InstanceInformationList"][0]["PingStatus"].clone()
    }
}

#[tokio::test]
async fn a_command_is_sent_until_it_is_acknowledged_and_reports_never_go_back() {
    let region = Region::start(1).await;
    let id = region.send(json!({})).await;
    for _ in 0..2 {
        assert_eq!(region.poll(0, &[]).await.orders[0].command_id, id);
    }
    assert_eq!(region.states(&id).await, ("Pending", vec!["Pending"]));
    assert!(region.poll(0, &[&id]).await.orders.is_empty());
    assert_eq!(region.states(&id).await, ("InProgress", vec!["InProgress"]));
    assert!(region.poll(0, &[]).await.orders.is_empty());

    let request = json!({"CommandId": id, "InstanceId": region.id(0)});
    for (sequence, status, shown) in
        [(2, Status::InProgress, 2), (1, Status::InProgress, 2), (3, Status::Success, 3), (4, Status::Failed, 3)]
    {
        region.report(0, &id, sequence, status).await;
        let invocation = region.call("GetCommandInvocation", request.clone()).await;
        assert_eq!(invocation["StandardOutputContent"], format!("report {shown}"));
    }
    assert_eq!(region.states(&id).await, ("Success", vec!["Success"]));
    region.dispatch().await;
    assert_eq!(region.states(&id).await, ("Success", vec!["Success"]));
    assert_eq!(region.count_keys("ssm/running/").await, 0);
    // A journal from a snapshot may still list it.
    assert_eq!(region.poll(0, &[&id]).await.cancel, [id]);
}

#[tokio::test]
async fn one_error_more_than_the_limit_terminates_what_waits() {
    let region = Region::start(5).await;
    let id = region.send(json!({"MaxConcurrency": "2", "MaxErrors": "1"})).await;
    region.dispatch().await;
    assert!(region.poll(2, &[]).await.orders.is_empty());
    region.report(0, &id, 1, Status::Failed).await;
    region.dispatch().await;
    assert_eq!((region.poll(2, &[]).await.orders.len(), region.poll(3, &[]).await.orders.len()), (1, 0));
    region.report(2, &id, 1, Status::TimedOut).await;
    region.dispatch().await;
    let expected = vec!["Failed", "Pending", "ExecutionTimedOut", "Terminated", "Terminated"];
    assert_eq!(region.states(&id).await, ("InProgress", expected));
    region.report(1, &id, 1, Status::Success).await;
    region.dispatch().await;
    let command = &region.call("ListCommands", json!({})).await["Commands"][0];
    assert_eq!(
        [&command["Status"], &command["CompletedCount"], &command["ErrorCount"]],
        [&json!("Failed"), &json!(5), &json!(2)]
    );
}

#[tokio::test]
async fn a_command_times_out_undelivered_or_without_a_final_report() {
    let region = Region::start(2).await;
    let id = region.send(json!({"TimeoutSeconds": 30})).await;
    region.poll(0, &[&id]).await;
    region.node.clock.advance_ms(10_000);
    region.dispatch().await;
    assert_eq!(region.states(&id).await.1, ["InProgress", "Delayed"]);
    region.node.clock.advance_ms(20_000);
    assert!(region.poll(1, &[]).await.orders.is_empty());
    region.node.clock.advance_ms(5_000);
    region.dispatch().await;
    assert_eq!(region.states(&id).await.1, ["InProgress", "DeliveryTimedOut"]);
    region.node.clock.advance_ms(100_000);
    region.dispatch().await;
    assert_eq!(region.states(&id).await, ("DeliveryTimedOut", vec!["DeliveryTimedOut"; 2]));
    assert_eq!(region.poll(0, &[&id]).await.cancel, [id]);
}

#[tokio::test]
async fn a_script_that_started_late_keeps_running_when_the_command_expires() {
    let region = Region::start(2).await;
    let id = region.send(json!({"TimeoutSeconds": 30, "MaxConcurrency": "1"})).await;
    region.poll(0, &[&id]).await;
    region.node.clock.advance_ms(100_000);
    region.report(0, &id, 1, Status::Success).await;
    region.dispatch().await;
    region.poll(1, &[&id]).await;
    region.node.clock.advance_ms(90_000);
    region.dispatch().await;
    assert_eq!(region.states(&id).await.1, ["Success", "InProgress"]);
}

#[tokio::test]
async fn cancelling_one_node_frees_its_place_and_cancelling_all_ends_the_command() {
    let region = Region::start(4).await;
    let id = region.send(json!({"MaxConcurrency": "1"})).await;
    region.call("CancelCommand", json!({"CommandId": id, "InstanceIds": [region.id(0), region.id(1)]})).await;
    region.dispatch().await;
    assert_eq!(region.poll(2, &[]).await.orders.len(), 1);
    region.poll(2, &[&id]).await;
    region.call("CancelCommand", json!({"CommandId": id})).await;
    region.dispatch().await;
    assert_eq!(region.states(&id).await, ("Cancelling", vec!["Cancelled", "Cancelled", "Cancelling", "Cancelled"]));
    assert_eq!(region.poll(2, &[&id]).await.cancel, [id.as_str()]);
    region.report(2, &id, 1, Status::Cancelled).await;
    region.dispatch().await;
    assert_eq!(region.states(&id).await, ("Cancelled", vec!["Cancelled"; 4]));
}

#[tokio::test]
async fn the_largest_command_fits_into_transactions_and_a_larger_one_is_refused() {
    let mut region = Region::start(send::TARGETS_MAX).await;
    let role = "arn:aws:iam::111122223333:role/notify";
    let config = json!({"NotificationArn": "arn:aws:sns:us-east-1:111122223333:a", "NotificationType": "Invocation"});
    for concurrency in ["100%", "50%"] {
        let request = json!({"MaxConcurrency": concurrency, "ServiceRoleArn": role, "NotificationConfig": config});
        let id = region.send(request).await;
        region.call("CancelCommand", json!({"CommandId": id})).await;
        region.dispatch().await;
        assert_eq!(region.states(&id).await, ("Cancelled", vec!["Cancelled"; send::TARGETS_MAX]));
    }
    assert_eq!(region.count_keys("ssm/running/").await, 2 * send::TARGETS_MAX);
    region.hosts.push(NodeName::new("one-more").unwrap());
    region.poll(send::TARGETS_MAX, &[]).await;
    let id = region.send(json!({})).await;
    assert_eq!(region.states(&id).await, ("RateExceeded", vec![]));
}

#[tokio::test]
async fn a_notification_is_retried_until_it_is_published() {
    let region = Region::start(1).await;
    let config = json!({"NotificationArn": "arn:aws:sns:us-east-1:111122223333:a", "NotificationEvents": ["Failed"]});
    let id =
        region.send(json!({"ServiceRoleArn": "arn:aws:iam::111122223333:role/a", "NotificationConfig": config})).await;
    region.report(0, &id, 1, Status::Failed).await;
    region.dispatch().await;
    region.node.gateway.respond("Publish", Err(AwsError::unavailable("down")));
    region.node.gateway.respond("Publish", Ok(json!({})));
    for _ in 0..3 {
        region.node.run_once(&PublishNotifications::task(&region.ctx)).await.unwrap();
    }
    let calls = region.node.gateway.take_calls();
    let message: Value = serde_json::from_str(calls[1].input["Message"].as_str().unwrap()).unwrap();
    assert_eq!((calls.len(), &message["status"], &message["commandId"]), (2, &json!("Failed"), &json!(id)));
}

#[tokio::test]
async fn a_node_uploads_output_only_while_it_runs_the_command() {
    let region = Region::start(2).await;
    let id = region.send(json!({"MaxConcurrency": "1", "OutputS3BucketName": "logs", "OutputS3KeyPrefix": "a/"})).await;
    region.node.gateway.respond("PutObject", Ok(json!({})));
    let upload =
        |step| AgentRequest::Upload(Upload { command_id: id.clone(), step, is_stderr: false, bytes: "a".into() });
    assert!(!region.request(1, upload(0)).await.unwrap_err().is_retryable);
    assert!(!region.request(0, upload(1)).await.unwrap_err().is_retryable);
    region.request(0, upload(0)).await.unwrap();
    let calls = region.node.gateway.take_calls();
    let key = format!("a/{id}/{}/awsrunShellScript/0.awsrunShellScript/stdout", region.id(0));
    assert_eq!((calls.len(), &calls[0].input["Key"]), (1, &json!(key)));
    assert!(calls[0].principal.arn.ends_with(":user/test"));
}

#[tokio::test]
async fn output_is_logged_once_the_result_of_s3_is_final() {
    let region = Region::start(1).await;
    let logs = json!({"CloudWatchOutputEnabled": true});
    let id = region.send(json!({"OutputS3BucketName": "logs", "CloudWatchOutputConfig": logs})).await;
    let gateway = &region.node.gateway;
    gateway.respond("PutObject", Err(AwsError::unavailable("no leader")));
    gateway.respond("PutObject", Err(AwsError::access_denied("Denied.")));
    gateway.respond("PutLogEvents", Err(AwsError::client("ThrottlingException", "The quota is reached.")));
    let upload =
        || AgentRequest::Upload(Upload { command_id: id.clone(), step: 0, is_stderr: true, bytes: "a".into() });
    assert!(region.request(0, upload()).await.unwrap_err().is_retryable);
    assert!(!region.request(0, upload()).await.unwrap_err().is_retryable);
    let calls = gateway.take_calls();
    assert_eq!(Vec::from_iter(calls.iter().map(|call| call.operation)), ["PutObject", "PutObject", "PutLogEvents"]);
    assert_eq!(calls[2].input["logStreamName"], format!("{id}/{}/aws-runShellScript/stderr", region.id(0)));
}

#[tokio::test]
async fn an_instance_is_served_on_its_host_while_it_runs_with_a_role() {
    let region = Region::start(0).await;
    region.store_instance(InstanceState::Running, 1, false).await;
    assert!(region.poll_instance("compute-node-a1").await.is_none());
    region.store_instance(InstanceState::Running, 1, true).await;
    assert!(region.poll_instance("compute-node-b1").await.is_none());
    assert!(region.poll_instance("compute-node-a1").await.is_some());
    assert_eq!(region.ping_status().await, "Online");
    region.node.clock.advance_ms(60_000);
    assert_eq!(region.ping_status().await, "ConnectionLost");

    let id = region.send(json!({})).await;
    region.node.set_policy(&json!({"Effect": "Allow", "Action": "ssm:*", "Resource": "*"})).unwrap();
    assert!(region.poll_instance("compute-node-a1").await.unwrap().orders.is_empty());
    region.node.set_policy(&json!({"Effect": "Allow", "Action": ["ssm:*", "ec2messages:*"], "Resource": "*"})).unwrap();
    assert_eq!(region.poll_instance("compute-node-a1").await.unwrap().orders.len(), 1);

    region.store_instance(InstanceState::Stopped, 2, true).await;
    assert!(region.poll_instance("compute-node-a1").await.is_none());
    assert_eq!(region.ping_status().await, Value::Null);
    region.store_instance(InstanceState::Running, 3, true).await;
    assert_eq!(region.ping_status().await, "ConnectionLost");

    region.store_instance(InstanceState::Terminated, 4, true).await;
    region.node.run_once(&nodes::RemoveNodes(region.ctx.clone())).await.unwrap();
    region.dispatch().await;
    assert_eq!(region.states(&id).await, ("Failed", vec!["Undeliverable"]));
}

#[tokio::test]
async fn commands_expire_after_thirty_days() {
    let region = Region::start(1).await;
    let mut ids = Vec::new();
    for _ in 0..2 {
        let id = region.send(json!({})).await;
        region.report(0, &id, 1, Status::Success).await;
        region.dispatch().await;
        region.node.clock.advance_ms(16 * 86_400_000);
        ids.push(id);
    }
    region.node.run_once(&ExpireCommands(region.ctx.clone())).await.unwrap();
    let commands = &region.call("ListCommands", json!({})).await["Commands"];
    assert_eq!((&commands[0]["CommandId"], commands.get(1)), (&json!(ids[1]), None));
    assert_eq!((region.count_keys("ssm/command").await, region.count_keys("ssm/invocation").await), (1, 2));
}

#[tokio::test]
async fn a_host_that_accepts_no_commands_names_the_flag() {
    let region = Region::start(1).await;
    let AgentRequest::Poll(poll) = poll_request(&[]) else { unreachable!() };
    region.request(0, AgentRequest::Poll(Poll { facts: NodeFacts::default(), ..poll })).await.unwrap();
    let id = region.send(json!({})).await;
    let invocation = &region.call("ListCommandInvocations", json!({"CommandId": id})).await["CommandInvocations"][0];
    assert_eq!(invocation["StatusDetails"], "Undeliverable");
    assert!(invocation["TraceOutput"].as_str().unwrap().contains("--host-commands"));
    let request = json!({"DocumentName": "AWS-RunShellScript", "InstanceIds": [region.id(0)]});
    let error = region.node.invoke("ssm", "SendCommand", request).await.unwrap_err();
    assert!(error.code == "InvalidInstanceId" && error.message.contains("--host-commands"), "{error}");
}
