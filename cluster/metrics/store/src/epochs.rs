//! Separates the metrics of an account from those that it had before its last reset.
//!
//! A series is stored with its account's epoch as a last, hidden dimension. So a reset makes all earlier series
//! unreachable at once, and each replica removes them when it compacts. Epoch 0 has no such dimension.

use breakwater_accounts_contract::records::{self, Epoch, TOMBSTONES};
use breakwater_meta::Mirror;
use breakwater_metrics::{Datum, MetricName};
use breakwater_types::AccountId;
use std::sync::{Arc, OnceLock};

/// PutMetricData accepts no such name.
const DIMENSION: &str = "\0epoch";
/// The namespaces of services, which users can't write to.
const SERVICE_NAMESPACES: &str = "AWS/";

pub(crate) fn add_epoch(metric: &mut MetricName, epoch: u64) {
    if epoch > 0 {
        metric.dimensions.push((DIMENSION.to_owned(), epoch.to_string()));
    }
}

/// Removes the hidden dimension of a stored name, and returns its epoch.
pub(crate) fn take_epoch(dimensions: &mut Vec<(String, String)>) -> u64 {
    dimensions.pop_if(|(name, _)| name == DIMENSION).and_then(|(_, epoch)| epoch.parse().ok()).unwrap_or(0)
}

/// A mirror of IAM's records. Without one, every account is in epoch 0.
#[derive(Clone, Default)]
pub(crate) struct Epochs(pub(crate) OnceLock<Arc<Mirror>>);

impl Epochs {
    pub(crate) fn current(&self, account: &AccountId) -> u64 {
        self.0.get().map_or(0, |identities| Epoch::of(identities, account).0)
    }

    /// Gives a new value its epoch. Returns false for a value to drop: nodes publish at the end of each minute, so values
    /// of deleted accounts and resources arrive late.
    pub(crate) fn admit(&self, datum: &mut Datum) -> bool {
        let Some(identities) = self.0.get() else { return true };
        let (number, epoch) = Epoch::of(identities, &datum.metric.account);
        if number == 0 {
            return identities.get(&records::key(TOMBSTONES, &datum.metric.account)).is_none();
        }
        add_epoch(&mut datum.metric, number);
        !datum.metric.namespace.starts_with(SERVICE_NAMESPACES) || datum.unix_s > epoch.emptied_unix_ms / 1_000
    }

    /// An epoch's number is a revision, so a mirror that lags behind can't mistake a new epoch for a past one.
    pub(crate) fn has_ended(&self, account: &AccountId, epoch: u64) -> bool {
        self.0.get().is_some_and(|identities| identities.revision() >= epoch && self.current(account) != epoch)
    }
}
