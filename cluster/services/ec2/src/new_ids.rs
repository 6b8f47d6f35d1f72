//! Hides new resources from clients for some seconds (`ec2-reads` in rehearsal mode).
//!
//! Terraform waits until it can describe a new VPC, subnet or security group, and then doesn't retry. So those stay
//! visible once they have appeared. Only instances come and go, since it first polls them after ten seconds.

use crate::kinds::{self, Kind};
use crate::store::Store;
use breakwater_aws::{Access, AwsError, Call};
use breakwater_compute_contract::{key, resource};
use breakwater_rehearsal::{Behaviour, DelayRequest, Rehearsal};
use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

const DELAYS: RangeInclusive<Duration> = Duration::from_secs(2)..=Duration::from_secs(5);
/// No scale may extend a delay to Terraform's first poll of an instance.
const DELAY_MAX: Duration = Duration::from_secs(8);
const RECORD_ID: &str = "all";

/// The operations whose resource is delayed. Terraform reads other kinds without a retry, or AWS's waiters fail on them.
const CREATIONS: [(&str, Kind); 8] = [
    ("RunInstances", kinds::INSTANCE),
    ("CreateVpc", kinds::VPC),
    ("CreateSubnet", kinds::SUBNET),
    ("CreateSecurityGroup", kinds::SECURITY_GROUP),
    ("CreateRouteTable", kinds::ROUTE_TABLE),
    ("CreateInternetGateway", kinds::INTERNET_GATEWAY),
    ("CreateNatGateway", kinds::NAT_GATEWAY),
    ("AllocateAddress", kinds::ELASTIC_IP),
];

/// The listings that omit new resources, each with the member that has an item's id.
const LISTINGS: [(&str, &str); 10] = [
    ("DescribeInstances", "InstanceId"),
    ("DescribeInstanceStatus", "InstanceId"),
    ("DescribeVpcs", "VpcId"),
    ("DescribeSubnets", "SubnetId"),
    ("DescribeSecurityGroups", "GroupId"),
    ("DescribeRouteTables", "RouteTableId"),
    ("DescribeInternetGateways", "InternetGatewayId"),
    ("DescribeNatGateways", "NatGatewayId"),
    ("DescribeAddresses", "AllocationId"),
    ("DescribeTags", "ResourceId"),
];

/// The writes that fail on a new id, besides those of tags. AWS's guide to eventual consistency names them.
const FAILING_WRITES: [&str; 2] = ["AuthorizeSecurityGroupIngress", "AuthorizeSecurityGroupEgress"];

/// An account's one record of its running delays.
#[derive(Serialize, Deserialize)]
struct NewIds {
    id: String,
    account: AccountId,
    /// Identifies the rehearsal that the other fields belong to.
    rehearsal_unix_ms: i64,
    /// The number of delays so far, by kind.
    counters: BTreeMap<String, u64>,
    /// The start and the end of each id's delay, in milliseconds since 1970.
    delays: BTreeMap<String, (i64, i64)>,
}

resource!(NewIds, "new-ids");

fn rehearsal(store: &Store<'_>, call: &Call) -> Option<Arc<Rehearsal>> {
    let rehearsal = store.context().platform.rehearsals.active(&store.scope.account, Behaviour::Ec2Reads);
    rehearsal.filter(|_| call.provenance.is_from_client)
}

fn running_delays(store: &Store<'_>, rehearsal: &Rehearsal) -> Option<NewIds> {
    // An unreadable record delays nothing, and the next creation replaces it.
    let mut record = store.find::<NewIds>(RECORD_ID).ok()??;
    record.delays.retain(|_, (_, ends_unix_ms)| store.now_unix_ms < *ends_unix_ms);
    (record.rehearsal_unix_ms == rehearsal.started_unix_ms).then_some(record)
}

/// Delays the resources that a transaction has created. Returns the entry for the timeline.
pub fn delay(
    store: &mut Store<'_>,
    call: &Call,
    operation: &str,
) -> Result<Option<(DelayRequest, Duration)>, AwsError> {
    let Some(rehearsal) = rehearsal(store, call) else { return Ok(None) };
    let Some(&(_, kind)) = CREATIONS.iter().find(|(name, _)| *name == operation) else { return Ok(None) };
    let account = store.account();
    let mirror = &store.context().view.mirror;
    let mut ids = store.written_ids();
    ids.retain(|id| kind.is_id(id) && mirror.get(&key(kind.word, &account, id)).is_none());
    let Some(occurrence) = ids.first().cloned() else { return Ok(None) };
    let mut record = running_delays(store, &rehearsal).unwrap_or_else(|| NewIds {
        id: RECORD_ID.to_owned(),
        account: account.clone(),
        rehearsal_unix_ms: rehearsal.started_unix_ms,
        counters: BTreeMap::new(),
        delays: BTreeMap::new(),
    });
    let counter = record.counters.entry(kind.word.to_owned()).or_default();
    let delay = rehearsal.delay(Behaviour::Ec2Reads, kind.word, *counter, &DELAYS).min(DELAY_MAX);
    *counter += 1;
    let started_unix_ms = store.now_unix_ms;
    let times = (started_unix_ms, started_unix_ms + delay.as_millis() as i64);
    record.delays.extend(ids.into_iter().map(|id| (id, times)));
    store.put(&record)?;
    let resource = kind.word.to_owned();
    let behaviour = Behaviour::Ec2Reads;
    Ok(Some((DelayRequest { account, behaviour, resource, occurrence, started_unix_ms, range: DELAYS }, delay)))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Visibility {
    Hidden,
    /// The call finds the instance as it was launched.
    Pending,
}

/// What one call sees of the new resources, by id. By default it sees all of them.
#[derive(Default)]
pub struct StaleView(BTreeMap<String, Visibility>);

impl StaleView {
    pub fn draw(store: &Store<'_>, call: &Call, operation: &str, access: Access) -> StaleView {
        let Some(rehearsal) = rehearsal(store, call) else { return StaleView::default() };
        let is_affected =
            matches!(access, Access::List | Access::Read | Access::Tagging) || FAILING_WRITES.contains(&operation);
        let Some(record) = running_delays(store, &rehearsal).filter(|it| is_affected && !it.delays.is_empty()) else {
            return StaleView::default();
        };
        // The older an instance is, the more calls find it.
        let draw = store.context().platform.rehearsals.next_draw(&record.account, Behaviour::Ec2Reads, operation);
        let lag = draw.map_or(0.0, |mut draw| draw.fraction());
        let visibility = |(id, (started_unix_ms, ends_unix_ms)): (String, (i64, i64))| {
            let progress = (store.now_unix_ms - started_unix_ms) as f64 / (ends_unix_ms - started_unix_ms) as f64;
            let is_found = kinds::INSTANCE.is_id(&id) && progress > lag;
            (id, if is_found { Visibility::Pending } else { Visibility::Hidden })
        };
        StaleView(record.delays.into_iter().map(visibility).collect())
    }

    /// Returns the error for the first of the ids that is hidden.
    pub fn not_found<'i>(&self, mut ids: impl Iterator<Item = &'i str>) -> Option<AwsError> {
        let id = ids.find(|id| self.0.get(*id) == Some(&Visibility::Hidden))?;
        Some(Kind::of_id(id)?.not_found(id))
    }

    /// The same for the ids among a request's members. A filter's values don't count.
    pub fn not_found_in(&self, request: &Value) -> Option<AwsError> {
        let members = request.as_object().filter(|_| !self.0.is_empty())?.values();
        let values = members.flat_map(|member| member.as_array().map_or(std::slice::from_ref(member), Vec::as_slice));
        self.not_found(values.filter_map(Value::as_str))
    }

    /// Turns an item of a listing into what the call sees. Returns false if the call doesn't see it.
    pub fn apply(&self, operation: &str, item: &mut Value) -> bool {
        if self.0.is_empty() {
            return true;
        }
        let member = LISTINGS.iter().find(|(name, _)| *name == operation).map(|(_, member)| *member);
        match member.and_then(|member| self.0.get(item[member].as_str()?)) {
            None => true,
            Some(Visibility::Hidden) => false,
            // A waiter that has seen `running` is never followed by NotFound.
            Some(Visibility::Pending) => {
                if item["State"]["Name"] == "running" {
                    item["State"] = json!({"Code": 0, "Name": "pending"});
                }
                operation != "DescribeInstanceStatus"
            }
        }
    }
}
