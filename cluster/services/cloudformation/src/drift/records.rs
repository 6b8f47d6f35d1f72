//! The stored results of drift detection. They need format 8, and are deleted with their stack.

use crate::prelude::*;
use breakwater_meta::prefix_end;
use breakwater_resources::StoredCaller;
use breakwater_types::Scope;
use futures::future::try_join_all;
use serde::Serialize;
use uuid::Uuid;

/// The prefix of the running detections of all accounts.
pub const RUNNING: &[u8] = b"cloudformation/running-drift-detection/";
/// A detection's id begins like its stack's, so that one range holds the detections of a stack.
const SHARED_ID_CHARS: usize = 18;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum ResourceStatus {
    InSync,
    Modified,
    Deleted,
    /// The resource couldn't be read.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum StackStatus {
    InSync,
    Drifted,
    Unknown,
}

impl ResourceStatus {
    pub fn is_drift(self) -> bool {
        matches!(self, ResourceStatus::Modified | ResourceStatus::Deleted)
    }
}

impl StackStatus {
    pub fn of(resources: &[ResourceStatus]) -> StackStatus {
        match (resources.iter().any(|status| status.is_drift()), resources.contains(&ResourceStatus::Unknown)) {
            (true, _) => StackStatus::Drifted,
            (false, true) => StackStatus::Unknown,
            (false, false) => StackStatus::InSync,
        }
    }
}

/// The last check of a resource. Fields may be added at the end only.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceDrift {
    /// See [`StackResource::suffix`].
    pub suffix: String,
    pub status: ResourceStatus,
    pub checked_unix_ms: i64,
    pub reason: Option<String>,
    /// JSON objects with the properties that were compared.
    pub expected: Option<String>,
    pub actual: Option<String>,
    /// JSON, as the API returns it.
    pub differences: Option<String>,
}

impl ResourceDrift {
    pub fn describe(&self, stack: &Stack, deployed: &StackResource) -> Value {
        let differences = self.differences.as_ref().and_then(|text| serde_json::from_str::<Value>(text).ok());
        json!({
            "StackId": stack.arn(), "LogicalResourceId": deployed.logical, "PhysicalResourceId": deployed.physical,
            "ResourceType": deployed.kind, "ExpectedProperties": self.expected, "ActualProperties": self.actual,
            "PropertyDifferences": differences, "StackResourceDriftStatus": self.status,
            "Timestamp": seconds(self.checked_unix_ms), "DriftStatusReason": self.reason,
        })
    }
}

/// The statuses of a stack's [`ResourceDrift`] records, for `DriftInformation`. Fields may be added at the end only.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DriftSummary {
    pub checked_unix_ms: Option<i64>,
    /// The status and the time of the check, by the suffix of each resource.
    pub resources: BTreeMap<String, (ResourceStatus, i64)>,
}

impl DriftSummary {
    pub async fn read(ctx: &Context, call: &Call, stack: &Stack) -> Result<DriftSummary, AwsError> {
        Ok(ctx.store().find(call, summary_key(stack)).await?.map(|stored| stored.record).unwrap_or_default())
    }

    /// By the id of each of these stacks.
    pub async fn read_each(ctx: &Context, call: &Call, stacks: &[Stack]) -> Result<BTreeMap<String, Self>, AwsError> {
        let summaries = try_join_all(stacks.iter().map(|stack| Self::read(ctx, call, stack))).await?;
        Ok(stacks.iter().map(|stack| stack.id.clone()).zip(summaries).collect())
    }

    /// The stack's `DriftInformation`. Resources that were replaced or removed since their check don't count.
    pub fn of_stack(&self, stack: &Stack) -> Value {
        let Some(checked_unix_ms) = self.checked_unix_ms else { return json!({"StackDriftStatus": "NOT_CHECKED"}) };
        let statuses = stack.resources.iter().filter_map(|deployed| Some(self.resources.get(&deployed.suffix)?.0));
        json!({"StackDriftStatus": StackStatus::of(&Vec::from_iter(statuses)), "LastCheckTimestamp": seconds(checked_unix_ms)})
    }

    /// A resource's `DriftInformation`.
    pub fn of_resource(&self, deployed: &StackResource) -> Value {
        match self.resources.get(&deployed.suffix) {
            Some((status, unix_ms)) => {
                json!({"StackResourceDriftStatus": status, "LastCheckTimestamp": seconds(*unix_ms)})
            }
            None => json!({"StackResourceDriftStatus": "NOT_CHECKED"}),
        }
    }
}

/// Stores results, and deletes those of resources that have left the stack. `stored` is the current summary.
pub fn store_results(
    stack: &Stack,
    stored: Option<Versioned<DriftSummary>>,
    results: &[ResourceDrift],
    now_unix_ms: i64,
) -> Result<(Compare, Vec<Op>), AwsError> {
    let compare = stored.as_ref().map_or_else(|| Compare::Absent(summary_key(stack)), Versioned::unchanged);
    let (mut summary, mut ops) = (stored.map(|stored| stored.record).unwrap_or_default(), Vec::new());
    let key = |suffix: &str| [&results_prefix(stack), suffix.as_bytes()].concat();
    summary.resources.retain(|suffix, _| {
        let is_current = stack.resources.iter().any(|deployed| deployed.suffix == *suffix);
        ops.extend((!is_current).then(|| Op::Delete { key: key(suffix) }));
        is_current
    });
    for result in results {
        summary.resources.insert(result.suffix.clone(), (result.status, result.checked_unix_ms));
        ops.push(put(key(&result.suffix), result)?);
    }
    summary.checked_unix_ms = Some(now_unix_ms);
    ops.push(put(summary_key(stack), &summary)?);
    Ok((compare, ops))
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Running,
    /// `failure` says which resources couldn't be checked.
    Finished {
        status: StackStatus,
        drifted: usize,
        failure: Option<String>,
    },
}

/// One call of DetectStackDrift. Fields may be added at the end only.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Detection {
    pub id: String,
    pub stack_arn: String,
    pub started_unix_ms: i64,
    pub outcome: Outcome,
}

/// The work that the leading control node has yet to finish. Fields may be added at the end only.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunningDetection {
    pub detection: Detection,
    pub scope: Scope,
    pub stack_name: String,
    /// The start of the stack's last operation.
    pub operation_unix_ms: i64,
    pub caller: StoredCaller,
    /// Empty for all resources.
    pub logical_ids: Vec<String>,
}

fn shared_id(stack: &Stack) -> &str {
    stack.id.get(..SHARED_ID_CHARS).unwrap_or(&stack.id)
}

pub fn new_detection_id(stack: &Stack) -> String {
    format!("{}{}", shared_id(stack), &Uuid::new_v4().to_string()[SHARED_ID_CHARS..])
}

pub fn detection_key(scope: &Scope, id: &str) -> Vec<u8> {
    format!("{}/cloudformation/drift-detection/{id}", scope.key_prefix()).into_bytes()
}

pub fn detections_prefix(stack: &Stack) -> Vec<u8> {
    detection_key(&stack.scope, shared_id(stack))
}

/// A stack has one running detection at most.
pub fn running_key(stack: &Stack) -> Vec<u8> {
    [RUNNING, stack.id.as_bytes()].concat()
}

fn summaries_prefix(scope: &Scope) -> Vec<u8> {
    format!("{}/cloudformation/drift-summary/", scope.key_prefix()).into_bytes()
}

pub fn summary_key(stack: &Stack) -> Vec<u8> {
    [&summaries_prefix(&stack.scope), stack.id.as_bytes()].concat()
}

pub fn results_prefix(stack: &Stack) -> Vec<u8> {
    format!("{}/cloudformation/drift/{}/", stack.scope.key_prefix(), stack.id).into_bytes()
}

/// Deletes all of a stack's records of drift.
pub fn delete_all(stack: &Stack) -> Vec<Op> {
    let range = |start: Vec<u8>| Op::DeleteRange { end: prefix_end(&start), start };
    vec![
        Op::Delete { key: running_key(stack) },
        Op::Delete { key: summary_key(stack) },
        range(detections_prefix(stack)),
        range(results_prefix(stack)),
    ]
}
