//! Tests of handlers in the process, on EC2's real records.

use breakwater_compute_contract::Failure;
use breakwater_compute_contract::credentials::{CredentialsRequest, RoleCredentials};
use breakwater_compute_contract::instances::Instance;
use breakwater_ec2::{Parts, Roles, Settings};
use breakwater_kms_contract::{Keys, KmsNodes, record};
use breakwater_meta::records::{NodeRecord, node_key, to_stored};
use breakwater_service_testkit::TestNode;
use breakwater_types::NodeKind;
use futures::future::BoxFuture;
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::time::Instant;

const SERVICE: &str = "elasticloadbalancing";

struct NoRoles;

impl Roles for NoRoles {
    fn credentials<'a>(
        &'a self,
        _: &'a Instance,
        _: &'a CredentialsRequest,
        _: Instant,
    ) -> BoxFuture<'a, Result<Option<RoleCredentials>, Failure>> {
        Box::pin(async { Ok(None) })
    }
}

/// A region with one zone, and a target group of addresses in a VPC whose only subnet is 10.0.1.0/24.
struct Fixture {
    node: TestNode,
    group_arn: Value,
}

impl Fixture {
    async fn start() -> Fixture {
        let node = TestNode::start().await.unwrap();
        let platform = &node.platform;
        let host = NodeRecord {
            name: "compute-a".parse().unwrap(),
            kind: NodeKind::Compute,
            zone: "az-a".parse().ok(),
            rpc: ([127, 0, 0, 1], 0).into(),
            raft_id: 0,
            is_draining: false,
        };
        node.put(node_key(&host.name), to_stored(&host).unwrap()).await.unwrap();
        node.sync(&platform.nodes).await.unwrap();
        let nodes = KmsNodes::new(platform.transport.clone(), platform.nodes.clone(), None);
        let mirror = platform.mirror(record::PREFIX);
        let keys = Keys::new(mirror, nodes, platform.meta.clone(), platform.region.clone(), platform.clock.clone());
        let iam = platform.mirror(b"iam/");
        let parts = Parts { keys: Arc::new(keys), iam, roles: Arc::new(NoRoles), metric_replicas: Vec::new() };
        let settings = Settings { public_addresses: [127, 1, 0, 0].into(), allows_unknown_images: false };
        let (ec2, _) = breakwater_ec2::start(platform, settings, parts);
        crate::start(platform, ec2, Vec::new());

        let vpc = node.invoke("ec2", "CreateVpc", json!({"CidrBlock": "10.0.0.0/16"})).await.unwrap();
        let vpc_id = &vpc["Vpc"]["VpcId"];
        node.invoke("ec2", "CreateSubnet", json!({"VpcId": vpc_id, "CidrBlock": "10.0.1.0/24"})).await.unwrap();
        let group = json!({"Name": "web", "Protocol": "HTTP", "Port": 80, "VpcId": vpc_id, "TargetType": "ip"});
        let mut created = node.invoke(SERVICE, "CreateTargetGroup", group).await.unwrap();
        Fixture { node, group_arn: created["TargetGroups"][0]["TargetGroupArn"].take() }
    }

    /// Returns `OK`, or the error's code.
    async fn change_targets(&self, operation: &str, addresses: &[&str]) -> String {
        let targets = Value::from_iter(addresses.iter().map(|address| json!({"Id": address})));
        let request = json!({"TargetGroupArn": self.group_arn, "Targets": targets});
        self.node.invoke(SERVICE, operation, request).await.map_or_else(|e| e.code.into_owned(), |_| "OK".to_owned())
    }

    async fn targets(&self) -> Value {
        let request = json!({"TargetGroupArn": self.group_arn});
        let health = self.node.invoke(SERVICE, "DescribeTargetHealth", request).await.unwrap();
        health["TargetHealthDescriptions"].as_array().unwrap().iter().map(|one| one["Target"]["Id"].clone()).collect()
    }
}

#[tokio::test]
async fn one_invalid_target_fails_the_whole_registration() {
    let fixture = Fixture::start().await;
    for (address, code) in [
        ("10.0.2.10", "InvalidTarget"),
        ("10.0.1.1", "InvalidTarget"),
        ("10.0.1.255", "InvalidTarget"),
        ("web", "ValidationError"),
    ] {
        assert_eq!(fixture.change_targets("RegisterTargets", &["10.0.1.10", address]).await, code, "{address}");
    }
    assert_eq!(fixture.targets().await, json!([]));
}

#[tokio::test]
async fn registration_is_repeatable_and_a_target_of_an_unused_group_does_not_drain() {
    let fixture = Fixture::start().await;
    let both = ["10.0.1.10", "10.0.1.11"];
    for _ in 0..2 {
        assert_eq!(fixture.change_targets("RegisterTargets", &both).await, "OK");
        assert_eq!(fixture.targets().await, json!(both));
    }
    assert_eq!(fixture.change_targets("DeregisterTargets", &both[..1]).await, "OK");
    assert_eq!(fixture.targets().await, json!(both[1..]));
}
