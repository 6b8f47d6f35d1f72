//! A dax-node's settings.

use breakwater_node::{Common, Named, Source};

#[derive(Clone, Debug)]
pub struct Settings {
    pub common: Common,
    /// Front doors of data nodes, those of this zone first.
    pub dynamos: Vec<Named>,
    /// The cache size of each cluster's node.
    pub cache_mb: usize,
    pub connections_max: usize,
    pub follow_tables: bool,
    pub io_uring: bool,
    pub published: Option<std::net::SocketAddrV4>,
}

pub fn read_dynamos(source: &mut Source) -> Vec<Named> {
    source.required("dynamos", "front doors of dynamo nodes; read again every second")
}

impl Settings {
    pub fn read(source: &mut Source) -> Self {
        let common = Common::read_with_spare_core(source);
        source.check(!common.control.is_empty(), "control: names no control node");
        Settings {
            dynamos: read_dynamos(source),
            cache_mb: source.or("cache_mb", 256, "cache size of each cluster's node, in megabytes"),
            connections_max: source.or("connections_max", 4_096, "maximum open connections of a cluster's node"),
            follow_tables: source.or("follow_tables", true, "invalidate cached items when a write bypasses DAX"),
            io_uring: source.or("io_uring", true, "serve clients with io_uring where the kernel allows it"),
            published: source.optional("dax_nodes", "where edges publish the first node of the first cluster of DAX"),
            common,
        }
    }
}
