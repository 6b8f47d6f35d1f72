//! The records of executions, and their keys.
//!
//! | key | record | written by |
//! | --- | --- | --- |
//! | `SCOPE/ssm/automation-execution/ID` | [`Execution`] | operations and the worker |
//! | `SCOPE/ssm/automation-data/ID/definition` | [`Definition`] | the start |
//! | `…/cursor`, `…/step/N` | [`Cursor`], [`StepExecution`] | the worker |
//! | `…/receipt/N/ATTEMPT/CALL` | a response, as JSON | the called service |
//! | `ssm/automation/ACCOUNT/ID` | [`Active`] | the start and signals; deleted at the end |
//! | `ssm/automation-expiry/TIME/ACCOUNT/ID` | [`Expiry`] | the end |

use crate::nodes::Target;
use crate::prelude::*;
use crate::rate_control::RateControl;
use breakwater_documents::{Document, Format, Given, Invalid, Stored};
use breakwater_meta::records::from_stored;
use breakwater_meta::{Op, RangeRequest};
use breakwater_resources::{Budget, Client, Record, RoleRequest, StoredCaller, Tagged, Tags, Versioned};
use breakwater_runbooks::Runbook;
use breakwater_types::AccountId;
use serde::de::DeserializeOwned;
use serde_json::Map;
use std::time::Duration;
use tokio::time::Instant;
use uuid::{Builder, Uuid};

pub const ACTIVE_PREFIX: &str = "ssm/automation/";
pub const EXPIRY_PREFIX: &str = "ssm/automation-expiry/";
/// The bound of the steps that an execution runs, counting repetitions, and of its targets.
pub const STEPS_MAX: usize = 1_000;
const STORE_TIMEOUT: Duration = Duration::from_secs(5);

pub const EXECUTION: ResourceKind = ResourceKind {
    format_arn: |_, scope, id| Arn::new(scope, "ssm", &format!("automation-execution/{id}")),
    not_found: |id| {
        AwsError::client("AutomationExecutionNotFoundException", format!("Automation execution {id} does not exist."))
    },
    ..ResourceKind::tagged::<Execution>(&API, "automation-execution")
};

/// The status of an execution or of a step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Status {
    #[default]
    Pending,
    InProgress,
    Waiting,
    Cancelling,
    Success,
    Failed,
    TimedOut,
    Cancelled,
}

impl Status {
    pub fn name(self) -> &'static str {
        match self {
            Status::Pending => "Pending",
            Status::InProgress => "InProgress",
            Status::Waiting => "Waiting",
            Status::Cancelling => "Cancelling",
            Status::Success => "Success",
            Status::Failed => "Failed",
            Status::TimedOut => "TimedOut",
            Status::Cancelled => "Cancelled",
        }
    }

    pub fn has_ended(self) -> bool {
        matches!(self, Status::Success | Status::Failed | Status::TimedOut | Status::Cancelled)
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Execution {
    pub id: String,
    pub document_name: String,
    pub document_version: String,
    pub status: Status,
    pub started_unix_ms: i64,
    pub ended_unix_ms: Option<i64>,
    pub executed_by: String,
    pub outputs: Given,
    pub failure_message: Option<String>,
    pub parent_id: Option<String>,
    /// How many runbooks it is nested in.
    pub depth: u32,
    /// Of an execution that runs a child for each target.
    pub fan_out: Option<FanOut>,
    /// Of such a child.
    pub target: Option<String>,
    pub current_step: Option<CurrentStep>,
    pub stop: Option<StopType>,
    /// The signals that the current step has received.
    pub signals: Vec<Signal>,
    pub tags: Tags,
}

impl Record for Execution {
    const KIND: ResourceKind = EXECUTION;

    fn name(&self) -> &str {
        &self.id
    }
}

impl Tagged for Execution {
    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub struct FanOut {
    pub parameter_name: Option<String>,
    pub targets: Vec<Target>,
    pub target_maps: Vec<Given>,
    pub rate: RateControl,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct CurrentStep {
    pub number: usize,
    pub name: String,
    pub action: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StopType {
    Cancel,
    Complete,
}

#[derive(Clone, Serialize, Deserialize)]
pub enum Signal {
    Resume,
    /// `approver` is the entry of the step's `Approvers` that `principal` matched.
    Decision {
        is_approval: bool,
        approver: String,
        principal: String,
        comment: Option<String>,
    },
}

/// What an execution runs, and as whom. It never changes.
#[derive(Clone, Serialize, Deserialize)]
pub struct Definition {
    pub content: String,
    pub format: Format,
    pub given: Given,
    pub stored: Stored,
    pub caller: StoredCaller,
    /// The role that the caller was allowed to pass.
    pub role_arn: Option<String>,
    pub children: Vec<Child>,
}

/// One target, with the parameters that it overrides.
#[derive(Clone, Serialize, Deserialize)]
pub struct Child {
    pub target: String,
    pub given: Given,
}

impl Definition {
    /// Returns the work of parsing it, for an evaluation.
    pub fn parser(&self) -> impl FnOnce(&Budget) -> Result<(Document, Runbook), Invalid> + Clone + use<> {
        let content = self.content.clone();
        let format = self.format;
        move |_| {
            let document = Document::parse(&content, format)?;
            let runbook = Runbook::parse(&document.body)?;
            Ok((document, runbook))
        }
    }

    pub async fn client(&self, ctx: &Context, keys: &Keys) -> Result<Client, AwsError> {
        let Some(role_arn) = self.role_arn.clone() else {
            return Ok(ctx.clients.as_stored_caller(self.caller.principal()));
        };
        let role = RoleRequest {
            scope: keys.scope.clone(),
            role_arn,
            session_name: format!("Automation-{}", keys.id),
            source_arn: EXECUTION.arn(&keys.scope, &keys.id).to_string(),
            is_service_linked: false,
        };
        ctx.clients.as_role(role).await
    }
}

/// The worker's position. Every write of a worker compares and replaces it, so of two workers only one can go on.
#[derive(Default, Serialize, Deserialize)]
pub struct Cursor {
    /// Random for each write. It shows whether a write with an unknown outcome was applied.
    pub write_id: Uuid,
    pub steps_started: usize,
    /// The size of the records of the steps that have ended.
    pub history_bytes: usize,
    /// The position in the runbook of the step that is running, or that runs next.
    pub position: Option<usize>,
    /// The status and message of the first critical step that failed.
    pub failure: Option<(Status, String)>,
    /// When the steps that `onCancel` led to are cancelled too.
    pub cleanup_until_unix_ms: Option<i64>,
}

/// One run of a step, with all its attempts; or one child of an execution with targets.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct StepExecution {
    /// Its position among the execution's runs of steps.
    pub number: usize,
    pub id: Uuid,
    pub name: String,
    pub status: Status,
    pub started_unix_ms: i64,
    pub ended_unix_ms: Option<i64>,
    pub inputs: JsonMap,
    pub outputs: JsonMap,
    pub failure_message: Option<String>,
    /// Counted from 1.
    pub attempt: u32,
    pub attempt_started_unix_ms: i64,
    /// Whether the attempt may have sent a request that can't be repeated safely.
    pub has_sent_unrepeatable: bool,
}

/// A JSON object, which is stored as text.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct JsonMap(pub Map<String, Value>);

impl From<JsonMap> for String {
    fn from(map: JsonMap) -> String {
        Value::Object(map.0).to_string()
    }
}

impl TryFrom<String> for JsonMap {
    type Error = serde_json::Error;

    fn try_from(text: String) -> Result<JsonMap, serde_json::Error> {
        serde_json::from_str(&text).map(JsonMap)
    }
}

/// Marks an execution that hasn't ended. Writing it again wakes the execution's worker.
#[derive(Serialize, Deserialize)]
pub struct Active {
    pub account: AccountId,
    pub id: String,
    /// Whether it runs even if the account is at its limit, because another execution or a caller waits for it.
    pub skips_queue: bool,
}

#[derive(Serialize, Deserialize)]
pub struct Expiry {
    pub account: AccountId,
    pub id: String,
}

pub fn expiry_prefix(ended_unix_ms: i64) -> String {
    format!("{EXPIRY_PREFIX}{ended_unix_ms:016}/")
}

/// The keys of one execution.
#[derive(Clone)]
pub struct Keys {
    pub scope: Scope,
    pub id: String,
}

impl Keys {
    pub fn new(scope: &Scope, id: &str) -> Keys {
        Keys { scope: scope.clone(), id: id.to_owned() }
    }

    /// Generates an id that begins with the inverted time, so that the order of keys is newest first.
    pub fn generate(scope: &Scope, unix_ms: i64) -> Keys {
        let mut bytes = Uuid::new_v4().into_bytes();
        bytes[..6].copy_from_slice(&(!unix_ms).to_be_bytes()[2..]);
        Keys::new(scope, &Builder::from_random_bytes(bytes).into_uuid().to_string())
    }

    /// Returns the execution whose step makes a call with this receipt.
    pub fn of_receipt(scope: &Scope, receipt: &[u8]) -> Option<Keys> {
        let rest = str::from_utf8(receipt).ok()?.strip_prefix(&data_prefix(scope))?;
        Some(Keys::new(scope, rest.split_once('/')?.0))
    }

    pub fn execution(&self) -> Vec<u8> {
        EXECUTION.key(&self.scope, &self.id)
    }

    pub fn data(&self, name: &str) -> Vec<u8> {
        format!("{}{}/{name}", data_prefix(&self.scope), self.id).into_bytes()
    }

    pub fn definition(&self) -> Vec<u8> {
        self.data("definition")
    }

    pub fn cursor(&self) -> Vec<u8> {
        self.data("cursor")
    }

    /// Holds the key of the execution's client token, if it has one.
    pub fn token(&self) -> Vec<u8> {
        self.data("token")
    }

    pub fn step(&self, number: usize) -> Vec<u8> {
        self.data(&format!("step/{number:05}"))
    }

    pub fn receipt(&self, step: &StepExecution, call: usize) -> Vec<u8> {
        self.data(&format!("receipt/{}/{}/{call}", step.number, step.attempt))
    }

    pub fn active(&self) -> Vec<u8> {
        format!("{ACTIVE_PREFIX}{}/{}", self.scope.account, self.id).into_bytes()
    }

    pub fn put_active(&self, skips_queue: bool) -> Result<Op, AwsError> {
        put(self.active(), &Active { account: self.scope.account.clone(), id: self.id.clone(), skips_queue })
    }

    /// Returns the writes that create an execution.
    pub fn create(&self, execution: &Execution, definition: &Definition) -> Result<Vec<Op>, AwsError> {
        Ok(vec![
            put(self.execution(), execution)?,
            put(self.definition(), definition)?,
            put(self.cursor(), &Cursor { position: Some(0), ..Cursor::default() })?,
            self.put_active(execution.parent_id.is_some())?,
        ])
    }

    /// Reads the steps that have started, in order.
    pub async fn steps(&self, ctx: &Context, limit: usize) -> Result<Vec<StepExecution>, AwsError> {
        let (mut range, mut steps) = (RangeRequest::prefix(&self.data("step/"), limit), Vec::new());
        loop {
            let page = ctx.meta.range(range.clone(), deadline()).await.map_err(AwsError::unavailable)?;
            for entry in &page.entries {
                steps.push(from_stored(&entry.value).map_err(AwsError::internal)?);
            }
            if !page.more || steps.len() >= limit {
                return Ok(steps);
            }
            (range.start, range.limit) = (self.step(steps.len()), limit - steps.len());
        }
    }
}

fn data_prefix(scope: &Scope) -> String {
    format!("{}/ssm/automation-data/", scope.key_prefix())
}

/// The deadline of a request to the control store that no client waits for.
pub fn deadline() -> Instant {
    Instant::now() + STORE_TIMEOUT
}

pub async fn find<T: DeserializeOwned>(ctx: &Context, key: Vec<u8>) -> Result<Option<Versioned<T>>, AwsError> {
    let Some(entry) = ctx.meta.get(&key, deadline()).await.map_err(AwsError::unavailable)? else { return Ok(None) };
    let record = from_stored(&entry.value).map_err(AwsError::internal)?;
    Ok(Some(Versioned { key, revision: entry.mod_revision, record }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newer_ids_sort_first_and_a_receipt_names_its_execution() {
        let scope = Scope::new("111122223333".parse().unwrap(), "us-east-1".parse().unwrap());
        let (older, newer) = (Keys::generate(&scope, 1_800_000_000_000), Keys::generate(&scope, 1_800_000_000_001));
        assert!(newer.execution() < older.execution());
        let receipt = older.receipt(&StepExecution::default(), 0);
        assert_eq!(Keys::of_receipt(&scope, &receipt).map(|keys| keys.id), Some(older.id));
        assert!(Keys::of_receipt(&scope, b"ssm/window/111122223333/receipt").is_none());
    }
}
