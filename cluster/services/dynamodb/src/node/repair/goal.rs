//! Decides which members a group's leader works towards, and what it records afterwards. It is pure.

use crate::tables::{MoveRecord, Replica};
use breakwater_types::{NodeName, RaftNodeId};
use std::collections::{BTreeMap, HashMap};

pub(super) type Members = BTreeMap<RaftNodeId, NodeName>;
/// The id of each node's current disk.
pub(super) type Disks = HashMap<NodeName, RaftNodeId>;

#[derive(Debug, PartialEq)]
pub(super) enum Goal {
    /// The leader's own replica is leaving, so one of these nodes has to lead.
    StepDown(Vec<NodeName>),
    Settle {
        voters: Members,
        /// What to record once those are the voters, which also ends a move. `None` leaves the record as it is.
        replicas: Option<Vec<Replica>>,
    },
}

pub(super) fn members(replicas: &[Replica]) -> Members {
    replicas.iter().map(|replica| (replica.raft_id, replica.node.clone())).collect()
}

/// Gives the replicas on wiped disks their new ids. A replica on an unknown node keeps its id.
pub(super) fn on_current_disks(replicas: &[Replica], disks: &Disks) -> Vec<Replica> {
    let raft_id = |replica: &Replica| disks.get(&replica.node).map_or(replica.raft_id, |disk| replica.id_on(*disk));
    replicas.iter().map(|replica| Replica { raft_id: raft_id(replica), ..replica.clone() }).collect()
}

/// `voters` are those of both configurations during a joint change.
pub(super) fn goal(
    leader: &NodeName,
    voters: &Members,
    recorded: &[Replica],
    moving: Option<&MoveRecord>,
    disks: &Disks,
) -> Goal {
    let current = on_current_disks(recorded, disks);
    let Some(moving) = moving else { return Goal::Settle { voters: members(&current), replicas: Some(current) } };
    let has_joined = voters.contains_key(&moving.to.raft_id);
    if moving.is_cancelled && !has_joined {
        return Goal::Settle { voters: voters.clone(), replicas: Some(recorded.to_vec()) };
    }
    let is_leaving = |node: &NodeName| *node == moving.from;
    let mut staying: Vec<Replica> = current.iter().filter(|replica| !is_leaving(&replica.node)).cloned().collect();
    let (leaving, others): (Members, Members) = voters.clone().into_iter().partition(|(_, node)| is_leaving(node));
    if !has_joined && others != members(&staying) {
        // A wiped replica is replaced first: a move needs the replicas that stay to be up.
        return Goal::Settle { voters: members(&staying).into_iter().chain(leaving).collect(), replicas: None };
    }
    if is_leaving(leader) {
        return Goal::StepDown(staying.into_iter().map(|replica| replica.node).collect());
    }
    staying.push(moving.to.clone());
    let moved = |replica: &Replica| if is_leaving(&replica.node) { moving.to.clone() } else { replica.clone() };
    Goal::Settle {
        voters: if has_joined { others } else { members(&staying) },
        replicas: Some(recorded.iter().map(moved).collect()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_types::GroupId;

    /// The last digit names the node, and the rest counts its wipes.
    fn replica(n: u64) -> Replica {
        Replica { node: format!("node-{}", n % 10).parse().unwrap(), zone: "az-a".parse().unwrap(), raft_id: n << 32 }
    }

    fn replicas(ids: &[u64]) -> Vec<Replica> {
        ids.iter().copied().map(replica).collect()
    }

    fn settle(voters: &[u64], record: Option<&[u64]>) -> Goal {
        Goal::Settle { voters: members(&replicas(voters)), replicas: record.map(replicas) }
    }

    /// The record has replicas 1, 2 and 3. `is_cancelled` adds a move from 1 to 4.
    fn decide(leader: u64, voters: &[u64], is_cancelled: Option<bool>, disks: &[u64]) -> Goal {
        let moving = is_cancelled.map(|is_cancelled| MoveRecord {
            group: GroupId(1_000),
            from: replica(1).node,
            to: replica(4),
            planned_unix_ms: 0,
            is_cancelled,
        });
        let disks = replicas(disks).into_iter().map(|replica| (replica.node, replica.raft_id)).collect();
        goal(&replica(leader).node, &members(&replicas(voters)), &replicas(&[1, 2, 3]), moving.as_ref(), &disks)
    }

    #[test]
    fn only_ids_of_known_nodes_change() {
        assert_eq!(decide(1, &[1, 2, 3], None, &[]), settle(&[1, 2, 3], Some(&[1, 2, 3])));
        assert_eq!(decide(1, &[1, 2, 3], None, &[12, 3, 7]), settle(&[1, 12, 3], Some(&[1, 12, 3])));
    }

    #[test]
    fn the_target_takes_the_position_of_the_replica_that_leaves() {
        assert_eq!(decide(2, &[1, 2, 3], Some(false), &[]), settle(&[4, 2, 3], Some(&[4, 2, 3])));
        assert_eq!(decide(1, &[1, 2, 3], Some(false), &[]), Goal::StepDown(vec![replica(2).node, replica(3).node]));
    }

    #[test]
    fn a_cancelled_move_completes_only_if_the_target_has_a_vote() {
        assert_eq!(decide(1, &[1, 2, 3], Some(true), &[]), settle(&[1, 2, 3], Some(&[1, 2, 3])));
        for voters in [&[1, 2, 3, 4][..], &[2, 3, 4]] {
            assert_eq!(decide(2, voters, Some(true), &[14]), settle(&[4, 2, 3], Some(&[4, 2, 3])));
        }
    }

    #[test]
    fn a_wiped_replica_is_replaced_before_a_move_unless_it_is_the_one_that_moves() {
        assert_eq!(decide(2, &[1, 2, 3], Some(false), &[13]), settle(&[1, 2, 13], None));
        assert_eq!(decide(2, &[1, 2, 13], Some(false), &[13]), settle(&[4, 2, 13], Some(&[4, 2, 3])));
        assert_eq!(decide(2, &[1, 2, 3], Some(false), &[11]), settle(&[4, 2, 3], Some(&[4, 2, 3])));
    }
}
