//! The engine parameters that a parameter group can set.

use breakwater_cache_contract::servers::{ACTIVE_DEFRAG, DATABASES, Engine};
use breakwater_types::formats::{INTEGRITY, OLDEST, RECOVERY};
use std::collections::BTreeMap;

pub struct Parameter {
    pub name: &'static str,
    pub kind: ValueType,
    pub default: &'static str,
    pub description: &'static str,
}

#[derive(Clone, Copy)]
pub enum ValueType {
    /// An inclusive range.
    Integer(i64, i64),
    Float,
    OneOf(&'static [&'static str]),
    /// Any combination of these letters.
    Letters(&'static str),
}

const fn parameter(name: &'static str, kind: ValueType, default: &'static str, description: &'static str) -> Parameter {
    Parameter { name, kind, default, description }
}

const COUNT: ValueType = ValueType::Integer(0, i64::MAX);
const INT: ValueType = ValueType::Integer(0, i32::MAX as i64);
const FLAG: ValueType = ValueType::OneOf(&["yes", "no"]);
const BIT: ValueType = ValueType::OneOf(&["0", "1"]);

/// The share of a node's memory that isn't used for keys and values. It isn't passed to the server.
pub const RESERVED_MEMORY: &str = "reserved-memory-percent";
/// Replaces [`RESERVED_MEMORY`] unless it is zero.
pub const RESERVED_BYTES: &str = "reserved-memory";

/// The parameters that control nodes from before format 9 would leave out of a server's settings.
const SINCE_INTEGRITY: [&str; 13] = [
    "acl-pubsub-default",
    "active-expire-effort",
    "cluster-allow-pubsubshard-when-down",
    "cluster-allow-reads-when-down",
    "cluster-require-full-coverage",
    "min-replicas-max-lag",
    "min-replicas-to-write",
    "proto-max-bulk-len",
    "repl-backlog-size",
    "repl-backlog-ttl",
    RESERVED_BYTES,
    "stream-node-max-entries",
    "tracking-table-max-keys",
];

/// Selects cluster mode when a cache is created. It isn't passed to the server as a setting.
pub const CLUSTER_ENABLED: &str = "cluster-enabled";

/// A server can't load keys of a database that it lacks, so a cache's number of databases is fixed at creation.
const DATABASES_DEFAULT: u32 = 16;

/// The prefix of the parameters that together form the server's setting of this name.
const OUTPUT_LIMIT: &str = "client-output-buffer-limit";
/// The cache-node is a normal client too, and must be able to read the replies that it supervises a server with.
const NORMAL_OUTPUT_BYTES_MIN: u64 = 1 << 20;

const PERCENT: ValueType = ValueType::Integer(1, 99);
const SECONDS_MAX: i64 = i32::MAX as i64;

const REDIS: [Parameter; 58] = [
    parameter(
        "acl-pubsub-default",
        ValueType::OneOf(&["resetchannels", "allchannels"]),
        "resetchannels",
        "The channels of a user whose access string names none",
    ),
    parameter("acllog-max-len", COUNT, "128", "Maximum entries in the ACL log"),
    parameter("active-defrag-cycle-max", PERCENT, "75", "Maximum percent of CPU time for defragmentation"),
    parameter("active-defrag-cycle-min", PERCENT, "25", "Minimum percent of CPU time for defragmentation"),
    parameter(
        "active-defrag-ignore-bytes",
        ValueType::Integer(1 << 20, i64::MAX),
        "104857600",
        "Wasted bytes from which defragmentation starts",
    ),
    parameter(
        "active-defrag-max-scan-fields",
        ValueType::Integer(1, 1_000_000),
        "1000",
        "Maximum fields of a key that are defragmented at once",
    ),
    parameter(
        "active-defrag-threshold-lower",
        ValueType::Integer(1, 100),
        "10",
        "Percent of fragmentation from which defragmentation starts",
    ),
    parameter(
        "active-defrag-threshold-upper",
        ValueType::Integer(1, 100),
        "100",
        "Percent of fragmentation at which the effort is highest",
    ),
    parameter("active-expire-effort", ValueType::Integer(1, 10), "1", "Effort spent on removing expired keys"),
    parameter(ACTIVE_DEFRAG, FLAG, "no", "Defragment memory in the background, if the installed Redis can"),
    parameter("activerehashing", FLAG, "yes", "Rehash tables incrementally in the background"),
    parameter(
        "client-output-buffer-limit-normal-hard-limit",
        COUNT,
        "0",
        "Unread bytes at which a client is disconnected, or 0",
    ),
    parameter(
        "client-output-buffer-limit-normal-soft-limit",
        COUNT,
        "0",
        "Unread bytes that a client may exceed only briefly, or 0",
    ),
    parameter(
        "client-output-buffer-limit-normal-soft-seconds",
        ValueType::Integer(0, SECONDS_MAX),
        "0",
        "Seconds for which a client may exceed its soft limit",
    ),
    parameter(
        "client-output-buffer-limit-pubsub-hard-limit",
        COUNT,
        "33554432",
        "Unread bytes at which a subscriber is disconnected, or 0",
    ),
    parameter(
        "client-output-buffer-limit-pubsub-soft-limit",
        COUNT,
        "8388608",
        "Unread bytes that a subscriber may exceed only briefly, or 0",
    ),
    parameter(
        "client-output-buffer-limit-pubsub-soft-seconds",
        ValueType::Integer(0, SECONDS_MAX),
        "60",
        "Seconds for which a subscriber may exceed its soft limit",
    ),
    // These can only be raised. With lower limits, a replica or a snapshot of a busy primary might never complete.
    parameter(
        "client-output-buffer-limit-replica-hard-limit",
        ValueType::Integer(256 << 20, i64::MAX),
        "268435456",
        "Unread bytes at which a replica is disconnected",
    ),
    parameter(
        "client-output-buffer-limit-replica-soft-limit",
        ValueType::Integer(64 << 20, i64::MAX),
        "67108864",
        "Unread bytes that a replica may exceed only briefly",
    ),
    parameter(
        "client-output-buffer-limit-replica-soft-seconds",
        ValueType::Integer(60, SECONDS_MAX),
        "60",
        "Seconds for which a replica may exceed its soft limit",
    ),
    parameter(
        "client-query-buffer-limit",
        ValueType::Integer(1 << 20, 1 << 30),
        "1073741824",
        "Maximum bytes in a client's query buffer",
    ),
    parameter("cluster-allow-pubsubshard-when-down", FLAG, "yes", "Serve shard channels while the cluster is down"),
    parameter("cluster-allow-reads-when-down", FLAG, "no", "Serve reads while the cluster is down"),
    parameter(CLUSTER_ENABLED, FLAG, "no", "Whether replication groups have cluster mode"),
    parameter("cluster-require-full-coverage", FLAG, "no", "Refuse all commands while any shard is down"),
    parameter(DATABASES, ValueType::Integer(1, 10_000), "16", "Number of databases without cluster mode"),
    parameter("hash-max-listpack-entries", COUNT, "512", "Maximum entries in a hash with the compact encoding"),
    parameter("hash-max-listpack-value", COUNT, "64", "Maximum bytes per value in a hash with the compact encoding"),
    parameter("hll-sparse-max-bytes", ValueType::Integer(1, 16_000), "3000", "Maximum bytes in a sparse HyperLogLog"),
    parameter("latency-tracking", FLAG, "yes", "Measure how long commands take"),
    parameter("lazyfree-lazy-eviction", FLAG, "no", "Free evicted keys in the background"),
    parameter("lazyfree-lazy-expire", FLAG, "no", "Free expired keys in the background"),
    parameter("lazyfree-lazy-server-del", FLAG, "no", "Free replaced values in the background"),
    parameter("lazyfree-lazy-user-del", FLAG, "no", "DEL frees keys in the background"),
    parameter("lfu-decay-time", COUNT, "1", "Minutes after which a key's access counter decays"),
    parameter("lfu-log-factor", ValueType::Integer(1, i64::MAX), "10", "Logarithmic factor of a key's access counter"),
    parameter("list-compress-depth", COUNT, "0", "Nodes at a list's ends that aren't compressed"),
    parameter("list-max-listpack-size", ValueType::Integer(-5, 1 << 30), "-2", "Size of a list's nodes"),
    parameter(
        "maxmemory-policy",
        ValueType::OneOf(&[
            "volatile-lru",
            "allkeys-lru",
            "volatile-lfu",
            "allkeys-lfu",
            "volatile-random",
            "allkeys-random",
            "volatile-ttl",
            "noeviction",
        ]),
        "volatile-lru",
        "Eviction policy when memory is full",
    ),
    parameter("maxmemory-samples", ValueType::Integer(1, 64), "3", "Keys sampled for each eviction"),
    parameter("min-replicas-max-lag", INT, "10", "Seconds since its last response for which a replica counts"),
    parameter("min-replicas-to-write", INT, "0", "Replicas without which the primary refuses writes"),
    parameter(
        "notify-keyspace-events",
        ValueType::Letters("KEg$lshzxetdmnA"),
        "",
        "Classes of keyspace notifications to publish",
    ),
    parameter(
        "proto-max-bulk-len",
        ValueType::Integer(1 << 20, 512 << 20),
        "536870912",
        "Maximum bytes in an argument",
    ),
    parameter(
        "repl-backlog-size",
        ValueType::Integer(16 << 10, i64::MAX),
        "16777216",
        "Bytes of recent writes from which a replica can catch up without a new copy",
    ),
    parameter("repl-backlog-ttl", INT, "3600", "Seconds without replicas after which the backlog is freed, or 0"),
    parameter(RESERVED_BYTES, COUNT, "0", "Bytes of the node's memory that aren't for keys and values, or 0"),
    parameter(
        RESERVED_MEMORY,
        ValueType::Integer(0, 90),
        "25",
        "Percent of the node's memory that isn't for keys and values",
    ),
    parameter("set-max-intset-entries", COUNT, "512", "Maximum entries in a set of integers with the compact encoding"),
    parameter(
        "slowlog-log-slower-than",
        ValueType::Integer(-1, i64::MAX),
        "10000",
        "Threshold of the slow log, in microseconds",
    ),
    parameter("slowlog-max-len", COUNT, "128", "Maximum entries in the slow log"),
    parameter("stream-node-max-bytes", COUNT, "4096", "Maximum bytes in a stream's node"),
    parameter("stream-node-max-entries", COUNT, "100", "Maximum entries in a stream's node"),
    parameter("tcp-keepalive", COUNT, "300", "Seconds between TCP keepalive probes"),
    parameter("timeout", COUNT, "0", "Seconds until an idle connection is closed, or 0"),
    parameter(
        "tracking-table-max-keys",
        ValueType::Integer(1, 100_000_000),
        "1000000",
        "Maximum keys that are tracked for clients' caches",
    ),
    parameter("zset-max-listpack-entries", COUNT, "128", "Maximum entries in a sorted set with the compact encoding"),
    parameter(
        "zset-max-listpack-value",
        COUNT,
        "64",
        "Maximum bytes per value in a sorted set with the compact encoding",
    ),
];

const MEMCACHED: [Parameter; 4] = [
    parameter("cas_disabled", BIT, "0", "Disable check-and-set (CAS)"),
    parameter(
        "chunk_size_growth_factor",
        ValueType::Float,
        "1.25",
        "Growth factor between the chunk sizes of slab classes",
    ),
    parameter("error_on_memory_exhausted", BIT, "0", "Refuse items instead of evicting others"),
    parameter("max_item_size", ValueType::Integer(1_024, 1 << 30), "1048576", "Maximum bytes in an item"),
];

pub fn all(engine: Engine) -> &'static [Parameter] {
    match engine {
        Engine::Redis => &REDIS,
        Engine::Memcached => &MEMCACHED,
    }
}

/// Returns the number of databases, from a group's values or a server's settings.
pub fn databases<'v>(values: impl IntoIterator<Item = (&'v String, &'v String)>) -> u32 {
    let value = values.into_iter().find(|(name, _)| *name == DATABASES);
    value.and_then(|(_, value)| value.parse().ok()).unwrap_or(DATABASES_DEFAULT)
}

pub fn server_databases(settings: &[(String, String)]) -> u32 {
    databases(settings.iter().map(|(name, value)| (name, value)))
}

/// Returns the value in a group, or else the default. It is empty if the engine has no such parameter.
pub fn value_of<'v>(engine: Engine, values: &'v BTreeMap<String, String>, name: &str) -> &'v str {
    let default = || all(engine).iter().find(|parameter| parameter.name == name).map_or("", |found| found.default);
    values.get(name).map_or_else(|| default(), String::as_str)
}

/// Returns the limits of all classes of clients, in Redis's syntax.
fn output_limits(values: &BTreeMap<String, String>) -> String {
    let limits = |class: &str| {
        let number = |name: &str| {
            value_of(Engine::Redis, values, &format!("{OUTPUT_LIMIT}-{class}-{name}")).parse::<u64>().unwrap_or(0)
        };
        let bytes = |name: &str| match number(name) {
            bytes if class == "normal" && bytes > 0 => bytes.max(NORMAL_OUTPUT_BYTES_MIN),
            bytes => bytes,
        };
        format!("{class} {} {} {}", bytes("hard-limit"), bytes("soft-limit"), number("soft-seconds"))
    };
    ["normal", "replica", "pubsub"].map(limits).join(" ")
}

/// Translates a group's values into the settings of a server.
pub fn server_settings(engine: Engine, values: &BTreeMap<String, String>) -> Vec<(String, String)> {
    let is_passed = |name: &&str| {
        ![RESERVED_MEMORY, RESERVED_BYTES, CLUSTER_ENABLED, DATABASES].contains(name) && !name.starts_with(OUTPUT_LIMIT)
    };
    let names = all(engine).iter().map(|parameter| parameter.name).filter(is_passed);
    let mut settings: Vec<_> = names.map(|name| (name.to_owned(), value_of(engine, values, name).to_owned())).collect();
    if engine == Engine::Redis {
        settings.push((OUTPUT_LIMIT.to_owned(), output_limits(values)));
    }
    // A running server whose record lacks this setting would reject it, even with its current value.
    if databases(values) != DATABASES_DEFAULT {
        settings.push((DATABASES.to_owned(), databases(values).to_string()));
    }
    settings
}

impl Parameter {
    /// Control nodes of an earlier format would leave it out of a server's settings.
    pub fn format_min(&self) -> u32 {
        let since_recovery = [DATABASES, ACTIVE_DEFRAG, "active-defrag-", OUTPUT_LIMIT];
        match self.name {
            name if SINCE_INTEGRITY.contains(&name) => INTEGRITY,
            name if since_recovery.iter().any(|prefix| name.starts_with(prefix)) => RECOVERY,
            _ => OLDEST,
        }
    }

    pub fn accepts(&self, value: &str) -> bool {
        match self.kind {
            ValueType::Integer(min, max) => value.parse().is_ok_and(|value: i64| (min..=max).contains(&value)),
            ValueType::Float => value.parse().is_ok_and(|value: f64| value > 1.0 && value <= 10.0),
            ValueType::OneOf(all) => all.contains(&value),
            ValueType::Letters(all) => value.chars().all(|c| all.contains(c)),
        }
    }

    pub fn data_type(&self) -> &'static str {
        match self.kind {
            ValueType::Integer(..) => "integer",
            ValueType::Float => "float",
            ValueType::OneOf(_) | ValueType::Letters(_) => "string",
        }
    }

    pub fn allowed(&self) -> String {
        match self.kind {
            ValueType::Integer(min, i64::MAX) => format!("{min}-"),
            ValueType::Integer(min, max) => format!("{min}-{max}"),
            ValueType::Float => "1.0-10.0".to_owned(),
            ValueType::OneOf(all) => all.join(","),
            ValueType::Letters(all) => all.chars().map(String::from).collect::<Vec<_>>().join(","),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_limits_form_one_setting_and_databases_appear_only_if_changed() {
        let setting = |values: &[(&str, &str)], name: &str| {
            let values = values.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
            BTreeMap::from_iter(server_settings(Engine::Redis, &values)).remove(name)
        };
        let low = [
            ("client-output-buffer-limit-normal-hard-limit", "1"),
            ("client-output-buffer-limit-pubsub-hard-limit", "1"),
        ];
        let expected = "normal 1048576 0 0 replica 268435456 67108864 60 pubsub 1 8388608 60";
        assert_eq!(setting(&low, OUTPUT_LIMIT).as_deref(), Some(expected));
        assert_eq!(setting(&low, low[0].0), None);
        assert_eq!(setting(&[(DATABASES, "16")], DATABASES), None);
        assert_eq!(setting(&[(DATABASES, "+032")], DATABASES).as_deref(), Some("32"));
    }

    #[test]
    fn default_values_are_valid() {
        for parameter in REDIS.iter().chain(&MEMCACHED) {
            assert!(parameter.accepts(parameter.default), "{}", parameter.name);
            assert!(!parameter.accepts("no\nport 1"), "{}", parameter.name);
        }
    }
}
