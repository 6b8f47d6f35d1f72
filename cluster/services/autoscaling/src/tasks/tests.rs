use super::ScaleTargets;
use crate::prelude::*;
use breakwater_service_testkit::TestNode;

/// Registers a target with a minimum of 2 and a maximum of 3.
async fn register(node: &TestNode, resource: [&str; 3]) -> ScaleTargets {
    let ctx = crate::start(&node.platform, Box::new(|_, _| None));
    let request = json!({"ServiceNamespace": resource[0], "ResourceId": resource[1], "ScalableDimension": resource[2],
        "MinCapacity": 2, "MaxCapacity": 3});
    node.invoke("application-autoscaling", "RegisterScalableTarget", request).await.unwrap();
    assert!(node.gateway.take_calls().iter().all(|call| call.is_forwarded));
    node.sync(&ctx.records).await.unwrap();
    ScaleTargets(ctx)
}

#[tokio::test]
async fn an_idle_target_is_polled_seldom_and_an_unreadable_one_is_skipped() {
    let node = TestNode::start().await.unwrap();
    let units = json!({"ReadCapacityUnits": 2, "WriteCapacityUnits": 2});
    node.gateway.respond("DescribeTable", Ok(json!({"Table": {"ProvisionedThroughput": units}})));
    node.gateway.respond("UpdateTable", Err(invalid("There is no such index.")));
    node.put(TARGET.key(&node.scope, "broken"), vec![0xff]).await.unwrap();
    let task = register(&node, ["dynamodb", "table/orders", "dynamodb:table:ReadCapacityUnits"]).await;
    let mut polls = Default::default();
    for (seconds, calls) in [(0, 1), (290, 0), (10, 1)] {
        node.clock.advance_ms(seconds * 1_000);
        let status = node.run_once_with(&task, &mut polls).await.unwrap();
        assert_eq!((status.unreadable_records.len(), node.gateway.take_calls().len()), (1, calls));
    }
}

#[tokio::test]
async fn only_replicas_that_scaling_created_are_deleted_and_by_the_linked_role() {
    let node = TestNode::start().await.unwrap();
    let replicas = ["reports", "application-autoscaling-1", "backup", "audit", "export"];
    node.gateway
        .respond("DescribeDBInstances", Ok(json!({"DBInstances": [{"ReadReplicaDBInstanceIdentifiers": replicas}]})));
    node.gateway.respond("CreateDBInstanceReadReplica", Err(AwsError::client("InvalidParameterValue", "")));
    node.gateway.respond("DeleteDBInstance", Err(AwsError::client("DBInstanceNotFound", "")));
    node.gateway.respond("DeleteDBInstance", Ok(json!({})));
    let task = register(&node, ["rds", "cluster:orders", "rds:cluster:ReadReplicaCount"]).await;
    assert!(node.run_once(&task).await.unwrap().failed_records.is_empty());
    let calls = node.gateway.take_calls();
    assert!(
        calls.iter().all(|call| call.principal.arn.contains("/AWSServiceRoleForApplicationAutoScaling_RDSCluster/"))
    );
    let deletions = calls.iter().filter(|call| call.operation == "DeleteDBInstance");
    assert_eq!(
        Vec::from_iter(deletions.map(|call| &call.input["DBInstanceIdentifier"])),
        ["application-autoscaling-1"]
    );
}
