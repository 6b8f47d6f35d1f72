//! The engine parameters that a parameter group can set.

use breakwater_cache_contract::servers::Engine;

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
const FLAG: ValueType = ValueType::OneOf(&["yes", "no"]);
const BIT: ValueType = ValueType::OneOf(&["0", "1"]);

/// The share of a node's memory that isn't used for keys and values. It isn't passed to the server.
pub const RESERVED_MEMORY: &str = "reserved-memory-percent";

/// Selects cluster mode when a cache is created. It isn't passed to the server as a setting.
pub const CLUSTER_ENABLED: &str = "cluster-enabled";

const REDIS: [Parameter; 28] = [
    parameter("acllog-max-len", COUNT, "128", "Maximum entries in the ACL log"),
    parameter("activerehashing", FLAG, "yes", "Rehash tables incrementally in the background"),
    parameter(
        "client-query-buffer-limit",
        ValueType::Integer(1 << 20, 1 << 30),
        "1073741824",
        "Maximum bytes in a client's query buffer",
    ),
    parameter(CLUSTER_ENABLED, FLAG, "no", "Whether replication groups have cluster mode"),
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
    parameter(
        "notify-keyspace-events",
        ValueType::Letters("KEg$lshzxetdmnA"),
        "",
        "Classes of keyspace notifications to publish",
    ),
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
    parameter("tcp-keepalive", COUNT, "300", "Seconds between TCP keepalive probes"),
    parameter("timeout", COUNT, "0", "Seconds until an idle connection is closed, or 0"),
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

impl Parameter {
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
    fn default_values_are_valid() {
        for parameter in REDIS.iter().chain(&MEMCACHED) {
            assert!(parameter.accepts(parameter.default), "{}", parameter.name);
            assert!(!parameter.accepts("no\nport 1"), "{}", parameter.name);
        }
    }
}
