//! A cache-node's settings.

use breakwater_cache_contract::servers::Published;
use breakwater_node::{Common, Source};
use std::path::PathBuf;

#[derive(Clone, Debug)]
pub struct Settings {
    pub common: Common,
    /// Has `redis-server` and `memcached`.
    pub programs: PathBuf,
    pub published: Published,
    /// Open connections of clients to one member.
    pub connections_max: usize,
}

impl Settings {
    pub fn read(source: &mut Source) -> Self {
        let common = Common::read(source);
        source.check(!common.control.is_empty(), "control: names no control node");
        Settings {
            programs: source.or("programs", PathBuf::from("/usr/bin"), "folder of redis-server and memcached"),
            published: Published {
                first: source.required("caches", "where clients reach the first cache; others follow"),
                own: source.optional("cache_addresses", "the first of the addresses that caches have of their own"),
            },
            connections_max: source.or("connections_max", 8_192, "open connections to one server"),
            common,
        }
    }
}
