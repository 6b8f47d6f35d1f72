//! The records of hosts in the control store: the agents' roster, and what each node has registered.

use crate::deadline;
use anyhow::{Context, Error, Result, ensure};
use breakwater_hosts_contract::{Formats, Records};
use breakwater_meta::formats::{self, FORMATS};
use breakwater_meta::records::{NodeRecord, from_stored, node_key, to_stored};
use breakwater_meta::{Compare, Entry, MetaClient, Op, RangeRequest, Txn};
use breakwater_types::NodeName;
use std::collections::BTreeMap;

const PAGE_ENTRIES: usize = 1_000;

fn key(epoch: u64, name: &str) -> Vec<u8> {
    format!("control/hosts/{epoch:016x}/{name}").into_bytes()
}

pub async fn scan(meta: &MetaClient, prefix: &[u8]) -> Result<Vec<Entry>> {
    let mut range = RangeRequest::prefix(prefix, PAGE_ENTRIES);
    let mut entries = Vec::new();
    loop {
        let page = meta.range(range.clone(), deadline()).await?;
        entries.extend(page.entries);
        match entries.last() {
            Some(last) if page.more => range.start = [&last.key[..], &[0]].concat(),
            _ => return Ok(entries),
        }
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

async fn read_version(meta: &MetaClient, epoch: u64) -> Result<u64> {
    Ok(meta.get(&key(epoch, "version"), deadline()).await?.map_or(Ok(0), |entry| text(&entry.value).parse())?)
}

pub async fn read(meta: &MetaClient, epoch: u64, known_version: u64) -> Result<Records> {
    let version = read_version(meta, epoch).await?;
    if version <= known_version {
        return Ok(Records { version, entries: BTreeMap::new() });
    }
    let prefix = key(epoch, "roster/");
    let entries = scan(meta, &prefix).await?;
    ensure!(read_version(meta, epoch).await? == version, "the roster was modified concurrently");
    Ok(Records {
        version,
        entries: entries.iter().map(|it| (text(&it.key[prefix.len()..]), text(&it.value))).collect(),
    })
}

pub async fn write(
    meta: &MetaClient,
    epoch: u64,
    previous: u64,
    version: u64,
    changes: Vec<(String, Option<String>)>,
) -> Result<bool> {
    let version_key = key(epoch, "version");
    let is_unchanged = match previous {
        0 => Compare::Absent(version_key.clone()),
        _ => Compare::Value(version_key.clone(), previous.to_string().into()),
    };
    let op = |(name, value): (String, Option<String>)| match (key(epoch, &format!("roster/{name}")), value) {
        (key, Some(value)) => Op::put(key, value),
        (key, None) => Op::Delete { key },
    };
    let success =
        changes.into_iter().map(op).chain((version > 0).then(|| Op::put(version_key, version.to_string()))).collect();
    Ok(meta.txn(Txn { compares: vec![is_unchanged], success, failure: Vec::new() }, deadline()).await?.succeeded)
}

/// A node that has never started has no record, and no work.
pub async fn set_draining(meta: &MetaClient, host: &NodeName, is_draining: bool) -> Result<()> {
    let Some(entry) = meta.get(&node_key(host), deadline()).await? else { return Ok(()) };
    let record = NodeRecord { is_draining, ..from_stored(&entry.value).map_err(Error::msg)? };
    let compares = vec![Compare::ModRevision(node_key(host), entry.mod_revision)];
    let success = vec![Op::put(node_key(host), to_stored(&record).map_err(Error::msg)?)];
    let outcome = meta.txn(Txn { compares, success, failure: Vec::new() }, deadline()).await?;
    ensure!(outcome.succeeded, "{host} has just restarted");
    Ok(())
}

pub async fn deregister(meta: &MetaClient, host: &NodeName) -> Result<()> {
    let name = host.as_str().as_bytes();
    let keys = [
        node_key(host),
        [FORMATS, b"reads/", name].concat(),
        [breakwater_compute_contract::instances::HOSTS, name].concat(),
    ];
    meta.txn(Txn { success: keys.map(|key| Op::Delete { key }).into(), ..Txn::default() }, deadline()).await?;
    Ok(())
}

pub async fn formats(meta: &MetaClient, finalizes: bool) -> Result<Formats> {
    if finalizes {
        formats::raise(meta, deadline()).await?;
    }
    let entries = scan(meta, FORMATS).await?;
    let all: BTreeMap<String, u32> = entries
        .iter()
        .filter_map(|entry| Some((text(&entry.key[FORMATS.len()..]), from_stored(&entry.value).ok()?)))
        .collect();
    let readable =
        all.iter().filter_map(|(key, format)| Some((key.strip_prefix("reads/")?.to_owned(), *format))).collect();
    Ok(Formats { active: *all.get("active").context("no format is active")?, readable })
}
