//! Decides what a scenario does to which resources, and when its outage is over. It does no I/O.

use super::inventory::{Cache, Database, Instance, Inventory, shortened};
use breakwater_rehearsal::{Behaviour, Behaviours};
use breakwater_rehearsal_report::{Scenario, seconds};
use serde_json::{Value, json};

/// The longest failover, and time for a busy machine.
const FAILOVER_TIMEOUT_S: f64 = 200.0;
/// Auto Scaling takes up to five minutes to replace an instance, which must then boot.
const REPLACEMENT_TIMEOUT_S: f64 = 420.0;
const CACHE_REPLACEMENT_S: f64 = 45.0;
/// Longer hangs of API calls would outlast the outage, and count against the application.
const API_HANG_S: f64 = 10.0;
const THROTTLED_PERCENT: u32 = 30;
const NAMED_SERVICES: &str = "dynamodb,kms,secretsmanager,sns,ssm,sts";

#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// The members of InjectFault.
    Inject(Value),
    ReplaceAddresses {
        balancer: String,
    },
    RebootDatabase {
        name: String,
        fails_over: bool,
    },
    PromoteCacheNode {
        cache: String,
        node: String,
    },
    TestCacheFailover {
        cache: String,
        shard: String,
    },
    RotateSecret {
        name: String,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub enum Condition {
    /// The database is available, and no longer in the zone.
    Database {
        name: String,
        left_zone: Option<String>,
    },
    /// The cache has another primary, or without one is available.
    Cache {
        name: String,
        old_primary: Option<String>,
    },
    TargetsRemoved {
        group_arn: String,
        targets: Vec<String>,
        needs_another: bool,
    },
    SecretVersion {
        name: String,
        version: String,
    },
    Time {
        unix_s: f64,
    },
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Step {
    pub actions: Vec<Action>,
    /// The step ends once all of these have been true. An action may add its own.
    pub until: Vec<Condition>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    pub description: String,
    pub steps: Vec<Step>,
    /// If set, the faults end after this time, and the outage with them. Otherwise they last until the scenario is
    /// evaluated, so the application must recover without what they have taken.
    pub hold_s: Option<f64>,
    pub outage_timeout_s: f64,
    /// The resources that the fault takes away, and that have no substitute.
    pub single_points: Vec<String>,
}

pub struct Planner<'a> {
    pub inventory: &'a Inventory,
    pub behaviours: Behaviours,
    pub scale: f64,
    /// The duration of faults that no failover ends.
    pub duration_s: f64,
    /// Whether a fault may hit the host of a target, such as `sql-primary:orders`.
    pub may_hit_host: &'a dyn Fn(&str) -> bool,
}

fn inject(action: &str, target: &str, mut members: Value) -> Action {
    members["Action"] = action.into();
    members["Target"] = target.into();
    Action::Inject(members)
}

fn listed<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    shortened(names.into_iter().cloned().collect()).join(", ")
}

/// The reason why a scenario doesn't apply, unless `applies`.
fn require(applies: bool, reason: &str) -> Result<(), String> {
    if applies { Ok(()) } else { Err(reason.to_owned()) }
}

fn reboot(databases: &[&Database], fails_over: bool) -> Step {
    let action = |it: &&Database| Action::RebootDatabase { name: it.name.clone(), fails_over };
    let condition =
        |it: &&Database| Condition::Database { name: it.name.clone(), left_zone: fails_over.then(|| it.zone.clone()) };
    Step { actions: databases.iter().map(action).collect(), until: databases.iter().map(condition).collect() }
}

fn new_primary(cache: &Cache) -> Condition {
    Condition::Cache { name: cache.name.clone(), old_primary: cache.node("primary").map(|node| node.name.clone()) }
}

impl Planner<'_> {
    /// The error is the reason why the scenario doesn't apply.
    pub fn plan(&self, scenario: Scenario) -> Result<Plan, String> {
        let duration = seconds(self.duration_s);
        match scenario {
            Scenario::Steady => Ok(Plan {
                hold_s: Some(self.duration_s / 2.0),
                ..self.plan_of(
                    "No fault. Replicas lag, batches are incomplete, and APIs have rate limits.".to_owned(),
                    [],
                )
            }),
            Scenario::DatabaseFailover => {
                let databases = self.multi_az()?;
                let description = format!("A forced failover of {}.", listed(databases.iter().map(|it| &it.name)));
                Ok(self.plan_of(description, [reboot(&databases, true)]))
            }
            Scenario::DatabaseLoss => self.database_loss(),
            Scenario::DatabaseReboot => {
                let databases = Vec::from_iter(self.databases().filter(|it| it.is_replica || !it.is_multi_az));
                require(!databases.is_empty(), "the account has no read replica, and no database in a single zone")?;
                let description = format!("A reboot of {}.", listed(databases.iter().map(|it| &it.name)));
                Ok(self.plan_of(description, [reboot(&databases, false)]))
            }
            Scenario::InstanceLoss => self.instance_loss(),
            Scenario::CacheFailover => self.cache_failover(),
            Scenario::CacheLoss => self.cache_loss(),
            Scenario::SlowZone => {
                let zone = self.busiest_zone()?;
                let description = format!("For {duration}, {zone} delays packets by 200 ms, and loses 15 % of them.");
                Ok(self.held(description, inject("slow-zone", zone, json!({"Milliseconds": 200, "Percent": 15}))))
            }
            Scenario::ApiOutage => {
                let hang_ms = (API_HANG_S.min(self.duration_s / 2.0) * 1e3) as u64;
                let description = format!("For {duration}, all calls of AWS's APIs fail, half of them after a delay.");
                Ok(self.held(description, inject("api-outage", "all", json!({"Milliseconds": hang_ms}))))
            }
            Scenario::ServiceNames => {
                let has_names = Behaviours::NAMES.iter().any(|behaviour| self.behaviours.contains(behaviour));
                require(has_names, "services have names only if `names` was switched on before the deployment")?;
                let description = format!("For {duration}, {} have no addresses.", NAMED_SERVICES.replace(',', ", "));
                Ok(self.held(description, inject("name-without-addresses", NAMED_SERVICES, json!({}))))
            }
            Scenario::Throttling => {
                require(!self.inventory.tables.is_empty(), "the account has no DynamoDB table")?;
                let description = format!("For {duration}, DynamoDB throttles {THROTTLED_PERCENT} % of the calls.");
                let members = json!({"Error": "throttling", "Percent": THROTTLED_PERCENT});
                Ok(self.held(description, inject("errors", "dynamodb", members)))
            }
            Scenario::BalancerAddresses => self.balancer_addresses(),
            Scenario::ZonePower => self.zone_power(),
            Scenario::SecretRotation => self.secret_rotation(),
        }
    }

    fn plan_of(&self, description: String, steps: impl Into<Vec<Step>>) -> Plan {
        let outage_timeout_s = FAILOVER_TIMEOUT_S * self.scale.max(1.0);
        Plan { description, steps: steps.into(), outage_timeout_s, ..Plan::default() }
    }

    fn single(&self, description: String, action: Action) -> Plan {
        self.plan_of(description, [Step { actions: vec![action], until: Vec::new() }])
    }

    fn held(&self, description: String, action: Action) -> Plan {
        Plan { hold_s: Some(self.duration_s), ..self.single(description, action) }
    }

    fn databases(&self) -> impl Iterator<Item = &Database> {
        self.inventory.databases.iter().filter(|database| database.is_available)
    }

    fn caches(&self) -> impl Iterator<Item = &Cache> {
        self.inventory.caches.iter().filter(|cache| cache.is_available)
    }

    fn multi_az(&self) -> Result<Vec<&Database>, String> {
        let databases = Vec::from_iter(self.databases().filter(|it| it.is_multi_az && !it.is_replica));
        require(!databases.is_empty(), "the account has no available Multi-AZ database")?;
        Ok(databases)
    }

    /// A fault of a primary's zone shows the most.
    fn busiest_zone(&self) -> Result<&str, String> {
        let databases = self.databases().map(|it| (&it.zone, if it.is_replica { 1_u32 } else { 10_000 }));
        let caches = self.caches().filter_map(|it| Some((&it.node("primary").or(it.nodes.first())?.zone, 100)));
        let weights =
            Vec::from_iter(databases.chain(caches).chain(self.inventory.instances.iter().map(|it| (&it.zone, 1))));
        let weight =
            |zone: &&String| weights.iter().filter(|(other, _)| other == zone).map(|(_, weight)| weight).sum::<u32>();
        // A memcached cluster in several zones has the zone `Multiple`.
        let busiest = weights.iter().map(|(zone, _)| *zone).filter(|zone| zone.contains('-')).rev().max_by_key(weight);
        busiest.map(String::as_str).ok_or_else(|| "the account has no instance, database or cache".to_owned())
    }

    fn lose_databases(&self, plan: &mut Plan, zone: &str) {
        for database in self.databases().filter(|database| database.zone == zone) {
            let name = database.name.clone();
            match database.is_multi_az {
                true => plan.steps[0].until.push(Condition::Database { name, left_zone: Some(zone.to_owned()) }),
                false => plan.single_points.push(format!("the database {name}")),
            }
        }
    }

    fn lose_caches(&self, plan: &mut Plan, zone: &str) {
        for cache in self.caches().filter(|cache| cache.node("primary").is_some_and(|node| node.zone == zone)) {
            match cache.has_failover && cache.nodes.iter().any(|node| node.zone != zone) {
                true => plan.steps[0].until.push(new_primary(cache)),
                false => plan.single_points.push(format!("the cache {}", cache.name)),
            }
        }
    }

    /// `lost_zone` can't have replacements.
    fn lose_instances(&self, plan: &mut Plan, lost: &[&Instance], lost_zone: Option<&str>) {
        if self.inventory.targets().is_empty() {
            plan.single_points.extend(lost.iter().map(|instance| format!("the instance {}", instance.id)));
        }
        let is_replaced =
            |instance: &Instance| instance.group_zones.iter().any(|zone| Some(zone.as_str()) != lost_zone);
        let mut wait_s: f64 = 0.0;
        for group in &self.inventory.target_groups {
            let instance_of = |target: &String| lost.iter().find(|instance| instance.is_target(target)).copied();
            let targets = Vec::from_iter(group.healthy.iter().filter(|target| instance_of(target).is_some()).cloned());
            if targets.is_empty() {
                continue;
            }
            let has_no_other = targets.len() == group.healthy.len();
            let needs_another = has_no_other && targets.iter().filter_map(instance_of).any(is_replaced);
            if has_no_other && !needs_another {
                plan.single_points.push(format!("the targets of {}", group.name));
            }
            let replacement_s = if needs_another { REPLACEMENT_TIMEOUT_S * self.scale.max(1.0) } else { 0.0 };
            wait_s = wait_s.max(group.detection_s + replacement_s);
            plan.steps[0].until.push(Condition::TargetsRemoved {
                group_arn: group.arn.clone(),
                targets,
                needs_another,
            });
        }
        plan.outage_timeout_s += wait_s;
    }

    fn database_loss(&self) -> Result<Plan, String> {
        let database = self.multi_az()?[0];
        let target = format!("sql-primary:{}", database.name);
        let shared = "the primary's host also has another account's database; name this scenario with --only to run it";
        require((self.may_hit_host)(&target), shared)?;
        let description = format!("The host of the primary of {}, in {}, is frozen.", database.name, database.zone);
        let mut plan = self.single(description, inject("pause", &target, json!({})));
        self.lose_databases(&mut plan, &database.zone);
        Ok(plan)
    }

    fn instance_loss(&self) -> Result<Plan, String> {
        let instance = self.inventory.targets().first().copied().or(self.inventory.instances.first());
        let instance = instance.ok_or("the account has no running instance")?;
        let description = format!("The instance {}, in {}, loses power.", instance.id, instance.zone);
        let mut plan = self.single(description, inject("kill", &format!("instance:{}", instance.id), json!({})));
        self.lose_instances(&mut plan, &[instance], None);
        Ok(plan)
    }

    fn cache_failover(&self) -> Result<Plan, String> {
        let mut step = Step::default();
        let mut names = Vec::new();
        for cache in self.caches() {
            let Some(replica) = cache.node("replica") else { continue };
            step.actions.push(Action::PromoteCacheNode { cache: cache.name.clone(), node: replica.name.clone() });
            step.until.push(new_primary(cache));
            names.push(&cache.name);
        }
        require(!names.is_empty(), "the account has no cache with a replica and without cluster mode")?;
        Ok(self.plan_of(format!("A replica of {} is promoted, as in maintenance.", listed(names)), [step]))
    }

    fn cache_loss(&self) -> Result<Plan, String> {
        let cache = self.caches().find(|cache| cache.has_failover).or(self.caches().next());
        let cache = cache.ok_or("the account has no available cache")?;
        let target = format!("cache-primary:{}", cache.name);
        if let Some(primary) = cache.node("primary").filter(|_| (self.may_hit_host)(&target)) {
            let description = format!("The host of the primary of {}, in {}, loses power.", cache.name, primary.zone);
            let mut plan = self.single(description, inject("kill", &target, json!({})));
            match cache.has_failover && cache.nodes.iter().any(|node| node.zone != primary.zone) {
                true => self.lose_caches(&mut plan, &primary.zone),
                // AWS replaces the node. Here its host returns instead.
                false => plan.hold_s = Some(CACHE_REPLACEMENT_S * self.scale),
            }
            return Ok(plan);
        }
        let shared = "the cache's host also has another account's cache; name this scenario with --only to run it";
        let reason = if cache.has_cluster_mode { "the cache has no automatic failover" } else { shared };
        require(cache.has_failover && cache.nodes.len() > 1, reason)?;
        let action = Action::TestCacheFailover { cache: cache.name.clone(), shard: cache.shard.clone() };
        let description = format!("TestFailover of {}, which closes its connections.", cache.name);
        Ok(self.plan_of(description, [Step { actions: vec![action], until: vec![new_primary(cache)] }]))
    }

    fn balancer_addresses(&self) -> Result<Plan, String> {
        let balancers = &self.inventory.balancers;
        require(!balancers.is_empty(), "the account has no load balancer")?;
        let has_names = self.behaviours.contains(Behaviour::AlbAddresses);
        require(has_names, "load balancers have names only if `names` was switched on before the deployment")?;
        let actions = balancers.iter().map(|name| Action::ReplaceAddresses { balancer: name.clone() }).collect();
        let description =
            format!("{} gets new addresses. The old ones go silent when the outage ends.", listed(balancers));
        Ok(self.plan_of(description, [Step { actions, until: Vec::new() }]))
    }

    fn zone_power(&self) -> Result<Plan, String> {
        let zone = self.busiest_zone()?;
        let description = format!("The account's instances, databases and caches in {zone} lose power.");
        let mut plan = self.single(description, inject("zone-power-interruption", zone, json!({"RecoverySeconds": 0})));
        self.lose_databases(&mut plan, zone);
        self.lose_caches(&mut plan, zone);
        let instances = Vec::from_iter(self.inventory.instances.iter().filter(|instance| instance.zone == zone));
        self.lose_instances(&mut plan, &instances, Some(zone));
        Ok(plan)
    }

    fn secret_rotation(&self) -> Result<Plan, String> {
        let secrets = &self.inventory.secrets;
        require(!secrets.is_empty(), "the account has no secret with rotation")?;
        let actions = secrets.iter().map(|name| Action::RotateSecret { name: name.clone() }).collect();
        let databases = Vec::from_iter(self.databases().filter(|database| !database.is_replica));
        let mut description = format!("A rotation of {}.", listed(secrets));
        if !databases.is_empty() {
            let names = listed(databases.iter().map(|it| &it.name));
            description.push_str(&format!(" Then a reboot of {names}, so that the application must log in again."));
        }
        Ok(self.plan_of(description, [Step { actions, until: Vec::new() }, reboot(&databases, false)]))
    }
}

#[cfg(test)]
mod tests {
    use super::super::inventory::TargetGroup;
    use super::*;

    fn shop(zones: &[&str], group_zones: &[&str]) -> Inventory {
        let instance = |zone: &&str| Instance {
            id: format!("i-{zone}"),
            zone: (*zone).to_owned(),
            group_zones: group_zones.iter().map(|zone| (*zone).to_owned()).collect(),
            ..Instance::default()
        };
        let instances = Vec::from_iter(zones.iter().map(instance));
        let healthy = instances.iter().map(|instance| instance.id.clone()).collect();
        let database = Database {
            name: "shop".to_owned(),
            is_available: true,
            is_multi_az: zones.len() > 1,
            has_standby: zones.len() > 1,
            zone: "az-b".to_owned(),
            ..Database::default()
        };
        let group = TargetGroup { name: "web".to_owned(), healthy, ..TargetGroup::default() };
        Inventory { databases: vec![database], instances, target_groups: vec![group], ..Inventory::default() }
    }

    fn plan(inventory: &Inventory, scenario: Scenario, may_hit_host: bool) -> Result<Plan, String> {
        let may_hit_host = &|_: &str| may_hit_host;
        Planner { inventory, behaviours: Behaviours::DEFAULT, scale: 1.0, duration_s: 20.0, may_hit_host }
            .plan(scenario)
    }

    #[test]
    fn only_scenarios_with_resources_apply_and_a_shared_host_is_spared() {
        let applying = |inventory: &Inventory, may_hit_host| {
            let scenarios = Scenario::all().filter(|scenario| plan(inventory, *scenario, may_hit_host).is_ok());
            Vec::from_iter(scenarios.map(Scenario::name)).join(" ")
        };
        assert_eq!(applying(&Inventory::default(), true), "steady api-outage");
        let shop = shop(&["az-a", "az-b"], &[]);
        assert_eq!(applying(&shop, false), "steady database-failover instance-loss slow-zone api-outage zone-power");
        assert!(applying(&shop, true).contains("database-loss"));
    }

    #[test]
    fn the_primary_s_zone_loses_power_until_all_of_it_has_been_replaced() {
        let plan = plan(&shop(&["az-a", "az-b"], &[]), Scenario::ZonePower, true).unwrap();
        let expected = [
            Condition::Database { name: "shop".to_owned(), left_zone: Some("az-b".to_owned()) },
            Condition::TargetsRemoved {
                group_arn: String::new(),
                targets: vec!["i-az-b".to_owned()],
                needs_another: false,
            },
        ];
        assert_eq!(plan.steps[0].until, expected);
        assert!(plan.single_points.is_empty() && plan.hold_s.is_none());
    }

    #[test]
    fn a_lone_instance_is_a_single_point_unless_a_group_can_replace_it() {
        let single_points =
            |group_zones, scenario| plan(&shop(&["az-b"], group_zones), scenario, true).unwrap().single_points;
        assert_eq!(single_points(&[], Scenario::InstanceLoss), ["the targets of web"]);
        assert!(single_points(&["az-b"], Scenario::InstanceLoss).is_empty());
        assert_eq!(single_points(&["az-b"], Scenario::ZonePower), ["the database shop", "the targets of web"]);
        assert_eq!(single_points(&["az-a", "az-b"], Scenario::ZonePower), ["the database shop"]);
    }

    #[test]
    fn the_next_fault_waits_for_a_standby_and_for_targets() {
        let initial = shop(&["az-a", "az-b"], &[]);
        let mut now = initial.clone();
        now.target_groups[0].healthy.pop();
        assert!(now.unready(&initial, false).is_none() && now.unready(&initial, true).is_some());
        now.databases[0].has_standby = false;
        assert!(now.unready(&initial, false).is_some());
    }
}
