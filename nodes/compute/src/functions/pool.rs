//! Decides which environment runs a call, and bounds how many there are. It does no IO.

use breakwater_lambda_contract::{Failure, Invocation, Outcome};
use breakwater_types::AccountId;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::Instant;

const ENVIRONMENTS_MAX: u64 = 256;
/// The running calls of one account leave the rest of a host to the others.
const ACCOUNT_PERCENT_MAX: u64 = 75;
/// An environment counts as new for this long after its initialization, which is enough for many short calls.
const NEW_DURATION: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
pub struct Size {
    pub memory_mib: u64,
    pub disk_mib: u64,
}

/// What a new environment reserves, and what the host has for all of them.
#[derive(Clone, Copy, Debug)]
pub struct Room {
    pub size: Size,
    pub capacity: Size,
}

impl Room {
    /// If not, waiting for other calls to end won't help.
    pub fn fits_alone(self) -> bool {
        self.fits(std::iter::empty(), ACCOUNT_PERCENT_MAX)
    }

    fn fits<'a>(self, others: impl Iterator<Item = &'a Member>, percent: u64) -> bool {
        let mut total = self.size;
        let mut count = 1;
        for other in others {
            total.memory_mib += other.size.memory_mib;
            total.disk_mib += other.size.disk_mib;
            count += 1;
        }
        [
            (count, ENVIRONMENTS_MAX),
            (total.memory_mib, self.capacity.memory_mib),
            (total.disk_mib, self.capacity.disk_mib),
        ]
        .into_iter()
        .all(|(used, capacity)| used * 100 <= capacity.saturating_mul(percent))
    }
}

pub type Responder = oneshot::Sender<Result<Outcome, Failure>>;

pub struct Call {
    pub invocation: Arc<Invocation>,
    pub concurrency: u32,
    pub cancelled: Arc<Notify>,
    pub reply: Responder,
}

pub enum Assignment {
    Warm,
    /// The caller must start this environment. It has its first call, and stops when the channel closes.
    Cold {
        id: u64,
        calls: mpsc::UnboundedReceiver<Call>,
    },
    Refused(Outcome),
}

struct Member {
    account: AccountId,
    function: String,
    version: String,
    revision: String,
    size: Size,
    /// It has at most one call.
    calls: mpsc::UnboundedSender<Call>,
    /// The current call's request id, and its signal.
    running: Option<(String, Arc<Notify>)>,
    last_used: u64,
    initialized: Option<Instant>,
    /// It stops after its current call.
    is_retired: bool,
}

impl Member {
    fn has_function(&self, invocation: &Invocation) -> bool {
        self.function == invocation.function && self.account == invocation.account
    }

    fn has_version(&self, invocation: &Invocation) -> bool {
        self.has_function(invocation) && self.version == invocation.version
    }

    fn start(&mut self, call: Call) {
        self.running = Some((call.invocation.request_id.clone(), call.cancelled.clone()));
        // An environment leaves the pool before it closes its channel.
        let _ = self.calls.send(call);
    }
}

#[derive(Default)]
pub struct Pool {
    members: BTreeMap<u64, Member>,
    last_id: u64,
    /// It orders the ends of calls.
    sequence: u64,
    count: watch::Sender<usize>,
    /// The calls that wait for an environment.
    waiters: Vec<(Arc<Invocation>, Weak<Notify>)>,
}

impl Pool {
    pub fn count(&self) -> watch::Receiver<usize> {
        self.count.subscribe()
    }

    fn busy(&self) -> impl Iterator<Item = &Member> {
        self.members.values().filter(|member| member.running.is_some())
    }

    /// Without `room`, only an idle environment can take the call.
    pub fn assign(&mut self, invocation: &Arc<Invocation>, room: Option<Room>, reply: Responder) -> Assignment {
        let concurrency = self.busy().filter(|member| member.has_function(invocation)).count() as u32 + 1;
        if invocation.concurrency_max.is_some_and(|max| concurrency > max) {
            return Assignment::Refused(Outcome::Throttled);
        }
        let call = Call { invocation: invocation.clone(), concurrency, cancelled: Arc::default(), reply };
        let idle = self.members.values_mut().filter(|member| member.running.is_none());
        let suitable = idle.filter(|member| member.has_version(invocation) && member.revision == invocation.revision);
        // Preferring the most recent one lets the others expire.
        if let Some(member) = suitable.max_by_key(|member| member.last_used) {
            member.start(call);
            return Assignment::Warm;
        }
        let Some(room) = room else { return Assignment::Refused(Outcome::NeedsSetup) };
        self.retire_where(|member| member.has_version(invocation) && member.revision != invocation.revision);
        if !self.make_room(&invocation.account, room) {
            return Assignment::Refused(Outcome::HostFull);
        }
        let (sender, calls) = mpsc::unbounded_channel();
        self.last_id += 1;
        let mut member = Member {
            account: invocation.account.clone(),
            function: invocation.function.clone(),
            version: invocation.version.clone(),
            revision: invocation.revision.clone(),
            size: room.size,
            calls: sender,
            running: None,
            last_used: self.sequence,
            initialized: None,
            is_retired: false,
        };
        member.start(call);
        self.members.insert(self.last_id, member);
        self.count.send_replace(self.members.len());
        Assignment::Cold { id: self.last_id, calls }
    }

    /// Evicts the least recently used environments, but none if that wouldn't be enough.
    fn make_room(&mut self, account: &AccountId, room: Room) -> bool {
        let own = self.busy().filter(|member| member.account == *account);
        if !room.fits(own, ACCOUNT_PERCENT_MAX) || !room.fits(self.busy(), 100) {
            return false;
        }
        while !room.fits(self.members.values(), 100) {
            let idle = self.members.iter().filter(|(_, member)| member.running.is_none());
            let Some((&id, _)) = idle.min_by_key(|(_, member)| member.last_used) else { return false };
            self.remove(id);
        }
        true
    }

    /// Returns a signal for each time that an environment of the call's version becomes idle.
    pub fn watch_idle(&mut self, invocation: &Arc<Invocation>) -> Arc<Notify> {
        self.waiters.retain(|(_, idle)| idle.strong_count() > 0);
        let idle = Arc::new(Notify::new());
        self.waiters.push((invocation.clone(), Arc::downgrade(&idle)));
        idle
    }

    pub fn set_initialized(&mut self, id: u64, now: Instant) {
        if let Some(member) = self.members.get_mut(&id) {
            member.initialized = Some(now);
        }
    }

    /// Whether an environment of the call's version is initializing, or has only just finished that.
    pub fn has_new_environment(&self, invocation: &Invocation, now: Instant) -> bool {
        let is_new = |member: &Member| member.initialized.is_none_or(|initialized| now < initialized + NEW_DURATION);
        self.members.values().any(|member| member.has_version(invocation) && !member.is_retired && is_new(member))
    }

    /// Ends an environment's call.
    pub fn release(&mut self, id: u64, is_reusable: bool) {
        self.sequence += 1;
        self.waiters.retain(|(_, idle)| idle.strong_count() > 0);
        match self.members.get_mut(&id) {
            Some(member) if is_reusable && !member.is_retired => {
                member.running = None;
                member.last_used = self.sequence;
                let waiters = self.waiters.iter().filter(|(invocation, _)| member.has_version(invocation));
                waiters.filter_map(|(_, idle)| idle.upgrade()).for_each(|idle| idle.notify_one());
            }
            _ => self.remove(id),
        }
    }

    pub fn remove(&mut self, id: u64) {
        self.members.remove(&id);
        self.count.send_replace(self.members.len());
    }

    pub fn retire(&mut self, account: &AccountId, function: Option<&str>) {
        self.retire_where(|member| member.account == *account && function.is_none_or(|name| member.function == name));
    }

    pub fn retire_all(&mut self) {
        self.retire_where(|_| true);
    }

    fn retire_where(&mut self, is_selected: impl Fn(&Member) -> bool) {
        self.members.retain(|_, member| {
            member.is_retired |= is_selected(member);
            member.running.is_some() || !member.is_retired
        });
        self.count.send_replace(self.members.len());
    }

    pub fn cancel(&self, account: &AccountId, request_id: &str) {
        let calls =
            self.members.values().filter(|member| member.account == *account).flat_map(|member| &member.running);
        calls.filter(|(id, _)| id == request_id).for_each(|(_, cancelled)| cancelled.notify_one());
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;

    /// A host has room for four environments.
    pub const ROOM: Room =
        Room { size: Size { memory_mib: 128, disk_mib: 0 }, capacity: Size { memory_mib: 512, disk_mib: 0 } };

    pub fn invocation(account: u8, function: &str) -> Invocation {
        Invocation {
            account: AccountId::new(format!("{account:012}").as_str()).unwrap(),
            function: function.to_owned(),
            version: "$LATEST".to_owned(),
            revision: "1".to_owned(),
            request_id: "id".to_owned(),
            invoked_arn: "arn".to_owned(),
            trace: String::new(),
            depth: 0,
            client_context: None,
            payload: "{}".into(),
            concurrency_max: None,
            log_tail_bytes: 0,
            setup: None,
        }
    }

    fn assign(pool: &mut Pool, invocation: Invocation) -> Assignment {
        pool.assign(&Arc::new(invocation), Some(ROOM), oneshot::channel().0)
    }

    fn cold(pool: &mut Pool, invocation: Invocation) -> u64 {
        let Assignment::Cold { id, .. } = assign(pool, invocation) else { panic!("no environment was added") };
        id
    }

    #[test]
    fn only_the_same_account_function_version_and_revision_reuse_an_environment() {
        let mut pool = Pool::default();
        let first = cold(&mut pool, invocation(1, "a"));
        pool.release(first, true);
        let version = Invocation { version: "1".to_owned(), ..invocation(1, "a") };
        let revision = Invocation { revision: "2".to_owned(), ..invocation(1, "a") };
        for other in [invocation(2, "a"), invocation(1, "b"), version, revision.clone()] {
            let assignment = pool.assign(&Arc::new(other), None, oneshot::channel().0);
            assert!(matches!(assignment, Assignment::Refused(Outcome::NeedsSetup)));
        }
        assert!(matches!(assign(&mut pool, invocation(1, "a")), Assignment::Warm));
        cold(&mut pool, revision);
        assert!(pool.members.contains_key(&first));
        pool.release(first, true);
        assert!(!pool.members.contains_key(&first));
    }

    #[test]
    fn concurrency_counts_the_running_calls_of_all_versions() {
        let mut pool = Pool::default();
        let limited = Invocation { version: "1".to_owned(), concurrency_max: Some(1), ..invocation(1, "a") };
        let first = cold(&mut pool, invocation(1, "a"));
        assert!(matches!(assign(&mut pool, limited.clone()), Assignment::Refused(Outcome::Throttled)));
        pool.release(first, true);
        cold(&mut pool, limited);
    }

    #[test]
    fn an_account_leaves_room_for_others_and_idle_environments_are_evicted_in_order() {
        let mut pool = Pool::default();
        let ids = ["a", "b", "c"].map(|function| cold(&mut pool, invocation(1, function)));
        assert!(matches!(assign(&mut pool, invocation(1, "d")), Assignment::Refused(Outcome::HostFull)));
        cold(&mut pool, invocation(2, "a"));
        assert!(matches!(assign(&mut pool, invocation(3, "a")), Assignment::Refused(Outcome::HostFull)));
        pool.release(ids[1], true);
        pool.release(ids[0], true);
        cold(&mut pool, invocation(3, "a"));
        assert_eq!(ids.map(|id| pool.members.contains_key(&id)), [true, false, true]);
    }
}
