//! Derives a node's settings and identity files from the view. Running nodes read again what can change.

use super::host::Host;
use anyhow::{Context, Result};
use breakwater_hosts_contract::Port;
use breakwater_identity::HostPlan;
use breakwater_identity::joined::{update_file, write_addresses, write_admission, write_known_hosts};
use breakwater_membership::{View, ZONES, is_one_per_zone};
use breakwater_types::NodeKind::{self, Blob, Cache, Compute, Control, Dax, Dynamo, Edge, Kms};
use breakwater_types::{NodeName, Zone};
use serde_json::{Value, json};
use std::net::{Ipv4Addr, SocketAddr};

pub const AGENT_CONFIG: &str = "agent.toml";
const NODE_CONFIG: &str = "node.toml";
/// Blocks of the endpoint range. Databases follow caches, and load balancers follow instances.
const DAX_BLOCK: u8 = 99;
const CACHES_BLOCK: u8 = 100;
const INSTANCES_BLOCK: u8 = 128;

/// `name=address:port` of all hosts of a kind, those of one zone first.
fn list(view: &View, near: &Zone, kind: NodeKind, port: Port) -> Vec<String> {
    let mut hosts = Vec::from_iter(view.addresses(kind, port).map(|(name, address)| (name.to_string(), address)));
    // Nodes read these names only when they start, which may be before all have joined.
    for zone in ZONES.iter().filter(|_| is_one_per_zone(kind)) {
        let name = format!("{}-{}1", kind.binary(), zone.trim_start_matches("az-"));
        if !hosts.iter().any(|(other, _)| *other == name) {
            // No connection to this address can succeed.
            hosts.push((name, SocketAddr::from((Ipv4Addr::BROADCAST, port.of(kind)))));
        }
    }
    let is_near = |name: &str| {
        name.parse::<NodeName>().is_ok_and(|name| view.roster.host(&name).is_ok_and(|it| it.zone == *near))
    };
    hosts.sort_by_cached_key(|(name, _)| !is_near(name));
    hosts.iter().map(|(name, address)| format!("{name}={address}")).collect()
}

fn settings_of_kind(host: &Host, view: &View, zone: &Zone) -> Value {
    let site = &view.roster.site;
    let endpoint = |port| SocketAddr::from((site.address(0), port));
    let list = |kind, port| list(view, zone, kind, port);
    let edge_keys = Vec::from_iter(view.roster.of_kind(Edge).filter_map(|(_, edge)| edge.key.as_ref()));
    let dax_nodes = SocketAddr::from((site.address(DAX_BLOCK), 8_111));
    match host.me.kind {
        Control => json!({
            "kms": list(Kms, Port::Rpc),
            "edge_keys": edge_keys,
            "front_port": Port::Front.of(Control),
            "join_port": Port::Certificates.of(Control),
            "front_names": Vec::from_iter([site.address(0).to_string()].iter().chain(&site.endpoint_names)),
            "url": format!("http://{}", endpoint(4_566)),
            "databases": endpoint(15_432),
            "caches": endpoint(16_379),
            "cache_addresses": site.address(CACHES_BLOCK),
            "dax": endpoint(8_111),
            "dax_nodes": dax_nodes,
            "public_addresses": site.address(INSTANCES_BLOCK),
            "faults_allowed": site.fault_seconds_max.is_some(),
        }),
        Dynamo => json!({"kms": list(Kms, Port::Rpc), "edge_keys": edge_keys, "front_port": Port::Front.of(Dynamo)}),
        Blob => json!({"kms": list(Kms, Port::Rpc)}),
        Kms => json!({"peers": list(Kms, Port::Rpc)[1..]}),
        Cache => json!({"caches": endpoint(16_379), "cache_addresses": site.address(CACHES_BLOCK)}),
        Dax => json!({"dynamos": list(Dynamo, Port::Front), "dax_nodes": dax_nodes}),
        Compute => json!({"api": endpoint(4_566), "api_reported": endpoint(4_566), "edge_keys": edge_keys}),
        Edge => json!({
            "front": endpoint(4_566),
            "dynamodb": endpoint(8_000),
            "databases": site.address(0),
            "controls": list(Control, Port::Status),
            "fronts": list(Control, Port::Front),
            "dynamos": list(Dynamo, Port::Front),
            "computes": list(Compute, Port::Status),
            "edge_keys": edge_keys,
        }),
        _ => json!({}),
    }
}

/// Strings, numbers and lists in JSON are also TOML.
fn toml(parts: &[&Value]) -> Vec<u8> {
    let settings = parts.iter().filter_map(|part| part.as_object()).flatten();
    String::from_iter(settings.map(|(key, value)| format!("{key} = {value}\n"))).into_bytes()
}

fn write_settings(host: &Host, view: &View) -> Result<()> {
    let kind = host.me.kind;
    let dir = &host.settings.dir;
    let zone = &view.roster.host(&host.me.name)?.zone;
    let program = std::env::current_exe()?.with_file_name(kind.binary());
    dir.to_str().and(program.to_str()).context("the name of a folder isn't UTF-8")?;
    let common = json!({
        "name": host.me.name,
        "zone": zone,
        "region": view.roster.site.region,
        "account": view.roster.site.account,
        "address": host.location.address,
        "data_dir": dir.join("data"),
        "identity_dir": host.settings.identity_dir(),
        "run_dir": host.settings.run_dir(),
        "control": list(view, zone, Control, Port::Rpc),
        "join": list(view, zone, Control, Port::Certificates),
    });
    let ports = json!({"metrics_port": Port::Status.of(kind), "rpc_port": Port::Rpc.of(kind)});
    update_file(&dir.join(NODE_CONFIG), &toml(&[&common, &ports, &settings_of_kind(host, view, zone)]))?;
    let agent = json!({
        "metrics_port": Port::AgentStatus.of(kind),
        "kind": kind,
        "service": kind.binary(),
        "program": program,
        "service_config": dir.join(NODE_CONFIG),
        "log_dir": dir.join("log"),
    });
    Ok(update_file(&dir.join(AGENT_CONFIG), &toml(&[&common, &agent]))?)
}

pub fn write(host: &Host, view: &View) -> Result<()> {
    let dir = host.settings.identity_dir();
    // The enrolment keys come first. Otherwise a predecessor could get a certificate of the new generation.
    if host.me.kind == Control {
        let known = view.roster.members().filter(|(_, it)| it.kind != Control).filter_map(|(name, it)| {
            let address = view.address(name, Port::Rpc)?.ip();
            Some((
                HostPlan { name: name.clone(), kind: it.kind, zone: Some(it.zone.clone()), address },
                it.key.clone()?,
            ))
        });
        write_known_hosts(&dir, known.collect())?;
    }
    let replaced = view.roster.hosts.iter().filter(|(_, it)| it.generation > 0);
    write_admission(&dir, view.roster.epoch, replaced.map(|(name, it)| (name.clone(), it.generation)).collect())?;
    // Nodes find all other kinds in the control store.
    let located = view.addresses(Control, Port::Rpc).chain(view.addresses(Kms, Port::Rpc));
    write_addresses(&dir, &located.map(|(name, address)| (name.clone(), address.ip())).collect())?;
    write_settings(host, view)
}
