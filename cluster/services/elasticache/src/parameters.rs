//! The engines' parameters that somebody may set.

use breakwater_cache_contract::servers::Engine;

pub struct Parameter {
    pub name: &'static str,
    pub kind: Kind,
    pub default: &'static str,
    pub description: &'static str,
}

#[derive(Clone, Copy)]
pub enum Kind {
    /// From the first to the second.
    Integer(i64, i64),
    Float,
    /// One of these.
    One(&'static [&'static str]),
    /// Letters of these.
    Letters(&'static str),
}

const fn parameter(name: &'static str, kind: Kind, default: &'static str, description: &'static str) -> Parameter {
    Parameter { name, kind, default, description }
}

const COUNT: Kind = Kind::Integer(0, i64::MAX);
const FLAG: Kind = Kind::One(&["yes", "no"]);
const BIT: Kind = Kind::One(&["0", "1"]);

/// Not a parameter of the server: what of a node's memory isn't for keys and values.
pub const RESERVED: &str = "reserved-memory-percent";

/// Not one that a server is told by itself: what a cache is made as.
pub const CLUSTER_ENABLED: &str = "cluster-enabled";

const REDIS: [Parameter; 28] = [
    parameter("acllog-max-len", COUNT, "128", "Entries of the log of refused commands"),
    parameter("activerehashing", FLAG, "yes", "Spend a little time on rehashing tables"),
    parameter(
        "client-query-buffer-limit",
        Kind::Integer(1 << 20, 1 << 30),
        "1073741824",
        "Bytes of one client's requests",
    ),
    parameter(CLUSTER_ENABLED, FLAG, "no", "Whether replication groups have cluster mode"),
    parameter("hash-max-listpack-entries", COUNT, "512", "Entries of a hash that is kept compactly"),
    parameter("hash-max-listpack-value", COUNT, "64", "Bytes of the values of a hash that is kept compactly"),
    parameter("hll-sparse-max-bytes", Kind::Integer(1, 16_000), "3000", "Bytes of a sparse HyperLogLog"),
    parameter("latency-tracking", FLAG, "yes", "Measure how long commands take"),
    parameter("lazyfree-lazy-eviction", FLAG, "no", "Free evicted keys in the background"),
    parameter("lazyfree-lazy-expire", FLAG, "no", "Free expired keys in the background"),
    parameter("lazyfree-lazy-server-del", FLAG, "no", "Free replaced values in the background"),
    parameter("lazyfree-lazy-user-del", FLAG, "no", "DEL frees keys in the background"),
    parameter("lfu-decay-time", COUNT, "1", "Minutes until the counter of a key's uses is halved"),
    parameter("lfu-log-factor", Kind::Integer(1, i64::MAX), "10", "How slowly the counter of a key's uses rises"),
    parameter("list-compress-depth", COUNT, "0", "Nodes at a list's ends that aren't compressed"),
    parameter("list-max-listpack-size", Kind::Integer(-5, 1 << 30), "-2", "Size of a list's nodes"),
    parameter(
        "maxmemory-policy",
        Kind::One(&[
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
        "Which keys make room for others",
    ),
    parameter(
        "maxmemory-samples",
        Kind::Integer(1, 64),
        "3",
        "Keys that are compared to choose the one that makes room",
    ),
    parameter("notify-keyspace-events", Kind::Letters("KEg$lshzxetdmnA"), "", "Events about keys that are published"),
    parameter(RESERVED, Kind::Integer(0, 90), "25", "Percent of the node's memory that isn't for keys and values"),
    parameter("set-max-intset-entries", COUNT, "512", "Entries of a set of integers that is kept compactly"),
    parameter(
        "slowlog-log-slower-than",
        Kind::Integer(-1, i64::MAX),
        "10000",
        "Microseconds of a command that is logged",
    ),
    parameter("slowlog-max-len", COUNT, "128", "Entries of the log of slow commands"),
    parameter("stream-node-max-bytes", COUNT, "4096", "Bytes of a stream's node"),
    parameter("tcp-keepalive", COUNT, "300", "Seconds between two looks whether a client is there"),
    parameter("timeout", COUNT, "0", "Seconds until an idle connection is closed, or 0"),
    parameter("zset-max-listpack-entries", COUNT, "128", "Entries of a sorted set that is kept compactly"),
    parameter("zset-max-listpack-value", COUNT, "64", "Bytes of the values of a sorted set that is kept compactly"),
];

const MEMCACHED: [Parameter; 4] = [
    parameter("cas_disabled", BIT, "0", "Do without check and set"),
    parameter(
        "chunk_size_growth_factor",
        Kind::Float,
        "1.25",
        "How much larger each class of items is than the one before",
    ),
    parameter("error_on_memory_exhausted", BIT, "0", "Refuse items instead of evicting others"),
    parameter("max_item_size", Kind::Integer(1_024, 1 << 30), "1048576", "Bytes of the largest item"),
];

pub fn all(engine: Engine) -> &'static [Parameter] {
    match engine {
        Engine::Redis => &REDIS,
        Engine::Memcached => &MEMCACHED,
    }
}

impl Parameter {
    pub fn takes(&self, value: &str) -> bool {
        match self.kind {
            Kind::Integer(min, max) => value.parse().is_ok_and(|value: i64| (min..=max).contains(&value)),
            Kind::Float => value.parse().is_ok_and(|value: f64| value > 1.0 && value <= 10.0),
            Kind::One(all) => all.contains(&value),
            Kind::Letters(all) => value.chars().all(|c| all.contains(c)),
        }
    }

    pub fn data_type(&self) -> &'static str {
        match self.kind {
            Kind::Integer(..) => "integer",
            Kind::Float => "float",
            Kind::One(_) | Kind::Letters(_) => "string",
        }
    }

    pub fn allowed(&self) -> String {
        match self.kind {
            Kind::Integer(min, i64::MAX) => format!("{min}-"),
            Kind::Integer(min, max) => format!("{min}-{max}"),
            Kind::Float => "1.0-10.0".to_owned(),
            Kind::One(all) => all.join(","),
            Kind::Letters(all) => all.chars().map(String::from).collect::<Vec<_>>().join(","),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_values_that_are_taken() {
        for parameter in REDIS.iter().chain(&MEMCACHED) {
            assert!(parameter.takes(parameter.default), "{}", parameter.name);
            assert!(!parameter.takes("no\nport 1"), "{}", parameter.name);
        }
    }
}
