//! The settings of `host-agent join`. All other `BREAKWATER_` variables are for the node.

use breakwater_hosts_contract::KINDS;
use breakwater_node::Source;
use breakwater_types::NodeKind;
use std::ffi::OsString;
use std::net::IpAddr;
use std::path::PathBuf;

/// The node has settings of these names too, which the agent chooses.
const OWN_VARIABLES: [&str; 6] = ["KIND", "ZONE", "ADDRESS", "NAME", "REGION", "ACCOUNT"];

pub struct Settings {
    pub kind: NodeKind,
    pub zone: String,
    pub slot: String,
    pub address: Option<IpAddr>,
    pub control_hosts: Vec<String>,
    pub token_file: PathBuf,
    pub dir: PathBuf,
}

impl Settings {
    pub fn read(source: &mut Source) -> Settings {
        let word: String = source.required("kind", "control, kms, dynamo, blob, sql, cache, dax, compute or edge");
        let kind = KINDS.into_iter().find(|kind| kind.word() == word);
        source.check(kind.is_some(), &format!("kind: must be one of {}", KINDS.map(NodeKind::word).join(", ")));
        let hostname = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        let dir: PathBuf = source.required("dir", "the folder for everything that the host stores");
        let settings = Settings {
            kind: kind.unwrap_or(NodeKind::Edge),
            zone: source.required("zone", "one of the region's three zones; read only when the host joins"),
            slot: source.or(
                "slot",
                hostname.trim().to_owned(),
                "an empty host replaces the one that joined under this name",
            ),
            address: source
                .optional("address", "its IPv4 address; by default the one with a route to the control hosts"),
            control_hosts: source.required("control_hosts", "DNS names or addresses of control hosts, as a,b,c"),
            token_file: source.required("token_file", "the file with the join token; read only when the host joins"),
            dir: std::path::absolute(&dir).unwrap_or(dir),
        };
        source.check(!settings.control_hosts.is_empty(), "control_hosts: at least one is required");
        source.check(
            settings.address.is_none_or(|it| it.is_ipv4() && !it.is_unspecified()),
            "address: must be one IPv4 address",
        );
        settings
    }

    pub fn identity_dir(&self) -> PathBuf {
        self.dir.join("identity")
    }

    pub fn run_dir(&self) -> PathBuf {
        self.dir.join("run")
    }
}

pub fn node_environment() -> impl Iterator<Item = (OsString, OsString)> {
    let is_own = |name: &str| name.strip_prefix("BREAKWATER_").is_some_and(|key| OWN_VARIABLES.contains(&key));
    std::env::vars_os().filter(move |(name, _)| !name.to_str().is_some_and(is_own))
}
