//! The settings that every node has.

use crate::source::{Named, Source};
use breakwater_types::{AccountId, NodeName, Region, SharedClock, SystemClock, Zone};
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

#[derive(Clone, Debug)]
pub struct Common {
    pub name: NodeName,
    pub zone: Option<Zone>,
    pub region: Region,
    pub account: AccountId,
    /// The host's own address; all its ports are bound to it.
    pub address: IpAddr,
    pub rpc_port: u16,
    pub metrics_port: u16,
    pub data_dir: PathBuf,
    pub identity_dir: PathBuf,
    pub run_dir: PathBuf,
    /// Control nodes' internal addresses.
    pub control: Vec<Named>,
    /// Control nodes' joining addresses.
    pub join: Vec<Named>,
    /// Internal addresses of the kms-nodes that open the keys of this node's stores.
    pub kms: Vec<Named>,
    /// The newest format isn't read, as by the build before it.
    pub previous_format: bool,
    pub clock_offset_s: i64,
    pub faults: String,
    pub log: String,
    pub drain_ms: u64,
    pub threads: usize,
    /// Forwarders that are believed whose connections they bring.
    pub trusted_proxies: Vec<IpAddr>,
    /// The keys with which edges sign their PROXY headers. Only a host that has joined by token has the setting.
    pub edge_keys: Option<Vec<String>>,
}

/// At `info`, the core of openraft logs every heartbeat that it is asked to send.
const DEFAULT_LOG: &str = "info,openraft::core::raft_core=warn";

/// A node of a bigger machine uses more of it; but a region of many nodes on one laptop isn't to fight for it.
const THREADS_MAX: usize = 8;

pub(crate) fn read_edge_keys(source: &mut Source) -> Option<Vec<String>> {
    source.optional("edge_keys", "public keys of the edges of a region on several machines; read again every second")
}

fn cores() -> usize {
    std::thread::available_parallelism().map_or(2, |n| n.get())
}

impl Common {
    pub fn read(source: &mut Source) -> Self {
        Self::with_threads(source, cores().clamp(2, THREADS_MAX), "worker threads; as many as cores, between 2 and 8")
    }

    /// The same with one thread fewer, for a node that answers from memory: its clients need as much CPU time as it does.
    pub fn read_with_spare_core(source: &mut Source) -> Self {
        let threads = cores().saturating_sub(1).clamp(1, THREADS_MAX);
        Self::with_threads(source, threads, "worker threads; one fewer than cores, between 1 and 8")
    }

    /// The same with one thread, for a process that mostly waits.
    pub fn read_with_one_thread(source: &mut Source) -> Self {
        Self::with_threads(source, 1, "worker threads")
    }

    fn with_threads(source: &mut Source, usual: usize, help: &'static str) -> Self {
        let threads = source.or("threads", usual, help);
        source.check((1..=1_024).contains(&threads), "threads: not between 1 and 1024");
        let proxies: Vec<String> = source.or("trusted_proxies", vec![], "addresses of forwarders, as the edge's");
        let parsed: Vec<IpAddr> = proxies.iter().filter_map(|text| text.parse().ok()).collect();
        source.check(parsed.len() == proxies.len(), "trusted_proxies: one isn't an address");
        Common {
            trusted_proxies: parsed,
            edge_keys: read_edge_keys(source),
            threads,
            name: source.required("name", "this host's name, as dynamo-node-b1"),
            zone: source.optional("zone", "availability zone, as az-b"),
            region: source.required("region", "the region's name"),
            account: source.required("account", "twelve digits"),
            address: source.required("address", "this host's address"),
            rpc_port: source.or("rpc_port", 7400, "calls between nodes"),
            metrics_port: source.or("metrics_port", 9400, "metrics and health"),
            data_dir: source.required("data_dir", "what this node stores"),
            identity_dir: source.required("identity_dir", "certificates and keys"),
            run_dir: source.required("run_dir", "admin socket"),
            control: source.or("control", vec![], "control nodes, as name=address:port,…"),
            join: source.or("join", vec![], "control nodes' joining ports, as name=address:port,…"),
            kms: source.or(
                "kms",
                vec![],
                "kms-nodes, which open the keys of this node's stores, as name=address:port,…",
            ),
            previous_format: source.or(
                "previous_format",
                false,
                "tests: doesn't read the newest format, as a build before",
            ),
            clock_offset_s: source.or("clock_offset_s", 0, "tests: moves this node's clock"),
            faults: source.or("faults", String::new(), "tests: fault plan, see breakwater_types::faults"),
            log: source.or("log", DEFAULT_LOG.to_owned(), "log filter, as info,openraft=warn"),
            drain_ms: source.or("drain_ms", 5_000, "bound of a graceful stop"),
        }
    }

    pub fn at(&self, port: u16) -> SocketAddr {
        SocketAddr::new(self.address, port)
    }

    pub fn clock(&self) -> SharedClock {
        SystemClock::with_offset_s(self.clock_offset_s)
    }
}
