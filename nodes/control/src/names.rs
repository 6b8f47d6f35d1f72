//! Derives the DNS names of rehearsal mode for the edge, and stores what compute-nodes need of them.

use crate::services::Endpoints;
use breakwater_balancer_contract::balancers::LoadBalancer;
use breakwater_balancer_contract::node_addresses::{self, AddressHistory};
use breakwater_balancer_contract::routes::Routes;
use breakwater_meta::records::{NodeRecord, to_stored};
use breakwater_meta::{Compare, Op};
use breakwater_names_contract::{MemberState, NamedAccount, NamedEndpoint, Naming, services};
use breakwater_rehearsal::{Behaviour, Behaviours};
use breakwater_resources::{Pass, Platform, Task, TaskError};
use breakwater_types::AccountId;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const STORE_TIMEOUT: Duration = Duration::from_secs(5);
/// `breakwater chaos` finds the hosts of a resource by these members, which one route has.
const IDENTIFYING_MEMBERS: [&str; 5] = ["account", "instance", "cache", "primary", "standby"];

fn named_endpoints((rds, _, caches, _): &Endpoints, naming: &Naming<'_>) -> Vec<NamedEndpoint> {
    [rds.named_endpoints(naming), caches.named_endpoints(naming)].concat()
}

/// Adds the table of names, and the routes of their addresses, to the routes of servers and of load balancers.
pub fn extend_routes(platform: &Platform, endpoints: &Endpoints, servers: &mut Vec<Value>, balancers: &mut Routes) {
    let now = platform.clock.unix_ms();
    let mut table = services::without_addresses(&platform.rehearsals, &platform.region, now);
    if let Some(naming) = Naming::read(&platform.rehearsals) {
        for endpoint in named_endpoints(endpoints, &naming) {
            table.extend(endpoint.records());
            let is_primary = |route: &&Value| route["at"].is_null() && route["port"] == endpoint.shared_port;
            let members = servers.iter().find(is_primary).map(|primary| member_routes(primary, &endpoint));
            servers.extend(members.into_iter().flatten());
        }
        let (.., view) = endpoints;
        let records = breakwater_elasticloadbalancing::name_records(&naming, view, &platform.region, now);
        table.extend(records.into_iter().map(|(_, name, record)| (name, record)));
        let hosts = NodeRecord::zonal_hosts(&platform.nodes);
        balancers.add_nodes(&naming, view, &hosts, now);
    }
    if !table.is_empty() {
        balancers.dns.get_or_insert_default().table = table;
    }
}

/// Each is a copy of the primary's route, so that it has the same outages and silence.
fn member_routes(primary: &Value, endpoint: &NamedEndpoint) -> Vec<Value> {
    let routes = endpoint.member_states().map(|(address, state)| {
        let mut route = primary.clone();
        if let Some(members) = route.as_object_mut() {
            members.retain(|member, _| !IDENTIFYING_MEMBERS.contains(&member.as_str()));
        }
        route["at"] = json!(address.ip());
        route["port"] = address.port().into();
        match state {
            MemberState::Primary => {}
            MemberState::Replica(server) => route["to"] = json!(server),
            MemberState::Retired => route["is_retired"] = true.into(),
        }
        route
    });
    routes.collect()
}

/// Starts the task once an account has names, so that it costs other regions nothing.
pub async fn start_when_needed(platform: Arc<Platform>, endpoints: Endpoints) {
    let mut changed = platform.rehearsals.changed();
    while Naming::read(&platform.rehearsals).is_none() {
        if changed.changed().await.is_err() {
            return;
        }
    }
    platform.tasks.spawn(StoreNames { platform: platform.clone(), endpoints });
}

/// Maintains the record of each account that has names, and deletes the address histories of deleted load balancers.
struct StoreNames {
    platform: Arc<Platform>,
    endpoints: Endpoints,
}

impl StoreNames {
    fn desired(&self, naming: &Naming<'_>) -> BTreeMap<AccountId, NamedAccount> {
        let mut accounts: BTreeMap<AccountId, NamedAccount> = BTreeMap::new();
        let mut add = |account: &AccountId, behaviour: Behaviour, aliases: Vec<_>| {
            let named = accounts.entry(account.clone()).or_insert_with(|| NamedAccount {
                account: account.clone(),
                behaviours: Behaviours::default(),
                aliases: Vec::new(),
            });
            named.behaviours = named.behaviours.with(behaviour.into());
            named.aliases.extend(aliases);
        };
        for endpoint in named_endpoints(&self.endpoints, naming) {
            add(&endpoint.account, endpoint.behaviour, endpoint.aliases().collect());
        }
        let Platform { region, clock, .. } = &*self.platform;
        let (.., view) = &self.endpoints;
        for (account, ..) in breakwater_elasticloadbalancing::name_records(naming, view, region, clock.unix_ms()) {
            add(&account, Behaviour::AlbAddresses, Vec::new());
        }
        accounts
    }

    /// The comparison keeps a previous leader from replacing a newer record.
    async fn write(&self, pass: &Pass, account: &AccountId, record: Option<&NamedAccount>) -> Result<(), TaskError> {
        let key = NamedAccount::key(account);
        let is_unchanged = match self.platform.meta.get(&key, Instant::now() + STORE_TIMEOUT).await? {
            Some(entry) => Compare::ModRevision(key.clone(), entry.mod_revision),
            None => Compare::Absent(key.clone()),
        };
        let op = match record {
            Some(record) => Op::put(key, to_stored(record).map_err(TaskError::other)?),
            None => Op::Delete { key },
        };
        pass.write(vec![is_unchanged], vec![op]).await.map(drop)
    }

    /// Whether the mirrors of resources have been filled. Before that, every account would seem to have none.
    fn has_records(&self) -> bool {
        let (rds, _, caches, view) = &self.endpoints;
        [&rds.hosts.databases, &caches.hosts.caches, &view.mirror].iter().all(|mirror| mirror.is_fresh())
    }
}

impl Task for StoreNames {
    const NAME: &'static str = "rehearsal.store_names";
    const INTERVAL: Duration = Duration::from_millis(250);
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let rehearsals = &self.platform.rehearsals;
        let Some(naming) = Naming::read(rehearsals).filter(|_| self.has_records()) else { return Ok(()) };
        let desired = self.desired(&naming);
        let (.., view) = &self.endpoints;
        for history in rehearsals.records::<AddressHistory>(node_addresses::PREFIX) {
            if !view.exists::<LoadBalancer>(&history.account, &history.balancer_id) {
                let key = AddressHistory::key(&history.account, &history.balancer_id).into_bytes();
                pass.write(Vec::new(), vec![Op::Delete { key }]).await?;
            }
        }
        for record in desired.values().filter(|record| naming.account(&record.account) != Some(*record)) {
            self.write(pass, &record.account, Some(record)).await?;
        }
        for unused in naming.accounts.iter().filter(|stored| !desired.contains_key(&stored.account)) {
            self.write(pass, &unused.account, None).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_names_contract::{MemberAddress, Mode};
    use breakwater_rehearsal::Rehearsal;

    #[test]
    fn only_the_primary_s_address_works_until_the_behaviour_is_off() {
        let rehearsal = Rehearsal {
            account: None,
            behaviours: Behaviours::NAMES,
            scale: 1.0,
            seed: 1,
            started_unix_ms: 0,
            changed_unix_ms: 0,
            source: String::new(),
        };
        let member = |last, state| MemberAddress { address: [127, 1, 1, last].into(), state };
        let mut endpoint = NamedEndpoint {
            account: "111122223333".parse().unwrap(),
            behaviour: Behaviour::RdsAddress,
            mode: Mode::Moving(Arc::new(rehearsal)),
            name: "shop".to_owned(),
            other_names: Vec::new(),
            constant: "127.0.0.1:5432".parse().unwrap(),
            shared_port: 15_432,
            members: vec![member(1, MemberState::Retired), member(2, MemberState::Primary)],
            lagging_address: None,
        };
        let primary = json!({"port": 15_432, "to": "127.2.2.2:1", "generation": 2, "instance": "shop"});
        let working = |at| json!({"at": at, "port": 5_432, "to": "127.2.2.2:1", "generation": 2});
        let resolved = |endpoint: &NamedEndpoint| json!(endpoint.records().next().unwrap().1);

        let routes = member_routes(&primary, &endpoint);
        assert_eq!(routes[0]["is_retired"], true);
        assert_eq!(routes[1], working("127.1.1.2"));
        assert_eq!(resolved(&endpoint), json!({"addresses": ["127.1.1.2"], "ttl_s": 5}));

        endpoint.mode = Mode::Constant;
        assert_eq!(member_routes(&primary, &endpoint), [working("127.1.1.1"), working("127.1.1.2")]);
        assert_eq!(resolved(&endpoint)["addresses"], json!(["127.0.0.1"]));
    }
}
