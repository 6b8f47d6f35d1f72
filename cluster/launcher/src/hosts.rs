//! The hosts of a region and their settings.

use crate::browser_ports::is_restricted;
use crate::data_nodes::{DataNode, DataNodeChanges};
use anyhow::{Context, Result, bail};
use breakwater_types::{AccountId, NodeKind, NodeName, Region as RegionName, Zone};
use serde::{Deserialize, Serialize};
use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};

pub const RPC_PORT: u16 = 7400;
pub const JOIN_PORT: u16 = 7401;
pub const FRONT_PORT: u16 = 4566;
pub const DYNAMODB_PORT: u16 = 8000;
/// The endpoint of the first database; others have the ports after it.
const DATABASE_PORT: u16 = 15_432;
/// Of the first cluster of DAX.
const DAX_PORT: u16 = 8_111;
/// What `breakwater-caches` allows.
const DAX_CLUSTERS_MAX: u16 = 100;
/// Of the first cache of ElastiCache, and how many ports all have.
const CACHE_PORT: u16 = 16_379;
const CACHE_PORTS: u16 = 800;
/// Beside the zones, whose hosts have lower numbers in their addresses' third place.
const CACHES_ZONE: u8 = 100;
/// The third byte of the first public address of instances.
const INSTANCES_ZONE: u8 = 128;
/// Where docker-compose.yml mounts the volume that the compute-nodes share.
const CONTAINERS_CACHE_DIR: &str = "/var/cache/breakwater";
const DATABASES_MAX: u16 = 200;
pub const METRICS_PORT: u16 = 9400;
pub const AGENT_PORT: u16 = 9401;
/// Where a host's instance metadata service is, of processes: the address of AWS's is one for all of a machine.
pub const METADATA_PORT: u16 = 9402;
/// The nodes' own front doors where the edge listens on all addresses of the machine, theirs among them.
const INNER_FRONT_PORT: u16 = 7402;

/// With more, the highest of the published ports would be none.
pub const PORT_OFFSET_MAX: u16 = u16::MAX - DYNAMODB_PORT;

/// The first of the networks of regions that aren't called "breakwater".
pub const NETWORKS: u8 = 100;

/// What a person may choose; kept in `<root>/region.json` from the first start on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// Of this region among those on this machine.
    pub name: String,
    pub region: RegionName,
    pub account: AccountId,
    /// Added to the published ports, so that two regions can run side by side.
    pub port_offset: u16,
    /// The address of this machine at which they are published.
    #[serde(default = "loopback")]
    pub listen: Ipv4Addr,
    /// The second byte of the hosts' loopback addresses.
    pub network: u8,
    /// At the first start.
    pub dynamo_nodes_per_zone: u8,
    /// Stored in a file of its own.
    #[serde(skip)]
    pub data_nodes: DataNodeChanges,
    /// Partitions of a table at least.
    pub partitions_min: u32,
    /// How long items stay after their time to live is over.
    #[serde(default)]
    pub expiry_delay_s: u32,
    pub engine: String,
    /// Whether Systems Manager may run commands on hosts that are processes. Any `up` may change it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub host_commands: bool,
}

fn loopback() -> Ipv4Addr {
    Ipv4Addr::LOCALHOST
}

impl Settings {
    /// Translates AWS's name of a zone, as `us-east-1b`, into `az-b`. Any other name stays as it is.
    pub fn own_zone_name(&self, name: &str) -> String {
        match name.strip_prefix(self.region.as_str()) {
            Some(letter) if letter.len() == 1 => format!("az-{letter}"),
            _ => name.to_owned(),
        }
    }

    pub fn new(name: &str) -> Self {
        // FNV-1a over the name: another region, another network.
        let hash = name.bytes().fold(0x811c_9dc5_u32, |h, b| (h ^ u32::from(b)).wrapping_mul(0x0100_0193));
        let Ok(region) = "us-east-1".parse() else { unreachable!("a valid region") };
        let Ok(account) = "111122223333".parse() else { unreachable!("a valid account") };
        Settings {
            name: name.to_owned(),
            region,
            account,
            port_offset: 0,
            listen: loopback(),
            network: if name == "breakwater" { 77 } else { (hash % 150) as u8 + NETWORKS },
            dynamo_nodes_per_zone: 1,
            data_nodes: DataNodeChanges::default(),
            partitions_min: 1,
            expiry_delay_s: 0,
            engine: "fjall".to_owned(),
            host_commands: false,
        }
    }

    /// Where clients on this machine reach the region.
    pub fn client_address(&self) -> Ipv4Addr {
        if self.listen.is_unspecified() { loopback() } else { self.listen }
    }

    /// Where a node has its own front door, of the ports of front doors.
    fn front_port(&self, port: u16) -> u16 {
        if self.listen.is_unspecified() { INNER_FRONT_PORT } else { port }
    }

    /// Where browsers reach the console if they open no page at the port of the AWS endpoint: the next one that they take.
    pub fn console_port(&self) -> Option<u16> {
        let front = FRONT_PORT + self.port_offset;
        is_restricted(front).then(|| (front..u16::MAX).find(|port| !is_restricted(*port)))?
    }

    /// Where clients reach the first database. Offsets that would leave no room for all ports start again at the first one.
    fn database_port(&self) -> u16 {
        let room = u16::MAX - DATABASES_MAX - DATABASE_PORT + 1;
        DATABASE_PORT + self.port_offset % room
    }

    fn dax_port(&self) -> u16 {
        DAX_PORT + self.port_offset % (u16::MAX - DAX_CLUSTERS_MAX - DAX_PORT + 1)
    }

    fn cache_port(&self) -> u16 {
        CACHE_PORT + self.port_offset % (u16::MAX - CACHE_PORTS - CACHE_PORT + 1)
    }

    /// Where clients reach the region: ports of all of the machine.
    pub fn published_ports(&self) -> impl Iterator<Item = u16> {
        [FRONT_PORT + self.port_offset, DYNAMODB_PORT + self.port_offset].into_iter().chain(self.console_port())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    pub name: NodeName,
    pub kind: NodeKind,
    pub zone: Option<Zone>,
    pub address: IpAddr,
}

impl Host {
    pub fn dir(&self, root: &Path) -> PathBuf {
        root.join("hosts").join(self.name.as_str())
    }

    /// The admin socket of the host's node or agent.
    pub(crate) fn socket(&self, root: &Path, program: NodeKind) -> PathBuf {
        self.dir(root).join("run").join(format!("{}.sock", program.binary()))
    }
}

pub const ZONES: [char; 3] = ['a', 'b', 'c'];

/// Where the hosts run, and with that their addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// Each host has its own loopback address of this machine.
    Processes,
    /// Each host has a fixed address on the backbone of docker-compose.yml.
    Containers,
}

impl Place {
    /// The host's last two bytes are the same in both places, but for the edge: a network's .0.1 is its gateway.
    fn address(self, settings: &Settings, zone: usize, n: u8) -> IpAddr {
        match self {
            Place::Processes => Ipv4Addr::new(127, settings.network, zone as u8, n).into(),
            Place::Containers if zone == 0 => Ipv4Addr::new(172, 29, 0, 9 + n).into(),
            Place::Containers => Ipv4Addr::new(172, 29, zone as u8, n).into(),
        }
    }

    pub fn data_host(self, settings: &Settings, node: DataNode) -> Result<Host> {
        let zone =
            ZONES.iter().position(|letter| *letter == node.zone).context("the data node's zone doesn't exist")?;
        Ok(Host {
            name: node.to_string().parse()?,
            kind: NodeKind::Dynamo,
            zone: Some(format!("az-{}", node.zone).parse()?),
            address: self.address(settings, zone + 1, node.address_byte()),
        })
    }
}

/// The hosts, those first that others wait for.
pub fn hosts(settings: &Settings, place: Place) -> Result<Vec<Host>> {
    if settings.dynamo_nodes_per_zone == 0 || settings.dynamo_nodes_per_zone > 9 {
        bail!("between 1 and 9 dynamo nodes a zone");
    }
    let address = |zone: usize, n: u8| place.address(settings, zone, n);
    let mut hosts = Vec::new();
    for (z, letter) in ZONES.iter().enumerate() {
        hosts.push(Host {
            name: format!("control-node-{letter}1").parse()?,
            kind: NodeKind::Control,
            zone: Some(format!("az-{letter}").parse()?),
            address: address(z + 1, 11),
        });
    }
    for node in ZONES.into_iter().flat_map(|zone| settings.data_nodes.nodes(zone, settings.dynamo_nodes_per_zone)) {
        hosts.push(place.data_host(settings, node)?);
    }
    let kinds =
        [(NodeKind::Kms, 31), (NodeKind::Sql, 41), (NodeKind::Dax, 51), (NodeKind::Cache, 61), (NodeKind::Compute, 71)];
    for (kind, n) in kinds {
        for (z, letter) in ZONES.iter().enumerate() {
            hosts.push(Host {
                name: format!("{}-{letter}1", kind.binary()).parse()?,
                kind,
                zone: Some(format!("az-{letter}").parse()?),
                address: address(z + 1, n),
            });
        }
    }
    hosts.push(Host { name: "edge".parse()?, kind: NodeKind::Edge, zone: None, address: address(0, 1) });
    Ok(hosts)
}

/// `"name=address:port", …` of all hosts of a kind, those of a zone first.
fn list(hosts: &[Host], kind: NodeKind, near: Option<&Zone>, port: u16) -> String {
    let mut chosen: Vec<&Host> = hosts.iter().filter(|h| h.kind == kind).collect();
    chosen.sort_by_key(|h| near.is_none() || h.zone.as_ref() != near);
    let mut out = String::from("[");
    for host in chosen {
        let _ = write!(out, "\"{}={}:{port}\", ", host.name, host.address);
    }
    out.push(']');
    out
}

/// The setting with the data nodes' front doors, for the edge or a dax-node.
pub fn dynamos_line(settings: &Settings, hosts: &[Host], host: &Host) -> String {
    format!("dynamos = {}\n", list(hosts, NodeKind::Dynamo, host.zone.as_ref(), settings.front_port(DYNAMODB_PORT)))
}

/// Where a host finds its things.
pub struct Layout<'a> {
    pub dir: &'a Path,
    pub place: Place,
    /// Where the binaries are.
    pub binaries: &'a Path,
    /// A fault plan, a clock offset and the like, for tests: `key = value` lines.
    pub extra: &'a str,
}

/// Where clients reach databases and caches. Docker publishes none of their ports: the edge's own address can be reached from the
/// machine that it runs on.
fn endpoints(settings: &Settings, hosts: &[Host], layout: &Layout<'_>) -> IpAddr {
    let edge = hosts.iter().find(|h| h.kind == NodeKind::Edge && layout.place == Place::Containers);
    edge.map_or(settings.client_address().into(), |edge| edge.address)
}

/// Where clients reach caches. On the machine itself each has an address of its own too, and there the port that programs expect.
fn caches_toml(settings: &Settings, hosts: &[Host], layout: &Layout<'_>) -> String {
    let mut out = format!("caches = \"{}:{}\"\n", endpoints(settings, hosts, layout), settings.cache_port());
    if layout.place == Place::Processes && settings.listen.is_loopback() {
        let _ = writeln!(out, "cache_addresses = \"127.{}.{CACHES_ZONE}.1\"", settings.network);
    }
    out
}

/// The node's settings as TOML.
pub fn node_toml(settings: &Settings, hosts: &[Host], host: &Host, layout: &Layout<'_>) -> Result<String> {
    let mut out = common_toml(settings, host, layout, METRICS_PORT)?;
    let near = host.zone.as_ref();
    let (fronts, dynamos) = (settings.front_port(FRONT_PORT), settings.front_port(DYNAMODB_PORT));
    match host.kind {
        NodeKind::Edge => {
            // A container's port is published by Docker, which can only reach it from outside.
            let bind = match layout.place {
                Place::Processes => settings.listen,
                Place::Containers => Ipv4Addr::UNSPECIFIED,
            };
            let _ = writeln!(out, "front = \"{bind}:{}\"", FRONT_PORT + settings.port_offset);
            let _ = writeln!(out, "dynamodb = \"{bind}:{}\"", DYNAMODB_PORT + settings.port_offset);
            if let Some(port) = settings.console_port().filter(|_| layout.place == Place::Processes) {
                let _ = writeln!(out, "console = \"{bind}:{port}\"");
            }
            let _ = writeln!(out, "databases = \"{bind}\"");
            let _ = writeln!(out, "controls = {}", list(hosts, NodeKind::Control, None, METRICS_PORT));
            let _ = writeln!(out, "fronts = {}", list(hosts, NodeKind::Control, None, fronts));
            out.push_str(&dynamos_line(settings, hosts, host));
        }
        NodeKind::Control | NodeKind::Dynamo => {
            let _ = writeln!(out, "rpc_port = {RPC_PORT}");
            let _ = writeln!(out, "control = {}", list(hosts, NodeKind::Control, near, RPC_PORT));
            let _ = writeln!(out, "join = {}", list(hosts, NodeKind::Control, near, JOIN_PORT));
            let _ = writeln!(out, "kms = {}", list(hosts, NodeKind::Kms, near, RPC_PORT));
            let _ = writeln!(out, "engine = \"{}\"", settings.engine);
            let edges = hosts.iter().filter(|h| h.kind == NodeKind::Edge).map(|h| format!("\"{}\"", h.address));
            let _ = writeln!(out, "trusted_proxies = [{}]", edges.collect::<Vec<_>>().join(", "));
            if host.kind == NodeKind::Control {
                let _ = writeln!(out, "front_port = {fronts}\njoin_port = {JOIN_PORT}");
                let address = endpoints(settings, hosts, layout);
                let _ = writeln!(out, "databases = \"{address}:{}\"", settings.database_port());
                let _ = writeln!(out, "dax = \"{address}:{}\"", settings.dax_port());
                out.push_str(&caches_toml(settings, hosts, layout));
                // Containers get it from their environment: this file is rewritten while those of an older release
                // still run, and their nodes would refuse it at a restart.
                if layout.place == Place::Processes {
                    let _ = writeln!(out, "public_addresses = \"127.{}.{INSTANCES_ZONE}.1\"", settings.network);
                }
                // Docker publishes this port at the machine's own address.
                let _ = writeln!(
                    out,
                    "url = \"http://{}:{}\"",
                    settings.client_address(),
                    FRONT_PORT + settings.port_offset
                );
            } else {
                let _ = writeln!(out, "front_port = {dynamos}\nexpiry_delay_s = {}", settings.expiry_delay_s);
            }
            let _ = writeln!(out, "partitions_min = {}", settings.partitions_min);
        }
        NodeKind::Kms => {
            let _ = writeln!(out, "rpc_port = {RPC_PORT}");
            let _ = writeln!(out, "control = {}", list(hosts, NodeKind::Control, near, RPC_PORT));
            let _ = writeln!(out, "join = {}", list(hosts, NodeKind::Control, near, JOIN_PORT));
            let others: Vec<Host> = hosts.iter().filter(|other| other.name != host.name).cloned().collect();
            let _ = writeln!(out, "peers = {}", list(&others, NodeKind::Kms, None, RPC_PORT));
        }
        NodeKind::Sql => {
            let _ = writeln!(out, "rpc_port = {RPC_PORT}");
            let _ = writeln!(out, "control = {}", list(hosts, NodeKind::Control, near, RPC_PORT));
            let _ = writeln!(out, "join = {}", list(hosts, NodeKind::Control, near, JOIN_PORT));
        }
        NodeKind::Dax => {
            let _ = writeln!(out, "rpc_port = {RPC_PORT}");
            let _ = writeln!(out, "control = {}", list(hosts, NodeKind::Control, near, RPC_PORT));
            let _ = writeln!(out, "join = {}", list(hosts, NodeKind::Control, near, JOIN_PORT));
            out.push_str(&dynamos_line(settings, hosts, host));
        }
        NodeKind::Cache => {
            let _ = writeln!(out, "rpc_port = {RPC_PORT}");
            let _ = writeln!(out, "control = {}", list(hosts, NodeKind::Control, near, RPC_PORT));
            let _ = writeln!(out, "join = {}", list(hosts, NodeKind::Control, near, JOIN_PORT));
            out.push_str(&caches_toml(settings, hosts, layout));
        }
        NodeKind::Compute => {
            let _ = writeln!(out, "rpc_port = {RPC_PORT}");
            let _ = writeln!(out, "control = {}", list(hosts, NodeKind::Control, near, RPC_PORT));
            let _ = writeln!(out, "join = {}", list(hosts, NodeKind::Control, near, JOIN_PORT));
            let port = FRONT_PORT + settings.port_offset;
            let _ = writeln!(out, "api = \"{}:{port}\"", endpoints(settings, hosts, layout));
            let _ = writeln!(out, "api_reported = \"{}:{port}\"", settings.client_address());
            if layout.place == Place::Containers {
                let _ = writeln!(out, "public_interface = \"auto\"\ncache_dir = \"{CONTAINERS_CACHE_DIR}\"");
            }
        }
        other => bail!("no {other} nodes yet"),
    }
    out.push_str(layout.extra);
    Ok(out)
}

/// The agent's settings as TOML.
pub fn agent_toml(settings: &Settings, hosts: &[Host], host: &Host, layout: &Layout<'_>) -> Result<String> {
    let mut out = common_toml(settings, host, layout, AGENT_PORT)?;
    let binary = layout.binaries.join(host.kind.binary());
    let _ = writeln!(out, "service = \"{}\"", host.kind.binary());
    let _ = writeln!(out, "program = \"{}\"", binary.display());
    let _ = writeln!(out, "service_config = \"{}\"", layout.dir.join("node.toml").display());
    let _ = writeln!(out, "log_dir = \"{}\"", layout.dir.join("log").display());
    let near = host.zone.as_ref();
    let _ = writeln!(out, "kind = \"{}\"", host.kind);
    let _ = writeln!(out, "control = {}", list(hosts, NodeKind::Control, near, RPC_PORT));
    let _ = writeln!(out, "join = {}", list(hosts, NodeKind::Control, near, JOIN_PORT));
    // Containers get it from their environment, because an agent of an older release would refuse this file.
    if settings.host_commands && layout.place == Place::Processes {
        out.push_str("host_commands = true\n");
    }
    // What stands outside the zones is no instance.
    if host.zone.is_some() {
        let _ = match layout.place {
            Place::Processes => writeln!(out, "metadata = \"{}:{METADATA_PORT}\"", host.address),
            Place::Containers => writeln!(out, "metadata = \"169.254.169.254:80\""),
        };
    }
    Ok(out)
}

fn common_toml(settings: &Settings, host: &Host, layout: &Layout<'_>, metrics_port: u16) -> Result<String> {
    let dir = layout.dir.to_str().context("the region's folder has a name that isn't UTF-8")?;
    let mut out = String::new();
    let _ = writeln!(out, "name = \"{}\"", host.name);
    if let Some(zone) = &host.zone {
        let _ = writeln!(out, "zone = \"{zone}\"");
    }
    let _ = writeln!(out, "region = \"{}\"\naccount = \"{}\"", settings.region, settings.account);
    let _ = writeln!(out, "address = \"{}\"\nmetrics_port = {metrics_port}", host.address);
    let _ = writeln!(out, "data_dir = \"{dir}/data\"\nidentity_dir = \"{dir}/identity\"\nrun_dir = \"{dir}/run\"");
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_host_has_its_own_address_and_readable_settings() {
        let settings = Settings { dynamo_nodes_per_zone: 2, ..Settings::new("breakwater") };
        for place in [Place::Processes, Place::Containers] {
            let hosts = hosts(&settings, place).unwrap();
            assert_eq!(hosts.len(), 25);
            let addresses: std::collections::HashSet<_> = hosts.iter().map(|h| h.address).collect();
            assert_eq!(addresses.len(), hosts.len());
            let layout = Layout { dir: Path::new("/x"), place, binaries: Path::new("/b"), extra: "faults = \"\"\n" };
            for host in &hosts {
                let node = node_toml(&settings, &hosts, host, &layout).unwrap().parse::<toml::Table>().unwrap();
                let agent = agent_toml(&settings, &hosts, host, &layout).unwrap().parse::<toml::Table>().unwrap();
                // What others are told to call, and what stands in the certificate.
                assert_eq!(node["address"].as_str(), Some(host.address.to_string().as_str()));
                assert_eq!(agent["address"], node["address"]);
            }
        }
        assert_ne!(Settings::new("other").network, settings.network);
    }

    #[test]
    fn an_edge_on_all_addresses_leaves_the_nodes_their_ports() {
        let settings = Settings { listen: Ipv4Addr::UNSPECIFIED, ..Settings::new("breakwater") };
        let hosts = hosts(&settings, Place::Processes).unwrap();
        let layout = Layout { dir: Path::new("/x"), place: Place::Processes, binaries: Path::new("/b"), extra: "" };
        let toml = |host: &Host| node_toml(&settings, &hosts, host, &layout).unwrap().parse::<toml::Table>().unwrap();
        let edge = toml(hosts.iter().find(|host| host.kind == NodeKind::Edge).unwrap());
        assert_eq!(edge["front"].as_str(), Some("0.0.0.0:4566"));
        for host in hosts.iter().filter(|host| matches!(host.kind, NodeKind::Control | NodeKind::Dynamo)) {
            let front = format!("{}={}:{}", host.name, host.address, toml(host)["front_port"]);
            let named = |list: &str| edge[list].as_array().unwrap().iter().any(|name| name.as_str() == Some(&front));
            assert!(named("fronts") || named("dynamos"), "{front}");
            assert!(!settings.published_ports().any(|port| front.ends_with(&format!(":{port}"))), "{front}");
        }
    }

    #[test]
    fn databases_have_ports_whatever_the_offset() {
        let port = |port_offset| Settings { port_offset, ..Settings::new("breakwater") }.database_port();
        assert_eq!((port(0), port(3_000), port(49_903)), (15_432, 18_432, 65_335));
        for offset in (0..=PORT_OFFSET_MAX).step_by(7) {
            assert!((DATABASE_PORT..=u16::MAX - DATABASES_MAX).contains(&port(offset)), "{offset}: {}", port(offset));
        }
    }

    #[test]
    fn the_console_has_a_port_that_browsers_open() {
        let port = |port_offset| Settings { port_offset, ..Settings::new("breakwater") }.console_port();
        assert_eq!((port(0), port(2_000), port(494), port(2_099)), (None, Some(6_567), Some(5_062), Some(6_670)));
        let settings = Settings { port_offset: 2_000, ..Settings::new("breakwater") };
        assert_eq!(settings.published_ports().collect::<Vec<_>>(), [6_566, 10_000, 6_567]);
    }

    #[test]
    fn containers_have_the_addresses_of_the_compose_file() {
        let compose = include_str!("../../../docker-compose.yml");
        for host in hosts(&Settings::new("breakwater"), Place::Containers).unwrap() {
            let (_, service) = compose.split_once(&format!("hostname: {}\n", host.name)).unwrap();
            let (_, address) = service.split_once("ipv4_address: ").unwrap();
            assert_eq!(address.lines().next(), Some(host.address.to_string().as_str()), "{}", host.name);
        }
    }
}
