//! Faults of hosts, instances and tables. A host can't start itself after it was killed, so a process outside all hosts
//! applies and undoes them: the fault controller. It polls each control node for orders, and needs no quorum of them.

use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

/// The admin action of control nodes that takes a [`Poll`] and returns a [`PollResponse`].
pub const POLL_PATH: &str = "/faults/poll";
pub const SLOW_MS_MAX: u64 = 10_000;
/// The start of a target that names an EC2 instance.
pub const INSTANCE_PREFIX: &str = "instance:";
/// The file in a control node's run folder that names the records that it is working on. Unless the node has crashed,
/// its agent removes the file before the next start, or the node would blame those records.
pub const CRASH_MARKERS: &str = "running-tasks";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FaultKind {
    Kill,
    Pause,
    Cut,
    /// Delays the links between the hosts and all others.
    Slow {
        ms: u64,
    },
    FillDisk,
    // Nodes before format 9 can't read a report that has one of the following.
    KillNode,
    KillAgent,
    Stop,
    Restart,
    Isolate,
    Wipe,
    Replace,
    /// Makes the eventually consistent reads of a table lag.
    Stale {
        ms: u64,
    },
    Throttle {
        has_burst: bool,
    },
    Split,
    Move,
    /// Kills, pauses and cuts hosts, one fault after the other.
    Random {
        seed: u64,
        count: u32,
    },
}

impl FaultKind {
    /// The action of `breakwater chaos`.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            FaultKind::Kill => "kill",
            FaultKind::Pause => "pause",
            FaultKind::Cut => "cut",
            FaultKind::Slow { .. } => "slow",
            FaultKind::FillDisk => "fill-disk",
            FaultKind::KillNode => "kill-node",
            FaultKind::KillAgent => "kill-agent",
            FaultKind::Stop => "stop",
            FaultKind::Restart => "restart",
            FaultKind::Isolate => "isolate",
            FaultKind::Wipe => "wipe",
            FaultKind::Replace => "replace",
            FaultKind::Stale { .. } => "stale",
            FaultKind::Throttle { .. } => "throttle",
            FaultKind::Split => "split",
            FaultKind::Move => "move",
            FaultKind::Random { .. } => "random",
        }
    }

    /// The state in which the fault leaves its hosts until it is undone, as [`HostState::faults`] has it.
    #[must_use]
    pub fn host_state(self) -> Option<FaultKind> {
        match self {
            FaultKind::Kill | FaultKind::KillAgent | FaultKind::Stop | FaultKind::Wipe | FaultKind::Replace => {
                Some(FaultKind::Kill)
            }
            FaultKind::Cut | FaultKind::Isolate => Some(FaultKind::Cut),
            FaultKind::Pause | FaultKind::Slow { .. } | FaultKind::FillDisk => Some(self),
            FaultKind::KillNode
            | FaultKind::Restart
            | FaultKind::Stale { .. }
            | FaultKind::Throttle { .. }
            | FaultKind::Split
            | FaultKind::Move
            | FaultKind::Random { .. } => None,
        }
    }

    /// Whether its target is a table, and not hosts or an instance.
    #[must_use]
    pub fn is_of_table(self) -> bool {
        matches!(self, FaultKind::Stale { .. } | FaultKind::Throttle { .. } | FaultKind::Split | FaultKind::Move)
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FaultKind::Slow { ms } => write!(f, "slow {ms} ms"),
            _ => f.write_str(self.word()),
        }
    }
}

/// A fault that the controller is to apply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Injection {
    /// Up to 128 letters, digits, hyphens and underscores.
    pub id: String,
    pub kind: FaultKind,
    pub target: String,
    /// The controller undoes the fault after this time.
    pub duration_ms: Option<u64>,
    pub source: String,
    /// The hosts on which the fault was authorized. Without any, the controller resolves the target.
    #[serde(default)]
    pub hosts: Vec<String>,
    /// The owner of the resource that the target names.
    #[serde(default)]
    pub account: Option<AccountId>,
    /// A global index of the target's table.
    #[serde(default)]
    pub index: Option<String>,
}

impl Injection {
    #[must_use]
    pub fn new(id: String, kind: FaultKind, target: String, duration_ms: Option<u64>, source: String) -> Injection {
        Injection { id, kind, target, duration_ms, source, hosts: Vec::new(), account: None, index: None }
    }
}

/// A `target` is any target of `breakwater chaos`, as `az-b` or `sql-primary:shop`. Several targets of hosts have commas
/// between them. The edge can't be a target, because no client could reach the region to undo the fault. A `source` is for
/// people: a principal's ARN, or the id of an experiment.
///
/// The result of each order is a list of hosts, and the control node has the current [`Report`] before it gets that.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Order {
    /// Returns once the order is stored, before it is carried out: it may kill the control node. It has no effect if the id
    /// was injected or ended before, so it may be repeated.
    Inject(Injection),
    /// Starts to undo one fault. It succeeds if the fault has ended or is unknown.
    End { id: String, source: String },
    /// Undoes the faults of hosts or of an instance, whatever caused them. `only` selects one [`FaultKind::host_state`].
    Restore {
        target: String,
        source: String,
        #[serde(default)]
        only: Option<FaultKind>,
    },
    /// Ends all faults, as `breakwater chaos clear` does.
    Clear { source: String },
    /// Returns the hosts of a target, or those of them to which a kind of fault applies.
    Resolve { target: String, account: Option<AccountId>, kind: Option<FaultKind> },
    /// Returns the hosts that aren't ready.
    ListUnready,
    /// Returns once each reachable front door has the `present` faults of the API, and none of the `absent` ones.
    AwaitFrontDoors { present: Vec<String>, absent: Vec<String> },
    /// Does nothing, so that the node gets the current report.
    Refresh,
    /// Returns once each reachable node has this change of a switch of rehearsal mode. Without a time, it is the removal.
    AwaitRehearsal { account: Option<AccountId>, changed_unix_ms: Option<i64> },
}

/// A fault that an order has injected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderedFault {
    pub id: String,
    pub kind: FaultKind,
    pub target: String,
    /// Empty if the target is a table or an instance.
    pub hosts: Vec<String>,
    pub source: String,
    pub started_unix_ms: i64,
    pub ends_unix_ms: Option<i64>,
    pub state: FaultState,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<AccountId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<String>,
}

impl OrderedFault {
    /// The fault as it is stored when its order is accepted.
    #[must_use]
    pub fn starting(injection: Injection, now_unix_ms: i64) -> OrderedFault {
        let Injection { id, kind, target, duration_ms, source, hosts, account, index } = injection;
        OrderedFault {
            id,
            kind,
            target,
            hosts,
            source,
            started_unix_ms: now_unix_ms,
            ends_unix_ms: duration_ms.map(|ms| now_unix_ms.saturating_add_unsigned(ms)),
            state: FaultState::Starting,
            account,
            index,
        }
    }

    #[must_use]
    pub fn has_ended(&self) -> bool {
        matches!(self.state, FaultState::Ended | FaultState::Failed(_))
    }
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
    pub faults: Vec<FaultKind>,
}

/// What the controller sends to each control node when it changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub hosts: Vec<HostState>,
    /// Those that haven't ended, and the latest that have.
    pub faults: Vec<OrderedFault>,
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
    fn send(&self, order: Order) -> Pin<Box<dyn Future<Output = Result<Vec<String>, OrderError>> + Send + '_>>;

    /// The latest report. None while no controller polls this node.
    fn report(&self) -> Option<Arc<Report>>;

    /// Waits until the latest report is another one than `previous`.
    fn next_report(&self, previous: Arc<Report>) -> Pin<Box<dyn Future<Output = ()> + Send + '_>>;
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

    fn next_report(&self, _: Arc<Report>) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(std::future::pending())
    }
}
