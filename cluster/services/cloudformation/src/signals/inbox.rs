//! The stored signals of one resource, handle or request.

use crate::context::STORE_TIMEOUT;
use crate::prelude::*;
use crate::record::receipts_prefix;
use breakwater_meta::Txn;
use breakwater_meta::records::from_stored;
use breakwater_types::Scope;
use serde::Serialize;
use tokio::time::Instant;

/// The limit of all texts in an inbox. They become an attribute in the stack's record.
const BYTES_MAX: usize = 64 << 10;
const SIGNALS_MAX: usize = 1_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signal {
    pub unique_id: String,
    pub is_success: bool,
    pub reason: String,
    pub data: String,
}

/// Fields may be added at the end only.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Inbox {
    /// In the order of their arrival.
    pub signals: Vec<Signal>,
}

/// Handles last as long as their resources. The other inboxes are among the receipts, and are deleted with them.
pub fn handles_prefix(scope: &Scope, stack_id: &str) -> Vec<u8> {
    format!("{}/cloudformation/handle/{stack_id}/", scope.key_prefix()).into_bytes()
}

/// The inbox for a resource's `CreationPolicy` in the current operation. It may be filled before the creation begins.
pub fn resource_key(stack: &Stack, logical: &str) -> Vec<u8> {
    let name = format!("signal/{}/{logical}", stack.started_unix_ms);
    [receipts_prefix(&stack.scope, &stack.id), name.into_bytes()].concat()
}

impl Inbox {
    /// Returns false for a repeated signal. Only a failure may follow a success with the same id.
    pub fn add(&mut self, signal: Signal) -> Result<bool, AwsError> {
        let repeats = |other: &Signal| other.unique_id == signal.unique_id && (signal.is_success || !other.is_success);
        if self.signals.iter().any(repeats) {
            return Ok(false);
        }
        let size = |signal: &Signal| signal.unique_id.len() + signal.reason.len() + signal.data.len();
        if self.signals.len() >= SIGNALS_MAX
            || self.signals.iter().chain([&signal]).map(size).sum::<usize>() > BYTES_MAX
        {
            return Err(invalid(format!(
                "A resource can receive {SIGNALS_MAX} signals, with {BYTES_MAX} bytes in all."
            )));
        }
        self.signals.push(signal);
        Ok(true)
    }
}

pub async fn read<T: serde::de::DeserializeOwned>(ctx: &Context, key: &[u8]) -> Result<Option<Versioned<T>>, AwsError> {
    let entry = ctx.meta.get(key, Instant::now() + STORE_TIMEOUT).await.map_err(AwsError::unavailable)?;
    let Some(entry) = entry else { return Ok(None) };
    let record = from_stored(&entry.value).map_err(AwsError::internal)?;
    Ok(Some(Versioned { key: key.to_vec(), revision: entry.mod_revision, record }))
}

/// Returns whether the comparisons held.
pub async fn write(ctx: &Context, compares: Vec<Compare>, success: Vec<Op>) -> Result<bool, AwsError> {
    let txn = Txn { compares, success, failure: vec![] };
    Ok(ctx.meta.txn(txn, Instant::now() + STORE_TIMEOUT).await.map_err(AwsError::unavailable)?.succeeded)
}

/// Commits a change outside of an operation, and plans it again while other signals get in between.
pub async fn commit<F>(ctx: &Context, plan: impl Fn() -> F) -> Result<(), AwsError>
where
    F: Future<Output = Result<Change<Value>, AwsError>>,
{
    let deadline = Instant::now() + STORE_TIMEOUT;
    while Instant::now() < deadline {
        let Change { compares, ops, .. } = plan().await?;
        if ops.is_empty() || write(ctx, compares, ops).await? {
            return Ok(());
        }
    }
    Err(AwsError::unavailable("the inbox was modified concurrently"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_counts_once_but_may_still_fail() {
        let mut inbox = Inbox::default();
        let sequence = [("a", true), ("a", true), ("b", false), ("b", true), ("a", false), ("a", false)];
        let added = sequence.map(|(id, is_success)| {
            inbox.add(Signal { unique_id: id.to_owned(), is_success, ..Signal::default() }).unwrap()
        });
        assert_eq!(added, [true, false, true, false, true, false]);
        assert!(inbox.add(Signal { data: "x".repeat(BYTES_MAX), ..Signal::default() }).is_err());
    }
}
