//! Tests of EC2's handlers in the process.

use crate::context::{Context, Parts, Roles, Settings};
use crate::instances::InstanceDetails;
use crate::store::DECODED_RECORDS;
use breakwater_compute_contract::Failure;
use breakwater_compute_contract::credentials::{CredentialsRequest, RoleCredentials};
use breakwater_compute_contract::instances::{HOSTS, HostReport, Instance, InstanceState, MetadataOptions};
use breakwater_compute_contract::volumes::{Attachment, AttachmentState, Volume, VolumeSource, VolumeState};
use breakwater_kms_contract::{Keys, KmsNodes, record};
use breakwater_meta::records::{NodeRecord, node_key, to_stored};
use breakwater_meta::{Op, Txn};
use breakwater_resources::Blob;
use breakwater_service_testkit::TestNode;
use breakwater_types::NodeKind;
use futures::future::BoxFuture;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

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

pub struct Fixture {
    pub node: TestNode,
    pub ctx: Arc<Context>,
}

impl Fixture {
    pub async fn start() -> Fixture {
        let node = TestNode::start().await.unwrap();
        let platform = &node.platform;
        let nodes = KmsNodes::new(platform.transport.clone(), platform.nodes.clone(), None);
        let mirror = platform.mirror(record::PREFIX);
        let keys = Keys::new(mirror, nodes, platform.meta.clone(), platform.region.clone(), platform.clock.clone());
        let iam = platform.mirror(b"iam/");
        let parts = Parts { keys: Arc::new(keys), iam, roles: Arc::new(NoRoles), metric_replicas: Vec::new() };
        let settings = Settings { public_addresses: [127, 1, 0, 0].into(), allows_unknown_images: false };
        let (ctx, _) = crate::start(platform, settings, parts);
        Fixture { node, ctx }
    }

    pub async fn call(&self, operation: &str, request: Value) -> Value {
        self.node.invoke("ec2", operation, request).await.unwrap()
    }

    /// Lists everything in pages of five. Returns the items, and the number of records that were read for them.
    async fn list(&self, operation: &str, member: &str, mut request: Value) -> (Vec<Value>, usize) {
        let before = DECODED_RECORDS.get();
        let mut items = Vec::new();
        request["MaxResults"] = 5.into();
        loop {
            let page = self.call(operation, request.clone()).await;
            items.extend(page[member].as_array().unwrap().iter().cloned());
            if page["NextToken"].is_null() {
                return (items, DECODED_RECORDS.get() - before);
            }
            request["NextToken"] = page["NextToken"].clone();
        }
    }

    /// Registers the host of the stored instances.
    async fn add_host(&self, memory_mib: u64) {
        let platform = &self.node.platform;
        let node = NodeRecord {
            name: "compute-a".parse().unwrap(),
            kind: NodeKind::Compute,
            zone: "az-a".parse().ok(),
            rpc: ([127, 0, 0, 1], 1).into(),
            raft_id: 1,
            is_draining: false,
        };
        let report = HostReport { memory_mib, vcpus: 16, problem: None };
        let success = vec![
            Op::put(node_key(&node.name), to_stored(&node).unwrap()),
            Op::put([HOSTS, b"compute-a"].concat(), to_stored(&report).unwrap()),
        ];
        let deadline = Instant::now() + Duration::from_secs(60);
        let revision = platform.meta.txn(Txn { success, ..Txn::default() }, deadline).await.unwrap().revision;
        for mirror in [&platform.nodes, &self.ctx.view.mirror] {
            assert!(mirror.wait_for(revision, deadline).await);
        }
    }

    /// Stores stopped instances, in reservations of three. Their ids are in the reverse order of their reservations.
    async fn store_instances(&self, count: u32) {
        let account = &self.node.scope.account;
        let stored = self.ctx.transact(account, Instant::now() + Duration::from_secs(60), |store| {
            for number in 0..count {
                let id = format!("i-{:017x}", count - number);
                store.put(&InstanceDetails {
                    id: id.clone(),
                    account: account.clone(),
                    client_token: String::new(),
                    is_termination_disabled: false,
                    is_stop_disabled: false,
                    terminates_on_shutdown: false,
                    is_monitored: number % 10 == 0,
                    is_ebs_optimized: false,
                    cpu_credits: None,
                    auto_recovery: None,
                    has_run: true,
                    profile_associated_unix_ms: 0,
                })?;
                store.put(&Instance {
                    id,
                    account: account.clone(),
                    reservation_id: format!("r-{:017x}", number / 3),
                    launch_index: number % 3,
                    host: "compute-a".parse().unwrap(),
                    zone: "az-a".parse().unwrap(),
                    image_id: "ami-0123456789abcdef0".to_owned(),
                    instance_type: "t3.micro".to_owned(),
                    vcpus: 2,
                    memory_mib: 1_024,
                    state: InstanceState::Stopped,
                    generation: 1,
                    is_forced: false,
                    reason: None,
                    interface_id: "eni-0123456789abcdef0".to_owned(),
                    root_device: "/dev/xvda".to_owned(),
                    user_data: Vec::new(),
                    key: None,
                    profile: None,
                    metadata: MetadataOptions {
                        is_enabled: true,
                        requires_token: true,
                        hop_limit: 1,
                        shows_tags: false,
                    },
                    launched_unix_ms: 0,
                    state_changed_unix_ms: 0,
                })?;
            }
            Ok(())
        });
        stored.await.unwrap();
    }
}

fn texts(items: &[Value], member: &str) -> Vec<String> {
    items.iter().map(|item| item[member].as_str().unwrap().to_owned()).collect()
}

fn instance_ids(reservations: &[Value]) -> Vec<String> {
    reservations.iter().flat_map(|one| texts(one["Instances"].as_array().unwrap(), "InstanceId")).collect()
}

#[tokio::test]
async fn a_listing_of_instances_reads_each_a_few_times() {
    const COUNT: usize = 200;
    let fixture = Fixture::start().await;
    fixture.store_instances(COUNT as u32).await;
    let expected = Vec::from_iter((1..=COUNT).rev().map(|number| format!("i-{number:017x}")));

    let (reservations, read) = fixture.list("DescribeInstances", "Reservations", json!({})).await;
    assert_eq!(instance_ids(&reservations), expected);
    assert!((COUNT..6 * COUNT).contains(&read), "{read}");

    let monitored = json!({"Filters": [{"Name": "monitoring-state", "Values": ["enabled"]}]});
    let (reservations, read) = fixture.list("DescribeInstances", "Reservations", monitored).await;
    assert_eq!(instance_ids(&reservations), Vec::from_iter(expected.iter().step_by(10).cloned()));
    assert!(read < 6 * COUNT, "{read}");

    let token_of_earlier_release = json!({"NextToken": Blob::text(format!("r-{:017x}/0001", 1).as_bytes())});
    let (reservations, _) = fixture.list("DescribeInstances", "Reservations", token_of_earlier_release).await;
    assert_eq!(instance_ids(&reservations), expected[5..]);
}

#[tokio::test]
async fn listings_of_groups_rules_and_tags_read_each_a_few_times() {
    const GROUPS: usize = 60;
    let fixture = Fixture::start().await;
    for number in 0..GROUPS {
        let tags = json!([{"Key": "a", "Value": "1"}, {"Key": "b", "Value": "2"}]);
        let request = json!({
            "GroupName": format!("group-{number}"),
            "Description": "x",
            "TagSpecifications": [{"ResourceType": "security-group", "Tags": tags}],
        });
        fixture.call("CreateSecurityGroup", request).await;
    }
    // The default group has two rules, and every other group one.
    for (operation, member, count) in [
        ("DescribeSecurityGroups", "SecurityGroups", GROUPS + 1),
        ("DescribeSecurityGroupRules", "SecurityGroupRules", GROUPS + 2),
        ("DescribeTags", "Tags", 2 * GROUPS),
    ] {
        let (items, read) = fixture.list(operation, member, json!({})).await;
        assert_eq!(items.len(), count, "{operation}");
        assert_eq!(Value::from(items), fixture.call(operation, json!({})).await[member], "{operation}");
        assert!((GROUPS..5 * GROUPS).contains(&read), "{operation} {read}");
    }
}

#[tokio::test]
async fn a_listing_omits_rules_that_were_deleted_between_its_pages() {
    let fixture = Fixture::start().await;
    let mut groups = Vec::new();
    for number in 0..12 {
        let request = json!({"GroupName": format!("group-{number}"), "Description": "x"});
        groups.push(fixture.call("CreateSecurityGroup", request).await["GroupId"].clone());
    }
    let mut request = json!({"MaxResults": 1});
    for _ in 0..2 {
        request["NextToken"] = fixture.call("DescribeSecurityGroupRules", request.clone()).await["NextToken"].take();
    }
    for id in &groups {
        fixture.call("DeleteSecurityGroup", json!({"GroupId": id})).await;
    }
    let (rest, _) = fixture.list("DescribeSecurityGroupRules", "SecurityGroupRules", request).await;
    assert!(rest.iter().all(|rule| !groups.contains(&rule["GroupId"])), "{rest:?}");
}

#[tokio::test]
async fn a_client_token_repeats_its_response_until_it_expires() {
    let fixture = Fixture::start().await;
    let vpc = fixture.call("DescribeVpcs", json!({})).await["Vpcs"][0]["VpcId"].take();
    let create = || fixture.call("CreateRouteTable", json!({"VpcId": vpc, "ClientToken": "once"}));
    let first = create().await;
    for (hours, is_repeated) in [(23, true), (2, false)] {
        fixture.node.clock.advance_ms(hours * 3_600_000);
        fixture.node.run_once(&crate::client_tokens::expiry(&fixture.node.platform)).await.unwrap();
        assert_eq!(create().await["RouteTable"] == first["RouteTable"], is_repeated);
    }
}

#[tokio::test]
async fn a_new_leader_starts_only_the_instances_that_a_power_interruption_has_stopped() {
    use crate::instances::impairments::FollowPowerInterruptions;
    use breakwater_compute_contract::instances::{POWER_LOSS, StateReason};
    let fixture = Fixture::start().await;
    fixture.store_instances(5).await;
    fixture.add_host(1_024).await;
    let account = &fixture.node.scope.account;
    let deadline = Instant::now() + Duration::from_secs(60);
    // The second is stopped by its owner, the third has no root volume, the fourth finds no room, and the last had power.
    let marked = fixture.ctx.transact(account, deadline, |store| {
        let reason = Some(StateReason { code: POWER_LOSS.to_owned(), message: String::new() });
        for (position, instance) in store.all::<Instance>()?.into_iter().take(4).enumerate() {
            if position != 2 {
                store.put(&root_volume(&instance))?;
            }
            store.put(&Instance { reason: reason.clone(), ..instance })?;
        }
        Ok(())
    });
    marked.await.unwrap();
    fixture.call("StopInstances", json!({"InstanceIds": [format!("i-{:017x}", 2)]})).await;
    fixture.node.run_once(&FollowPowerInterruptions::new(&fixture.ctx)).await.unwrap();
    let instances = fixture.ctx.read(account, deadline).await.unwrap().all::<Instance>().unwrap();
    assert_eq!(instances[0].state, InstanceState::Pending);
    assert!(instances[1..].iter().all(|instance| instance.state == InstanceState::Stopped));
    let reasons = instances[2..4].iter().map(|instance| instance.reason.as_ref().unwrap().code.as_str());
    assert_eq!(Vec::from_iter(reasons), ["Client.InvalidParameterValue", "Server.InsufficientInstanceCapacity"]);
}

fn root_volume(instance: &Instance) -> Volume {
    let attachment = Attachment {
        id: instance.id.clone(),
        instance_id: instance.id.clone(),
        device: instance.root_device.clone(),
        state: AttachmentState::Attached,
        delete_on_termination: true,
        attached_unix_ms: 0,
    };
    Volume {
        moving_from: None,
        id: instance.id.replace("i-", "vol-"),
        account: instance.account.clone(),
        host: instance.host.clone(),
        zone: instance.zone.clone(),
        size_gib: 8,
        actual_gib: 8,
        state: VolumeState::Ready,
        source: VolumeSource::BaseImage,
        encryption: None,
        attachment: Some(attachment),
        created_unix_ms: 0,
    }
}

#[tokio::test]
async fn a_move_that_ends_early_leaves_the_volume_on_its_previous_host() {
    const ID: &str = "vol-0123456789abcdef0";
    const INSTANCE: &str = "i-00000000000000001";
    let fixture = Fixture::start().await;
    fixture.store_instances(1).await;
    let (account, deadline) = (&fixture.node.scope.account, Instant::now() + Duration::from_secs(60));
    for (state, follows) in [(InstanceState::Running, false), (InstanceState::Pending, true)] {
        let cancelled = fixture.ctx.transact(account, deadline, |store| {
            let instance = Instance { state, ..store.get(INSTANCE)? };
            store.put(&instance)?;
            store.put(&Volume {
                id: ID.to_owned(),
                account: account.clone(),
                host: instance.host,
                zone: instance.zone,
                size_gib: 1,
                actual_gib: 1,
                state: VolumeState::Creating,
                source: VolumeSource::Empty,
                encryption: None,
                attachment: Some(Attachment {
                    id: "attachment".to_owned(),
                    instance_id: instance.id,
                    device: "/dev/sdf".to_owned(),
                    state: AttachmentState::Attaching,
                    delete_on_termination: false,
                    attached_unix_ms: 0,
                }),
                created_unix_ms: 0,
                moving_from: "previous".parse().ok(),
            })?;
            crate::volumes::cancel_move(store, ID)?;
            Ok((store.get::<Volume>(ID)?, store.get::<Instance>(INSTANCE)?))
        });
        let (volume, instance) = cancelled.await.unwrap();
        assert_eq!((volume.host.as_str(), volume.state, volume.moving_from), ("previous", VolumeState::Ready, None));
        assert_eq!((volume.attachment.is_some(), instance.host == volume.host), (follows, follows));
    }
}
