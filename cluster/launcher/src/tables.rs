//! Splits, moves, throttles and describes the partitions of DynamoDB's tables, through a control node.

use crate::Region;
use anyhow::{Context, Result, bail};
use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A control node's cache may lack a plan that was just stored. A plan that is missing for this long was cancelled.
const PLAN_VISIBLE_TIMEOUT: Duration = Duration::from_secs(5);
/// Waiting outlasts an election of the control store.
const UNAVAILABLE_TIMEOUT: Duration = Duration::from_secs(30);

/// A table or one of its global indexes, and optionally one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Target {
    pub table: String,
    /// Needed only if several accounts have a table of this name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub account: Option<AccountId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub index: Option<String>,
    /// The partition's position in hash order, from 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partition: Option<u32>,
}

impl Target {
    pub fn table(name: &str) -> Target {
        Target { table: name.to_owned(), ..Target::default() }
    }

    /// Parses `TABLE` or `TABLE/PARTITION`.
    pub fn parse(text: &str) -> Result<Target> {
        let Some((table, partition)) = text.split_once('/') else { return Ok(Target::table(text)) };
        let number = partition.parse().ok().with_context(|| format!("{partition:?} is not a partition's number"))?;
        Ok(Target { partition: Some(number), ..Target::table(table) })
    }

    fn whole_table(&self) -> Target {
        Target { index: None, partition: None, ..self.clone() }
    }
}

/// The partitions of a table or of a global index.
#[derive(Clone, Debug, Deserialize)]
pub struct Partitions {
    pub account: String,
    pub table: String,
    pub index: Option<String>,
    pub partitions: Vec<Partition>,
    /// The number of partitions that have been split and still exist.
    pub retired: u64,
    /// Zero if an earlier build has responded.
    #[serde(default)]
    pub logical_partitions: usize,
}

#[derive(Clone, Debug, Default, Deserialize)]
pub struct Partition {
    pub ordinal: u32,
    pub group: u64,
    /// 32 hexadecimal digits.
    pub hash_start: String,
    pub hash_end: String,
    /// The figures are missing while the partition has no reachable leader.
    pub items: Option<u64>,
    pub bytes: Option<u64>,
    /// Per second.
    pub read_units: Option<f64>,
    pub write_units: Option<f64>,
    pub replicas: Vec<String>,
    pub leader: Option<String>,
    pub split: Option<Split>,
    #[serde(rename = "move")]
    pub moving: Option<Route>,
}

#[derive(Clone, Debug, Deserialize)]
pub struct Split {
    pub reason: String,
    pub children: Vec<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Route {
    pub from: String,
    pub to: String,
}

/// The move of one replica of a partition.
#[derive(Clone, Debug, Deserialize)]
pub struct Move {
    pub group: u64,
    pub from: String,
    pub to: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    Done,
    Cancelled,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ThrottleMode {
    Enforce,
    NoBurst,
    Off,
}

/// Returns the control node's description of a table and its global indexes, as it was received.
pub fn describe_json(region: &Region, target: &Target) -> Result<Value> {
    region.call_control("/dynamodb/partitions", &json!(target.whole_table()))
}

pub fn parse_description(description: &Value) -> Result<Vec<Partitions>> {
    Vec::deserialize(&description["tables"]).context("failed to parse the control node's list of partitions")
}

/// Describes a table and its global indexes.
pub fn describe(region: &Region, target: &Target) -> Result<Vec<Partitions>> {
    parse_description(&describe_json(region, target)?)
}

/// Returns the leader of the target's partition, or of the table's first one.
pub fn leader(region: &Region, target: &Target) -> Result<Option<String>> {
    let Some(table) = describe(region, target)?.into_iter().find(|table| table.index.is_none()) else {
        return Ok(None);
    };
    let groups = table.partitions.len();
    // A number beyond the groups may be that of a logical partition.
    let ordinal = match target.partition.unwrap_or(0) as usize {
        n if (groups..table.logical_partitions).contains(&n) => n * groups / table.logical_partitions,
        n => n,
    };
    Ok(table.partitions.into_iter().nth(ordinal).and_then(|partition| partition.leader))
}

/// Starts a split of the target's partition, or of each of its partitions. Returns their groups.
pub fn start_split(region: &Region, target: &Target) -> Result<Vec<u64>> {
    let response = region.call_control("/dynamodb/split", &json!(target))?;
    Ok(Vec::deserialize(&response["groups"])?)
}

/// Starts to move a replica of the target's partition, or of a random one, to another node of its zone.
pub fn start_move(region: &Region, target: &Target) -> Result<Move> {
    Ok(serde_json::from_value(region.call_control("/dynamodb/move", &json!(target))?)?)
}

pub fn throttle(region: &Region, target: &Target, mode: ThrottleMode) -> Result<()> {
    let mut request = json!(target.whole_table());
    request["mode"] = json!(mode);
    region.call_control("/dynamodb/throttle", &request).map(|_| ())
}

/// Waits for the splits that [`start_split`] returned. The outcomes are in the order of `groups`.
pub fn wait_for_splits(
    region: &Region,
    target: &Target,
    groups: &[u64],
    timeout: Option<Duration>,
) -> Result<Vec<Outcome>> {
    wait(region, target, groups, timeout, split_outcome)
}

pub fn wait_for_move(region: &Region, target: &Target, started: &Move, timeout: Option<Duration>) -> Result<Outcome> {
    let outcomes = wait(region, target, &[started.group], timeout, |partition| move_outcome(partition, started))?;
    outcomes.first().copied().context("the move has no outcome")
}

/// A partition that is no longer listed has been replaced by its children.
fn split_outcome(partition: Option<&Partition>) -> Option<Outcome> {
    match partition {
        None => Some(Outcome::Done),
        Some(partition) => partition.split.is_none().then_some(Outcome::Cancelled),
    }
}

fn move_outcome(partition: Option<&Partition>, started: &Move) -> Option<Outcome> {
    // A partition is split only after its move has ended.
    let Some(partition) = partition else { return Some(Outcome::Done) };
    if partition.moving.as_ref().is_some_and(|route| route.from == started.from && route.to == started.to) {
        return None;
    }
    Some(if partition.replicas.contains(&started.to) { Outcome::Done } else { Outcome::Cancelled })
}

/// Polls until `outcome` has returned a result for each group.
fn wait(
    region: &Region,
    target: &Target,
    groups: &[u64],
    timeout: Option<Duration>,
    outcome: impl Fn(Option<&Partition>) -> Option<Outcome>,
) -> Result<Vec<Outcome>> {
    let began = Instant::now();
    let mut described_at = began;
    let mut outcomes = vec![None; groups.len()];
    let mut planned_at = vec![began; groups.len()];
    loop {
        match describe(region, target) {
            Ok(tables) => {
                described_at = Instant::now();
                let open = groups.iter().zip(&mut outcomes).zip(&mut planned_at);
                for ((group, result), planned_at) in open.filter(|((_, result), _)| result.is_none()) {
                    match outcome(tables.iter().flat_map(|t| &t.partitions).find(|p| p.group == *group)) {
                        None => *planned_at = described_at,
                        Some(Outcome::Cancelled) if planned_at.elapsed() < PLAN_VISIBLE_TIMEOUT => {}
                        ended => *result = ended,
                    }
                }
            }
            Err(e) if described_at.elapsed() > UNAVAILABLE_TIMEOUT => return Err(e),
            Err(_) => {}
        }
        if let Some(outcomes) = outcomes.iter().copied().collect() {
            return Ok(outcomes);
        }
        if let Some(timeout) = timeout.filter(|timeout| began.elapsed() > *timeout) {
            let status = region.hints.command(&format!("status --table {}", target.table));
            bail!("still in progress after {} s: {status} shows it", timeout.as_secs());
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_names_a_table_and_optionally_a_partition() {
        assert_eq!(json!(Target::parse("Music").unwrap()), json!({"table": "Music"}));
        assert_eq!(json!(Target::parse("Music/2").unwrap()), json!({"table": "Music", "partition": 2}));
        for bad in ["Music/", "Music/-1", "Music/a", "Music/1/2"] {
            assert!(Target::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_split_is_done_once_its_parent_is_no_longer_listed() {
        let split = Split { reason: "size".to_owned(), children: vec![8, 9] };
        assert_eq!(split_outcome(Some(&Partition { split: Some(split), ..Partition::default() })), None);
        assert_eq!(split_outcome(Some(&Partition::default())), Some(Outcome::Cancelled));
        assert_eq!(split_outcome(None), Some(Outcome::Done));
    }

    #[test]
    fn a_move_is_done_once_its_target_holds_a_replica() {
        let started = Move { group: 7, from: "a1".to_owned(), to: "a2".to_owned() };
        let outcome = |replica: &str, moving: Option<(&str, &str)>| {
            let moving = moving.map(|(from, to)| Route { from: from.to_owned(), to: to.to_owned() });
            let partition = Partition { replicas: vec![replica.to_owned()], moving, ..Partition::default() };
            move_outcome(Some(&partition), &started)
        };
        assert_eq!(outcome("a1", Some(("a1", "a2"))), None);
        assert_eq!(outcome("a1", None), Some(Outcome::Cancelled));
        assert_eq!(outcome("a2", None), Some(Outcome::Done));
        assert_eq!(outcome("a2", Some(("b1", "b2"))), Some(Outcome::Done));
    }
}
