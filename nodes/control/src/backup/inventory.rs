//! Lists the data that an image of the control store expects on other hosts.

use anyhow::{Error, Result};
use breakwater_backup_contract::{Inventory, Item, Resource, Table};
use breakwater_cache_contract::servers::{CACHES, CacheRecord, Engine};
use breakwater_cache_contract::shards::format_ranges;
use breakwater_compute_contract::networks::NetworkInterface;
use breakwater_compute_contract::volumes::{Volume, VolumeState};
use breakwater_compute_contract::{Resource as _, prefix};
use breakwater_consensus::Image;
use breakwater_control_hosts::describe;
use breakwater_dynamodb::tables::{self, NEXT_GROUP, Role, TableRecord, TableStatus};
use breakwater_meta::image::scan;
use breakwater_meta::records::from_stored;
use breakwater_sql_contract::DatabaseRecord;
use breakwater_types::{GroupId, formats};
use serde::de::DeserializeOwned;

pub fn records<T: DeserializeOwned>(image: &Image, prefix: &[u8]) -> Result<Vec<T>> {
    scan(image, prefix)?.map(|entry| from_stored(&entry?.value).map_err(Error::msg)).collect()
}

pub fn next_group(image: &Image) -> Result<u64> {
    match scan(image, NEXT_GROUP)?.next() {
        Some(entry) => Ok(std::str::from_utf8(&entry?.value)?.parse()?),
        None => Ok(GroupId::FIRST_PARTITION.0),
    }
}

pub fn read(image: &Image) -> Result<Inventory> {
    let mut all_tables = Vec::new();
    for entry in scan(image, tables::ALL)? {
        let entry = entry?;
        if tables::is_key(&entry.key) {
            all_tables.extend(table(&TableRecord::from_stored(&entry.value).map_err(Error::msg)?));
        }
    }
    let databases: Vec<DatabaseRecord> = records(image, breakwater_sql_contract::PREFIX)?;
    let external = databases.iter().filter(|it| !it.is_deleted && it.source.is_some() && it.external_source.is_some());
    let caches = records(image, CACHES)?.into_iter().filter_map(cache);
    let volumes: Vec<Volume> = records(image, &prefix(Volume::KIND, None))?;
    if let Some(moving) = volumes.iter().find(|it| it.state == VolumeState::Creating && it.moving_from.is_some()) {
        anyhow::bail!("the volume {} is moving to another host: try again afterwards", moving.id);
    }
    let volumes = volumes.into_iter().filter_map(volume);
    let interfaces: Vec<NetworkInterface> = records(image, &prefix(NetworkInterface::KIND, None))?;
    Ok(Inventory {
        format: records(image, b"cluster/format/active")?.pop().unwrap_or(formats::OLDEST),
        next_group: next_group(image)?,
        tables: all_tables,
        external_replicas: external.map(|record| describe("database", &record.owner)).collect(),
        resources: caches.chain(volumes).chain(databases.into_iter().filter_map(database)).collect(),
        has_public_addresses: interfaces.iter().any(|interface| interface.public_address.is_some())
            || scan(image, &prefix("elastic-ip", None))?.next().is_some()
            || scan(image, breakwater_balancer_contract::names::PREFIX.as_bytes())?.next().is_some(),
    })
}

fn table(record: &TableRecord) -> Option<Table> {
    let is_active = |place| record.status_of(place).is_some_and(|(_, status)| status == TableStatus::Active);
    let serving = record.places().filter(|(place, _)| place.role == Role::Serving && is_active(*place));
    (record.status == TableStatus::Active).then(|| Table {
        key: String::from_utf8_lossy(&tables::key(&record.scope, &record.name)).into_owned(),
        description: format!("table {} ({})", record.name, record.scope.account),
        groups: serving
            .map(|(_, partition)| (partition.group.0, partition.replicas.iter().map(|it| it.node.clone()).collect()))
            .collect(),
        has_feeds: !record.global_indexes.is_empty() || record.stream().is_some() || record.recovery.is_some(),
    })
}

fn database(record: DatabaseRecord) -> Option<Resource> {
    (!record.is_deleted && !record.restore_failed && record.source.is_none()).then(|| Resource {
        description: describe("database", &record.owner),
        has_servers: !record.is_halted(),
        item: Item::Database(record.id),
        copies: [record.group.primary].into_iter().chain(record.group.standby).collect(),
        hosts: record.nodes,
        slots: None,
    })
}

fn cache(record: CacheRecord) -> Option<Resource> {
    let in_sync = [record.group.primary].into_iter().chain(record.group.standby);
    (record.engine == Engine::Redis).then(|| Resource {
        item: Item::Cache(record.id.clone()),
        description: describe("cache", &record.owner),
        copies: in_sync.filter_map(|n| Some(record.member(n)?.host.clone())).collect(),
        hosts: record.members.iter().map(|member| member.host.clone()).collect(),
        has_servers: true,
        slots: record.shard.as_ref().map(|shard| format_ranges(&shard.slots)),
    })
}

/// A lost volume is listed, so that backups count as incomplete, and the last one that has it is kept.
fn volume(record: Volume) -> Option<Resource> {
    matches!(record.state, VolumeState::Ready | VolumeState::Failed(_)).then(|| Resource {
        description: format!("volume {} ({})", record.id, record.account),
        item: Item::Volume(record.id),
        copies: vec![record.host.clone()],
        hosts: vec![record.host],
        has_servers: false,
        slots: None,
    })
}
