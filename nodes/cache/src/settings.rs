//! A cache-node's settings.

use breakwater_cache_contract::servers::Published;
use breakwater_node::{Common, Source};
use std::path::PathBuf;

/// This is below Redis's `maxclients` of 10,000, so that clients can't lock out replicas or this node.
const REDIS_CONNECTIONS_MAX: usize = 8_192;
/// This is AWS's limit.
const MEMCACHED_CONNECTIONS_MAX: usize = 65_000;

#[derive(Clone, Debug)]
pub struct Settings {
    pub common: Common,
    /// The folder that contains the engines' programs.
    pub programs: PathBuf,
    pub published: Published,
    /// The maximum number of client connections to one server of each engine.
    pub redis_connections_max: usize,
    pub memcached_connections_max: usize,
}

impl Settings {
    pub fn read(source: &mut Source) -> Self {
        let common = Common::read(source);
        source.check(!common.control.is_empty(), "control: at least one control node is required");
        let redis_connections_max =
            source.or("connections_max", REDIS_CONNECTIONS_MAX, "maximum open connections to one Redis server");
        // A configured `connections_max` applies to both engines, as it did before memcached had its own setting.
        let memcached_default = if redis_connections_max == REDIS_CONNECTIONS_MAX {
            MEMCACHED_CONNECTIONS_MAX
        } else {
            redis_connections_max
        };
        Settings {
            programs: source.or(
                "programs",
                crate::installed::DEFAULT_FOLDER.into(),
                "folder of redis-server or valkey-server, and of memcached",
            ),
            published: Published {
                first: source.required("caches", "endpoint of the first cache; the others use the following ports"),
                own: source.optional("cache_addresses", "first of the addresses that are dedicated to one cache each"),
            },
            redis_connections_max,
            memcached_connections_max: source.or(
                "memcached_connections_max",
                memcached_default,
                "maximum open connections to one memcached server",
            ),
            common,
        }
    }
}
