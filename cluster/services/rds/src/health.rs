//! Derives each database's [`Fault`] from its hosts' reports, and describes it for events, the API and `/status`.

use crate::context::Context;
use crate::events::Event;
use crate::instances::external_replica::termination;
use crate::instances::{is_creating, owner_of};
use breakwater_meta::records::from_stored;
use breakwater_sql_contract::{
    DAMAGED, DatabaseRecord, Fault, FaultKind, INCOMPATIBLE_PARAMETERS, PREFIX, REPLAY_BEHIND, Report,
};
use breakwater_types::NodeName;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

/// Failovers, reboots and busy hosts cause shorter outages, which aren't faults.
const FAULT_DELAY: Duration = Duration::from_secs(10);
/// Clients' waiters give up at the status `failed`, so a host that is only restarting must not cause it.
const FAILED_DELAY: Duration = Duration::from_secs(300);

/// What one poll shows of a host's server.
#[derive(Clone, Copy)]
pub enum Server<'r> {
    Unreachable,
    /// None if the host has no report on this database yet.
    Reported(Option<&'r Report>),
}

impl<'r> Server<'r> {
    fn running(self) -> Option<&'r Report> {
        match self {
            Server::Reported(report) => report.filter(|report| report.is_running),
            Server::Unreachable => None,
        }
    }

    /// None for a server that is making progress: starting, replaying its log, or being copied.
    fn problem(self, node: &NodeName) -> Option<String> {
        match self {
            Server::Unreachable => Some(format!("host {node} is unreachable")),
            Server::Reported(report) => report?.problem.as_ref().map(|problem| format!("on {node}, {problem}")),
        }
    }

    pub fn is_replay_behind(self) -> bool {
        self.running().is_some_and(|report| report.problem.as_deref() == Some(REPLAY_BEHIND))
    }

    /// The engine's error, if the parameters keep the server from starting.
    pub fn rejected_parameters(self) -> Option<&'r str> {
        let Server::Reported(Some(report)) = self else { return None };
        report.problem.as_ref().filter(|_| !report.is_running)?.strip_prefix(INCOMPATIBLE_PARAMETERS)
    }
}

fn lacks_standby(record: &DatabaseRecord) -> bool {
    record.nodes.len() > 1 && record.group.standby.is_none() && !record.group.is_promoting
}

/// The fault that one poll shows. `Failed` is stored only if it lasts; until then it counts as `Down`.
pub fn observe<'r>(record: &DatabaseRecord, server: impl Fn(&NodeName) -> Server<'r>) -> Option<Fault> {
    let node = &record.group.primary;
    let primary = server(node);
    let fault = |kind, reason| Some(Fault { kind, reason });
    if let Some(error) = primary.rejected_parameters() {
        return fault(FaultKind::IncompatibleParameters, error.to_owned());
    }
    let Some(report) = primary.running() else {
        return match (primary.problem(node), is_creating(record)) {
            (Some(problem), false) => fault(FaultKind::Failed, problem),
            (Some(problem), true) => fault(FaultKind::Down, problem),
            (None, false) => fault(FaultKind::Down, format!("the server on {node} is recovering")),
            // The next attempt is running; its outcome isn't known yet.
            (None, true) => record.fault.clone().filter(|fault| fault.kind == FaultKind::Down),
        };
    };
    if report.problem.as_deref() == Some(DAMAGED) {
        return fault(FaultKind::Damaged, format!("on {node}, {DAMAGED}"));
    }
    if record.source.is_some() && report.timeline.is_none() && !is_creating(record) && termination(record).is_none() {
        let reason = primary.problem(node).unwrap_or_else(|| "it receives nothing from its source".to_owned());
        return fault(FaultKind::NotReplicating, reason);
    }
    let other = record.nodes.iter().find(|other| *other != node).filter(|_| lacks_standby(record))?;
    let reason = server(other).problem(other).unwrap_or_else(|| format!("the copy on {other} is catching up"));
    fault(FaultKind::NoStandby, reason)
}

/// Turns observations into the fault to store, so that short outages cause neither writes nor events.
#[derive(Default)]
pub struct FaultDebouncer {
    /// The kind that is being observed, and since when.
    observed: Option<(FaultKind, Instant)>,
    changed: Option<Instant>,
}

impl FaultDebouncer {
    pub fn next(&mut self, now: Instant, stored: Option<&Fault>, observed: Option<Fault>) -> Option<Fault> {
        let Some(mut fault) = observed else {
            self.observed = None;
            return None;
        };
        let is_outage = |kind| matches!(kind, FaultKind::Down | FaultKind::Failed);
        let continues = |kind| kind == fault.kind || is_outage(kind) && is_outage(fault.kind);
        let since = self.observed.filter(|(kind, _)| continues(*kind)).map_or(now, |(_, since)| since);
        self.observed = Some((fault.kind, since));
        let (lasted, stored_kind) = (now.duration_since(since), stored.map(|stored| stored.kind));
        if fault.kind == FaultKind::Failed && lasted < FAILED_DELAY && stored_kind != Some(FaultKind::Failed) {
            fault.kind = FaultKind::Down;
        }
        if lasted < FAULT_DELAY && fault.kind != FaultKind::IncompatibleParameters {
            // A server that runs again must not stay down in its record until a lesser fault has lasted.
            let is_running = !is_outage(fault.kind);
            let is_stale = |stored: &&Fault| is_running && stored.kind != fault.kind;
            return stored.filter(|stored| !is_stale(stored)).cloned();
        }
        let is_recent = self.changed.is_some_and(|changed| now.duration_since(changed) < FAULT_DELAY);
        if stored_kind == Some(fault.kind) && is_recent {
            return stored.cloned();
        }
        if stored != Some(&fault) {
            self.changed = Some(now);
        }
        Some(fault)
    }
}

/// The category and text of a fault's event: what is wrong, and what the user can do.
pub fn event(fault: &Fault) -> Event {
    let reason = &fault.reason;
    match fault.kind {
        FaultKind::Down => (
            "recovery",
            format!("The DB instance is down: {reason}. It restarts automatically as soon as its host can run it."),
        ),
        FaultKind::Failed => (
            "failure",
            format!(
                "The DB instance has failed: {reason}. Repair or start its host, or restore the instance to a \
                 point in time or from a snapshot. A read replica can be deleted and created again."
            ),
        ),
        FaultKind::IncompatibleParameters => (
            "failure",
            format!(
                "The DB instance doesn't start with its parameters: {reason}. Correct its parameter group, or \
                 assign another one."
            ),
        ),
        FaultKind::NoStandby => (
            "availability",
            format!(
                "The DB instance has no standby and can't fail over: {reason}. The standby rejoins automatically. \
                 If its host is permanently lost, turn MultiAZ off and on to get a standby in another zone."
            ),
        ),
        FaultKind::Damaged => (
            "failure",
            format!(
                "The DB instance has damaged files: {reason}. Restore it to a point in time. Or drop the damaged \
                 table or index, which its log names, and reboot it."
            ),
        ),
        FaultKind::NotReplicating => (
            "read replica",
            format!(
                "Replication has stopped: {reason}. It resumes automatically when the source and the replica's host \
                 are healthy."
            ),
        ),
    }
}

/// The event for a fault that has ended. A new standby has an event of its own.
pub fn recovery_event(kind: FaultKind) -> Option<Event> {
    match kind {
        FaultKind::Down | FaultKind::Failed | FaultKind::IncompatibleParameters => {
            Some(("recovery", "Recovery of the DB instance is complete.".to_owned()))
        }
        FaultKind::NotReplicating => Some(("read replica", "Replication for the Read Replica resumed.".to_owned())),
        FaultKind::NoStandby | FaultKind::Damaged => None,
    }
}

/// `StatusInfos` of an instance's description. AWS has only the type "read replication".
pub fn status_infos(record: &DatabaseRecord) -> Vec<Value> {
    let error =
        |kind: &str, text: String| json!({"StatusType": kind, "Normal": false, "Status": "error", "Message": text});
    let is_replica = record.source.is_some();
    if let Some(text) = termination(record) {
        return vec![
            json!({"StatusType": "read replication", "Normal": false, "Status": "terminated", "Message": text}),
        ];
    }
    let standby = match &record.fault {
        _ if record.is_halted() || record.is_deleted => return vec![],
        Some(fault) if fault.kind == FaultKind::NoStandby => Some(event(fault).1),
        Some(fault) => return vec![error(if is_replica { "read replication" } else { "instance" }, event(fault).1)],
        None => lacks_standby(record).then(|| "The DB instance has no standby.".to_owned()),
    };
    let replicating = json!({"StatusType": "read replication", "Normal": true, "Status": "replicating"});
    let replicating = (is_replica && !is_creating(record)).then_some(replicating);
    replicating.into_iter().chain(standby.map(|text| error("standby", text))).collect()
}

/// The predicate of a sentence about a database that is down or has fewer copies than it should.
fn degradation(record: &DatabaseRecord) -> Option<String> {
    if record.is_deleted || record.is_halted() || is_creating(record) {
        return None;
    }
    let Some(Fault { kind, reason }) = &record.fault else {
        return match record {
            _ if record.is_full => Some(format!("rejects writes: the disk of {} is full", record.group.primary)),
            _ if record.group.is_promoting && record.nodes.len() > 1 => Some("is failing over".to_owned()),
            _ => lacks_standby(record).then(|| "has no standby".to_owned()),
        };
    };
    Some(match kind {
        FaultKind::Down | FaultKind::Failed => format!("is down: {reason}"),
        FaultKind::IncompatibleParameters => format!("doesn't start with its parameters: {reason}"),
        FaultKind::NoStandby => format!("has no standby: {reason}"),
        FaultKind::Damaged => format!("has damaged files: {reason}"),
        FaultKind::NotReplicating => format!("is a read replica that doesn't replicate: {reason}"),
    })
}

/// Returns a sentence for each database that is down, lacks its standby, or doesn't replicate, from the mirror.
pub fn degraded(ctx: &Context) -> Vec<String> {
    let entries = ctx.hosts.databases.scan_prefix(PREFIX);
    let sentences = entries.iter().filter_map(|entry| {
        let record: DatabaseRecord = from_stored(&entry.value).ok()?;
        let (scope, name) = owner_of(&record)?;
        Some(format!("Database {name} of account {} {}.", scope.account, degradation(&record)?))
    });
    sentences.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::instances::test_database;

    fn fault(kind: FaultKind) -> Fault {
        Fault { kind, reason: "a reason".to_owned() }
    }

    /// The stored kind after each observation, which is made at the given second.
    fn stored_kinds(stored: Option<FaultKind>, observations: &[(u64, Option<FaultKind>)]) -> Vec<Option<FaultKind>> {
        let (start, mut debounce, mut stored) = (Instant::now(), FaultDebouncer::default(), stored.map(fault));
        let kinds = observations.iter().map(|(second, kind)| {
            stored = debounce.next(start + Duration::from_secs(*second), stored.as_ref(), kind.map(fault));
            stored.as_ref().map(|fault| fault.kind)
        });
        kinds.collect()
    }

    #[test]
    fn an_outage_is_a_fault_only_if_it_lasts_and_a_failure_only_after_minutes() {
        let (down, failed) = (Some(FaultKind::Down), Some(FaultKind::Failed));
        assert_eq!(stored_kinds(None, &[(0, failed), (9, failed), (10, None), (11, failed)]), [None; 4]);
        let observations = [(0, down), (10, failed), (299, failed), (300, failed), (301, down), (302, None)];
        assert_eq!(stored_kinds(None, &observations), [None, down, down, failed, down, None]);
        assert_eq!(stored_kinds(None, &[(0, down), (900, down)]), [None, down], "a long recovery is no failure");
    }

    #[test]
    fn only_databases_that_should_run_and_lack_a_copy_are_degraded() {
        let creating = test_database();
        let alone = DatabaseRecord { group: creating.group.finish_promotion(), ..creating.clone() };
        let paired = DatabaseRecord { group: alone.group.with_standby(creating.nodes[1].clone()), ..creating.clone() };
        let stopped = DatabaseRecord { is_stopped: true, ..alone.clone() };
        assert_eq!([&creating, &paired, &stopped].map(degradation), [None, None, None]);
        assert_eq!(degradation(&alone).unwrap(), "has no standby");
        let down = DatabaseRecord { fault: observe(&paired, |_| Server::Unreachable), ..paired.clone() };
        assert_eq!(degradation(&down).unwrap(), "is down: host sql-node-a1 is unreachable");

        let running = Report { is_running: true, ..Report::default() };
        assert_eq!(observe(&paired, |_| Server::Reported(Some(&running))), None);
        let replica = DatabaseRecord { source: Some("db-B".to_owned()), nodes: alone.nodes[..1].to_vec(), ..alone };
        let cut_off = DatabaseRecord { fault: observe(&replica, |_| Server::Reported(Some(&running))), ..replica };
        assert!(degradation(&cut_off).unwrap().starts_with("is a read replica that doesn't replicate"));
    }

    #[test]
    fn a_new_leader_keeps_a_fault_until_the_server_runs() {
        let (failed, alone) = (Some(FaultKind::Failed), Some(FaultKind::NoStandby));
        let observations = [(0, failed), (20, failed), (21, alone), (31, alone)];
        assert_eq!(stored_kinds(failed, &observations), [failed, failed, None, alone]);
    }
}
