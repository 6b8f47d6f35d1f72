//! A cache-node's settings.

use breakwater_cache_contract::servers::Published;
use breakwater_node::{Common, Source};
use std::path::PathBuf;

#[derive(Clone, Debug)]
pub struct Settings {
    pub common: Common,
    /// The folder that contains `redis-server` and `memcached`.
    pub programs: PathBuf,
    pub published: Published,
    /// Open connections of clients to one member.
    pub connections_max: usize,
}

impl Settings {
    pub fn read(source: &mut Source) -> Self {
        let common = Common::read(source);
        source.check(!common.control.is_empty(), "control: at least one control node is required");
        Settings {
            programs: source.or("programs", PathBuf::from("/usr/bin"), "folder of redis-server and memcached"),
            published: Published {
                first: source.required("caches", "endpoint of the first cache; the others use the following ports"),
                own: source.optional("cache_addresses", "first of the addresses that are dedicated to one cache each"),
            },
            connections_max: source.or("connections_max", 8_192, "open connections to one server"),
            common,
        }
    }
}
