//! Accounts for everything in a region's folder. A backup warns of anything else, and tests fail on it.

use crate::Region;
use anyhow::{Context, Result};
use base64::prelude::{BASE64_STANDARD, Engine};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

/// These are copied as they are, like all files in `operator`.
const COPIED: [&str; 3] = ["data-nodes.json", "node-settings.toml", "init/completed.json"];

/// The names in the region's folder, without their extensions.
const REGION: [&str; 18] = [
    // A region that is restored onto several machines gets new ones.
    "certificate",
    "remote",
    "tokens",
    // They are in the manifest.
    "data-nodes",
    "hosts",
    "init",
    "initialised",
    "node-settings",
    "operator",
    "region",
    // They describe what the launcher is doing to this region's processes.
    "backup",
    "ca-rotation",
    "faults",
    "prometheus",
    "recovery",
    "replaced",
    "upgrade",
    "restoring",
];

/// The beginnings of the names in hosts' data folders.
const DATA: [&str; 15] = [
    // Nodes export them.
    "log",
    "state",
    "member",
    "blobs",
    "db-",
    "cache-",
    "volumes",
    // They are unpacked code, the output of past boots, and the journal of commands that are running on the host.
    "functions",
    "consoles",
    "commands",
    // They concern the repair of this disk.
    "damaged",
    "watermarks",
    "witnessed",
    "recover",
    "restore",
];

fn names_in(folder: &Path) -> impl Iterator<Item = String> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.file_name().to_string_lossy().into_owned())
}

fn is_known_data(name: &str) -> bool {
    DATA.iter().any(|prefix| if prefix.ends_with('-') { name.starts_with(prefix) } else { stem(name) == *prefix })
}

fn stem(name: &str) -> &str {
    name.split_once('.').map_or(name, |(stem, _)| stem)
}

pub fn unknown_files(region: &Region) -> Vec<String> {
    let in_hosts = region.hosts.iter().flat_map(|host| {
        let unknown = names_in(&host.dir(&region.root).join("data")).filter(|name| !is_known_data(name));
        unknown.map(|name| format!("hosts/{}/data/{name}", host.name))
    });
    names_in(&region.root).filter(|name| !REGION.contains(&stem(name))).chain(in_hosts).collect()
}

pub fn read_files(root: &Path) -> Result<BTreeMap<String, String>> {
    let names =
        names_in(&root.join("operator")).map(|name| format!("operator/{name}")).chain(COPIED.map(str::to_owned));
    let read = |name: String| {
        let contents = fs::read(root.join(&name)).with_context(|| format!("failed to read {name}"))?;
        Ok((name, BASE64_STANDARD.encode(contents)))
    };
    names.filter(|name| root.join(name).is_file()).map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stores_named_in(path: &Path) -> Vec<String> {
        if path.is_dir() {
            return names_in(path).flat_map(|name| stores_named_in(&path.join(name))).collect();
        }
        let is_source = path.extension().is_some_and(|extension| extension == "rs");
        let text = if is_source { fs::read_to_string(path).unwrap() } else { String::new() };
        text.split("data_dir.join(\"").skip(1).map(|rest| rest.split(['"', '/']).next().unwrap().to_owned()).collect()
    }

    #[test]
    fn every_store_that_the_source_code_names_is_accounted_for() {
        let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let stores = ["nodes", "cluster"].map(|folder| stores_named_in(&workspace.join(folder))).concat();
        assert!(stores.contains(&"blobs".to_owned()) && !is_known_data("logs"));
        let unknown = Vec::from_iter(stores.iter().filter(|name| !is_known_data(name)));
        assert!(unknown.is_empty(), "export these in backups, or state in DATA why they aren't needed: {unknown:?}");
    }
}
