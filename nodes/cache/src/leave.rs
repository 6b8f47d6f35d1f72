//! A primary's leave to take writes, which it has from the member that would follow it. So both can go on without control nodes, and
//! never both at once.

use crate::door::{Gate, now_ms};
use crate::member::Key;
use crate::node::Host;
use breakwater_cache_contract::servers::{LEASE_MS, NodeRequest, NodeResponse};
use breakwater_types::NodeName;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

const EVERY: Duration = Duration::from_millis(200);
const PATIENCE: Duration = Duration::from_millis(400);
/// Two clocks don't run alike.
const MARGIN_MS: u64 = 100;

/// What members of this host have given.
#[derive(Default)]
pub struct Given(Mutex<BTreeMap<Key, (u64, u64)>>);

impl Given {
    /// From now on it may be asked for in this generation, and in no other one.
    pub fn offer(&self, key: &Key, generation: u64) {
        let mut given = self.0.lock();
        if given.get(key).is_none_or(|(known, _)| *known != generation) {
            given.insert(key.clone(), (generation, 0));
        }
    }

    pub fn give(&self, key: &Key, generation: u64) -> bool {
        match self.0.lock().get_mut(key) {
            Some((offered, until_ms)) if *offered == generation => {
                *until_ms = now_ms() + LEASE_MS + MARGIN_MS;
                true
            }
            _ => false,
        }
    }

    /// Whether a primary has asked lately.
    pub fn is_asked_for(&self, key: &Key) -> bool {
        self.0.lock().get(key).is_some_and(|(_, until_ms)| now_ms() < *until_ms)
    }

    /// Gives none any more. Says until when the last one holds.
    pub fn end(&self, key: &Key) -> u64 {
        self.0.lock().remove(key).map_or(0, |(_, until_ms)| until_ms)
    }
}

/// Has the gate of a primary open as long as another member allows it.
pub struct Leave {
    /// The member that is asked.
    pub of: u8,
    /// When it last said yes.
    granted: watch::Receiver<Option<Instant>>,
    asking: JoinHandle<()>,
    /// The gate isn't this one's to open any more.
    has_ended: Arc<Mutex<bool>>,
}

impl Drop for Leave {
    fn drop(&mut self) {
        *self.has_ended.lock() = true;
        self.asking.abort();
    }
}

impl Leave {
    /// `key` is that of the member that is asked.
    pub fn ask(host: &Arc<Host>, key: Key, on: NodeName, generation: u64, gate: Arc<Gate>) -> Leave {
        let (sender, granted) = watch::channel(None);
        let (of, host, has_ended) = (key.1, host.clone(), Arc::new(Mutex::new(false)));
        let ended = has_ended.clone();
        let question = NodeRequest::GrantLease { id: key.0, n: key.1, generation };
        let asking = tokio::spawn(async move {
            loop {
                let asked = now_ms();
                if matches!(host.peers.call(&on, &question, PATIENCE).await, Ok(NodeResponse::Granted)) {
                    let ended = ended.lock();
                    if !*ended {
                        gate.allow_until(asked + LEASE_MS);
                    }
                    drop(ended);
                    sender.send_replace(Some(Instant::now()));
                }
                tokio::time::sleep(EVERY).await;
            }
        });
        Leave { of, granted, asking, has_ended }
    }

    /// The first one.
    pub async fn is_granted(&mut self) -> bool {
        let granted = tokio::time::timeout(PATIENCE, self.granted.wait_for(Option::is_some)).await;
        matches!(granted, Ok(Ok(_)))
    }

    /// For how long there has been none.
    pub fn missing(&self) -> Duration {
        self.granted.borrow().map_or(Duration::MAX, |granted| granted.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leave_is_given_for_one_generation_until_it_ends() {
        let (given, key) = (Given::default(), ("a".to_owned(), 1));
        assert!(!given.give(&key, 1), "nothing is offered");
        given.offer(&key, 1);
        assert!(!given.is_asked_for(&key) && given.give(&key, 1) && given.is_asked_for(&key));
        given.offer(&key, 1);
        assert!(given.is_asked_for(&key), "the same offer changes nothing");
        assert!(!given.give(&key, 2));
        assert!(given.end(&key) > now_ms() && !given.give(&key, 1) && given.end(&key) == 0);
    }
}
