//! A table's description as it is stored. Never what goes over the wire to clients.

use super::extensible;
use super::layout_changes::{MoveRecord, RetiredPartition, SplitRecord};
use super::limits::ThroughputLimits;
use crate::partition::feed::{Config, ExpiryConfig, IndexConfig, StreamConfig, View};
use crate::rpc::PartitionDescriptor;
use breakwater_items::schema::{GlobalIndex, KeyAttribute, TableSchema};
use breakwater_meta::records::{self, growing};
use breakwater_types::{GroupId, NodeName, RaftNodeId, Scope, Zone};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use uuid::Uuid;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TableStatus {
    Creating,
    Active,
    Deleting,
}

impl TableStatus {
    /// AWS's word.
    pub fn word(self) -> &'static str {
        match self {
            TableStatus::Creating => "CREATING",
            TableStatus::Active => "ACTIVE",
            TableStatus::Deleting => "DELETING",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Billing {
    OnDemand,
    Provisioned { read_units: u64, write_units: u64 },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    pub node: NodeName,
    pub zone: Zone,
    pub raft_id: RaftNodeId,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionRecord {
    pub group: GroupId,
    /// Inclusive, as the end.
    pub hash_start: u128,
    pub hash_end: u128,
    /// The first is the preferred leader.
    pub replicas: Vec<Replica>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableRecord {
    pub scope: Scope,
    pub name: String,
    /// Immutable, so that a recreated table never sees its forerunner's data.
    pub id: Uuid,
    /// Of its hash function.
    pub salt: [u8; 16],
    pub schema: TableSchema,
    pub attributes: Vec<KeyAttribute>,
    pub partitions: Vec<PartitionRecord>,
    pub status: TableStatus,
    pub created_unix_ms: i64,
    pub billing: Billing,
    /// When throughput was last raised and lowered.
    pub increased_unix_ms: Option<i64>,
    pub decreased_unix_ms: Option<i64>,
    pub billing_changed_unix_ms: Option<i64>,
    pub deletion_protection: bool,
    pub table_class: Option<String>,
    pub tags: BTreeMap<String, String>,
    #[serde(with = "growing")]
    pub global_indexes: Vec<GlobalIndexRecord>,
    /// Rises with each change of what partitions feed ([`crate::partition::feed::Config`]).
    pub feeds: u64,
    /// The last number that an index, a stream or a time to live got.
    pub last_number: u32,
    /// The newest comes last; a closed one stays for a day.
    #[serde(with = "growing")]
    pub streams: Vec<StreamRecord>,
    pub time_to_live: Option<ExpiryConfig>,
    /// For a table that has, or once had, a KMS key.
    pub encryption: Option<EncryptionRecord>,
    /// Splits in progress, of the table's partitions and of its indexes'.
    #[serde(with = "growing")]
    pub splits: Vec<SplitRecord>,
    /// Partitions that were split, oldest first.
    #[serde(with = "growing")]
    pub retired: Vec<RetiredPartition>,
    #[serde(with = "growing")]
    pub moves: Vec<MoveRecord>,
    /// Present while point-in-time recovery is enabled.
    #[serde(with = "extensible")]
    pub recovery: Option<RecoveryRecord>,
    #[serde(with = "extensible")]
    pub limits: ThroughputLimits,
    /// The table got its data key after its creation, and still has values that aren't encrypted with it.
    pub is_encrypting: bool,
    /// From the format `INTEGRITY`.
    #[serde(with = "extensible")]
    pub pending: PendingChanges,
}

/// The settings whose last change hasn't been confirmed by every partition. It may get fields at its end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingChanges {
    pub stream: bool,
    pub time_to_live: bool,
    /// An index was added or deleted.
    pub indexes: bool,
}

impl PendingChanges {
    pub fn is_empty(self) -> bool {
        self == PendingChanges::default()
    }

    /// As at AWS, a change of the time to live has only a status of its own.
    pub fn is_updating(self) -> bool {
        self.stream || self.indexes
    }
}

/// The point-in-time recovery of a table. It may get fields at its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryRecord {
    /// The number of the archive among the consumers of the partitions' feeds. Enabling recovery again takes a new one.
    pub number: u32,
    pub enabled_unix_ms: i64,
    pub period_days: u32,
}

/// The data key under which a table's values are sealed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncryptionRecord {
    /// The KMS key that wraps it.
    pub key_arn: String,
    pub wrapped: Vec<u8>,
    /// Somebody has chosen this KMS key, and sees it in descriptions.
    pub is_chosen: bool,
    /// Since when the KMS key can't be used.
    pub unusable_unix_ms: Option<i64>,
}

/// A stream of the table's changes. It may get fields at its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamRecord {
    pub number: u32,
    pub view: View,
    pub created_unix_ms: i64,
    pub closed_unix_ms: Option<i64>,
}

/// A global index: its partitions are groups of their own, fed from those of the table. It may get fields at its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GlobalIndexRecord {
    /// Never used again in the table.
    pub number: u32,
    /// Calls name it as they name a table: what is meant for a deleted index of the same name is refused.
    pub id: Uuid,
    /// Stands for the index in answers to writes: from [`SLOTS`] on, free again when it is deleted.
    pub slot: u8,
    pub salt: [u8; 16],
    pub definition: GlobalIndex,
    pub partitions: Vec<PartitionRecord>,
    pub status: TableStatus,
    pub created_unix_ms: i64,
    /// Read and write units.
    pub throughput: Option<(u64, u64)>,
    pub increased_unix_ms: Option<i64>,
    pub decreased_unix_ms: Option<i64>,
    #[serde(with = "extensible")]
    pub limits: ThroughputLimits,
}

/// Slots of global indexes; below are the ordinals of local ones.
pub const SLOTS: std::ops::RangeInclusive<u8> = 16..=u8::MAX;

impl GlobalIndexRecord {
    /// It was made later than the table, and doesn't have everything yet.
    pub fn is_being_built(&self) -> bool {
        self.status == TableStatus::Creating
    }

    pub fn partition_of(&self, hash: u128) -> Option<&PartitionRecord> {
        owner(&self.partitions, hash)
    }

    fn config(&self) -> IndexConfig {
        let GlobalIndexRecord { number, slot, salt, ref definition, .. } = *self;
        IndexConfig { number, slot, salt, definition: definition.clone() }
    }
}

fn owner(partitions: &[PartitionRecord], hash: u128) -> Option<&PartitionRecord> {
    let at = partitions.partition_point(|p| p.hash_end < hash);
    partitions.get(at).filter(|p| p.hash_start <= hash)
}

/// Where in its table's record a partition stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    /// Number of the global index; none for the table itself.
    pub index: Option<u32>,
    pub role: Role,
    /// Its position in the list that `role` names. It changes with every split, unlike the partition's group.
    pub ordinal: usize,
}

/// Which list of its table's record a partition is in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// It is in the partition map of the table or of an index.
    Serving,
    /// It is one of the two children of a split in progress.
    Child,
    Retired,
}

impl TableRecord {
    pub fn to_stored(&self) -> Result<Vec<u8>, String> {
        records::to_stored(self)
    }

    pub fn from_stored(bytes: &[u8]) -> Result<Self, String> {
        records::from_stored(bytes)
    }

    pub fn arn(&self) -> String {
        self.scope.arn("dynamodb", &format!("table/{}", self.name))
    }

    /// The partition that owns a hash.
    pub fn partition_of(&self, hash: u128) -> Option<&PartitionRecord> {
        owner(&self.partitions, hash)
    }

    pub fn global_index(&self, number: u32) -> Option<&GlobalIndexRecord> {
        self.global_indexes.iter().find(|index| index.number == number)
    }

    /// The partition map of the table, or of the global index with this number.
    pub fn map(&self, index: Option<u32>) -> Option<&[PartitionRecord]> {
        match index {
            None => Some(&self.partitions),
            Some(number) => self.global_index(number).map(|index| &index.partitions[..]),
        }
    }

    /// Every partition that has a Raft group: those of the table and its indexes, children of splits, and retired ones.
    pub fn places(&self) -> impl Iterator<Item = (Place, &PartitionRecord)> {
        let of_indexes = self.global_indexes.iter().map(|index| (Some(index.number), &index.partitions));
        let serving = [(None, &self.partitions)].into_iter().chain(of_indexes).flat_map(|(index, partitions)| {
            partitions.iter().enumerate().map(move |(ordinal, p)| (Place { index, role: Role::Serving, ordinal }, p))
        });
        let children = self.splits.iter().flat_map(|split| split.children.iter().map(|child| (split.index, child)));
        let retired = self.retired.iter().map(|retired| (retired.index, &retired.partition));
        let place = |role| move |(ordinal, (index, partition))| (Place { index, role, ordinal }, partition);
        serving.chain(children.enumerate().map(place(Role::Child))).chain(retired.enumerate().map(place(Role::Retired)))
    }

    pub fn partition(&self, place: Place) -> Option<&PartitionRecord> {
        match place.role {
            Role::Serving => self.map(place.index)?.get(place.ordinal),
            Role::Child => self.splits.get(place.ordinal / 2).map(|split| &split.children[place.ordinal % 2]),
            Role::Retired => self.retired.get(place.ordinal).map(|retired| &retired.partition),
        }
    }

    /// Finds the partition of a group, whatever its role.
    pub fn find(&self, group: GroupId) -> Option<(Place, &PartitionRecord)> {
        self.places().find(|(_, partition)| partition.group == group)
    }

    /// The same partitions as [`TableRecord::places`].
    pub fn partitions_mut(&mut self) -> impl Iterator<Item = &mut PartitionRecord> {
        let of_indexes = self.global_indexes.iter_mut().flat_map(|index| &mut index.partitions);
        let children = self.splits.iter_mut().flat_map(|split| &mut split.children);
        let retired = self.retired.iter_mut().map(|retired| &mut retired.partition);
        self.partitions.iter_mut().chain(of_indexes).chain(children).chain(retired)
    }

    /// What the id, the partitions and their state are of: the table or an index.
    pub fn status_of(&self, place: Place) -> Option<(Uuid, TableStatus)> {
        match place.index {
            None => Some((self.id, self.status)),
            Some(number) => self.global_index(number).map(|index| (index.id, index.status)),
        }
    }

    /// Whether nodes hold a partition's replicas. A deleted table with recovery is still read for its system backup, so its
    /// replicas stay as long as its record.
    pub fn has_replicas(&self, place: Place) -> bool {
        let is_live = |number| self.global_index(number).is_some_and(|index| index.status != TableStatus::Deleting);
        (self.status != TableStatus::Deleting || self.recovery.is_some()) && place.index.is_none_or(is_live)
    }

    pub fn descriptor(&self, place: Place) -> Option<PartitionDescriptor> {
        let partition = self.partition(place)?;
        let index = place.index.and_then(|number| self.global_index(number));
        Some(PartitionDescriptor {
            scope: self.scope.clone(),
            table_name: self.name.clone(),
            table_id: index.map_or(self.id, |index| index.id),
            group: partition.group,
            schema: self.schema.clone(),
            salt: index.map_or(self.salt, |index| index.salt),
            hash_start: partition.hash_start,
            hash_end: partition.hash_end,
            index: index.map(|index| index.definition.clone()),
            is_child: place.role == Role::Child || self.parent_of(partition.group).is_some(),
        })
    }

    /// What its partitions feed.
    pub fn feed_config(&self) -> Config {
        let indexes = self.global_indexes.iter().filter(|index| index.status != TableStatus::Deleting);
        Config {
            number: self.feeds,
            indexes: indexes.map(GlobalIndexRecord::config).collect(),
            stream: self.stream().map(|stream| StreamConfig { number: stream.number, view: stream.view }),
            expiry: self.time_to_live.clone(),
            archive: self.recovery.as_ref().map(|recovery| recovery.number),
        }
    }

    /// The stream that is open.
    pub fn stream(&self) -> Option<&StreamRecord> {
        self.streams.last().filter(|stream| stream.closed_unix_ms.is_none())
    }

    /// Notes which settings differ from those of the previous record.
    pub fn mark_pending(&mut self, previous: &TableRecord) {
        let (old, new) = (previous.feed_config(), self.feed_config());
        self.pending.stream |= old.stream != new.stream;
        self.pending.time_to_live |= old.expiry != new.expiry;
        self.pending.indexes |= old.indexes != new.indexes;
    }

    /// A number for something that partitions feed, which is then to be configured.
    pub fn next_number(&mut self) -> u32 {
        self.feeds += 1;
        self.last_number += 1;
        self.last_number
    }
}
