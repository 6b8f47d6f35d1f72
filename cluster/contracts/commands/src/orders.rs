//! Commands on their way to an agent, and their results.

use crate::AgentRequest;
use crate::nodes::NodeFacts;
use crate::patches::PatchStep;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A control node holds a poll for this long if there is no work.
pub const POLL_WAIT: Duration = Duration::from_secs(20);
/// The API shows the first characters of a step's output.
pub const STDOUT_CHARS_MAX: usize = 24_000;
pub const STDERR_CHARS_MAX: usize = 8_000;
/// Of each stream of a step, this much is kept for S3.
pub const UPLOAD_BYTES_MAX: usize = 4 << 20;
/// The abstract socket in an instance on which its compute-node listens. A connection carries one [`AgentRequest`] and
/// its [`crate::Response`], each after its length as a big-endian `u32`.
pub const SOCKET_NAME: &str = "breakwater-ssm";
pub const FRAME_BYTES_MAX: usize = UPLOAD_BYTES_MAX + (64 << 10);

/// How long one control node may take to respond. The transport notices a node that is unreachable much sooner.
pub fn call_timeout(request: &AgentRequest) -> Duration {
    match request {
        AgentRequest::Poll(_) => POLL_WAIT + Duration::from_secs(5),
        AgentRequest::Report(_) => Duration::from_secs(5),
        _ => Duration::from_secs(15),
    }
}

/// Registers the node, shows that it is online, and waits for work.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Poll {
    pub facts: NodeFacts,
    /// The commands in the agent's journal whose final report hasn't been acknowledged. They aren't sent again.
    pub active: Vec<String>,
    /// Those of them that it is cancelling already.
    pub cancelling: Vec<String>,
    /// From the last [`Work`]. If it is outdated, the response comes at once.
    pub wants_advisories: bool,
    /// Set until the agent has had a response. The response comes at once, so that the agent knows it is registered.
    pub is_first: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Work {
    /// Each is sent again until the agent acknowledges it, by listing it as active or reporting on it, or until its
    /// delivery times out. A response may be overtaken by a report, so the journal must remember commands that have ended.
    pub orders: Vec<Order>,
    /// Active commands that the agent must end, and report as cancelled.
    pub cancel: Vec<String>,
    /// Whether Inspector needs the advisories in the changelogs of this node's pending updates.
    pub wants_advisories: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    pub command_id: String,
    /// `AWS_SSM_INSTANCE_ID` and `AWS_SSM_REGION_NAME`.
    pub instance_id: String,
    pub region: String,
    pub steps: Vec<Step>,
    /// Whether each step's output is sent in an [`Upload`] before the step is reported as ended.
    pub uploads_output: bool,
}

/// A step of a command document, with its parameters filled in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    pub name: String,
    pub action: Action,
    pub timeout_s: u32,
    /// What `onSuccess` and `onFailure` ask for. By default the next step runs either way.
    pub on_success: Flow,
    pub on_failure: Flow,
    /// `finallyStep`: it runs even after another step has ended the document.
    pub is_finally: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    Shell {
        script: String,
        working_directory: String,
        environment: Vec<(String, String)>,
    },
    Patch(PatchStep),
    /// Reports the inventory now.
    Inventory,
    /// The step's precondition doesn't hold. The text becomes its output.
    Skip(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Flow {
    Continue,
    Exit,
    /// Like `Exit`, and the step counts as successful.
    SucceedAndExit,
}

/// The state of a command. It replaces earlier reports with a lower sequence number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub command_id: String,
    pub sequence: u32,
    /// Of the whole command. Anything but `InProgress` is final.
    pub status: Status,
    /// The steps that have started or were skipped, in order.
    pub steps: Vec<StepResult>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepResult {
    pub status: Status,
    /// -1 until it has ended.
    pub exit_code: i32,
    pub stdout: String,
    pub stderr: String,
    pub started_unix_ms: i64,
    pub ended_unix_ms: Option<i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Status {
    InProgress,
    Success,
    Failed,
    TimedOut,
    Cancelled,
    Skipped,
}

/// One stream of a step, for S3. A permanent failure doesn't fail the step.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Upload {
    pub command_id: String,
    pub step: u32,
    pub is_stderr: bool,
    pub bytes: bytes::Bytes,
}
