//! Front doors, and the probes that tell whether they are alive.

use crate::liveness::{HUNG_MIN, Liveness, Observation, Reported, evaluate};
use crate::probe;
use breakwater_node::Named;
use breakwater_runtime::load;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::{Mutex, RwLock};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

const PROBE_INTERVAL: Duration = Duration::from_millis(400);
/// After a refused probe, so that a front door is used soon after it starts.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// Probes overlap: a late response still shows that the front door is alive.
const PROBE_TIMEOUT: Duration = Duration::from_secs(30);
/// How often liveness is evaluated while a response is outstanding.
const EVALUATE_INTERVAL: Duration = Duration::from_millis(100);
/// How long a delay counts as recent.
const DELAY_WINDOW: Duration = Duration::from_secs(10);

pub struct Backend {
    pub name: String,
    pub address: SocketAddr,
    liveness: watch::Sender<Liveness>,
    probes: Mutex<Probes>,
    /// A connection attempt has failed since the last response, or its node can't reach a quorum.
    is_suspect: AtomicBool,
    /// False once it has been taken off the list. It is probed until its last connection has ended.
    is_listed: AtomicBool,
    pub open: AtomicUsize,
    /// It takes from this edge whose connections are; a build of before doesn't, and would read HTTP in it.
    reads_proxy_header: AtomicBool,
}

#[derive(Default)]
struct Probes {
    reported: Reported,
    /// When the probe behind `reported` was sent.
    reported_sent: Option<Instant>,
    /// When the first probe since the last response was sent.
    waiting_since: Option<Instant>,
    /// The longest recent silence, and when it ended.
    delay: Option<(Duration, Instant)>,
}

impl Probes {
    fn observe(&self, now: Instant) -> Observation {
        let silence = self.waiting_since.map_or(Duration::ZERO, |since| now.saturating_duration_since(since));
        let recent = self.delay.filter(|(_, ended)| now < *ended + DELAY_WINDOW);
        Observation {
            reported: self.reported,
            silence,
            recent_delay: recent.map_or(Duration::ZERO, |(delay, _)| delay),
        }
    }

    /// Records the end of a probe. `is_ready` is None if its connection failed.
    fn finish(&mut self, sent: Instant, is_ready: Option<bool>, now: Instant) {
        let Observation { silence, recent_delay, .. } = self.observe(now);
        if silence >= recent_delay {
            self.delay = Some((silence, now));
        }
        self.waiting_since = None;
        if self.reported_sent.is_some_and(|newer| newer > sent) {
            return;
        }
        self.reported_sent = Some(sent);
        self.reported = match (is_ready, self.reported) {
            (Some(true), _) => Reported::Ready,
            // A stopping front door closes its port before its last requests have finished.
            (Some(false), _) | (None, Reported::NotReady) => Reported::NotReady,
            (None, _) => Reported::Down,
        };
    }
}

impl Backend {
    fn new(named: &Named) -> Backend {
        Backend {
            name: named.name.to_string(),
            address: named.address,
            liveness: watch::Sender::new(Liveness::Down),
            probes: Mutex::default(),
            is_suspect: AtomicBool::new(false),
            is_listed: AtomicBool::new(true),
            open: AtomicUsize::new(0),
            reads_proxy_header: AtomicBool::new(false),
        }
    }

    fn is(&self, named: &Named) -> bool {
        self.name == named.name.as_str() && self.address == named.address
    }

    /// A front door that is off the list is treated like one that is stopping.
    fn observe(&self, now: Instant) -> Observation {
        let observed = self.probes.lock().observe(now);
        let is_leaving = observed.reported == Reported::Ready && !self.is_listed.load(Ordering::Relaxed);
        if is_leaving { Observation { reported: Reported::NotReady, ..observed } } else { observed }
    }

    pub fn reads_proxy_header(&self) -> bool {
        self.reads_proxy_header.load(Ordering::Relaxed)
    }

    pub fn takes_connections(&self) -> bool {
        *self.liveness.borrow() == Liveness::Accepting
    }

    /// Makes this the last choice for new connections until it responds to a probe.
    pub fn suspect(&self) {
        self.is_suspect.store(true, Ordering::Relaxed);
    }

    /// Returns when a connection to this front door has to be closed, so that the client's retry reaches another one. `idle`
    /// tells how long no data has passed on the connection.
    pub async fn lost(&self, idle: impl Fn() -> Duration) {
        let mut liveness = self.liveness.subscribe();
        loop {
            let failed = liveness.wait_for(|now| matches!(now, Liveness::Hung | Liveness::Down)).await.map(|now| *now);
            if !matches!(failed, Ok(Liveness::Hung)) || idle() >= HUNG_MIN {
                return;
            }
            tokio::time::sleep(EVALUATE_INTERVAL).await;
        }
    }
}

pub struct Backends {
    all: RwLock<Vec<Arc<Backend>>>,
    turn: Mutex<usize>,
    /// It is notified when the result of [`Backends::any_alive`] may have changed.
    pub changed: Notify,
}

async fn probe(backends: Arc<Backends>, backend: Arc<Backend>) {
    let mut outstanding = FuturesUnordered::new();
    let (address, mut next, mut connection) = (backend.address, Instant::now(), None);
    while !backends.drop_if_unused(&backend) {
        let now = Instant::now();
        if now >= next {
            next = now + PROBE_INTERVAL;
            backend.probes.lock().waiting_since.get_or_insert(now);
            let request = probe::request(address, connection.take());
            outstanding.push(async move { (now, tokio::time::timeout(PROBE_TIMEOUT, request).await) });
        }
        let wake = if outstanding.is_empty() { next } else { next.min(now + EVALUATE_INTERVAL) };
        tokio::select! {
            biased;
            Some((sent, result)) = outstanding.next() => match result {
                Ok(Ok((health, reusable))) => {
                    connection = reusable;
                    backend.reads_proxy_header.store(health.reads_proxy_header, Ordering::Relaxed);
                    backend.is_suspect.store(health.is_isolated, Ordering::Relaxed);
                    backend.probes.lock().finish(sent, Some(health.ready), Instant::now());
                }
                Ok(Err(_)) => {
                    next = next.min(Instant::now() + RETRY_DELAY);
                    backend.probes.lock().finish(sent, None, Instant::now());
                }
                Err(_timeout) => {}
            },
            () = tokio::time::sleep_until(wake) => {}
        }
        backends.evaluate();
    }
}

impl Backends {
    pub fn watch(named: &[Named]) -> Arc<Self> {
        let backends = Arc::new(Backends { all: RwLock::default(), turn: Mutex::new(0), changed: Notify::new() });
        backends.set(named);
        backends
    }

    /// Replaces the list of front doors. Those that aren't on it keep their connections, but get no new ones.
    pub fn set(self: &Arc<Self>, named: &[Named]) {
        let mut all = self.all.write();
        for backend in all.iter() {
            backend.is_listed.store(named.iter().any(|named| backend.is(named)), Ordering::Relaxed);
        }
        for named in named {
            if !all.iter().any(|backend| backend.is(named)) {
                let backend = Arc::new(Backend::new(named));
                all.push(backend.clone());
                tokio::spawn(probe(self.clone(), backend));
            }
        }
        drop(all);
        self.evaluate();
    }

    /// Drops a front door that is off the list and has no connections. Returns whether it did.
    fn drop_if_unused(&self, backend: &Arc<Backend>) -> bool {
        let is_unused = || !backend.is_listed.load(Ordering::Relaxed) && backend.open.load(Ordering::Relaxed) == 0;
        if !is_unused() {
            return false;
        }
        let mut all = self.all.write();
        // It may have been listed again meanwhile.
        let is_unused = is_unused();
        if is_unused {
            all.retain(|other| !Arc::ptr_eq(other, backend));
            // A connection that has just chosen it must choose again.
            backend.liveness.send_replace(Liveness::Alive);
            self.changed.notify_one();
        }
        is_unused
    }

    fn evaluate(&self) {
        // Held so that an older evaluation cannot overwrite a newer one.
        let _exclusive = self.turn.lock();
        let now = Instant::now();
        let all = self.all.read();
        let observed: Vec<Observation> = all.iter().map(|b| b.observe(now)).collect();
        for (index, backend) in all.iter().enumerate() {
            let new = evaluate(&observed, index, load::recent_factor);
            let changed = backend.liveness.send_if_modified(|old| std::mem::replace(old, new) != new);
            if changed {
                self.changed.notify_one();
            }
            if changed && matches!(new, Liveness::Hung | Liveness::Down) {
                tracing::warn!(backend = backend.name, state = ?new, "front door is gone");
            }
        }
    }

    pub fn any_alive(&self) -> bool {
        self.all.read().iter().any(|b| b.takes_connections())
    }

    /// The front doors that take connections: the one with the fewest first, in turn where several have as few.
    pub fn order(&self) -> Vec<Arc<Backend>> {
        let turn = {
            let mut turn = self.turn.lock();
            *turn = turn.wrapping_add(1);
            *turn
        };
        let all = self.all.read();
        let n = all.len().max(1);
        let accepting = all.iter().enumerate().filter(|(_, b)| b.takes_connections());
        let mut order: Vec<(usize, &Arc<Backend>)> = accepting.map(|(i, b)| ((i + turn) % n, b)).collect();
        order.sort_by_cached_key(|(place, b)| {
            (b.is_suspect.load(Ordering::Relaxed), b.open.load(Ordering::Relaxed), *place)
        });
        order.into_iter().map(|(_, b)| b.clone()).collect()
    }

    pub fn status(&self) -> Vec<Value> {
        self.all
            .read()
            .iter()
            .map(|b| {
                let alive = matches!(*b.liveness.borrow(), Liveness::Accepting | Liveness::Alive);
                json!({"name": b.name, "alive": alive, "takes_connections": b.takes_connections(),
                       "open": b.open.load(Ordering::Relaxed)})
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_front_door_that_is_taken_off_the_list_keeps_only_its_connections() {
        // Nothing is probed, because the test never yields.
        let [a, b] = ["a=127.0.0.1:1", "b=127.0.0.1:2"].map(|text| text.parse::<Named>().unwrap());
        let backends = Backends::watch(&[a, b.clone()]);
        let all = backends.all.read().clone();
        for backend in &all {
            backend.probes.lock().finish(Instant::now(), Some(true), Instant::now());
        }
        all[0].open.store(1, Ordering::Relaxed);
        backends.set(&[b]);
        assert_eq!(backends.order().iter().map(|backend| backend.name.as_str()).collect::<Vec<_>>(), ["b"]);
        assert_eq!(*all[0].liveness.borrow(), Liveness::Alive);
        assert!(!backends.drop_if_unused(&all[0]));
        all[0].open.store(0, Ordering::Relaxed);
        assert!(backends.drop_if_unused(&all[0]) && !backends.drop_if_unused(&all[1]));
        assert_eq!(backends.status().len(), 1);
    }
}
