//! Gives the current data nodes to those that can't learn them from the control store: the edge, DAX and Prometheus.

use crate::hosts::{AGENT_PORT, METRICS_PORT, dynamos_line};
use crate::region::{create_folder, write_private};
use crate::{Host, Region, pages};
use anyhow::{Context, Result};
use breakwater_types::NodeKind;
use serde_json::{Value, json};
use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::time::{Duration, Instant};

/// The edge reads its settings every second.
const EDGE_TIMEOUT: Duration = Duration::from_secs(5);
const PAGE_TIMEOUT: Duration = Duration::from_millis(700);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Writes the data nodes among `hosts` into the settings of the edge and the dax-nodes, which read them while they run.
/// The rest of those files stays, because it may hold temporary settings or belong to an older release.
pub fn publish(region: &Region, hosts: &[Host]) -> Result<()> {
    for host in region.hosts.iter().filter(|host| matches!(host.kind, NodeKind::Edge | NodeKind::Dax)) {
        let path = host.dir(&region.root).join("node.toml");
        let config = match fs::read_to_string(&path) {
            Err(e) if e.kind() == ErrorKind::NotFound => continue,
            read => read.with_context(|| path.display().to_string())?,
        };
        let changed = replace_list(&config, &dynamos_line(&region.settings, hosts, host));
        if changed != config {
            write_private(&path, changed.as_bytes())?;
        }
    }
    Ok(())
}

fn replace_list(config: &str, list: &str) -> String {
    config.split_inclusive('\n').map(|line| if line.starts_with("dynamos = ") { list } else { line }).collect()
}

/// Waits until the edge sends new connections to `host`, or until it no longer does. An edge that is down or paused isn't
/// an error: it reads its settings when it runs again.
pub fn wait_for_edge(region: &Region, host: &Host, takes_connections: bool) {
    let is_used = || {
        let edge = region.hosts.iter().find(|edge| edge.kind == NodeKind::Edge)?;
        let (_, page) = pages::get(region.driver.page(edge, METRICS_PORT)?, "/status", PAGE_TIMEOUT).ok()?;
        let status: Value = serde_json::from_str(&page).ok()?;
        let is_host = |backend: &Value| backend["name"] == host.name.as_str() && backend["takes_connections"] == true;
        Some(status["backends"].as_array()?.iter().any(is_host))
    };
    let deadline = Instant::now() + EDGE_TIMEOUT;
    while is_used().is_some_and(|is_used| is_used != takes_connections) && Instant::now() < deadline {
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Writes the files from which the Prometheus of docker-compose.yml discovers the data nodes and their agents.
pub fn write_prometheus_targets(root: &Path, hosts: &[Host]) -> Result<()> {
    let folder = root.join("prometheus");
    create_folder(&folder)?;
    for (file, port) in [("nodes.json", METRICS_PORT), ("agents.json", AGENT_PORT)] {
        let target = |host: &Host| json!({"targets": [format!("{}:{port}", host.name)], "labels": {"zone": host.zone}});
        let targets: Vec<Value> = hosts.iter().filter(|host| host.kind == NodeKind::Dynamo).map(target).collect();
        let (path, text) = (folder.join(file), serde_json::to_vec_pretty(&targets)?);
        if fs::read(&path).is_ok_and(|stored| stored == text) {
            continue;
        }
        // Readable by all, because Prometheus runs as another user.
        let part = path.with_extension(format!("part-{}", std::process::id()));
        let written = fs::write(&part, text).and_then(|()| fs::rename(&part, &path));
        written.with_context(|| format!("can't write {}", path.display()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hosts::{Layout, Place, Settings, hosts, node_toml};

    #[test]
    fn a_published_list_gives_the_settings_of_a_new_start() {
        let before = Settings::new("breakwater");
        let mut after = before.clone();
        after.data_nodes.add('b', 1).unwrap();
        let layout =
            Layout { dir: Path::new("/x"), place: Place::Processes, binaries: Path::new("/b"), extra: "log = 1\n" };
        let (old, new) = (hosts(&before, layout.place).unwrap(), hosts(&after, layout.place).unwrap());
        // An upgrade restarts hosts whose settings differ from those of a new start.
        for host in &old {
            let config = node_toml(&before, &old, host, &layout).unwrap();
            let published = replace_list(&config, &dynamos_line(&after, &new, host));
            assert_eq!(published, node_toml(&after, &new, host, &layout).unwrap(), "{}", host.name);
            assert_eq!(published != config, matches!(host.kind, NodeKind::Edge | NodeKind::Dax));
        }
    }
}
