//! Records what a change replaces, from which other services derive their delayed view of IAM in rehearsal mode.

use crate::store::{Change, Context};
use breakwater_aws::{AwsError, Call};
use breakwater_build::boxed;
use breakwater_guard::records::{self, Kind};
use breakwater_iam_contract::changes::{self, UndoRecord};
use breakwater_meta::{Compare, Op, VALUE_BYTES_MAX, prefix_end};
use breakwater_rehearsal::{Behaviour, DelayRequest, Rehearsal};
use serde_json::Value;
use std::ops::RangeInclusive;
use std::time::Duration;

const DELAYS: RangeInclusive<Duration> = Duration::from_secs(5)..=Duration::from_secs(10);
/// Undo records are deleted this long after the longest possible delay.
const RETENTION: Duration = Duration::from_secs(30);
/// A change is named after its first record in this order, because attaching a policy also writes the policy.
const DELAYED_KINDS: [Kind; 5] = [Kind::InstanceProfile, Kind::User, Kind::Group, Kind::Role, Kind::Policy];
const LINKED_ROLE_PREFIX: &str = "role/awsservicerolefor";

/// A delay that goes on the timeline once its change is committed.
pub struct Delay {
    request: DelayRequest,
    duration: Duration,
}

/// The keys of the delayed records that a change writes, each with a name such as `role/web`.
fn delayed_records(call: &Call, ops: &[Op]) -> Vec<(String, Vec<u8>)> {
    let mut found = Vec::new();
    for kind in DELAYED_KINDS {
        let prefix = records::prefix(&call.principal.account, kind);
        for op in ops {
            if let Op::Put { key, .. } | Op::Delete { key } = op
                && let Some(name) = key.strip_prefix(&prefix[..])
            {
                found.push((format!("{}/{}", kind.word(), String::from_utf8_lossy(name)), key.clone()));
            }
        }
    }
    found
}

/// Lets all earlier changes propagate. A change without a delay needs that, because it may refer to their records.
fn end_delays(call: &Call) -> Op {
    let start = changes::prefix(&call.principal.account);
    Op::DeleteRange { end: prefix_end(&start), start }
}

impl Context {
    /// Adds the undo records to a change, unless it takes effect at once.
    #[boxed]
    pub(crate) async fn delay_change(
        &self,
        call: &Call,
        rehearsal: &Rehearsal,
        is_immediate: bool,
        change: &mut Change<Value>,
    ) -> Result<Option<Delay>, AwsError> {
        let written = delayed_records(call, &change.ops);
        // Only services use a service-linked role, and they have no delayed view.
        let Some((name, _)) = written.iter().find(|(name, _)| !name.starts_with(LINKED_ROLE_PREFIX)) else {
            return Ok(None);
        };
        // CloudFormation at AWS waits for its changes to propagate.
        if is_immediate || !call.provenance.is_from_client {
            change.ops.push(end_delays(call));
            return Ok(None);
        }
        let duration = rehearsal.delay(Behaviour::IamPropagation, name, 0, &DELAYS);
        let lifetime = rehearsal.scaled(*DELAYS.end()) + RETENTION;
        let lease = self.meta.lease_grant(lifetime.as_millis() as u64, call.deadline).await;
        let lease = Some(lease.map_err(AwsError::unavailable)?);
        let started_unix_ms = self.clock.unix_ms();
        let mut puts = Vec::new();
        for (index, (_, key)) in written.iter().enumerate() {
            let previous = self.meta.get(key, call.deadline).await.map_err(AwsError::unavailable)?;
            change.compares.push(match &previous {
                Some(entry) => Compare::ModRevision(key.clone(), entry.mod_revision),
                None => Compare::Absent(key.clone()),
            });
            let undo = UndoRecord {
                key: key.clone(),
                previous,
                rehearsal_unix_ms: rehearsal.started_unix_ms,
                started_unix_ms,
                ends_unix_ms: started_unix_ms + duration.as_millis() as i64,
            };
            let value = records::write(&undo).map_err(AwsError::internal)?;
            if value.len() > VALUE_BYTES_MAX {
                change.ops.push(end_delays(call));
                return Ok(None);
            }
            let mut key = changes::prefix(&call.principal.account);
            key.extend(format!("{}/{index}", call.request_id).into_bytes());
            puts.push(Op::Put { key, value, lease });
        }
        change.ops.extend(puts);
        let request = DelayRequest {
            account: call.principal.account.clone(),
            behaviour: Behaviour::IamPropagation,
            resource: name.clone(),
            occurrence: call.request_id.to_string(),
            started_unix_ms,
            range: DELAYS,
        };
        Ok(Some(Delay { request, duration }))
    }

    pub(crate) fn log_delay(&self, delay: Delay) {
        self.delays.log(delay.request, delay.duration);
    }
}
