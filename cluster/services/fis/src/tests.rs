//! Experiments on a real control store, with scripted responses of the other services.

use crate::experiment::EXPERIMENT;
use crate::prelude::*;
use crate::tasks::{DeliverLogs, ExpireExperiments, RunExperiments, run};
use crate::{Parts, store};
use breakwater_faults_contract::api::{self, ApiFault};
use breakwater_faults_contract::hosts::NoController;
use breakwater_service_testkit::TestNode;
use breakwater_types::AccountId;
use std::sync::Mutex;

const ALARM: &str = "arn:aws:cloudwatch:us-east-1:111122223333:alarm:errors";

struct Fixture {
    node: TestNode,
    ctx: Arc<Context>,
    alarm: Arc<Mutex<&'static str>>,
}

/// Throttles the table `orders` for a minute, and then waits for another.
fn template() -> Value {
    json!({
        "clientToken": "a",
        "description": "test",
        "roleArn": "arn:aws:iam::111122223333:role/experiments",
        "stopConditions": [{"source": "aws:cloudwatch:alarm", "value": ALARM}],
        "targets": {"orders": {"resourceType": "aws:dynamodb:table", "resourceTags": {"a": "b"}, "selectionMode": "ALL"}},
        "actions": {
            "throttle": {
                "actionId": "aws:breakwater:throttle-tables",
                "parameters": {"duration": "PT1M"},
                "targets": {"Tables": "orders"},
            },
            "wait": {"actionId": "aws:fis:wait", "parameters": {"duration": "PT1M"}, "startAfter": ["throttle"]},
        },
    })
}

impl Fixture {
    async fn new() -> Fixture {
        let (node, alarm) = (TestNode::start().await.unwrap(), Arc::new(Mutex::new("OK")));
        let current = alarm.clone();
        let parts = Parts {
            fault_controller: Arc::new(NoController),
            first_account: AccountId::new("444455556666").unwrap(),
            alarm_state: Box::new(move |_, _, _| Box::pin(std::future::ready(Ok(Some(*current.lock().unwrap()))))),
        };
        node.gateway.respond("ListTables", Ok(json!({"TableNames": ["orders"]})));
        node.gateway.respond("DescribeTable", Ok(json!({"Table": {"TableName": "orders"}})));
        node.gateway.respond("ListTagsOfResource", Ok(json!({"Tags": [{"Key": "a", "Value": "b"}]})));
        Fixture { ctx: crate::start(&node.platform, parts), node, alarm }
    }

    async fn call(&self, operation: &str, request: Value) -> Result<Value, AwsError> {
        self.node.invoke("fis", operation, request).await
    }

    async fn start(&self, template: Value, token: &str) -> Result<String, AwsError> {
        let id = self.call("CreateExperimentTemplate", template).await?["experimentTemplate"]["id"].take();
        let started = self.call("StartExperiment", json!({"clientToken": token, "experimentTemplateId": id})).await?;
        Ok(started["experiment"]["id"].as_str().unwrap().to_owned())
    }

    /// Runs the experiments after this time, and returns the statuses of one and of its actions.
    async fn after(&self, seconds: i64, id: &str) -> String {
        self.node.clock.advance_ms(seconds * 1_000);
        self.node.sync(&self.ctx.accounts).await.unwrap();
        self.node.run_once(&RunExperiments(self.ctx.clone())).await.unwrap();
        let experiment = self.call("GetExperiment", json!({"id": id})).await.unwrap()["experiment"].take();
        let all = [&experiment].into_iter().chain(experiment["actions"].as_object().unwrap().values());
        all.map(|one| one["state"]["status"].as_str().unwrap()).collect::<Vec<_>>().join(" ")
    }

    async fn fault(&self, id: &str) -> Option<ApiFault> {
        self.node.get(&api::key(&format!("{id}-0"))).await.unwrap()
    }
}

#[tokio::test]
async fn actions_run_in_order_and_a_fault_has_its_own_deadline() {
    let fixture = Fixture::new().await;
    let id = fixture.start(template(), "a").await.unwrap();
    assert_eq!(fixture.after(0, &id).await, "running running pending");
    let fault = fixture.fault(&id).await.unwrap();
    assert_eq!(fault.resources, ["arn:aws:dynamodb:us-east-1:111122223333:table/orders"]);
    assert_eq!(fault.account.as_ref(), Some(&fixture.node.scope.account));
    assert_eq!(fault.ends_unix_ms, Some(fixture.ctx.now_ms() + 60_000));
    assert_eq!(fixture.after(59, &id).await, "running running pending");
    assert_eq!(fixture.after(1, &id).await, "running completed running");
    assert_eq!(fixture.fault(&id).await, None);
    assert_eq!(fixture.after(60, &id).await, "completed completed completed");

    fixture.node.clock.advance_ms(121 * 86_400_000);
    fixture.node.run_once(&ExpireExperiments::new(fixture.node.clock.clone())).await.unwrap();
    assert_eq!(fixture.call("GetExperiment", json!({"id": id})).await.unwrap_err().status, 404);
}

#[tokio::test]
async fn a_stop_after_any_step_leaves_no_fault() {
    let fixture = Fixture::new().await;
    for steps in 0..5 {
        let id = fixture.start(template(), &steps.to_string()).await.unwrap();
        let (scope, key) = (&fixture.node.scope, EXPERIMENT.key(&fixture.node.scope, &id));
        for _ in 0..steps {
            run::step(&fixture.ctx, scope, &key, true).await.unwrap();
            fixture.node.clock.advance_ms(60_000);
        }
        fixture.call("StopExperiment", json!({"id": id})).await.unwrap();
        assert!(fixture.after(0, &id).await.starts_with("stopped "), "{steps}");
        assert_eq!(fixture.fault(&id).await, None, "{steps}");
    }
}

#[tokio::test]
async fn an_alarm_stops_a_running_experiment_and_fails_a_new_one() {
    let fixture = Fixture::new().await;
    let id = fixture.start(template(), "a").await.unwrap();
    fixture.after(0, &id).await;
    *fixture.alarm.lock().unwrap() = "ALARM";
    assert_eq!(fixture.after(1, &id).await, "stopped stopped cancelled");
    assert_eq!(fixture.fault(&id).await, None);
    let id = fixture.start(template(), "b").await.unwrap();
    assert_eq!(fixture.after(0, &id).await, "failed cancelled cancelled");
}

#[tokio::test]
async fn the_safety_lever_stops_all_experiments_and_frees_the_quota() {
    let fixture = Fixture::new().await;
    let mut ids = Vec::new();
    for token in ["a", "b", "c", "d", "e"] {
        ids.push(fixture.start(template(), token).await.unwrap());
    }
    assert_eq!(fixture.start(template(), "a").await.unwrap(), ids[0], "a repeated request isn't counted");
    assert_eq!(fixture.start(template(), "f").await.unwrap_err().code, "ServiceQuotaExceededException");
    let set = |status| {
        fixture.call("UpdateSafetyLeverState", json!({"id": "default", "state": {"status": status, "reason": "test"}}))
    };
    assert_eq!(set("engaged").await.unwrap()["safetyLever"]["state"]["status"], "engaging");
    assert_eq!(set("disengaged").await.unwrap_err().code, "ConflictException");
    assert_eq!(fixture.after(0, &ids[0]).await, "stopped cancelled cancelled");
    let id = fixture.start(template(), "f").await.unwrap();
    assert_eq!(fixture.after(0, &id).await, "cancelled cancelled cancelled");
    set("disengaged").await.unwrap();
    let id = fixture.start(template(), "g").await.unwrap();
    assert_eq!(fixture.after(0, &id).await, "running running pending");
}

#[tokio::test]
async fn a_call_that_keeps_failing_ends_the_action_and_is_closed() {
    let fixture = Fixture::new().await;
    let mut request = template();
    request["targets"]["orders"]["resourceType"] = "aws:ec2:instance".into();
    request["actions"]["throttle"] =
        json!({"actionId": "aws:ec2:reboot-instances", "targets": {"Instances": "orders"}});
    let instance = json!({"InstanceId": "i-1", "Tags": [{"Key": "a", "Value": "b"}]});
    fixture.node.gateway.respond("DescribeInstances", Ok(json!({"Reservations": [{"Instances": [instance]}]})));
    fixture.node.gateway.respond("RebootInstances", Err(AwsError::unavailable("test")));
    let id = fixture.start(request, "a").await.unwrap();
    assert_eq!(fixture.after(0, &id).await, "running initiating pending");
    assert_eq!(fixture.after(121, &id).await, "failed failed cancelled");
    let key = [store::receipts(&fixture.node.scope, &id), b"0/begin".to_vec()].concat();
    assert!(fixture.ctx.meta().get(&key, store::deadline()).await.unwrap().is_some());
}

#[tokio::test]
async fn invalid_templates_are_refused() {
    let fixture = Fixture::new().await;
    let hosts = json!({"actionId": "aws:breakwater:kill-hosts", "parameters": {"duration": "PT1M"}, "targets": {"Hosts": "orders"}});
    for (changes, message) in [
        (vec![("/actions/wait/actionId", json!("aws:ecs:stop-task"))], "is not supported"),
        (vec![("/actions/wait/parameters", json!({}))], "Missing value"),
        (vec![("/actions/wait/parameters/duration", json!("PT13H"))], "must be an ISO 8601 duration"),
        (vec![("/actions/wait/startAfter", json!(["wait"]))], "cycle"),
        (vec![("/actions/throttle/targets/Tables", json!("other"))], "no target"),
        (vec![("/targets/orders/resourceType", json!("aws:rds:db"))], "of the type"),
        (vec![("/targets/orders/selectionMode", json!("SOME"))], "selectionMode"),
        (vec![("/roleArn", json!("arn:aws:iam::444455556666:role/experiments"))], "of this account"),
        (
            vec![("/actions/throttle", hosts), ("/targets/orders/resourceType", json!("aws:breakwater:host"))],
            "first account",
        ),
    ] {
        let mut request = template();
        for (path, value) in changes {
            *request.pointer_mut(path).unwrap() = value;
        }
        let error = fixture.call("CreateExperimentTemplate", request).await.unwrap_err();
        assert!(error.code == "ValidationException" && error.message.contains(message), "{message}: {error}");
    }
}

#[tokio::test]
async fn log_records_wait_for_an_outage_that_the_experiment_does_not_wait_for() {
    let fixture = Fixture::new().await;
    let gateway = &fixture.node.gateway;
    gateway.respond("CreateLogStream", Ok(json!({})));
    gateway.respond("PutLogEvents", Err(AwsError::unavailable("no leader")));
    gateway.respond("PutLogEvents", Ok(json!({})));
    let mut template = template();
    let group = json!({"logGroupArn": "arn:aws:logs:us-east-1:111122223333:log-group:a:*"});
    template["logConfiguration"] = json!({"logSchemaVersion": 1, "cloudWatchLogsConfiguration": group});
    let id = fixture.start(template, "a").await.unwrap();
    fixture.after(0, &id).await;
    fixture.after(60, &id).await;
    assert_eq!(fixture.after(60, &id).await, "completed completed completed");

    gateway.take_calls();
    let outbox = fixture.node.platform.mirror(crate::logging::OUTBOX.as_bytes());
    let task =
        breakwater_resources::Outbox::new(&fixture.node.platform, outbox.clone(), DeliverLogs(fixture.ctx.clone()));
    for _ in 0..5 {
        fixture.node.sync(&outbox).await.unwrap();
        // The first pass fails.
        let _ = fixture.node.run_once(&task).await;
    }
    let calls = gateway.take_calls();
    let events = calls[1..].iter().flat_map(|call| call.input["logEvents"].as_array().unwrap());
    let records = Vec::from_iter(events.map(|event| event["message"].as_str().unwrap().parse::<Value>().unwrap()));
    assert_eq!(
        Vec::from_iter(records.iter().map(|record| record["log_type"].as_str().unwrap())).join(" "),
        "experiment-start target-resolution-start target-resolution-end action-start action-end action-start \
         action-end experiment-end"
    );
    assert_eq!(records[2]["details"]["resolved_targets"][0], "arn:aws:dynamodb:us-east-1:111122223333:table/orders");
}
