//! Associations on a manual clock. The runbooks that they start are scripted.

use super::reconcile::{RunAssociations, Waiting};
use super::state::{State, state_key};
use crate::prelude::*;
use breakwater_commands_contract::nodes::{self, ManagedNode, NodeFacts};
use breakwater_meta::records::to_stored;
use breakwater_service_testkit::TestNode;

struct Lab {
    node: TestNode,
    ctx: Arc<Context>,
    task: RunAssociations,
    waiting: Waiting,
    id: Value,
}

impl Lab {
    /// The clock starts at midnight. Each start of a runbook fails, so that executions end at once.
    async fn start(request: Value) -> Lab {
        let (node, ctx) = crate::testing::start().await;
        node.gateway.respond("StartAutomationExecution", Err(AwsError::access_denied("no")));
        let mut response = node.invoke("ssm", "CreateAssociation", request).await.unwrap();
        let id = response["AssociationDescription"]["AssociationId"].take();
        Lab { task: RunAssociations::new(&ctx), waiting: Waiting::default(), node, ctx, id }
    }

    async fn add_host(&self, id: &str, accepts_commands: bool) {
        let (account, facts) =
            (self.node.scope.account.clone(), NodeFacts { accepts_commands, ..NodeFacts::default() });
        let node =
            ManagedNode { account, id: id.into(), host: "sql-node-a1".parse().ok(), facts, registered_unix_ms: 0 };
        self.node.put(nodes::key(&node.account, id), to_stored(&node).unwrap()).await.unwrap();
    }

    /// Returns the instances on which the passes have started the runbook.
    async fn advance(&mut self, minutes: i64) -> Vec<Value> {
        self.node.clock.advance_ms(minutes * 60_000);
        for _ in 0..2 {
            for mirror in [&self.task.mirror, &self.ctx.nodes.mirror, &self.ctx.ec2.mirror] {
                self.node.sync(mirror).await.unwrap();
            }
            assert_eq!(self.node.run_once_with(&self.task, &mut self.waiting).await.unwrap().failed_records, [].into());
        }
        self.node.gateway.take_calls().iter().map(|call| call.input["Parameters"]["InstanceId"][0].clone()).collect()
    }

    async fn call(&self, operation: &str) -> Value {
        self.node.invoke("ssm", operation, json!({"AssociationId": self.id})).await.unwrap()
    }

    async fn counts(&self) -> Value {
        self.call("DescribeAssociation").await["AssociationDescription"]["Overview"]["AssociationStatusAggregatedCount"]
            .take()
    }
}

fn runbook_on_all(schedule: &str) -> Value {
    json!({
        "Name": "AWS-StopEC2Instance", "AutomationTargetParameterName": "InstanceId", "ScheduleExpression": schedule,
        "Targets": [{"Key": "InstanceIds", "Values": ["*"]}],
    })
}

#[tokio::test]
async fn an_association_runs_at_creation_on_new_nodes_and_on_its_schedule() {
    let mut lab = Lab::start(runbook_on_all("rate(30 minutes)")).await;
    lab.add_host("i-1", true).await;
    lab.add_host("i-2", false).await;
    assert_eq!(lab.advance(0).await, ["i-1"]);
    lab.add_host("i-3", true).await;
    assert_eq!(lab.advance(10).await, ["i-3"]);
    assert!(lab.advance(19).await.is_empty());
    assert_eq!(lab.advance(1).await, ["i-1", "i-3"]);
    // Several missed occurrences make one run.
    assert_eq!(lab.advance(300).await, ["i-1", "i-3"]);
    assert_eq!(lab.call("DescribeAssociationExecutions").await["AssociationExecutions"].as_array().unwrap().len(), 4);

    lab.call("DeleteAssociation").await;
    assert!(lab.advance(30).await.is_empty());
    assert_eq!(lab.node.get::<State>(&state_key(&lab.node.scope, lab.id.as_str().unwrap())).await.unwrap(), None);
}

#[tokio::test]
async fn an_association_may_run_only_on_its_schedule_and_stops_after_max_errors() {
    let mut request = runbook_on_all("cron(0 2 * * ? *)");
    (request["ApplyOnlyAtCronInterval"], request["MaxErrors"]) = (true.into(), "0".into());
    let mut lab = Lab::start(request).await;
    lab.add_host("i-1", true).await;
    assert!(lab.advance(60).await.is_empty());
    lab.add_host("i-2", true).await;
    assert!(lab.advance(59).await.is_empty());
    assert_eq!(lab.advance(1).await, ["i-1"]);
    assert_eq!(lab.counts().await, json!({"Failed": 1, "Skipped": 1}));
}

#[tokio::test]
async fn a_command_waits_for_an_offline_node_without_writes() {
    let targets = json!([{"Key": "InstanceIds", "Values": ["*"]}]);
    let request = json!({"Name": "AWS-RunShellScript", "Parameters": {"commands": ["true"]}, "Targets": targets});
    let mut lab = Lab::start(request).await;
    lab.add_host("i-1", true).await;
    assert!(lab.advance(0).await.is_empty());
    let revision = lab.task.mirror.revision();
    assert!(lab.advance(600).await.is_empty());
    assert_eq!((lab.task.mirror.revision(), lab.counts().await), (revision, json!({"Pending": 1})));
}
