//! Stores the switches of rehearsal mode, for this API and for `breakwater chaos`.

use super::change::{Change, Switching};
use crate::accounts::AccountState;
use crate::{Context, conflict, invalid, not_found};
use breakwater_aws::AwsError;
use breakwater_build::boxed;
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Compare, Entry, Op, RangeRequest, Txn, prefix_end};
use breakwater_rehearsal::{Rehearsal, SCALES, SWITCHES, delays, switch_key};
use breakwater_types::formats::INTEGRITY;
use tokio::time::Instant;

/// One transaction must be able to delete them all.
const SWITCHES_MAX: usize = 500;

fn key(switch: &Rehearsal) -> Vec<u8> {
    switch_key(switch.account.as_ref())
}

/// The writes that turn `before` into `after`. They fail if the region's switch, or one of theirs, has changed.
fn transaction(entries: &[Entry], before: &[Rehearsal], after: &[Rehearsal]) -> Result<Txn, AwsError> {
    let is_unchanged = |key: Vec<u8>| match entries.iter().find(|entry| entry.key == key) {
        Some(entry) => Compare::ModRevision(key, entry.mod_revision),
        None => Compare::Absent(key),
    };
    let mut txn = Txn { compares: vec![is_unchanged(switch_key(None))], ..Txn::default() };
    for switch in after.iter().filter(|switch| !before.contains(switch)) {
        txn.compares.push(is_unchanged(key(switch)));
        txn.success.push(Op::put(key(switch), to_stored(switch).map_err(AwsError::internal)?));
    }
    for switch in before.iter().filter(|switch| after.iter().all(|other| other.account != switch.account)) {
        txn.compares.push(is_unchanged(key(switch)));
        txn.success.push(Op::Delete { key: key(switch) });
    }
    if after.is_empty() && !before.is_empty() {
        let start = delays::PREFIX.as_bytes().to_vec();
        txn.success.push(Op::DeleteRange { end: prefix_end(&start), start });
    }
    Ok(txn)
}

impl Context {
    async fn check_change(&self, change: &Change, deadline: Instant) -> Result<(), AwsError> {
        if let Switching::On { scale, .. } = &change.switching {
            if self.platform.formats.active() < INTEGRITY {
                return Err(conflict("Rehearsal mode needs all nodes on this release: finish the upgrade first."));
            }
            if scale.is_some_and(|scale| !SCALES.contains(&scale)) {
                return Err(invalid(format!("The scale must be from {} to {}.", SCALES.start(), SCALES.end())));
            }
        }
        let Some(account) = &change.account else { return Ok(()) };
        match (self.parts.accounts.state(account.clone(), deadline).await?, &change.switching) {
            (AccountState::Deleted, Switching::Inherit) | (AccountState::Active, _) => Ok(()),
            (AccountState::Deleted, _) => Err(not_found(format!("There is no account {account}."))),
            _ => Err(conflict(format!("The account {account} is being reset or deleted."))),
        }
    }

    /// Returns all switches as they are afterwards, the region's first.
    #[boxed]
    pub async fn switch_rehearsal(&self, change: &Change, deadline: Instant) -> Result<Vec<Rehearsal>, AwsError> {
        self.check_change(change, deadline).await?;
        let meta = &self.platform.meta;
        loop {
            let range = RangeRequest::prefix(SWITCHES.as_bytes(), 2 * SWITCHES_MAX);
            let entries = meta.range(range, deadline).await.map_err(AwsError::unavailable)?.entries;
            let before: Vec<Rehearsal> = entries.iter().filter_map(|entry| from_stored(&entry.value).ok()).collect();
            // JavaScript's numbers can't hold every 64-bit seed.
            let after = change.apply(&before, self.platform.clock.unix_ms(), rand::random::<u32>().into());
            if after.len() > SWITCHES_MAX.max(before.len()) {
                return Err(conflict(format!(
                    "{SWITCHES_MAX} accounts have their own switch: switch the region on instead."
                )));
            }
            let txn = transaction(&entries, &before, &after)?;
            if txn.success.is_empty() || meta.txn(txn, deadline).await.map_err(AwsError::unavailable)?.succeeded {
                return Ok(after);
            }
        }
    }
}
