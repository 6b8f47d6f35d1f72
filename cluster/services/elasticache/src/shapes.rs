//! Caches as answers have them, and ElastiCache's errors.

use crate::health::{CREATION_MS_MAX, Fault};
use crate::prelude::*;
use crate::shards::slots;
use breakwater_cache_contract::servers::{MEMBERS_MAX, READERS};
use breakwater_cache_contract::shards::node_group_id;
use breakwater_resources::seconds;
use breakwater_types::Scope;

/// The edge looks for new endpoints every second.
const PUBLISHED_MS: i64 = 2_000;
/// Of a member that is down. AWS has no such status, since it replaces the node instead.
const UNAVAILABLE: &str = "unavailable";
const INCOMPATIBLE: &str = "incompatible-parameters";
/// What the names of default parameter groups for cluster mode end with.
pub const CLUSTER_ON: &str = ".cluster.on";
const LANDING_PAGE: &str = "https://console.aws.amazon.com/elasticache/home#client-download:";

pub fn invalid_parameter(message: impl Into<String>) -> AwsError {
    AwsError::client("InvalidParameterValue", message.into())
}

pub fn invalid_combination(message: impl Into<String>) -> AwsError {
    AwsError::client("InvalidParameterCombination", message.into())
}

pub fn too_many() -> AwsError {
    AwsError::client("NodeQuotaForClusterExceeded", format!("A cache has at most {MEMBERS_MAX} nodes."))
}

pub fn word(engine: Engine) -> &'static str {
    match engine {
        Engine::Redis => "redis",
        Engine::Memcached => "memcached",
    }
}

/// Where no host can have a new server.
pub fn lacking(engine: Engine, found: Option<&str>, version: Option<&str>) -> AwsError {
    let engine = word(engine);
    match (found, version) {
        (Some(_), Some(version)) => invalid_combination(format!("Cannot find version {version} for {engine}")),
        _ => {
            let package = if engine == "redis" { "redis-server" } else { engine };
            AwsError::client(
                "InsufficientCacheClusterCapacity",
                format!("No host has {engine} now. On Debian `apt-get install {package}` brings it."),
            )
        }
    }
}

/// What isn't there in cluster mode, or only there.
pub fn not_in_cluster_mode(what: &str) -> AwsError {
    invalid_combination(format!("{what} isn't available for replication groups in cluster mode."))
}

/// As `redis7` and `memcached1.6`.
pub fn family(engine: Engine, version: &str) -> String {
    let parts = if engine == Engine::Redis { 1 } else { 2 };
    format!("{}{}", word(engine), version.split('.').take(parts).collect::<Vec<_>>().join("."))
}

impl CacheSet {
    /// What it has if it names none.
    pub fn default_parameter_group(&self) -> String {
        let mode = if self.has_cluster_mode() { CLUSTER_ON } else { "" };
        format!("default.{}{mode}", family(self.engine, &self.version))
    }

    pub fn parameter_group(&self) -> String {
        match self.parameter_group.as_str() {
            "" => self.default_parameter_group(),
            named => named.to_owned(),
        }
    }
}

/// What answers need beside the cache itself.
pub struct Shown<'a> {
    pub ctx: &'a Context,
    pub scope: &'a Scope,
    pub set: &'a CacheSet,
    pub servers: &'a CacheRecord,
}

/// A replication group with its shards, of which it has one without cluster mode.
pub fn group(ctx: &Context, scope: &Scope, set: &CacheSet, shards: &[CacheRecord]) -> Value {
    let shards: Vec<Shown<'_>> = shards.iter().map(|servers| Shown { ctx, scope, set, servers }).collect();
    shards.first().map_or(Value::Null, |first| first.group(&shards))
}

impl Shown<'_> {
    fn endpoint(&self, place: u16) -> Value {
        let at = self.ctx.published.advertised(self.servers, place);
        json!({"Address": at.ip().to_string(), "Port": at.port()})
    }

    fn has_token(&self) -> bool {
        self.set.user_group.is_empty() && self.servers.users.iter().any(|user| !user.passwords.is_empty())
    }

    fn age_ms(&self, since_ms: i64) -> i64 {
        self.ctx.clock.unix_ms() - since_ms
    }

    fn is_published(&self) -> bool {
        self.age_ms(self.set.created_unix_ms) >= PUBLISHED_MS
    }

    fn zone(&self, member: &Member) -> Option<String> {
        self.ctx.hosts.zone_of(&member.host)
    }

    /// The primary first.
    fn members(&self) -> Vec<&Member> {
        let mut members: Vec<&Member> = self.servers.members.iter().collect();
        members.sort_by_key(|member| (member.n != self.servers.group.primary, member.n));
        members
    }

    fn member_status(&self, member: &Member) -> &'static str {
        if !self.is_published() {
            return "creating";
        }
        let is_recent = self.age_ms(self.set.grown_unix_ms) < CREATION_MS_MAX;
        let Some(health) = self.ctx.hosts.health(self.servers, member) else {
            return if is_recent { "creating" } else { "available" };
        };
        match health.fault {
            None => "available",
            Some(Fault::Parameters(_)) => INCOMPATIBLE,
            Some(_) if is_recent && !health.has_served => "creating",
            // Loading a large snapshot takes longer.
            Some(Fault::Stopped(None)) if self.is_new() => "creating",
            Some(Fault::HostUnreachable | Fault::Stopped(_)) if health.has_lasting_fault() => UNAVAILABLE,
            Some(_) if health.serves && !health.has_lasting_fault() => "available",
            Some(_) => "modifying",
        }
    }

    /// Its first primary doesn't take writes yet.
    fn is_new(&self) -> bool {
        let group = &self.servers.group;
        self.servers.engine == Engine::Redis && group.is_promoting && group.generation == 1
    }

    /// Whether a describe call should wait for the status to become `available`. A fault may last for hours.
    pub fn is_settling(&self, status: &Value) -> bool {
        let mut members = self.servers.members.iter();
        let is_faulty = members.any(|member| self.ctx.hosts.has_lasting_fault(self.servers, member));
        status == "creating" || status != "available" && !is_faulty
    }

    /// Slots come or go, or it has none left and is about to go itself.
    fn is_resharding(&self) -> bool {
        let (Some(shard), Some(wanted)) = (&self.servers.shard, &self.servers.desired_slots) else { return false };
        shard.slots != *wanted || wanted.is_empty()
    }

    pub fn status(&self) -> &'static str {
        let group = &self.servers.group;
        let is_promoting = self.servers.engine == Engine::Redis && group.is_promoting;
        let members: Vec<&str> = self.servers.members.iter().map(|member| self.member_status(member)).collect();
        if self.servers.final_copy.is_some() {
            return "deleting";
        }
        if members.contains(&INCOMPATIBLE) {
            return INCOMPATIBLE;
        }
        if !self.servers.is_replication_group && members.iter().all(|status| *status == UNAVAILABLE) {
            return UNAVAILABLE;
        }
        if self.is_resharding() {
            return "modifying";
        }
        match (self.is_new(), members.contains(&"creating")) {
            (true, _) => "creating",
            (false, true) if self.set.grown_unix_ms == self.set.created_unix_ms => "creating",
            (false, true) => "modifying",
            (false, false) if self.servers.requested_primary.is_some() || is_promoting => "modifying",
            // As at AWS while it replaces a node.
            (false, false) if members.iter().any(|status| *status != "available") => "modifying",
            (false, false) => "available",
        }
    }

    /// In cluster mode clients ask the servers who leads, and where the others are.
    fn node_group(&self) -> Value {
        let servers = self.servers;
        let slots = slots(servers);
        let members = self.members().into_iter().map(|member| {
            let mut shown = json!({
                "CacheClusterId": servers.member_name(member.n),
                "CacheNodeId": "0001",
                "PreferredAvailabilityZone": self.zone(member),
            });
            if slots.is_none() {
                shown["ReadEndpoint"] = self.endpoint(member.n.into());
                shown["CurrentRole"] = if member.n == servers.group.primary { "primary" } else { "replica" }.into();
            }
            // A member has no status here, and one that is down has neither role.
            if self.member_status(member) == UNAVAILABLE {
                shown["CurrentRole"] = UNAVAILABLE.into();
            }
            shown
        });
        let members: Vec<Value> = members.collect();
        let mut shown = json!({
            "NodeGroupId": node_group_id(servers.node_group()),
            "Status": self.status(),
            "NodeGroupMembers": members,
        });
        match slots {
            Some(slots) => shown["Slots"] = slots.into(),
            None => {
                shown["PrimaryEndpoint"] = self.endpoint(0);
                shown["ReaderEndpoint"] = self.endpoint(READERS);
            }
        }
        shown
    }

    /// Of all of a group's shards, this one is the first.
    fn group(&self, shards: &[Shown<'_>]) -> Value {
        let (set, servers) = (self.set, self.servers);
        let state = |is_on: bool| if is_on { "enabled" } else { "disabled" };
        let names = |shard: &Shown<'_>| {
            shard.servers.members.iter().map(|member| shard.servers.member_name(member.n)).collect::<Vec<_>>()
        };
        let states: Vec<&str> = shards.iter().map(Shown::status).collect();
        let status =
            ["deleting", INCOMPATIBLE, "creating", "modifying"].into_iter().find(|state| states.contains(state));
        let has_cluster_mode = set.has_cluster_mode();
        let mut shown = json!({
            "ReplicationGroupId": set.name,
            "Description": set.description,
            "Status": status.unwrap_or("available"),
            "PendingModifiedValues": {},
            "MemberClusters": shards.iter().flat_map(names).collect::<Vec<_>>(),
            "NodeGroups": shards.iter().map(Shown::node_group).collect::<Vec<_>>(),
            "AutomaticFailover": state(set.automatic_failover),
            "MultiAZ": state(set.is_multi_az),
            "SnapshotRetentionLimit": set.snapshot_days,
            "SnapshotWindow": set.snapshot_window,
            "ClusterEnabled": has_cluster_mode,
            "CacheNodeType": set.node_type,
            "AuthTokenEnabled": self.has_token(),
            "TransitEncryptionEnabled": servers.uses_tls,
            "AtRestEncryptionEnabled": set.is_encrypted,
            "ARN": GROUP.arn(self.scope, &set.name).to_string(),
            "LogDeliveryConfigurations": [],
            "ReplicationGroupCreateTime": seconds(set.created_unix_ms),
            "DataTiering": "disabled",
            "AutoMinorVersionUpgrade": set.auto_minor,
            "NetworkType": "ipv4",
            "IpDiscovery": "ipv4",
            "ClusterMode": state(has_cluster_mode),
            "Engine": word(set.engine),
        });
        if has_cluster_mode {
            shown["ConfigurationEndpoint"] = self.endpoint(0);
        }
        if shards.iter().any(Shown::is_resharding) {
            let left: usize = shards.iter().map(|shard| shard.servers.leaving_slots().len()).sum();
            let done = 100.0 * (1.0 - left as f64 / f64::from(set.moving_slots.max(1)));
            shown["PendingModifiedValues"] =
                json!({"Resharding": {"SlotMigration": {"ProgressPercentage": done.max(0.0)}}});
        }
        if let Some(at) = set.token_unix_ms {
            shown["AuthTokenLastModifiedDate"] = seconds(at);
        }
        if !set.user_group.is_empty() {
            shown["UserGroupIds"] = json!([set.user_group]);
        }
        if servers.uses_tls {
            shown["TransitEncryptionMode"] = "required".into();
        }
        shown
    }

    /// One member of a group, or a cluster of its own with all its nodes.
    pub fn cluster(&self, member: Option<&Member>, with_nodes: bool) -> Value {
        let (set, servers) = (self.set, self.servers);
        let members: Vec<&Member> = member.map_or_else(|| servers.members.iter().collect(), |member| vec![member]);
        let (kind, name) = match member {
            Some(member) => (CLUSTER, servers.member_name(member.n)),
            None => (CLUSTER, set.name.clone()),
        };
        let zones: Vec<String> = members.iter().filter_map(|member| self.zone(member)).collect();
        let status = member.map_or_else(|| self.status(), |member| self.member_status(member));
        let mut shown = json!({
            "CacheClusterId": name,
            "ClientDownloadLandingPage": LANDING_PAGE,
            "CacheNodeType": set.node_type,
            "Engine": word(set.engine),
            "EngineVersion": set.version,
            "CacheClusterStatus": status,
            "NumCacheNodes": members.len(),
            "PreferredAvailabilityZone": match &zones[..] {
                [zone] => zone.clone(),
                _ => "Multiple".to_owned(),
            },
            "CacheClusterCreateTime": seconds(set.created_unix_ms),
            "PreferredMaintenanceWindow": set.maintenance_window,
            "PendingModifiedValues": {},
            "CacheSecurityGroups": [],
            "CacheParameterGroup": {
                "CacheParameterGroupName": set.parameter_group(),
                "ParameterApplyStatus": if set.has_pending { "pending-reboot" } else { "in-sync" },
                "CacheNodeIdsToReboot": [],
            },
            "CacheSubnetGroupName": if set.subnet_group.is_empty() { "default" } else { &set.subnet_group },
            "AutoMinorVersionUpgrade": set.auto_minor,
            "SnapshotRetentionLimit": set.snapshot_days,
            "SnapshotWindow": set.snapshot_window,
            "AuthTokenEnabled": self.has_token(),
            "TransitEncryptionEnabled": servers.uses_tls,
            "AtRestEncryptionEnabled": set.is_encrypted,
            "ARN": kind.arn(self.scope, &name).to_string(),
            "ReplicationGroupLogDeliveryEnabled": false,
            "LogDeliveryConfigurations": [],
            "NetworkType": "ipv4",
            "IpDiscovery": "ipv4",
        });
        if member.is_some() {
            shown["ReplicationGroupId"] = set.name.as_str().into();
        }
        if set.engine == Engine::Memcached {
            shown["ConfigurationEndpoint"] = self.endpoint(0);
        }
        if with_nodes {
            let node = |member: &&Member| {
                json!({
                    "CacheNodeId": servers.node_id(member.n),
                    "CacheNodeStatus": self.member_status(member),
                    "CacheNodeCreateTime": seconds(set.created_unix_ms),
                    "Endpoint": self.endpoint(member.n.into()),
                    "ParameterGroupStatus": "in-sync",
                    "CustomerAvailabilityZone": self.zone(member),
                })
            };
            shown["CacheNodes"] = members.iter().map(node).collect();
        }
        shown
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn families_follow_from_versions() {
        assert_eq!(
            (family(Engine::Redis, "7.0.15"), family(Engine::Memcached, "1.6.18")),
            ("redis7".into(), "memcached1.6".into())
        );
    }
}
