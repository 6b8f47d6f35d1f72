//! ModifyReplicationGroup, ModifyCacheCluster.

use crate::groups::check_failover;
use crate::parameter_groups::settings;
use crate::prelude::*;
use crate::request::{default_user, hashed, snapshot_days};
use crate::shapes::{Shown, not_in_cluster_mode, too_many};
use breakwater_cache_contract::servers::MEMBERS_MAX;

/// A new token, and the one before it.
const TOKENS_MAX: usize = 2;

/// What both kinds of caches can change.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Common {
    cache_parameter_group_name: Option<String>,
    cache_node_type: Option<String>,
    engine_version: Option<String>,
    preferred_maintenance_window: Option<String>,
    snapshot_window: Option<String>,
    snapshot_retention_limit: Option<u32>,
    auto_minor_version_upgrade: Option<bool>,
    auth_token: Option<String>,
    auth_token_update_strategy: Option<String>,
    transit_encryption_enabled: Option<bool>,
    #[serde(default)]
    security_group_ids: Vec<String>,
}

impl Common {
    async fn apply(
        &self,
        ctx: &Context,
        call: &Call,
        set: &mut CacheSet,
        servers: &mut CacheRecord,
    ) -> Result<(), AwsError> {
        if let Some(group) = self.security_group_ids.first() {
            return Err(invalid_parameter(format!("Security group {group} does not exist: the region has none.")));
        }
        if self.transit_encryption_enabled.is_some_and(|wished| wished != servers.uses_tls) {
            return Err(invalid_combination("TransitEncryptionEnabled can't be changed in this region yet."));
        }
        if let Some(version) = self.engine_version.as_deref().filter(|wished| !set.version.starts_with(*wished)) {
            return Err(invalid_combination(format!("Cannot find version {version}: the hosts have {}.", set.version)));
        }
        if let Some(days) = self.snapshot_retention_limit {
            if days > 0 && servers.engine != Engine::Redis {
                return Err(invalid_combination("Snapshots are not supported for the engine memcached."));
            }
            if days > 0 && set.has_cluster_mode() {
                return Err(not_in_cluster_mode("A snapshot"));
            }
            set.snapshot_days = snapshot_days(days)?;
        }
        for (to, wished) in [
            (&mut set.maintenance_window, &self.preferred_maintenance_window),
            (&mut set.snapshot_window, &self.snapshot_window),
            (&mut set.node_type, &self.cache_node_type),
        ] {
            if let Some(wished) = wished {
                to.clone_from(wished);
            }
        }
        set.auto_minor = self.auto_minor_version_upgrade.unwrap_or(set.auto_minor);
        if let Some(group) = &self.cache_parameter_group_name {
            let name = name_of(group);
            if name.starts_with("default.") && name != set.default_parameter_group() {
                let message = format!(
                    "The parameter group {name} doesn't fit {}: it can have {}.",
                    set.name,
                    set.default_parameter_group()
                );
                return Err(invalid_combination(message));
            }
            set.parameter_group = if name.starts_with("default.") { String::new() } else { name };
        }
        if self.cache_parameter_group_name.is_some() || self.cache_node_type.is_some() {
            let (settings, memory_bytes) = settings(ctx, call, set).await?;
            servers.memory_bytes = memory_bytes;
            if servers.engine == Engine::Redis {
                servers.settings = settings;
            } else {
                set.has_pending |= settings != servers.settings;
            }
        }
        self.change_token(set, servers, ctx.clock.unix_ms())
    }

    fn change_token(&self, set: &mut CacheSet, servers: &mut CacheRecord, now_ms: i64) -> Result<(), AwsError> {
        let Some(token) = &self.auth_token else { return Ok(()) };
        if !set.user_group.is_empty() {
            return Err(invalid_combination("A replication group with a user group has no AuthToken."));
        }
        if !servers.uses_tls {
            return Err(invalid_combination(
                "The AuthToken parameter is only supported with TransitEncryptionEnabled.",
            ));
        }
        let new = hashed(token)?;
        let known = servers.users.first().map(|user| user.passwords.clone()).unwrap_or_default();
        let passwords = match self.auth_token_update_strategy.as_deref().unwrap_or("ROTATE") {
            "SET" => vec![new],
            // A repeated request must not push the previous token out.
            "ROTATE" if known.last() == Some(&new) => known,
            "ROTATE" => known.into_iter().rev().take(TOKENS_MAX - 1).rev().chain([new]).collect(),
            "DELETE" => known.into_iter().filter(|known| *known != new).collect(),
            other => return Err(invalid_parameter(format!("Invalid AuthTokenUpdateStrategy: {other}"))),
        };
        servers.users = vec![default_user(passwords)];
        set.token_unix_ms = Some(now_ms);
        Ok(())
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct GroupRequest {
    replication_group_id: String,
    replication_group_description: Option<String>,
    primary_cluster_id: Option<String>,
    automatic_failover_enabled: Option<bool>,
    #[serde(rename = "MultiAZEnabled")]
    multi_az_enabled: Option<bool>,
    #[serde(default)]
    user_group_ids_to_add: Vec<String>,
    #[serde(default)]
    user_group_ids_to_remove: Vec<String>,
    remove_user_groups: Option<bool>,
    #[serde(flatten)]
    common: Common,
}

impl GroupRequest {
    /// Answers with what must be as it was, and what else is written.
    async fn change_users(
        &self,
        ctx: &Context,
        call: &Call,
        set: &mut CacheSet,
        servers: &mut CacheRecord,
    ) -> Result<(Vec<Compare>, Option<Op>), AwsError> {
        let is_named = |ids: &[String]| ids.iter().any(|id| name_of(id) == set.user_group);
        let is_removed = self.remove_user_groups == Some(true) || is_named(&self.user_group_ids_to_remove);
        if is_removed && !set.user_group.is_empty() {
            set.user_group.clear();
            servers.users = vec![default_user(vec![])];
        }
        let Some(wished) = self.user_group_ids_to_add.first().map(|id| name_of(id)) else { return Ok((vec![], None)) };
        if !servers.uses_tls || !set.user_group.is_empty() || self.user_group_ids_to_add.len() > 1 {
            return Err(invalid_combination(
                "A replication group has one user group at most, and needs TransitEncryptionEnabled for it.",
            ));
        }
        let (users, unchanged, group) = ctx.logins_of(call, &wished).await?;
        (set.user_group, set.token_unix_ms, servers.users) = (wished, None, users);
        Ok((unchanged, Some(group)))
    }
}

pub struct ModifyReplicationGroup;

impl OnResource for ModifyReplicationGroup {
    on_resource!(ModifyReplicationGroup, GroupRequest, Access::Write, GROUP);

    fn named(request: &GroupRequest) -> &str {
        &request.replication_group_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: GroupRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let Group { mut set, mut shards } = ctx.group(call, &request.replication_group_id).await?;
            let record = &mut set.record.0;
            // What holds for the first shard holds for all.
            let Some((servers, others)) = shards.split_first_mut() else { return Err((GROUP.not_found)(&record.name)) };
            let fewest =
                others.iter().map(|shard| shard.record.members.len()).chain([servers.record.members.len()]).min();
            if let Some(description) = &request.replication_group_description {
                record.description.clone_from(description);
            }
            record.automatic_failover = request.automatic_failover_enabled.unwrap_or(record.automatic_failover);
            record.is_multi_az = request.multi_az_enabled.unwrap_or(record.is_multi_az);
            check_failover(
                record.has_cluster_mode(),
                record.automatic_failover,
                record.is_multi_az,
                fewest.unwrap_or(0),
            )?;
            servers.record.automatic_failover = record.automatic_failover;
            if let Some(named) = &request.primary_cluster_id {
                if record.has_cluster_mode() {
                    return Err(not_in_cluster_mode("PrimaryClusterId"));
                }
                let members = &servers.record.members;
                let wanted = members.iter().find(|m| servers.record.member_name(m.n) == named.to_lowercase());
                let wanted = wanted.ok_or_else(|| (CLUSTER.not_found)(named))?.n;
                servers.record.requested_primary = Some(wanted).filter(|n| *n != servers.record.group.primary);
            }
            // Users first: a token may take their place.
            let (unchanged, group) = request.change_users(ctx, call, record, &mut servers.record).await?;
            request.common.apply(ctx, call, record, &mut servers.record).await?;
            for other in others {
                let (from, to) = (&servers.record, &mut other.record);
                (to.memory_bytes, to.automatic_failover) = (from.memory_bytes, from.automatic_failover);
                to.settings.clone_from(&from.settings);
                to.users.clone_from(&from.users);
            }
            let mut change = ctx.changed_group(call, &set, &shards)?;
            change.compares.extend(unchanged);
            change.ops.extend(group);
            Ok(change)
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ClusterRequest {
    cache_cluster_id: String,
    num_cache_nodes: Option<usize>,
    #[serde(default)]
    cache_node_ids_to_remove: Vec<String>,
    #[serde(default)]
    new_availability_zones: Vec<String>,
    #[serde(flatten)]
    common: Common,
}

pub struct ModifyCacheCluster;

impl ClusterRequest {
    /// memcached alone has more than one node.
    async fn resize(&self, ctx: &Context, set: &mut CacheSet, servers: &mut CacheRecord) -> Result<(), AwsError> {
        let has = servers.members.len();
        let Some(wished) = self.num_cache_nodes.filter(|wished| *wished != has) else { return Ok(()) };
        if servers.engine == Engine::Redis {
            return Err(invalid_parameter("A cluster with the engine redis has one node."));
        }
        if !(1..=MEMBERS_MAX).contains(&wished) {
            return Err(too_many());
        }
        if wished > has {
            let (more, zones) = (wished - has, &self.new_availability_zones);
            let chosen = ctx.hosts.choose(servers.engine, Some(&set.version), more, &servers.members, zones).await?;
            servers.members = chosen.0;
            set.grown_unix_ms = ctx.clock.unix_ms();
        } else {
            let stays = |member: &&Member| !self.cache_node_ids_to_remove.contains(&servers.node_id(member.n));
            let left: Vec<Member> = servers.members.iter().filter(stays).cloned().collect();
            if self.cache_node_ids_to_remove.len() != has - wished || left.len() != wished {
                return Err(invalid_combination("CacheNodeIdsToRemove must name as many nodes as are to be removed."));
            }
            servers.members = left;
        }
        servers.version += 1;
        Ok(())
    }
}

impl OnResource for ModifyCacheCluster {
    on_resource!(ModifyCacheCluster, ClusterRequest, Access::Write, CLUSTER);

    fn named(request: &ClusterRequest) -> &str {
        &request.cache_cluster_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ClusterRequest) -> Result<Value, AwsError> {
        let named = &request.cache_cluster_id;
        if ctx.resource::<Cluster>(call, named).await?.is_none() && ctx.named_by_member(call, named).await?.is_some() {
            return Err(invalid_combination("Members of a replication group are changed with ModifyReplicationGroup."));
        }
        ctx.commit(call, || async {
            let Set { mut set, mut servers } = ctx.cluster(call, named).await?;
            request.resize(ctx, &mut set.record.0, &mut servers.record).await?;
            request.common.apply(ctx, call, &mut set.record.0, &mut servers.record).await?;
            let one = Shown { ctx, scope: &call.scope, set: &set.record.0, servers: &servers.record };
            let response = json!({"CacheCluster": one.cluster(None, true)});
            let compares = vec![set.unchanged(), servers.unchanged()];
            Ok(Change { compares, ops: vec![set.put()?, servers.put()?], response })
        })
        .await
    }
}
