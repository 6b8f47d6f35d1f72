//! The parts of a table's record that describe splits and moves.

use super::record::{PartitionRecord, Replica, TableRecord};
use breakwater_types::{GroupId, NodeName, RaftNodeId};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SplitReason {
    Size,
    Load,
    /// The table's declared throughput was raised.
    Throughput,
    /// An operator requested it.
    Request,
}

/// A split in progress. The control plane adds it. Only the parent's leader removes it, because only the parent's log
/// decides whether the children have taken over. It may get fields at its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SplitRecord {
    /// The number of the global index, or `None` for the table itself.
    pub index: Option<u32>,
    pub parent: GroupId,
    /// New groups that cover the lower and the upper part of the parent's range.
    pub children: [PartitionRecord; 2],
    pub reason: SplitReason,
    pub planned_unix_ms: i64,
}

/// A partition that was split. It serves its stream's records, and forwards requests for items to its children. It may
/// get fields at its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetiredPartition {
    pub index: Option<u32>,
    pub partition: PartitionRecord,
    pub children: [GroupId; 2],
    pub reason: SplitReason,
    pub retired_unix_ms: i64,
    /// Whether global indexes have all its changes. It must stay until they do.
    pub is_drained: bool,
    /// Whether point-in-time recovery has all its changes. It must stay until then, while recovery is enabled.
    pub is_archived: bool,
}

/// A replica that is moving to another node of its zone. The control plane adds the record. Only the group's leader
/// removes it, because only the group's log decides which node votes. It may get fields at its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveRecord {
    pub group: GroupId,
    pub from: NodeName,
    pub to: Replica,
    pub planned_unix_ms: i64,
    /// The target must not become a voter. If it is one already, the move completes anyway. It is never reset.
    pub is_cancelled: bool,
}

/// The bits of a Raft id that identify a disk. The others distinguish the replicas that moved to it.
const DISK_BITS: RaftNodeId = 0xffff_ffff_0000_0000;

/// Whether a member of a group lives on the disk with this id.
pub fn is_on_disk(member: RaftNodeId, disk: RaftNodeId) -> bool {
    member & DISK_BITS == disk & DISK_BITS
}

/// Returns a new id for a replica that moves to a disk. It differs from the id that the group's founders use there.
pub fn new_member_id(disk: RaftNodeId) -> RaftNodeId {
    disk ^ rand::random_range(1..=!DISK_BITS)
}

impl Replica {
    /// Returns the id that this replica has on its node's current disk. After a wipe, that is the id of the new disk.
    pub fn id_on(&self, disk: RaftNodeId) -> RaftNodeId {
        if is_on_disk(self.raft_id, disk) { self.raft_id } else { disk }
    }
}

impl TableRecord {
    pub fn move_of(&self, group: GroupId) -> Option<&MoveRecord> {
        self.moves.iter().find(|moving| moving.group == group)
    }

    /// Returns a partition's replicas, and the target of its move.
    pub fn holders<'t>(&'t self, partition: &'t PartitionRecord) -> impl Iterator<Item = &'t Replica> {
        partition.replicas.iter().chain(self.move_of(partition.group).map(|moving| &moving.to))
    }

    /// Returns the id under which a node with this disk is a member of a group, if it should be one.
    pub fn member_id(&self, partition: &PartitionRecord, node: &NodeName, disk: RaftNodeId) -> Option<RaftNodeId> {
        if let Some(replica) = partition.replicas.iter().find(|replica| replica.node == *node) {
            return Some(replica.id_on(disk));
        }
        let target = &self.move_of(partition.group)?.to;
        (target.node == *node && is_on_disk(target.raft_id, disk)).then_some(target.raft_id)
    }

    pub fn split_of(&self, parent: GroupId) -> Option<&SplitRecord> {
        self.splits.iter().find(|split| split.parent == parent)
    }

    pub fn retired_partition(&self, group: GroupId) -> Option<&RetiredPartition> {
        self.retired.iter().find(|retired| retired.partition.group == group)
    }

    /// Returns the retired partition that a group was split from, as long as that exists.
    pub fn parent_of(&self, group: GroupId) -> Option<&RetiredPartition> {
        self.retired.iter().find(|retired| retired.children.contains(&group))
    }

    /// Replaces a partition with its children in the partition map. Returns false if it has no split in progress.
    pub fn publish_split(&mut self, parent: GroupId, now_unix_ms: i64, is_archived: bool) -> bool {
        let Some(position) = self.splits.iter().position(|split| split.parent == parent) else { return false };
        let map = match self.splits[position].index {
            None => Some(&mut self.partitions),
            Some(number) => self.global_indexes.iter_mut().find(|i| i.number == number).map(|i| &mut i.partitions),
        };
        let Some((ordinal, map)) = map.and_then(|map| Some((map.iter().position(|p| p.group == parent)?, map))) else {
            return false;
        };
        let SplitRecord { index, children, reason, .. } = self.splits.remove(position);
        let (partition, groups) = (map.remove(ordinal), [children[0].group, children[1].group]);
        map.splice(ordinal..ordinal, children);
        self.retired.push(RetiredPartition {
            index,
            partition,
            children: groups,
            reason,
            retired_unix_ms: now_unix_ms,
            is_drained: false,
            is_archived,
        });
        true
    }

    /// Removes the splits, retired partitions and moves whose index or partition no longer exists.
    pub fn remove_orphans(&mut self) {
        let indexes: Vec<u32> = self.global_indexes.iter().map(|index| index.number).collect();
        let exists = |index: Option<u32>| index.is_none_or(|number| indexes.contains(&number));
        self.splits.retain(|split| exists(split.index));
        self.retired.retain(|retired| exists(retired.index));
        let mut moves = std::mem::take(&mut self.moves);
        moves.retain(|moving| self.find(moving.group).is_some());
        self.moves = moves;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moved_replica_has_its_own_id_until_its_disk_is_wiped() {
        let (disk, new_disk) = (0x1234_5678_9abc_def0, 0x2234_5678_9abc_def0);
        let replica = |raft_id| Replica { node: "a1".parse().unwrap(), zone: "az-a".parse().unwrap(), raft_id };
        let moved = new_member_id(disk);
        assert_ne!(moved, disk);
        assert_eq!([disk, moved].map(|id| replica(id).id_on(disk)), [disk, moved]);
        assert_eq!([disk, moved].map(|id| replica(id).id_on(new_disk)), [new_disk, new_disk]);
    }
}
