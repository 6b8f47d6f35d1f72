//! Runs operations and tasks in one process, with scripted responses of other services.

use crate::SERVICE;
use crate::dynamic_references::{ParameterResponse, SecretResponse};
use crate::prelude::*;
use crate::record::{deleted_key, stack_key};
use crate::tasks::{ExecuteStacks, ExpireDeletedStacks};
use breakwater_meta::records::to_stored;
use breakwater_resources::TaskStatus;
use breakwater_service_testkit::{TestNode, assert_response_members};

const TEMPLATE: &str = "Resources: {A: {Type: AWS::CDK::Metadata}}";

struct Fixture {
    node: TestNode,
    ctx: Arc<Context>,
}

impl Fixture {
    async fn start() -> Fixture {
        let node = TestNode::start().await.unwrap();
        let ctx = Arc::new(Context::new(&node.platform, "http://127.0.0.1:4566".to_owned()));
        node.platform.mount(&SERVICE, &ctx);
        Fixture { node, ctx }
    }

    async fn invoke(&self, operation: &str, request: Value) -> Value {
        self.node.invoke("cloudformation", operation, request).await.unwrap()
    }

    async fn execute(&self) -> TaskStatus {
        self.node.sync(&self.ctx.mirror).await.unwrap();
        self.node.run_once(&ExecuteStacks(self.ctx.clone())).await.unwrap()
    }

    async fn stack(&self, name: &str) -> Stack {
        self.node.get(&stack_key(&self.node.scope, name)).await.unwrap().unwrap()
    }
}

#[tokio::test]
async fn tasks_skip_unreadable_stacks() {
    let fixture = Fixture::start().await;
    let (node, scope) = (&fixture.node, &fixture.node.scope);
    for key in [stack_key(scope, "a"), deleted_key(scope, "0")] {
        node.put(key, vec![0xFF]).await.unwrap();
    }
    fixture.invoke("CreateStack", json!({"StackName": "b", "TemplateBody": TEMPLATE})).await;
    assert_eq!(fixture.execute().await.unreadable_records.len(), 1);
    let stack = fixture.stack("b").await;
    assert_eq!(stack.status, "CREATE_COMPLETE");

    fixture.invoke("DeleteStack", json!({"StackName": "b"})).await;
    fixture.execute().await;
    for (days, is_retained) in [(89, true), (2, false)] {
        node.clock.advance_ms(days * 86_400_000);
        let status = node.run_once(&ExpireDeletedStacks(fixture.ctx.clone())).await.unwrap();
        let deleted = node.get::<Stack>(&deleted_key(scope, &stack.id)).await.unwrap();
        assert_eq!((status.unreadable_records.len(), deleted.is_some()), (1, is_retained));
    }
}

#[tokio::test]
async fn a_creation_that_times_out_is_rolled_back() {
    let fixture = Fixture::start().await;
    for (name, minutes) in [("short", 1), ("long", 3)] {
        let request = json!({"StackName": name, "TemplateBody": TEMPLATE, "TimeoutInMinutes": minutes});
        fixture.invoke("CreateStack", request).await;
    }
    fixture.node.clock.advance_ms(120_000);
    fixture.execute().await;
    assert_eq!(fixture.stack("short").await.status, "ROLLBACK_COMPLETE");
    assert_eq!(fixture.stack("long").await.status, "CREATE_COMPLETE");
}

#[tokio::test]
async fn a_stack_of_format_7_keeps_its_zone_names() {
    let fixture = Fixture::start().await;
    fixture.invoke("CreateStack", json!({"StackName": "old", "TemplateBody": TEMPLATE})).await;
    fixture.execute().await;
    let stack = fixture.stack("old").await;
    assert!(stack.has_aws_zone_names);
    // The fields of format 8 follow `change_set`, and begin with the flag.
    let mut stored = to_stored(&stack).unwrap();
    let without_flag = to_stored(&Stack { has_aws_zone_names: false, ..stack.clone() }).unwrap();
    stored.truncate(stored.iter().zip(&without_flag).take_while(|(one, other)| one == other).count());
    fixture.node.put(stack.key(), stored).await.unwrap();

    let tags = json!([{"Key": "stage", "Value": "live"}]);
    fixture.invoke("UpdateStack", json!({"StackName": "old", "UsePreviousTemplate": true, "Tags": tags})).await;
    fixture.execute().await;
    let stack = fixture.stack("old").await;
    assert_eq!((stack.status.as_str(), stack.has_aws_zone_names), ("UPDATE_COMPLETE", false));
}

#[test]
fn responses_of_other_services_have_the_members_that_are_read() {
    assert_response_members::<ParameterResponse>("ssm", "GetParameter");
    assert_response_members::<SecretResponse>("secretsmanager", "GetSecretValue");
}
