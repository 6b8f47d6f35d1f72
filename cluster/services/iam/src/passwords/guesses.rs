//! Counts failed password attempts for the whole region in the control store, and locks out guessing.
//!
//! An attempt is counted before it is checked, so concurrent attempts on several nodes cannot bypass the limit. Each
//! user has a separate counter, which only that user's correct password resets. Unknown names are counted too, so that
//! they are indistinguishable from real ones, but in a fixed number of slots, so that invented names cannot fill the
//! store. A key that only control nodes have selects the slot, and a name that takes over a slot starts from zero.

use crate::prelude::*;
use breakwater_meta::{MetaClient, MetaError, Txn};
use breakwater_types::AccountId;
use tokio::time::Instant;

/// After this many consecutive failures, each further one doubles the lockout.
const FAILURES_MAX: u32 = 5;
const LOCKOUT_S: i64 = 30;
const LOCKOUT_MAX_S: i64 = 900;
/// The count restarts if the last failure is older than this.
const EXPIRY_S: i64 = 86_400;
/// The number of tries of an update that conflicts with concurrent ones.
const ATTEMPTS: usize = 20;

/// The stored state of a counter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failures {
    wrong: u32,
    last_unix_s: i64,
    /// Identifies the name that is counted, in a shared slot.
    of: [u8; 8],
}

impl Failures {
    /// The remaining lockout in seconds, if any.
    fn wait_s(self, now_unix_s: i64) -> Option<i64> {
        let over = self.wrong.checked_sub(FAILURES_MAX)?;
        let wait_s = (LOCKOUT_S << over.min(10)).min(LOCKOUT_MAX_S);
        let passed_s = now_unix_s - self.last_unix_s;
        // A negative age is not a lockout, so a clock that was set back cannot extend it.
        (0..wait_s).contains(&passed_s).then_some(wait_s - passed_s)
    }

    fn counted(self, now_unix_s: i64) -> Failures {
        let before = if now_unix_s - self.last_unix_s > EXPIRY_S { 0 } else { self.wrong };
        Failures { wrong: before.saturating_add(1), last_unix_s: now_unix_s, ..self }
    }
}

/// Identifies the counter of one user or name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counter {
    key: Vec<u8>,
    of: [u8; 8],
}

impl Counter {
    /// The counter of a user, by id, or of an account's root user ([`super::login::ROOT`]).
    pub fn of_user(account: &AccountId, id: &str) -> Counter {
        Counter { key: format!("control/guesses/known/{account}/{id}").into_bytes(), of: [0; 8] }
    }

    /// The counter of an unknown name, from a keyed digest of account and name. There are 65,536 slots.
    pub fn of_unknown_name(digest: &[u8; 32]) -> Counter {
        let mut of = [0; 8];
        of.copy_from_slice(&digest[2..10]);
        Counter { key: format!("control/guesses/unknown/{:02x}{:02x}", digest[0], digest[1]).into_bytes(), of }
    }

    /// The operation that deletes the counter.
    pub fn remove(&self) -> Op {
        Op::Delete { key: self.key.clone() }
    }

    /// Returns the stored state if it belongs to this name, or else a zero count.
    fn own(&self, failures: Option<Failures>) -> Failures {
        failures.filter(|failures| failures.of == self.of).unwrap_or(Failures { of: self.of, ..Failures::default() })
    }
}

/// Whether an attempt may be made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attempt {
    /// The attempt counts as failed until [`reset`] records a success or [`undo`] withdraws it.
    Counted { before: Failures },
    /// There were too many failures. No password is checked for this long.
    LockedOut { wait_s: i64 },
}

pub async fn count(
    meta: &MetaClient,
    counter: &Counter,
    now_unix_s: i64,
    deadline: Instant,
) -> Result<Attempt, MetaError> {
    let key = &counter.key;
    for _ in 0..ATTEMPTS {
        let entry = meta.get(key, deadline).await?;
        let read = |value: &[u8]| records::read::<Failures>(value).map_err(MetaError::Unknown);
        let failures = entry.as_ref().map(|entry| read(&entry.value)).transpose()?;
        let failures = counter.own(failures);
        if let Some(wait_s) = failures.wait_s(now_unix_s) {
            return Ok(Attempt::LockedOut { wait_s });
        }
        let unchanged = match &entry {
            Some(entry) => Compare::ModRevision(key.clone(), entry.mod_revision),
            None => Compare::Absent(key.clone()),
        };
        let value = records::write(&failures.counted(now_unix_s)).map_err(MetaError::Unknown)?;
        let txn = Txn { compares: vec![unchanged], success: vec![Op::put(key.clone(), value)], failure: vec![] };
        if meta.txn(txn, deadline).await?.succeeded {
            return Ok(Attempt::Counted { before: failures });
        }
    }
    // This many concurrent attempts are treated as guessing.
    Ok(Attempt::LockedOut { wait_s: LOCKOUT_S })
}

/// Withdraws an attempt whose password was not checked. If a concurrent attempt intervened, it stays counted.
pub async fn undo(meta: &MetaClient, counter: &Counter, before: Failures, deadline: Instant) -> Result<(), MetaError> {
    let Some(entry) = meta.get(&counter.key, deadline).await? else { return Ok(()) };
    let failures: Failures = records::read(&entry.value).map_err(MetaError::Unknown)?;
    if failures.of != counter.of || failures.wrong != before.counted(failures.last_unix_s).wrong {
        return Ok(());
    }
    let txn = Txn {
        compares: vec![Compare::ModRevision(counter.key.clone(), entry.mod_revision)],
        success: vec![Op::put(counter.key.clone(), records::write(&before).map_err(MetaError::Unknown)?)],
        failure: vec![],
    };
    meta.txn(txn, deadline).await.map(|_| ())
}

/// Resets the counter after a correct password.
pub async fn reset(meta: &MetaClient, counter: &Counter, deadline: Instant) -> Result<(), MetaError> {
    meta.txn(Txn { success: vec![counter.remove()], ..Txn::default() }, deadline).await.map(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_790_000_000;

    #[test]
    fn lockouts_grow_and_are_temporary() {
        let mut failures = Failures::default();
        for _ in 0..FAILURES_MAX {
            assert_eq!(failures.wait_s(NOW), None);
            failures = failures.counted(NOW);
        }
        assert_eq!(
            (failures.wait_s(NOW), failures.wait_s(NOW + 29), failures.wait_s(NOW + 30)),
            (Some(30), Some(1), None)
        );
        assert_eq!(failures.counted(NOW + 30).wait_s(NOW + 30), Some(60));
        let many = Failures { wrong: u32::MAX, last_unix_s: NOW, of: [0; 8] };
        assert_eq!((many.wait_s(NOW), many.wait_s(NOW + 900)), (Some(900), None));
        assert_eq!(many.wait_s(NOW - 5), None, "a clock that was set back");
        let later = NOW + EXPIRY_S + 1;
        assert_eq!(many.counted(later), Failures { wrong: 1, last_unix_s: later, of: [0; 8] });
        assert_eq!(many.counted(NOW).wrong, u32::MAX);
    }

    #[test]
    fn each_user_has_a_separate_counter() {
        let account = |text: &str| AccountId::new(text).unwrap();
        let (ours, theirs) = (account("111122223333"), account("444455556666"));
        let mut keys = BTreeSet::new();
        // With a 16-bit digest, some of these would collide.
        for n in 0..2_000 {
            for account in [&ours, &theirs] {
                assert!(keys.insert(Counter::of_user(account, &format!("AIDA{n:017}")).key));
            }
        }
        let unknown = Counter::of_unknown_name(&[7; 32]).key;
        assert!(keys.iter().all(|key| !key.starts_with(b"control/guesses/unknown/")) && !keys.contains(&unknown));
    }

    #[test]
    fn unknown_names_share_slots_but_not_counts() {
        let (mut one, mut two) = ([7; 32], [7; 32]);
        (one[9], two[9]) = (1, 2);
        let (one, two) = (Counter::of_unknown_name(&one), Counter::of_unknown_name(&two));
        assert_eq!(one.key, two.key);
        let counted = one.own(None).counted(NOW).counted(NOW);
        assert_eq!((one.own(Some(counted)).wrong, two.own(Some(counted)).wrong), (2, 0));
        assert_eq!(two.own(Some(counted)).counted(NOW).of, two.of);
    }
}
