//! The region's timeline. It is stored in the control store, so it is the same on every control node.
//!
//! The leader stores its events at once. A follower stores those that are still missing a little later, because the
//! leader may have died. Without a quorum, events wait in memory, and this node shows them already.

use crate::changes::host_subject;
use crate::sources::fingerprint;
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{MetaClient, MetaError, Mirror, Op, Txn};
use breakwater_types::NodeName;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A key is this prefix, a time and a random number. Its value is a batch of events. From format 8 on.
pub(crate) const PREFIX: &[u8] = b"topology/timeline/";
/// The oldest batches are deleted beyond this. As many events may wait for a quorum.
pub const EVENTS_MAX: usize = 5_000;
/// Delays have batches and a limit of their own, so that one account's rehearsal doesn't displace other events.
const DELAYS_MAX: usize = 1_000;
const BATCH_EVENTS_MAX: usize = 200;
const FOLLOWER_DELAY: Duration = Duration::from_secs(3);
const STORE_TIMEOUT: Duration = Duration::from_secs(2);
/// Two nodes notice the same broken link within this time.
const DETECTION_SPREAD_MS: i64 = 10_000;
/// A node whose outage has ended needs at most this long to reconnect to the others.
const RECONNECT_MS: i64 = 1_000;

/// New variants go at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum EventKind {
    Fault,
    Undo,
    HostDown,
    HostUp,
    ControlElection,
    Election,
    Split,
    FailoverStarted,
    FailoverFinished,
    StandbyLost,
    StandbyInSync,
    AlarmFiring,
    AlarmCleared,
    /// Rehearsal mode was switched.
    Rehearsal,
    /// Rehearsal mode drew a delay.
    Delay,
}

/// Texts that don't apply are empty. New fields go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    pub at_unix_ms: i64,
    pub kind: EventKind,
    /// An event is a duplicate if the previous one of its subject has the same state.
    pub subject: String,
    pub state: String,
    pub text: String,
    /// The id and the name of the resource.
    pub resource: String,
    pub name: String,
    pub zone: String,
    pub hosts: Vec<String>,
    /// Who injected or ended a fault.
    pub source: String,
}

impl Event {
    pub fn new(at_unix_ms: i64, kind: EventKind, subject: String, text: String) -> Event {
        let (state, resource, name, zone, hosts, source) = Default::default();
        Event { at_unix_ms, kind, subject, state, text, resource, name, zone, hosts, source }
    }

    fn is_delay(&self) -> bool {
        self.kind == EventKind::Delay
    }
}

#[derive(Serialize, Deserialize)]
struct Batch {
    #[serde(with = "breakwater_meta::records::growing")]
    events: Vec<Event>,
}

/// The events, oldest first.
#[derive(Default)]
pub struct History {
    /// It increases with each change in this process.
    pub version: u64,
    pub events: Vec<Arc<Event>>,
    /// The position of each subject's last event.
    latest: HashMap<String, usize>,
}

impl History {
    fn new(version: u64, mut all: Vec<Arc<Event>>) -> History {
        all.sort_by_key(|event| event.at_unix_ms);
        let mut history = History { version, ..History::default() };
        for event in all {
            if !history.has_state_of(&event) {
                history.latest.insert(event.subject.clone(), history.events.len());
                history.events.push(event);
            }
        }
        history
    }

    pub(crate) fn latest(&self, subject: &str) -> Option<&Event> {
        self.latest.get(subject).map(|position| &*self.events[*position])
    }

    fn has_state_of(&self, event: &Event) -> bool {
        self.latest(&event.subject).is_some_and(|latest| latest.state == event.state)
    }
}

struct Pending {
    event: Arc<Event>,
    added_at: Instant,
    /// It is about a host, and was observed without a quorum. Perhaps this node was the one that was cut off.
    is_unconfirmed: bool,
}

#[derive(Default)]
struct State {
    revision: u64,
    fingerprint: (usize, u64),
    batches: BTreeMap<Vec<u8>, Vec<Arc<Event>>>,
    pending: Vec<Pending>,
    history: Arc<History>,
}

impl State {
    fn stored(&self) -> impl Iterator<Item = &Arc<Event>> {
        self.batches.values().flatten()
    }

    fn merge(&mut self) {
        if !self.pending.is_empty() {
            let (stored, mut subjects) = (History::new(0, self.stored().cloned().collect()), HashSet::new());
            // After a pending change of a subject, its return to the stored state is a change too.
            self.pending.retain(|Pending { event, .. }| {
                let is_new = subjects.contains(&event.subject) || !stored.has_state_of(event);
                subjects.extend(is_new.then(|| event.subject.clone()));
                is_new
            });
        }
        let all = self.stored().chain(self.pending.iter().map(|pending| &pending.event)).cloned().collect();
        self.history = Arc::new(History::new(self.history.version + 1, all));
    }

    /// Discards the unconfirmed events if a quorum went on without this node, and recorded it as unreachable.
    fn discard_if_isolated(&mut self, me: &NodeName) {
        let unconfirmed = self.pending.iter().filter(|pending| pending.is_unconfirmed);
        let Some(first_unix_ms) = unconfirmed.map(|pending| pending.event.at_unix_ms).min() else { return };
        let subject = host_subject(me);
        let own_events: Vec<_> = self.stored().filter(|event| event.subject == subject).collect();
        let times = |kind| own_events.iter().filter(move |event| event.kind == kind).map(|event| event.at_unix_ms);
        // An outage that had already ended can't have caused the events.
        let recoveries = times(EventKind::HostUp).filter(|at| *at < first_unix_ms - RECONNECT_MS);
        let since_unix_ms = recoveries.fold(first_unix_ms - DETECTION_SPREAD_MS, i64::max);
        if times(EventKind::HostDown).any(|at| at > since_unix_ms) {
            self.pending.retain(|pending| !pending.is_unconfirmed);
            self.merge();
        }
    }

    /// The oldest batches, for which there is no room once `added` more delays, or other events, are stored.
    fn expired(&self, added: usize, are_delays: bool) -> impl Iterator<Item = &Vec<u8>> {
        let batches =
            self.batches.iter().filter(move |(_, events)| events.iter().any(|it| it.is_delay()) == are_delays);
        let mut count = batches.clone().map(|(_, events)| events.len()).sum::<usize>() + added;
        let expired = batches.take_while(move |(_, events)| {
            let is_over = count > if are_delays { DELAYS_MAX } else { EVENTS_MAX };
            count -= events.len();
            is_over
        });
        expired.map(|(key, _)| key).take(BATCH_EVENTS_MAX)
    }
}

pub(crate) struct Timeline {
    me: NodeName,
    meta: MetaClient,
    pub mirror: Arc<Mirror>,
    state: Mutex<State>,
}

impl Timeline {
    pub fn new(me: NodeName, meta: MetaClient) -> Timeline {
        Timeline { me, mirror: Mirror::start(meta.clone(), PREFIX.to_vec()), meta, state: Mutex::default() }
    }

    pub fn history(&self) -> Arc<History> {
        let mut state = self.state.lock();
        let revision = self.mirror.revision();
        if std::mem::replace(&mut state.revision, revision) != revision {
            let entries = self.mirror.scan_prefix(PREFIX);
            if std::mem::replace(&mut state.fingerprint, fingerprint(&entries)) != state.fingerprint {
                let mut known = std::mem::take(&mut state.batches);
                for entry in entries {
                    // A batch with a newer build's kind of event is left out.
                    let decode = || from_stored::<Batch>(&entry.value).map(|batch| batch.events).unwrap_or_default();
                    let events = known.remove(&entry.key[..]);
                    let events = events.unwrap_or_else(|| decode().into_iter().map(Arc::new).collect());
                    state.batches.insert(entry.key.to_vec(), events);
                }
                state.merge();
            }
        }
        state.history.clone()
    }

    pub fn add(&self, events: Vec<Event>, is_unconfirmed: bool) {
        if events.is_empty() {
            return;
        }
        let (mut state, added_at) = (self.state.lock(), Instant::now());
        state.pending.extend(events.into_iter().map(|event| Pending {
            event: Arc::new(event),
            added_at,
            is_unconfirmed,
        }));
        let excess = state.pending.len().saturating_sub(EVENTS_MAX);
        state.pending.drain(..excess);
        state.merge();
    }

    pub fn has_pending(&self) -> bool {
        !self.state.lock().pending.is_empty()
    }

    async fn catch_up(&self, revision: u64) -> Result<(), MetaError> {
        let is_current = self.mirror.wait_for(revision, Instant::now() + STORE_TIMEOUT).await;
        self.history();
        is_current.then_some(()).ok_or_else(|| MetaError::Unknown("this node's mirror is behind".to_owned()))
    }

    /// Stores one batch of the events that are due.
    pub async fn store(&self, is_leader: bool) -> Result<(), MetaError> {
        let result = self.store_batch(is_leader).await;
        if result.is_err() {
            for pending in &mut self.state.lock().pending {
                pending.is_unconfirmed |= matches!(pending.event.kind, EventKind::HostDown | EventKind::HostUp);
            }
        }
        result
    }

    async fn store_batch(&self, is_leader: bool) -> Result<(), MetaError> {
        let is_due = |pending: &&Pending| is_leader || pending.added_at.elapsed() > FOLLOWER_DELAY;
        let is_doubtful = |pending: &Pending| !is_leader || pending.is_unconfirmed;
        if self.state.lock().pending.iter().filter(is_due).any(is_doubtful) {
            self.catch_up(self.meta.revision(Instant::now() + STORE_TIMEOUT).await?).await?;
            self.state.lock().discard_if_isolated(&self.me);
        }
        let (events, mut success): (Vec<Arc<Event>>, Vec<Op>) = {
            let state = self.state.lock();
            let are_delays = state.pending.iter().find(is_due).is_some_and(|pending| pending.event.is_delay());
            let due = state.pending.iter().filter(is_due).filter(|pending| pending.event.is_delay() == are_delays);
            let due = due.take(BATCH_EVENTS_MAX);
            let events: Vec<_> = due.map(|pending| pending.event.clone()).collect();
            let deletions =
                state.expired(events.len(), are_delays).map(|key| Op::Delete { key: key.clone() }).collect();
            (events, deletions)
        };
        let Some(newest_unix_ms) = events.iter().map(|event| event.at_unix_ms).max() else { return Ok(()) };
        let key = [PREFIX, format!("{newest_unix_ms:014}-{:08x}", rand::random::<u32>()).as_bytes()].concat();
        let batch = Batch { events: events.iter().map(|event| Event::clone(event)).collect() };
        success.push(Op::put(key, to_stored(&batch).map_err(MetaError::Invalid)?));
        let outcome = self.meta.txn(Txn { success, ..Txn::default() }, Instant::now() + STORE_TIMEOUT).await?;
        self.catch_up(outcome.revision).await?;
        let mut state = self.state.lock();
        state.pending.retain(|pending| !events.iter().any(|event| Arc::ptr_eq(event, &pending.event)));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(at_unix_ms: i64, name: &str, state: &str) -> Arc<Event> {
        let kind = if state == "down" { EventKind::HostDown } else { EventKind::HostUp };
        let event = Event::new(at_unix_ms, kind, format!("host/{name}"), format!("{name} {state}"));
        Arc::new(Event { state: state.to_owned(), ..event })
    }

    fn state(stored: Vec<Arc<Event>>, unconfirmed: Vec<Arc<Event>>) -> State {
        let pending = |event| Pending { event, added_at: Instant::now(), is_unconfirmed: true };
        let pending = unconfirmed.into_iter().map(pending).collect();
        let mut state = State { batches: [(vec![1], stored)].into(), pending, ..State::default() };
        state.merge();
        state
    }

    fn texts(state: &State) -> Vec<&str> {
        state.history.events.iter().map(|event| event.text.as_str()).collect()
    }

    #[test]
    fn what_two_nodes_recorded_appears_once_and_in_order() {
        let state =
            state(vec![host(5, "a", "up"), host(1, "a", "down"), host(2, "a", "down"), host(6, "a", "up")], vec![]);
        assert_eq!(texts(&state), ["a down", "a up"]);
    }

    #[test]
    fn a_pending_return_to_the_stored_state_is_retained() {
        let state = state(vec![host(1, "a", "up")], vec![host(2, "a", "up"), host(3, "a", "down"), host(4, "a", "up")]);
        assert_eq!((texts(&state), state.pending.len()), (vec!["a up", "a down", "a up"], 2));
    }

    #[test]
    fn a_survivor_retains_what_it_observed_and_an_isolated_node_does_not() {
        let observed = || vec![host(60_000, "a", "down"), host(60_000, "b", "down")];
        let mut survivor = state(vec![host(1_000, "c", "down"), host(2_000, "c", "up")], observed());
        let mut isolated = state(vec![host(59_000, "c", "down")], observed());
        for state in [&mut survivor, &mut isolated] {
            state.discard_if_isolated(&"c".parse().unwrap());
        }
        assert_eq!(texts(&survivor), ["c down", "c up", "a down", "b down"]);
        assert_eq!(texts(&isolated), ["c down"]);
    }

    #[test]
    fn a_recent_outage_discards_events_only_if_it_had_not_ended() {
        for (recovered_unix_ms, is_retained) in [(58_000, true), (59_900, false), (62_000, false)] {
            let outage = vec![host(55_000, "c", "down"), host(recovered_unix_ms, "c", "up")];
            let mut state = state(outage, vec![host(60_000, "b", "down")]);
            state.discard_if_isolated(&"c".parse().unwrap());
            assert_eq!(texts(&state).contains(&"b down"), is_retained, "recovered at {recovered_unix_ms}");
        }
    }

    #[test]
    fn the_oldest_batches_make_room() {
        let batch = |n| (vec![n], vec![host(0, "a", "up"); EVENTS_MAX / 5]);
        let state = State { batches: (0..5).map(batch).collect(), ..State::default() };
        assert_eq!(state.expired(0, false).count(), 0);
        assert_eq!(state.expired(EVENTS_MAX / 5 + 1, false).collect::<Vec<_>>(), [&[0], &[1]]);
    }

    #[test]
    fn delays_displace_only_delays() {
        let delay = Arc::new(Event::new(0, EventKind::Delay, String::new(), String::new()));
        let batches = [(vec![0], vec![host(0, "a", "up"); EVENTS_MAX]), (vec![1], vec![delay; DELAYS_MAX])];
        let state = State { batches: batches.into(), ..State::default() };
        assert_eq!(state.expired(0, false).count(), 0);
        assert_eq!(state.expired(1, true).collect::<Vec<_>>(), [&[1]]);
    }
}
