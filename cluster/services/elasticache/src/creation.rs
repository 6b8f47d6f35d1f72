//! The part of creating a cache that replication groups and cache clusters share.

use crate::admission;
use crate::aliases::{VALKEY, alias_of_installed, is_offered};
use crate::conditions;
use crate::describe::engine_name;
use crate::events::cache_event;
use crate::kinds::of_kind;
use crate::node_types::memory_bytes;
use crate::options::DescriptiveOptions;
use crate::parameter_groups::settings;
use crate::prelude::*;
use crate::shards::NewShard;
use crate::snapshot_record::SHARDED_SNAPSHOTS;
use crate::users::default_user;
use crate::validation::{hash_token, refuse_cache_security_groups, snapshot_days};
use breakwater_cache_contract::servers;
use breakwater_failover::Group;
use breakwater_resources::zones;

/// The upper limit leaves room for the ports of the members, which follow the primary endpoint's.
const PORT: std::ops::RangeInclusive<u16> = 1_150..=65_500;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateOptions {
    #[serde(default)]
    pub tags: Vec<Tag>,
    cache_node_type: Option<String>,
    engine: Option<String>,
    engine_version: Option<String>,
    cache_parameter_group_name: Option<String>,
    cache_subnet_group_name: Option<String>,
    #[serde(default)]
    security_group_ids: Vec<String>,
    #[serde(default)]
    cache_security_group_names: Vec<String>,
    preferred_maintenance_window: Option<String>,
    snapshot_retention_limit: Option<u32>,
    snapshot_window: Option<String>,
    pub snapshot_name: Option<String>,
    #[serde(default)]
    snapshot_arns: Vec<String>,
    auto_minor_version_upgrade: Option<bool>,
    auth_token: Option<String>,
    transit_encryption_enabled: Option<bool>,
    transit_encryption_mode: Option<String>,
    at_rest_encryption_enabled: Option<bool>,
    kms_key_id: Option<String>,
    #[serde(default)]
    user_group_ids: Vec<String>,
    port: Option<u16>,
    network_type: Option<String>,
    cluster_mode: Option<String>,
    data_tiering_enabled: Option<bool>,
    #[serde(flatten)]
    descriptive: DescriptiveOptions,
}

/// The properties that each kind of cache derives from its own request members.
pub struct NewCache {
    pub name: String,
    pub description: String,
    pub automatic_failover: bool,
    pub is_multi_az: bool,
    pub is_single_az: bool,
    pub count: usize,
    pub zones: Vec<String>,
    /// The shards in cluster mode. Each has its own members.
    pub shards: Vec<NewShard>,
    /// The request assigns the slots to the shards.
    pub has_slots: bool,
}

impl CreateOptions {
    pub fn engine(&self, default: Engine) -> Result<Engine, AwsError> {
        match self.engine.as_deref() {
            None => Ok(default),
            Some("redis" | VALKEY) => Ok(Engine::Redis),
            Some("memcached") => Ok(Engine::Memcached),
            Some(other) => Err(invalid_parameter(format!(
                "Invalid cache engine {other}: the region has redis, valkey and memcached."
            ))),
        }
    }

    /// Returns the new cache and the resources that it uses. The caller needs permission on each.
    pub fn resources<'r>(&'r self, cache: (ResourceKind, &'r str)) -> Vec<(ResourceKind, &'r str)> {
        std::iter::once(cache)
            .chain(of_kind(SNAPSHOT, &self.snapshot_name))
            .chain(of_kind(PARAMETER_GROUP, &self.cache_parameter_group_name))
            .chain(of_kind(SUBNET_GROUP, &self.cache_subnet_group_name))
            .chain(of_kind(USER_GROUP, &self.user_group_ids))
            .collect()
    }

    /// Sets the condition keys of both kinds of cache.
    pub fn conditions(&self, default_engine: Engine, keys: &mut ConditionKeys) {
        conditions::set(keys, conditions::AUTH_TOKEN, Some(self.auth_token.is_some()));
        conditions::set(keys, conditions::ENGINE_TYPE, self.engine.as_deref().or(Some(engine_name(default_engine))));
        conditions::set(keys, conditions::ENGINE_VERSION, self.engine_version.as_ref());
        conditions::set(keys, conditions::NODE_TYPE, self.cache_node_type.as_ref());
        conditions::set(keys, conditions::PARAMETER_GROUP_NAME, self.parameter_group().map(canonical_name));
        conditions::set(keys, conditions::SNAPSHOT_RETENTION, self.snapshot_retention_limit.or(Some(0)));
    }

    /// Sets the condition keys for encryption, which only replication groups have. An omitted flag counts as false.
    pub fn encryption_conditions(&self, keys: &mut ConditionKeys) {
        conditions::set(keys, conditions::AT_REST_ENCRYPTION, self.at_rest_encryption_enabled.or(Some(false)));
        conditions::set(keys, conditions::TRANSIT_ENCRYPTION, self.transit_encryption_enabled.or(Some(false)));
        conditions::set(keys, conditions::KMS_KEY, self.kms_key_id.as_ref());
    }

    pub fn parameter_group(&self) -> Option<&str> {
        self.cache_parameter_group_name.as_deref()
    }

    /// Returns whether ClusterMode is enabled, if the request has it.
    pub fn cluster_mode(&self) -> Result<Option<bool>, AwsError> {
        match self.cluster_mode.as_deref() {
            None => Ok(None),
            Some("enabled") => Ok(Some(true)),
            Some("disabled") => Ok(Some(false)),
            Some(_) => Err(unsupported("Migration to cluster mode (ClusterMode compatible)")),
        }
    }

    /// Refuses unsupported features, because a program may rely on them.
    fn check(&self, engine: Engine, has_dedicated_address: bool) -> Result<(), AwsError> {
        refuse_cache_security_groups(&self.cache_security_group_names)?;
        if self.port.is_some() && !has_dedicated_address {
            return Err(unsupported("Choosing a Port"));
        }
        if self.port.is_some_and(|port| !PORT.contains(&port)) {
            return Err(invalid_parameter(format!("Port must be between {} and {}.", PORT.start(), PORT.end())));
        }
        if !self.snapshot_arns.is_empty() {
            return Err(unsupported("Restoring from a file in S3 (SnapshotArns)"));
        }
        if engine != Engine::Redis && (self.snapshot_name.is_some() || self.snapshot_retention_limit > Some(0)) {
            return Err(invalid_combination("Snapshots are not supported for the engine memcached."));
        }
        if self.kms_key_id.is_some() && self.at_rest_encryption_enabled != Some(true) {
            return Err(invalid_combination("The KmsKeyId parameter requires AtRestEncryptionEnabled."));
        }
        if !self.user_group_ids.is_empty()
            && (self.auth_token.is_some() || self.transit_encryption_enabled != Some(true))
        {
            return Err(invalid_combination(
                "A user group requires TransitEncryptionEnabled, and can't be combined with AuthToken.",
            ));
        }
        if self.user_group_ids.len() > 1 {
            return Err(invalid_combination("A replication group can have at most one user group."));
        }
        if self.data_tiering_enabled == Some(true) {
            return Err(unsupported("Data tiering (DataTieringEnabled)"));
        }
        if self.network_type.as_deref().is_some_and(|kind| kind != "ipv4") {
            return Err(unsupported("IPv6 (NetworkType)"));
        }
        if self.transit_encryption_mode.as_deref().is_some_and(|mode| mode != "required") {
            return Err(unsupported("Optional encryption in transit (TransitEncryptionMode)"));
        }
        if self.auth_token.is_some() && (engine != Engine::Redis || self.transit_encryption_enabled != Some(true)) {
            return Err(invalid_combination(
                "The AuthToken parameter is only supported for Redis with TransitEncryptionEnabled.",
            ));
        }
        Ok(())
    }

    /// Returns the records of the cache and of its servers. [`create`] assigns their numbers.
    pub async fn build(
        self,
        ctx: &Context,
        call: &Call,
        (kind, engine): (ResourceKind, Engine),
        mut new: NewCache,
    ) -> Result<(CacheConfig, Vec<CacheRecord>), AwsError> {
        self.check(engine, ctx.published.own.is_some())?;
        if !new.shards.is_empty() && self.snapshot_retention_limit.is_some_and(|days| days > 0) {
            ctx.require_upgrade(SHARDED_SNAPSHOTS)?;
        }
        let alias =
            ctx.engine_alias(self.engine.as_deref().unwrap_or(engine_name(engine)), self.engine_version.as_deref())?;
        let seed = match self.snapshot_name.as_deref() {
            Some(identifier) => Some(ctx.seed(call, identifier).await?),
            None => None,
        };
        let temporary_shards =
            seed.as_ref().map(|seed| seed.plan_shards(&mut new.shards, new.has_slots)).transpose()?;
        let node_type = self.cache_node_type.or_else(|| seed.as_ref().map(|seed| seed.snapshot.node_type.clone()));
        let node_type = node_type.ok_or_else(|| invalid_parameter("The parameter CacheNodeType must be provided."))?;
        // An unknown type is refused before the hosts are polled.
        memory_bytes(&node_type)?;
        let (version, mut requested_zones) =
            (self.engine_version.as_deref().filter(|_| alias.is_none()), new.zones.clone());
        // Any other version of Redis is refused below, whatever the hosts have.
        let preferred = version.filter(|version| engine != Engine::Redis || is_offered(engine, version));
        if new.is_single_az && requested_zones.is_empty() {
            let (first, _) = ctx.hosts.choose_hosts(engine, preferred, 1, &[], &[]).await?;
            requested_zones = ctx.hosts.zone_repeated(&first, new.count);
        }
        let (members, installed) = ctx.hosts.choose_hosts(engine, preferred, new.count, &[], &requested_zones).await?;
        let alias = if alias.is_some() { alias } else { alias_of_installed(engine, &installed, version)? };
        let mut zone_names = new.zones.iter().chain(new.shards.iter().flat_map(|shard| &shard.zones));
        let uses_aws_zone_names = zone_names.any(|zone| zones::is_aws_name(&ctx.hosts.region, zone));
        let subnet_group = match self.cache_subnet_group_name.as_deref() {
            None | Some("default") => String::new(),
            Some(identifier) => ctx.get::<crate::subnet_groups::SubnetGroupRecord>(call, identifier).await?.record.name,
        };
        ctx.check_security_groups(call, &subnet_group, &self.security_group_ids).await?;
        let tags = API.new_tags(&self.tags)?;
        let now = ctx.clock.unix_ms();
        let passwords = self.auth_token.as_deref().map(hash_token).transpose()?;
        let mut config = CacheConfig {
            name: new.name.clone(),
            id: format!("cache-{:026x}", rand::random::<u128>() >> 24),
            description: new.description,
            engine,
            version: installed,
            node_type,
            created_unix_ms: now,
            grown_unix_ms: now,
            token_unix_ms: passwords.as_ref().map(|_| now),
            maintenance_window: self.preferred_maintenance_window.unwrap_or_else(|| "sun:05:00-sun:06:00".to_owned()),
            snapshot_window: self.snapshot_window.unwrap_or_else(|| "03:00-04:00".to_owned()),
            snapshot_days: self.snapshot_retention_limit.map_or(Ok(0), snapshot_days)?,
            parameter_group: self
                .cache_parameter_group_name
                .map(|identifier| canonical_name(&identifier))
                .unwrap_or_default(),
            has_pending: false,
            subnet_group,
            auto_minor: self.auto_minor_version_upgrade.unwrap_or(true),
            automatic_failover: new.automatic_failover,
            is_multi_az: new.is_multi_az,
            is_encrypted: self.at_rest_encryption_enabled == Some(true),
            tags,
            user_group: self.user_group_ids.first().map(|identifier| canonical_name(identifier)).unwrap_or_default(),
            shards: new.shards.iter().map(|shard| shard.n).collect(),
            moving_slots: 0,
            uses_aws_zone_names: uses_aws_zone_names && ctx.can_store_new_fields(),
            is_single_az: new.is_single_az && ctx.can_store_new_fields(),
            notification_topic: String::new(),
            is_topic_inactive: false,
            has_ipv6_discovery: false,
            snapshotting_member: String::new(),
            log_deliveries: Vec::new(),
            denied_log_types: Vec::new(),
            security_groups: self.security_group_ids,
            alias,
        };
        self.descriptive.apply(ctx, call, &mut config);
        if config.parameter_group.starts_with("default.") {
            if config.parameter_group != config.default_parameter_group() {
                let (group, engine) = (&config.parameter_group, config.engine_name());
                return Err(invalid_combination(format!(
                    "The parameter group {group} is not compatible with {engine} {}.",
                    config.engine_version()
                )));
            }
            config.parameter_group.clear();
        }
        let (settings, memory_bytes) = settings(ctx, call, &config).await?;
        seed.as_ref().map_or(Ok(()), |seed| seed.check_settings(&settings))?;
        let mut servers = CacheRecord {
            id: config.id.clone(),
            number: 0,
            name: new.name,
            is_replication_group: kind == GROUP,
            engine,
            port: self.port.unwrap_or(if engine == Engine::Redis { 6_379 } else { 11_211 }),
            version: 1,
            group: Group::new(members.first().map_or(1, |member| member.n)),
            members,
            memory_bytes,
            settings,
            users: if engine == Engine::Redis { vec![default_user(passwords.into_iter().collect())] } else { vec![] },
            uses_tls: self.transit_encryption_enabled == Some(true),
            secret: format!("{:032x}", rand::random::<u128>()),
            requested_primary: None,
            automatic_failover: config.automatic_failover,
            saves_on_shutdown: !config.is_encrypted,
            owner: kind.key(&call.scope, &config.name),
            seed: None,
            final_copy: None,
            shard: None,
            desired_slots: None,
            data_key: None,
            seed_key: None,
            role_change: None,
        };
        if let Some(rules) = admission::rules(call).await? {
            let shards = ctx.create_shards(&config, &servers, &new.shards, &[]).await?;
            let shards = if shards.is_empty() { std::slice::from_ref(&servers) } else { &shards };
            ctx.admit_new(call, &*rules, (&config, shards), self.kms_key_id.as_deref()).await?;
        }
        if self.kms_key_id.is_some() || config.is_encrypted && ctx.can_store_new_fields() {
            // A repeated request leaves no grant behind.
            if ctx.find_cache(call, kind, &config.name).await?.is_some() {
                return Err((kind.already_exists)(&config.name));
            }
            ctx.encrypt_cache(call, (kind, self.kms_key_id.as_deref()), &mut servers).await?;
        }
        let mut servers = match new.shards.is_empty() {
            true => vec![servers],
            false => ctx.create_shards(&config, &servers, &new.shards, &[]).await?,
        };
        if let Some((seed, temporary_shards)) = seed.zip(temporary_shards) {
            seed.apply(&mut config, &mut servers, &temporary_shards);
        }
        Ok((config, servers))
    }
}

/// Stores a new cache, unless its name is taken.
pub async fn create(
    ctx: &Context,
    call: &Call,
    (kind, config): (ResourceKind, &CacheConfig),
    servers: Vec<CacheRecord>,
    response: impl Fn(&[CacheRecord]) -> Value + Send + Sync,
) -> Result<Value, AwsError> {
    ctx.commit(call, || async {
        if ctx.find_cache(call, kind, &config.name).await?.is_some() {
            return Err((kind.already_exists)(&config.name));
        }
        let mut servers = servers.clone();
        let (mut compares, mut ops) = ctx.reserve_numbers(call, &mut servers).await?;
        let owner = kind.key(&call.scope, &config.name);
        compares.push(Compare::Absent(owner.clone()));
        if !config.user_group.is_empty() {
            let (users, unchanged, group) = ctx.attach_user_group(call, &config.user_group).await?;
            servers.iter_mut().for_each(|shard| shard.users.clone_from(&users));
            compares.extend(unchanged);
            ops.push(group);
        }
        ops.extend([put(owner, config)?, cache_event(ctx, (&call.scope, kind, &config.name), "Created")?]);
        ops.extend(ctx.alias_event((&call.scope, kind, config), None)?);
        for shard in &servers {
            ops.push(put(servers::key(&shard.id), shard)?);
        }
        Ok(Change { compares, ops, response: response(&servers) })
    })
    .await
}
