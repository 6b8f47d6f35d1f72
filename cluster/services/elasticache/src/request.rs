//! What requests to make caches have in common, and what isn't here yet.

use crate::events::source_type;
use crate::node_types::memory_bytes;
use crate::parameter_groups::settings;
use crate::prelude::*;
use crate::shapes::{not_in_cluster_mode, word};
use crate::shards::NewShard;
use breakwater_cache_contract::servers::{self, User};
use breakwater_failover::Group;
use breakwater_resources::event;
use sha2::{Digest, Sha256};

const NAME_CHARS_MAX: usize = 40;
const TOKEN_CHARS: std::ops::RangeInclusive<usize> = 16..=128;
const SNAPSHOT_DAYS_MAX: u32 = 35;
/// Those of its members follow.
const PORT: std::ops::RangeInclusive<u16> = 1_150..=65_500;
pub const DEFAULT_USER: &str = "default";

/// Of a new cache or group.
pub fn name(parameter: &str, name: &str, chars_max: usize) -> Result<String, AwsError> {
    let is_good = name.starts_with(|c: char| c.is_ascii_alphabetic())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
        && !name.ends_with('-')
        && !name.contains("--")
        && name.len() <= chars_max;
    match is_good {
        true => Ok(name.to_lowercase()),
        false => Err(invalid_parameter(format!(
            "The parameter {parameter} is not a valid identifier. Identifiers must begin with a letter; must contain only ASCII \
             letters, digits, and hyphens; and must not end with a hyphen or contain two consecutive hyphens."
        ))),
    }
}

/// Who logs in without a name: with one of these tokens, or without any.
pub fn default_user(passwords: Vec<String>) -> User {
    User { name: DEFAULT_USER.to_owned(), is_enabled: true, passwords, access: "~* &* +@all".to_owned() }
}

/// What is kept of a token.
pub fn hashed(token: &str) -> Result<String, AwsError> {
    let is_good = |c: char| c.is_ascii_graphic() && !"@\"/".contains(c);
    if !TOKEN_CHARS.contains(&token.len()) || !token.chars().all(is_good) {
        return Err(invalid_parameter(
            "Invalid AuthToken provided. The token has 16 to 128 printable characters, without '@', '\"' and '/'.",
        ));
    }
    Ok(Sha256::digest(token).iter().map(|byte| format!("{byte:02x}")).collect())
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Wish {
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
    snapshot_name: Option<String>,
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
}

/// What a new cache is to be.
pub struct New {
    pub name: String,
    pub description: String,
    pub is_replication_group: bool,
    pub automatic_failover: bool,
    pub is_multi_az: bool,
    pub count: usize,
    pub zones: Vec<String>,
    /// In cluster mode. Each has members of its own.
    pub shards: Vec<NewShard>,
}

impl Wish {
    pub fn engine(&self, default: Engine) -> Result<Engine, AwsError> {
        match self.engine.as_deref() {
            None => Ok(default),
            Some("redis") => Ok(Engine::Redis),
            Some("memcached") => Ok(Engine::Memcached),
            Some(other) => {
                Err(invalid_parameter(format!("Invalid cache engine {other}: the region has redis and memcached.")))
            }
        }
    }

    /// What a new cache begins with: who makes it needs rights to that too.
    pub fn snapshot(&self) -> Option<(Kind, &str)> {
        Some((SNAPSHOT, self.snapshot_name.as_deref()?))
    }

    pub fn parameter_group(&self) -> Option<&str> {
        self.cache_parameter_group_name.as_deref()
    }

    /// Whether it wishes cluster mode, if it says so.
    pub fn cluster_mode(&self) -> Result<Option<bool>, AwsError> {
        match self.cluster_mode.as_deref() {
            None => Ok(None),
            Some("enabled") => Ok(Some(true)),
            Some("disabled") => Ok(Some(false)),
            Some(_) => Err(invalid_combination(
                "The way to cluster mode (ClusterMode compatible) isn't available in this region yet.",
            )),
        }
    }

    /// Refuses what it couldn't keep: a program that relies on it must know.
    fn check(&self, engine: Engine, has_addresses: bool) -> Result<(), AwsError> {
        let lacks = |what: &str| Err(invalid_combination(format!("{what} isn't available in this region yet.")));
        if let Some(group) = self.security_group_ids.iter().chain(&self.cache_security_group_names).next() {
            return Err(invalid_parameter(format!("Security group {group} does not exist: the region has none.")));
        }
        if self.port.is_some() && !has_addresses {
            return lacks("A port of one's own choice: the region gives each cache ports of its endpoint, Port");
        }
        if self.port.is_some_and(|port| !PORT.contains(&port)) {
            return Err(invalid_parameter(format!("Port must be between {} and {}.", PORT.start(), PORT.end())));
        }
        if !self.snapshot_arns.is_empty() {
            return lacks("A cache from a file in a bucket (SnapshotArns)");
        }
        if engine != Engine::Redis && (self.snapshot_name.is_some() || self.snapshot_retention_limit.is_some()) {
            return Err(invalid_combination("Snapshots are not supported for the engine memcached."));
        }
        if self.kms_key_id.is_some() {
            return lacks("A KMS key of one's own (KmsKeyId)");
        }
        if !self.user_group_ids.is_empty()
            && (self.auth_token.is_some() || self.transit_encryption_enabled != Some(true))
        {
            return Err(invalid_combination("A user group needs TransitEncryptionEnabled, and no AuthToken."));
        }
        if self.user_group_ids.len() > 1 {
            return Err(invalid_combination("A replication group has one user group at most."));
        }
        if self.data_tiering_enabled == Some(true) {
            return lacks("Data tiering (DataTieringEnabled)");
        }
        if self.network_type.as_deref().is_some_and(|kind| kind != "ipv4") {
            return lacks("IPv6 (NetworkType)");
        }
        if self.transit_encryption_mode.as_deref().is_some_and(|mode| mode != "required") {
            return lacks("Transit encryption that clients may do without (TransitEncryptionMode)");
        }
        if self.auth_token.is_some() && (engine != Engine::Redis || self.transit_encryption_enabled != Some(true)) {
            return Err(invalid_combination(
                "The AuthToken parameter is only supported for Redis with TransitEncryptionEnabled.",
            ));
        }
        Ok(())
    }

    /// A cache and its servers, but for their number.
    pub async fn cache(
        self,
        ctx: &Context,
        call: &Call,
        (kind, engine): (Kind, Engine),
        new: New,
    ) -> Result<(CacheSet, Vec<CacheRecord>), AwsError> {
        self.check(engine, ctx.published.own.is_some())?;
        if !new.shards.is_empty()
            && (self.snapshot_name.is_some() || self.snapshot_retention_limit.is_some_and(|days| days > 0))
        {
            return Err(not_in_cluster_mode("A snapshot"));
        }
        let (seeded, seed) = match self.snapshot_name.as_deref() {
            Some(named) => ctx.whole_snapshot(call, named).await.map(|(of, copy)| (Some(of), Some(copy)))?,
            None => (None, None),
        };
        let node_type = self.cache_node_type.or_else(|| seeded.map(|snapshot| snapshot.node_type));
        let node_type = node_type.ok_or_else(|| invalid_parameter("The parameter CacheNodeType must be provided."))?;
        // An unknown type is refused before hosts are asked.
        memory_bytes(&node_type)?;
        let chosen = ctx.hosts.choose(engine, self.engine_version.as_deref(), new.count, &[], &new.zones).await?;
        let (members, version) = chosen;
        let subnet_group = match self.cache_subnet_group_name.as_deref() {
            None | Some("default") => String::new(),
            Some(named) => ctx.existing::<crate::subnet_groups::SubnetGroupRecord>(call, named).await?.record.name,
        };
        let mut tags = Tags::new();
        add_tags(&mut tags, &self.tags)?;
        let now = ctx.clock.unix_ms();
        let passwords = self.auth_token.as_deref().map(hashed).transpose()?;
        let mut set = CacheSet {
            name: new.name.clone(),
            id: format!("cache-{:026x}", rand::random::<u128>() >> 24),
            description: new.description,
            engine,
            version,
            node_type,
            created_unix_ms: now,
            grown_unix_ms: now,
            token_unix_ms: passwords.as_ref().map(|_| now),
            maintenance_window: self.preferred_maintenance_window.unwrap_or_else(|| "sun:05:00-sun:06:00".to_owned()),
            snapshot_window: self.snapshot_window.unwrap_or_else(|| "03:00-04:00".to_owned()),
            snapshot_days: self.snapshot_retention_limit.map_or(Ok(0), snapshot_days)?,
            parameter_group: self.cache_parameter_group_name.map(|named| name_of(&named)).unwrap_or_default(),
            has_pending: false,
            subnet_group,
            auto_minor: self.auto_minor_version_upgrade.unwrap_or(true),
            automatic_failover: new.automatic_failover,
            is_multi_az: new.is_multi_az,
            is_encrypted: self.at_rest_encryption_enabled == Some(true),
            tags,
            user_group: self.user_group_ids.first().map(|named| name_of(named)).unwrap_or_default(),
            shards: new.shards.iter().map(|shard| shard.n).collect(),
            moving_slots: 0,
        };
        if set.parameter_group.starts_with("default.") {
            if set.parameter_group != set.default_parameter_group() {
                let (group, engine) = (&set.parameter_group, word(engine));
                return Err(invalid_combination(format!(
                    "The parameter group {group} doesn't fit {engine} {}.",
                    set.version
                )));
            }
            set.parameter_group.clear();
        }
        let (settings, memory_bytes) = settings(ctx, call, &set).await?;
        let servers = CacheRecord {
            id: set.id.clone(),
            number: 0,
            name: new.name,
            is_replication_group: new.is_replication_group,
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
            automatic_failover: set.automatic_failover,
            saves_on_shutdown: !set.is_encrypted,
            owner: kind.key(&call.scope, &set.name),
            seed,
            final_copy: None,
            shard: None,
            desired_slots: None,
        };
        let servers = match new.shards.is_empty() {
            true => vec![servers],
            false => ctx.divided(&set, &servers, &new.shards, &[]).await?,
        };
        Ok((set, servers))
    }
}

/// Writes a new cache, if there is none with its name.
pub async fn create<T: Resource>(
    ctx: &Context,
    call: &Call,
    (record, set): (T, &CacheSet),
    servers: Vec<CacheRecord>,
    exists: impl Fn() -> AwsError + Send + Sync,
    response: impl Fn(&[CacheRecord]) -> Value + Send + Sync,
) -> Result<Value, AwsError> {
    ctx.commit(call, || async {
        if ctx.resource::<T>(call, &set.name).await?.is_some() {
            return Err(exists());
        }
        let mut servers = servers.clone();
        let (mut compares, mut ops) = ctx.number(call, &mut servers).await?;
        let owner = T::KIND.key(&call.scope, &set.name);
        compares.push(Compare::Absent(owner.clone()));
        if !set.user_group.is_empty() {
            let (users, unchanged, group) = ctx.logins_of(call, &set.user_group).await?;
            servers.iter_mut().for_each(|shard| shard.users.clone_from(&users));
            compares.extend(unchanged);
            ops.push(group);
        }
        let made = event(
            "elasticache",
            &call.scope,
            ctx.clock.unix_ms(),
            &set.name,
            (source_type(T::KIND), "Created".to_owned()),
        )?;
        ops.extend([put(owner, &record)?, made]);
        for shard in &servers {
            ops.push(put(servers::key(&shard.id), shard)?);
        }
        Ok(Change { compares, ops, response: response(&servers) })
    })
    .await
}

pub fn cache_name(parameter: &str, named: &str) -> Result<String, AwsError> {
    name(parameter, named, NAME_CHARS_MAX)
}

pub fn snapshot_days(days: u32) -> Result<u32, AwsError> {
    match days {
        0..=SNAPSHOT_DAYS_MAX => Ok(days),
        _ => Err(invalid_parameter(format!("SnapshotRetentionLimit must be between 0 and {SNAPSHOT_DAYS_MAX}."))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_a_token_only_its_hash_is_kept() {
        let kept = hashed("a-token-of-16-ch").unwrap();
        assert!(kept.len() == 64 && !kept.contains("token"));
        for bad in ["short", "with a space in the middle", "with-an-at-sign@-in", &"x".repeat(129)] {
            assert!(hashed(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn names_are_elasticaches() {
        assert_eq!(cache_name("CacheClusterId", "Orders-1").unwrap(), "orders-1");
        for bad in ["", "1a", "a-", "a--b", "a_b", &"a".repeat(41)] {
            assert!(cache_name("CacheClusterId", bad).is_err(), "{bad}");
        }
    }
}
