//! Deletes items whose time to live has expired.
//!
//! A deletion is an ordinary write with a condition on the TTL attribute, so an item whose TTL was extended in the
//! meantime stays.

use super::replica::Replica;
use crate::partition::feed::{self, ExpiryConfig};
use crate::partition::storage_error;
use crate::rpc::{ItemWrite, PartitionError, ReturnValues, WriteAction};
use breakwater_items::expression::{Comparator, Condition, Operand, Path};
use breakwater_items::number::Number;
use breakwater_items::{AttributeValue, key};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Items that expired longer ago than this are not deleted, as at AWS.
const EXPIRED_AGE_MAX_S: u64 = 5 * 365 * 24 * 3_600;
const CONCURRENCY_MAX: usize = 100;
const DELETE_TIMEOUT: Duration = Duration::from_secs(2);

fn compared(attribute: &str, comparator: Comparator, second: u64) -> Condition {
    let value = AttributeValue::N(Number::from(second));
    Condition::Compare { left: Operand::Path(Path::attribute(attribute)), comparator, right: Operand::Value(value) }
}

impl Replica {
    /// Deletes items that expired at least `delay` ago. Returns false if more may remain.
    pub(super) async fn expire(
        self: &Arc<Self>,
        expiry: &ExpiryConfig,
        delay: Duration,
    ) -> Result<bool, PartitionError> {
        let now = u64::try_from(self.clock.unix_s()).unwrap_or(0);
        let (first, last) = (now.saturating_sub(EXPIRED_AGE_MAX_S).max(1), now.saturating_sub(delay.as_secs()));
        let store = self.partition.machine().store().clone();
        let prefix = self.group.prefix();
        let found =
            feed::expiring(&*store, &prefix, expiry.number, (first, last), CONCURRENCY_MAX).map_err(storage_error)?;
        let is_all = found.len() < CONCURRENCY_MAX;
        let is_expired = Condition::All(vec![
            compared(&expiry.attribute, Comparator::LessOrEqual, last),
            compared(&expiry.attribute, Comparator::GreaterOrEqual, first),
        ]);
        let deletions = found.into_iter().filter_map(|item_key| key::decode_item_key(&item_key)).map(|(_, key)| {
            let write = ItemWrite {
                request_id: rand::random(),
                age_ms: 0,
                delayed_since: None,
                action: WriteAction::Delete { key },
                condition: Some(is_expired.clone()),
                return_values: ReturnValues::None,
                return_on_condition_failure: false,
                want_collection_metrics: false,
            };
            async move { self.write_by(&write, Instant::now() + DELETE_TIMEOUT, true).await }
        });
        for outcome in futures::future::join_all(deletions).await {
            match outcome {
                Ok(_) | Err(PartitionError::ConditionalCheckFailed { .. } | PartitionError::Locked { .. }) => {}
                Err(e) => return Err(e),
            }
        }
        Ok(is_all)
    }
}
