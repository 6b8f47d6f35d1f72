//! Faults of hosts. A host can't start itself after it was killed, so a process outside all hosts applies and undoes them:
//! the fault controller. It polls each control node for orders, and needs no quorum of them.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

/// The admin action of control nodes that takes a [`Poll`] and returns a [`PollResponse`].
pub const POLL_PATH: &str = "/faults/poll";
pub const SLOW_MS_MAX: u64 = 10_000;
/// The file in a control node's run folder that names the records that it is working on. A kill removes the file, or the
/// node would blame those records for a crash.
pub const CRASH_MARKERS: &str = "running-tasks";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HostFaultKind {
    Kill,
    Pause,
    Cut,
    /// Delays the links between the hosts and all others.
    Slow {
        ms: u64,
    },
    FillDisk,
}

impl fmt::Display for HostFaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            HostFaultKind::Kill => f.write_str("kill"),
            HostFaultKind::Pause => f.write_str("pause"),
            HostFaultKind::Cut => f.write_str("cut"),
            HostFaultKind::Slow { ms } => write!(f, "slow {ms} ms"),
            HostFaultKind::FillDisk => f.write_str("fill-disk"),
        }
    }
}

/// A `target` is any target of `breakwater chaos` that names hosts, as `az-b` or `sql-primary:shop`, or several with commas
/// between them. The edge can't be a target, because nobody could reach the region to undo the fault. A `source` is for
/// people: a principal's ARN, or the id of an experiment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Order {
    /// Has no effect if the id was injected or ended before, so it may be repeated. An id has up to 128 letters, digits,
    /// hyphens and underscores. The controller undoes the fault after `duration_ms`.
    Inject { id: String, kind: HostFaultKind, target: String, duration_ms: Option<u64>, source: String },
    /// Undoes one fault. It succeeds if the fault has ended or is unknown.
    End { id: String, source: String },
    /// Undoes every fault of the hosts, whatever caused it.
    Restore { target: String, source: String },
}

/// A fault that an order has injected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostFault {
    pub id: String,
    pub kind: HostFaultKind,
    pub target: String,
    pub hosts: Vec<String>,
    pub source: String,
    pub started_unix_ms: i64,
    pub ends_unix_ms: Option<i64>,
    pub state: FaultState,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FaultState {
    /// Accepted, and not yet applied to all its hosts.
    Starting,
    Active,
    /// It is being undone, which is retried until it succeeds.
    Ending,
    Ended,
    /// It couldn't be applied, and what was applied has been undone.
    Failed(String),
}

/// Something that `breakwater chaos` or the controller did.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultEvent {
    pub at_unix_ms: i64,
    /// An action of `breakwater chaos`, as `kill`, `start` or `slow 200 ms`.
    pub action: String,
    pub target: String,
    pub hosts: Vec<String>,
    pub source: String,
    /// Whether it ends a fault.
    pub is_undo: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostState {
    pub name: String,
    /// As `control-node`.
    pub kind: String,
    pub zone: Option<String>,
    /// What was injected and not undone, by any source. A host that died otherwise has none.
    pub faults: Vec<HostFaultKind>,
}

/// What the controller sends to each control node when it changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub hosts: Vec<HostState>,
    /// Those that haven't ended, and the latest that have.
    pub faults: Vec<HostFault>,
    /// The latest, oldest first. Faults of the API aren't among them.
    pub events: Vec<FaultEvent>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Poll {
    /// None if it hasn't changed since the last poll.
    pub report: Option<Report>,
    /// The results of earlier orders by their numbers: the affected hosts, or the reason for a refusal.
    pub results: Vec<(u64, Result<Vec<String>, String>)>,
    /// How long the node may wait for an order before it responds.
    pub wait_ms: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PollResponse {
    pub orders: Vec<(u64, Order)>,
    /// False if the node has restarted since the last report.
    pub has_report: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OrderError {
    /// The reason is for people. Nothing was done.
    Refused(String),
    /// The controller isn't running or didn't respond. The order may still be carried out.
    Unreachable,
}

impl fmt::Display for OrderError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OrderError::Refused(reason) => f.write_str(reason),
            OrderError::Unreachable => f.write_str("The fault controller isn't running. `breakwater up` starts it."),
        }
    }
}

impl std::error::Error for OrderError {}

/// A control node's view of the controller. The caller has authorized the order.
pub trait FaultController: Send + Sync + 'static {
    /// Returns the affected hosts once the controller has stored the order, before it acts: the order may kill this node.
    fn send(&self, order: Order) -> Pin<Box<dyn Future<Output = Result<Vec<String>, OrderError>> + Send + '_>>;

    /// The latest report. None while no controller polls this node.
    fn report(&self) -> Option<Arc<Report>>;
}

/// For nodes that no controller polls, as in tests.
#[derive(Debug)]
pub struct NoController;

impl FaultController for NoController {
    fn send(&self, _: Order) -> Pin<Box<dyn Future<Output = Result<Vec<String>, OrderError>> + Send + '_>> {
        Box::pin(std::future::ready(Err(OrderError::Unreachable)))
    }

    fn report(&self) -> Option<Arc<Report>> {
        None
    }
}
