//! The operations on a real control store, with a scripted fault controller.

use crate::accounts::{AccountState, Accounts, NewAccount, Pending};
use crate::{Parts, Topology};
use breakwater_aws::{AwsError, Call};
use breakwater_compute_contract::Resource as _;
use breakwater_compute_contract::instances::Instance;
use breakwater_faults_contract::hosts::{FaultController, FaultState, Order, OrderError, OrderedFault, Report};
use breakwater_service_testkit::TestNode;
use breakwater_topology::View;
use breakwater_topology::model::Host;
use breakwater_topology::timeline::History;
use breakwater_types::{AccountId, NodeKind};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::sync::Arc;
use tokio::time::Instant;

/// The account of the test node's caller, and another one.
const OWN: &str = "111122223333";
const OTHER: &str = "444455556666";

/// A region with the hosts `x` and `y`, of which `x` is the only control node. Orders take effect at once.
#[derive(Default)]
struct Scripted {
    report: Mutex<Report>,
    /// The host of the role `sql-primary:shop`.
    primary: Mutex<Option<&'static str>>,
    emptied: Mutex<Vec<AccountId>>,
}

impl FaultController for Scripted {
    fn send(&self, order: Order) -> BoxFuture<'_, Result<Vec<String>, OrderError>> {
        let faults = &mut self.report.lock().faults;
        let result = match order {
            Order::Resolve { target, .. } => {
                let host = if target == "sql-primary:shop" { *self.primary.lock() } else { Some(target.as_str()) };
                let host = host.filter(|host| ["x", "y"].contains(host));
                host.map(|host| vec![host.to_owned()]).ok_or_else(|| OrderError::Refused("no such target".to_owned()))
            }
            Order::Inject(injection) => {
                faults.push(OrderedFault { state: FaultState::Active, ..OrderedFault::starting(injection, 0) });
                Ok(Vec::new())
            }
            Order::End { id, .. } => {
                faults.iter_mut().filter(|fault| fault.id == id).for_each(|fault| fault.state = FaultState::Ended);
                Ok(Vec::new())
            }
            _ => Ok(Vec::new()),
        };
        Box::pin(std::future::ready(result))
    }

    fn report(&self) -> Option<Arc<Report>> {
        Some(Arc::new(self.report.lock().clone()))
    }

    fn next_report(&self, _: Arc<Report>) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }
}

impl Topology for Scripted {
    fn observe(&self) -> BoxFuture<'_, (Arc<View>, Arc<History>)> {
        let host =
            Host { name: "x".parse().unwrap(), kind: NodeKind::Control, zone: "az-a".into(), is_reachable: true };
        Box::pin(std::future::ready((Arc::new(View { hosts: vec![host], ..View::default() }), Arc::default())))
    }
}

impl Accounts for Scripted {
    fn create(&self, _: Option<AccountId>, _: Instant) -> Pending<'_, NewAccount> {
        let account = OTHER.parse().unwrap();
        Box::pin(async { Ok(NewAccount { account, access_key_id: String::new(), secret_access_key: String::new() }) })
    }

    fn reset<'a>(&'a self, _: &'a Call, account: AccountId, _: Instant) -> Pending<'a, AccountState> {
        self.emptied.lock().push(account);
        Box::pin(async { Ok(AccountState::Active) })
    }

    fn delete<'a>(&'a self, call: &'a Call, account: AccountId, deadline: Instant) -> Pending<'a, AccountState> {
        self.reset(call, account, deadline)
    }

    fn state(&self, account: AccountId, _: Instant) -> Pending<'_, AccountState> {
        let exists = [OWN, OTHER].contains(&account.as_str());
        Box::pin(async move { Ok(if exists { AccountState::Active } else { AccountState::Deleted }) })
    }

    fn list(&self, _: Instant) -> Pending<'_, Vec<(AccountId, AccountState)>> {
        Box::pin(async { Ok(Vec::new()) })
    }
}

struct Fixture {
    node: TestNode,
    region: Arc<Scripted>,
}

impl Fixture {
    async fn new(first_account: &str) -> Fixture {
        let node = TestNode::start().await.unwrap();
        let region = Arc::new(Scripted::default());
        let parts = Parts {
            first_account: first_account.parse().unwrap(),
            controller: region.clone(),
            topology: region.clone(),
            accounts: region.clone(),
            services: vec![breakwater_dynamodb::streams_service()],
        };
        crate::start(&node.platform, parts);
        Fixture { node, region }
    }

    async fn call(&self, operation: &str, request: Value) -> Result<Value, AwsError> {
        self.node.invoke(crate::NAME, operation, request).await
    }

    async fn inject(&self, request: Value) -> Value {
        self.call("InjectFault", request).await.unwrap()["Fault"].take()
    }

    async fn code(&self, operation: &str, request: Value) -> String {
        self.call(operation, request.clone()).await.expect_err(&request.to_string()).code.into_owned()
    }

    async fn listed(&self) -> Vec<Value> {
        let faults = self.call("ListFaults", json!({})).await.unwrap()["Faults"].take();
        faults.as_array().unwrap().iter().map(|fault| fault["Id"].clone()).collect()
    }
}

#[tokio::test]
async fn a_member_that_is_unknown_or_does_not_apply_is_refused() {
    let fixture = Fixture::new(OWN).await;
    let requests = [
        json!({"Action": "kill"}),
        json!({"Action": "burn", "Target": "y"}),
        json!({"Action": "start", "Target": "y"}),
        json!({"Action": "kill", "Target": "y", "Duration": 5}),
        json!({"Action": "kill", "Target": "y", "Percent": 5}),
        json!({"Action": "kill", "Target": "y", "DurationSeconds": 0}),
        json!({"Action": "kill", "Target": "y\n"}),
        json!({"Action": "kill", "Target": "y", "Account": "*"}),
        json!({"Action": "restart", "Target": "y", "DurationSeconds": 5}),
        json!({"Action": "slow", "Target": "y"}),
        json!({"Action": "slow", "Target": "y", "Milliseconds": 10_001}),
        json!({"Action": "cut", "Target": "instance:i-1"}),
        json!({"Action": "stale", "Target": "orders/1", "Milliseconds": 5}),
        json!({"Action": "throttle", "Target": "orders", "Index": "by-day"}),
        json!({"Action": "split", "Target": "orders/first"}),
        json!({"Action": "random", "Target": "all", "Count": 101}),
        json!({"Action": "errors", "Target": "dynamo"}),
        json!({"Action": "errors", "Target": "breakwater"}),
        json!({"Action": "errors", "Target": "dynamodb", "Operations": ["GetRecord"]}),
        json!({"Action": "errors", "Target": "dynamodb", "Percent": 0}),
        json!({"Action": "errors", "Target": "all", "Resources": ["s3://uploads"]}),
        json!({"Action": "delay", "Target": "dynamodb", "Milliseconds": 5, "Error": "internal"}),
    ];
    for request in requests {
        assert_eq!(fixture.code("InjectFault", request.clone()).await, "ValidationException", "{request}");
    }
    assert!(fixture.listed().await.is_empty());
    assert_eq!(fixture.code("CreateAccount", json!({"Account": "000000000000"})).await, "ValidationException");
}

#[tokio::test]
async fn a_repeated_request_returns_its_fault_although_the_role_has_moved() {
    let fixture = Fixture::new(OWN).await;
    let request = json!({"Action": "kill", "Target": "sql-primary:shop", "ClientToken": "a"});
    *fixture.region.primary.lock() = Some("y");
    let fault = fixture.inject(request.clone()).await;
    assert_eq!((&fault["Hosts"], &fault["State"]), (&json!(["y"]), &json!("active")));
    *fixture.region.primary.lock() = None;
    assert_eq!(fixture.inject(request).await, fault);
    let other = json!({"Action": "pause", "Target": "y", "ClientToken": "a"});
    assert_eq!(fixture.code("InjectFault", other).await, "ConflictException");
    assert_eq!(fixture.listed().await, [fault["Id"].clone()]);
    assert_eq!(fixture.call("EndFault", json!({"Id": fault["Id"]})).await.unwrap()["Fault"]["State"], "ended");
    assert!(fixture.listed().await.is_empty());
}

#[tokio::test]
async fn a_fault_of_calls_ends_on_time_or_on_request() {
    let fixture = Fixture::new(OWN).await;
    let request = json!({"Action": "errors", "Target": "all", "DurationSeconds": 60, "ClientToken": "a"});
    let timed = fixture.inject(request.clone()).await;
    let endless = fixture.inject(json!({"Action": "delay", "Target": "dynamodb", "Milliseconds": 5})).await;
    assert_eq!(fixture.inject(request).await, timed);
    assert_eq!(timed["Account"], OWN);
    fixture.node.clock.advance_ms(61_000);
    assert_eq!(fixture.listed().await, [endless["Id"].clone()]);
    let id = json!({"Id": endless["Id"]});
    assert_eq!(fixture.call("EndFault", id.clone()).await.unwrap()["Fault"]["State"], "ended");
    assert_eq!(fixture.call("EndFault", id.clone()).await.unwrap(), json!({}));
    assert_eq!(fixture.code("GetFault", id).await, "ResourceNotFoundException");
    let misspelt = json!({"Action": "errors", "Target": "all", "Account": "999999999999"});
    assert_eq!(fixture.code("InjectFault", misspelt).await, "ResourceNotFoundException");
}

#[tokio::test]
async fn the_last_control_node_is_hit_only_for_a_stated_time() {
    let fixture = Fixture::new(OWN).await;
    assert_eq!(fixture.code("InjectFault", json!({"Action": "stop", "Target": "x"})).await, "ConflictException");
    assert_eq!(fixture.inject(json!({"Action": "stop", "Target": "x", "DurationSeconds": 5})).await["State"], "active");
}

#[tokio::test]
async fn another_account_affects_only_what_is_its_own() {
    let fixture = Fixture::new(OTHER).await;
    for (account, id) in [(OWN, "i-own"), (OTHER, "i-other")] {
        let key = breakwater_compute_contract::key(Instance::KIND, &account.parse().unwrap(), id);
        fixture.node.put(key, Vec::new()).await.unwrap();
    }
    let denied = [
        ("InjectFault", json!({"Action": "kill", "Target": "y"})),
        ("InjectFault", json!({"Action": "kill", "Target": "sql-primary:shop"})),
        ("InjectFault", json!({"Action": "random", "Target": "orders"})),
        ("InjectFault", json!({"Action": "errors", "Target": "all", "Account": "*"})),
        ("InjectFault", json!({"Action": "kill", "Target": "instance:i-other", "Account": OTHER})),
        ("InjectFault", json!({"Action": "throttle", "Target": "orders", "Account": OTHER})),
        ("RestoreHosts", json!({"Target": "y"})),
        ("DescribeHosts", json!({})),
        ("ListFaults", json!({"Account": OTHER})),
        ("ClearFaults", json!({"Account": OTHER})),
        ("GetTimeline", json!({"Account": OTHER})),
        ("ListMail", json!({"Account": OTHER})),
        ("CreateAccount", json!({})),
        ("ResetAccount", json!({"Account": OTHER})),
        ("DeleteAccount", json!({"Account": OWN})),
    ];
    for (operation, request) in denied {
        assert_eq!(fixture.code(operation, request).await, "AccessDeniedException", "{operation}");
    }
    for target in ["instance:i-other", "instance:i-own,y"] {
        let request = json!({"Action": "kill", "Target": target});
        assert_eq!(fixture.code("InjectFault", request).await, "ResourceNotFoundException");
    }
    let own = fixture.inject(json!({"Action": "kill", "Target": "instance:i-own"})).await;

    // The first account has hit the host of one of this account's databases.
    let mut foreign = fixture.region.report.lock().faults[0].clone();
    (foreign.id, foreign.target, foreign.hosts) = ("foreign".into(), "sql-primary:shop".into(), vec!["y".into()]);
    fixture.region.report.lock().faults.push(foreign);
    assert_eq!(fixture.listed().await, [own["Id"].clone()]);
    assert_eq!(fixture.call("EndFault", json!({"Id": "foreign"})).await.unwrap(), json!({}));
    assert_eq!(fixture.call("ClearFaults", json!({})).await.unwrap()["State"], "ended");
    let ended = Vec::from_iter(fixture.region.report.lock().faults.iter().map(OrderedFault::has_ended));
    assert_eq!(ended, [true, false]);
    fixture.call("ResetAccount", json!({})).await.unwrap();
    assert_eq!(*fixture.region.emptied.lock(), [OWN.parse().unwrap()]);
}

#[tokio::test]
async fn policies_name_hosts_and_services_and_a_power_user_cannot_empty_an_account() {
    let fixture = Fixture::new(OWN).await;
    let policy = json!([
        {"Effect": "Allow", "Action": ["breakwater:InjectFault", "breakwater:WipeHosts"], "Resource": "arn:aws:breakwater:*:*:host/y"},
        {"Effect": "Allow", "Action": "breakwater:*", "Resource": "arn:aws:breakwater:*:*:account/*"},
        {"Effect": "Deny", "Action": "*", "Resource": "arn:aws:breakwater:*:*:account/*/service/dynamodb"},
    ]);
    fixture.node.set_policy(&policy).unwrap();
    let fault = fixture.inject(json!({"Action": "pause", "Target": "y"})).await;
    let denied = [
        ("InjectFault", json!({"Action": "pause", "Target": "x", "DurationSeconds": 5})),
        ("InjectFault", json!({"Action": "pause", "Target": "nothing"})),
        ("InjectFault", json!({"Action": "wipe", "Target": "y"})),
        ("InjectFault", json!({"Action": "errors", "Target": "all"})),
        ("InjectFault", json!({"Action": "errors", "Target": "dyn*"})),
        ("EndFault", json!({"Id": fault["Id"]})),
        ("CreateAccount", json!({})),
        ("ResetAccount", json!({})),
        ("DeleteAccount", json!({"Account": OTHER})),
    ];
    for (operation, request) in denied {
        assert_eq!(fixture.code(operation, request).await, "AccessDeniedException", "{operation}");
    }
    assert!(fixture.region.emptied.lock().is_empty());
}

async fn add_zone(fixture: &Fixture) {
    let node = breakwater_meta::records::NodeRecord {
        name: "x".parse().unwrap(),
        kind: NodeKind::Control,
        zone: Some("az-a".parse().unwrap()),
        rpc: ([127, 0, 0, 1], 1).into(),
        raft_id: 1,
        is_draining: false,
    };
    let key = breakwater_meta::records::node_key(&node.name);
    fixture.node.put(key, breakwater_meta::records::to_stored(&node).unwrap()).await.unwrap();
    fixture.node.sync(&fixture.node.platform.nodes).await.unwrap();
}

#[tokio::test]
async fn any_account_runs_scenarios_that_end_on_time_or_on_request() {
    let fixture = Fixture::new(OTHER).await;
    add_zone(&fixture).await;
    let request = json!({"Action": "slow-zone", "Target": "us-east-1a", "DurationSeconds": 60, "ClientToken": "a"});
    let slow = fixture.inject(request.clone()).await;
    assert_eq!((&slow["Target"], &slow["State"]), (&json!("az-a"), &json!("active")));
    assert_eq!(fixture.inject(request).await, slow);
    let power = fixture.inject(json!({"Action": "zone-power-interruption", "Target": "az-a"})).await;
    // Without a data volume, no recovery follows.
    assert_eq!(power["EndTime"].as_f64().unwrap() - power["StartTime"].as_f64().unwrap(), 1_800.0);
    let outage = fixture.inject(json!({"Action": "api-outage", "Target": "default"})).await;
    let names = fixture.inject(json!({"Action": "name-without-addresses", "Target": "dyn*"})).await;
    assert_eq!((&outage["Target"], &names["Target"]), (&json!("default"), &json!("dynamodb")));
    fixture.node.clock.advance_ms(60_000);
    assert_eq!(fixture.listed().await.len(), 3);
    for _ in 0..2 {
        assert_eq!(fixture.call("EndFault", json!({"Id": power["Id"]})).await.unwrap()["Fault"]["State"], "ended");
    }
    assert_eq!(fixture.listed().await.len(), 2);
    fixture.call("ClearFaults", json!({})).await.unwrap();
    assert!(fixture.listed().await.is_empty());

    let id = json!({"Id": slow["Id"]});
    assert_eq!(fixture.call("GetFault", id.clone()).await.unwrap()["Fault"]["State"], "ended");
    fixture.node.clock.advance_ms(600_000);
    fixture.node.run_once(&crate::scenarios::ExpireImpairments(fixture.node.platform.clone())).await.unwrap();
    assert_eq!(fixture.code("GetFault", id).await, "ResourceNotFoundException");
}

#[tokio::test]
async fn an_invalid_scenario_and_one_in_another_account_are_refused() {
    let fixture = Fixture::new(OTHER).await;
    add_zone(&fixture).await;
    let requests = [
        json!({"Action": "slow-zone", "Target": "az-z"}),
        json!({"Action": "slow-zone", "Target": "az-a", "Percent": 101}),
        json!({"Action": "slow-zone", "Target": "az-a", "Percent": 0, "Milliseconds": 0}),
        json!({"Action": "slow-zone", "Target": "az-a", "RecoverySeconds": 1}),
        json!({"Action": "slow-zone", "Target": "az-a", "Account": "*"}),
        json!({"Action": "zone-power-interruption", "Target": "az-a", "RecoverySeconds": -1}),
        json!({"Action": "api-outage", "Target": "breakwater"}),
        json!({"Action": "api-outage", "Target": "all", "Milliseconds": 300_001}),
        json!({"Action": "name-without-addresses", "Target": "dynamo"}),
    ];
    for request in requests {
        assert_eq!(fixture.code("InjectFault", request.clone()).await, "ValidationException", "{request}");
    }
    let foreign = json!({"Action": "zone-power-interruption", "Target": "az-a", "Account": OTHER});
    assert_eq!(fixture.code("InjectFault", foreign).await, "AccessDeniedException");
    assert!(fixture.listed().await.is_empty());
}
