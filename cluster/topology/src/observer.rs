//! The loop on every control node that maintains its view of the region, and adds to the timeline.

use crate::liveness::{Liveness, Reachability};
use crate::model::{Host, Resource};
use crate::samples::{AGE_MAX, Samples};
use crate::sources::{Sources, fingerprint};
use crate::timeline::{Event, EventKind, History, Timeline};
use crate::{changes, impairments, rehearsal};
use breakwater_faults_contract::api::{self, ApiFault};
use breakwater_faults_contract::hosts::{FaultController, Report};
use breakwater_faults_contract::impairments::ImpairmentRecord;
use breakwater_meta::Mirror;
use breakwater_meta::records::{NODES, NodeRecord, from_stored};
use breakwater_net::idle;
use breakwater_rehearsal::{Rehearsal, Rehearsals};
use breakwater_resources::Platform;
use breakwater_types::formats::{Formats, RECOVERY};
use breakwater_types::{GroupId, NodeName, SharedClock};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

const TICK: Duration = Duration::from_millis(250);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// A map counts as open for this long after its last request.
const WATCH_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a host may be silent before it is pinged, with and without an open map.
const WATCHED_SILENCE_MAX: Duration = Duration::from_millis(1_100);
const IDLE_SILENCE_MAX: Duration = Duration::from_secs(2);
/// Tags are in other records than those whose changes are followed, so an open map reads them again this often.
const TAGS_INTERVAL: Duration = Duration::from_secs(5);
/// When a region starts, its hosts may take this long to respond without an event.
const START_GRACE: Duration = Duration::from_secs(20);
/// A node that has regained its quorum needs this long to find out which hosts respond.
const SETTLE_TIME: Duration = Duration::from_secs(2);
const FILL_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Default)]
pub struct View {
    /// It increases with each change in this process.
    pub version: u64,
    pub hosts: Vec<Host>,
    pub control_groups: Vec<Resource>,
    pub resources: Arc<Vec<Resource>>,
    /// None while no fault controller runs.
    pub faults: Option<Arc<Report>>,
    pub api_faults: Vec<ApiFault>,
    pub rehearsals: Vec<Rehearsal>,
    /// Those that are active.
    pub impairments: Vec<ImpairmentRecord>,
}

pub struct Observer {
    pub fault_controller: Arc<dyn FaultController>,
    sources: Sources,
    nodes: Arc<Mirror>,
    api_faults: Arc<Mirror>,
    rehearsals: Arc<Rehearsals>,
    delays: Arc<Mirror>,
    formats: Arc<Formats>,
    clock: SharedClock,
    liveness: Arc<Liveness>,
    timeline: Timeline,
    /// Wakes the task that stores events, and the one that samples.
    events_added: Notify,
    opened: Notify,
    /// The number of completed ticks.
    ticks: watch::Sender<u64>,
    watched_at: Mutex<Option<Instant>>,
    view: Mutex<Arc<View>>,
    samples: Mutex<Arc<Samples>>,
}

/// What the loop retains between ticks.
struct Progress {
    started_at: Instant,
    mirrors: Vec<Arc<Mirror>>,
    revisions: Vec<u64>,
    nodes: Vec<NodeRecord>,
    nodes_fingerprint: (usize, u64),
    fingerprints: Option<[(usize, u64); 9]>,
    read_at: Instant,
    api_faults: Vec<ApiFault>,
    last_fault_unix_ms: i64,
    /// The revision up to which drawn delays were read.
    delays_revision: u64,
    lacked_quorum_at: Instant,
}

impl Observer {
    pub fn start(platform: &Platform, sources: Sources, fault_controller: Arc<dyn FaultController>) -> Arc<Observer> {
        let observer = Arc::new(Observer {
            fault_controller,
            sources,
            nodes: platform.nodes.clone(),
            api_faults: platform.api_faults.clone(),
            rehearsals: platform.rehearsals.clone(),
            delays: platform.delays.mirror.clone(),
            formats: platform.formats.clone(),
            clock: platform.clock.clone(),
            liveness: Liveness::new(platform.transport.clone(), platform.clock.clone(), Arc::default()),
            timeline: Timeline::new(platform.transport.name().clone(), platform.meta.clone()),
            events_added: Notify::new(),
            opened: Notify::new(),
            ticks: watch::Sender::new(0),
            watched_at: Mutex::default(),
            view: Mutex::default(),
            samples: Mutex::default(),
        });
        tokio::spawn(observer.clone().observe());
        tokio::spawn(observer.clone().store_events());
        tokio::spawn(observer.clone().sample());
        observer
    }

    pub fn node(&self) -> &NodeName {
        self.liveness.transport.name()
    }

    pub fn view(&self) -> Arc<View> {
        self.view.lock().clone()
    }

    pub fn history(&self) -> Arc<History> {
        self.timeline.history()
    }

    /// Waits until the view and the timeline have what this node's mirrors and the controller's report have now.
    #[breakwater_build::boxed]
    pub async fn refresh(&self) {
        let mut ticks = self.ticks.subscribe();
        // A tick that is running may have read its sources already.
        for _ in 0..2 {
            self.liveness.changed.notify_one();
            // The sender is a field of `self`, so it can't be gone.
            let _ = ticks.changed().await;
        }
    }

    /// Returns the latest samples. They are taken for as long as this is called.
    pub fn watch(&self) -> Arc<Samples> {
        let previous = self.watched_at.lock().replace(Instant::now());
        if previous.is_none_or(|at| at.elapsed() >= WATCH_TIMEOUT) {
            self.opened.notify_one();
        }
        let samples = self.samples.lock().clone();
        if samples.taken_at.is_some_and(|at| at.elapsed() < AGE_MAX) { samples } else { Arc::default() }
    }

    fn is_watched(&self) -> bool {
        self.watched_at.lock().is_some_and(|at| at.elapsed() < WATCH_TIMEOUT)
    }

    /// Whether this node is part of a working quorum of the control store.
    pub fn has_quorum(&self) -> bool {
        self.sources.groups.get(GroupId::META).is_some_and(|group| group.in_touch())
    }

    fn is_leader(&self) -> bool {
        self.sources.groups.get(GroupId::META).is_some_and(|group| group.is_leader())
    }

    async fn sample(self: Arc<Self>) {
        loop {
            self.opened.notified().await;
            while self.is_watched() {
                let (next, view, previous) =
                    (Instant::now() + SAMPLE_INTERVAL, self.view(), self.samples.lock().clone());
                if self.formats.active() >= RECOVERY {
                    let samples = Samples::take(&self.liveness.transport, &view, &previous, self.clock.unix_ms()).await;
                    *self.samples.lock() = Arc::new(samples);
                }
                tokio::time::sleep_until(next).await;
            }
        }
    }

    async fn store_events(self: Arc<Self>) {
        loop {
            self.events_added.notified().await;
            while self.timeline.has_pending() {
                if self.formats.active() >= RECOVERY
                    && let Err(error) = self.timeline.store(self.is_leader()).await
                {
                    tracing::debug!(%error, "failed to store timeline events, will retry");
                }
                tokio::time::sleep(TICK).await;
            }
        }
    }

    async fn observe(self: Arc<Self>) {
        let mut mirrors = self.sources.mirrors();
        mirrors.extend([self.nodes.clone(), self.api_faults.clone(), self.delays.clone()]);
        for mirror in mirrors.iter().chain([&self.timeline.mirror]) {
            while !mirror.filled(Instant::now() + FILL_TIMEOUT).await {}
        }
        let now = Instant::now();
        let mut progress = Progress {
            started_at: now,
            mirrors,
            revisions: Vec::new(),
            nodes: Vec::new(),
            nodes_fingerprint: (0, 0),
            fingerprints: None,
            read_at: now,
            api_faults: Vec::new(),
            last_fault_unix_ms: 0,
            delays_revision: 0,
            lacked_quorum_at: now,
        };
        loop {
            self.tick(&mut progress);
            self.ticks.send_modify(|ticks| *ticks += 1);
            // Either outcome starts the next tick.
            let _ = tokio::time::timeout(idle::aligned(TICK), self.liveness.changed.notified()).await;
        }
    }

    /// Reads the mirrors if the control store has changed. Returns the resources if they may have changed too.
    fn read_mirrors(&self, progress: &mut Progress) -> Option<Vec<Resource>> {
        let revisions: Vec<u64> = progress.mirrors.iter().map(|mirror| mirror.revision()).collect();
        let are_tags_due = self.is_watched() && progress.read_at.elapsed() > TAGS_INTERVAL;
        if std::mem::replace(&mut progress.revisions, revisions) == progress.revisions && !are_tags_due {
            return None;
        }
        let nodes = self.nodes.scan_prefix(NODES);
        if std::mem::replace(&mut progress.nodes_fingerprint, fingerprint(&nodes)) != progress.nodes_fingerprint {
            progress.nodes = nodes.iter().filter_map(|entry| from_stored(&entry.value).ok()).collect();
        }
        let faults = self.api_faults.scan_prefix(api::PREFIX.as_bytes());
        progress.api_faults = faults.iter().filter_map(|entry| from_stored(&entry.value).ok()).collect();
        self.add_new(rehearsal::of_delays(&self.delays, &mut progress.delays_revision, self.clock.unix_ms()));
        let entries = self.sources.entries();
        let has_changed = progress.fingerprints.replace(entries.fingerprints()) != progress.fingerprints;
        (has_changed || are_tags_due).then(|| {
            progress.read_at = Instant::now();
            self.sources.resources(&entries, &progress.nodes)
        })
    }

    fn tick(&self, progress: &mut Progress) {
        let (before, now_unix_ms) = (self.view(), self.clock.unix_ms());
        let resources = self.read_mirrors(progress).filter(|resources| *resources != *before.resources);
        let hosts = self.observe_hosts(progress);
        let control_groups = self.sources.control_groups(&before.control_groups);
        let faults = self.fault_controller.report();
        let api_faults = progress.api_faults.iter().filter(|fault| fault.is_active(now_unix_ms));
        let api_faults: Vec<ApiFault> = api_faults.cloned().collect();
        let has_same_faults = faults.as_ref().map(Arc::as_ptr) == before.faults.as_ref().map(Arc::as_ptr);
        let rehearsals = self.rehearsals.switches();
        let impairments = impairments::active(&self.rehearsals, now_unix_ms);
        if resources.is_none()
            && impairments == before.impairments
            && rehearsals == before.rehearsals
            && has_same_faults
            && (&hosts, &control_groups, &api_faults) == (&before.hosts, &before.control_groups, &before.api_faults)
        {
            return;
        }
        let mut events = changes::of_api_faults(&before.api_faults, &api_faults, now_unix_ms);
        events.extend(impairments::events(&before.impairments, &impairments, now_unix_ms));
        events.extend(rehearsal::of_switches(&before.rehearsals, &rehearsals, now_unix_ms));
        let reported = faults.iter().flat_map(|report| &report.events);
        events.extend(
            reported.clone().filter(|event| event.at_unix_ms >= progress.last_fault_unix_ms).map(changes::of_fault),
        );
        progress.last_fault_unix_ms =
            reported.map(|event| event.at_unix_ms).fold(progress.last_fault_unix_ms, i64::max);
        events.extend(changes::of_resources(&before.control_groups, &control_groups, &hosts, now_unix_ms));
        if let Some(resources) = resources.as_ref().filter(|_| before.version > 0) {
            events.extend(changes::of_resources(&before.resources, resources, &hosts, now_unix_ms));
        }
        self.add_new(events);
        let resources = resources.map_or_else(|| before.resources.clone(), Arc::new);
        let view = View {
            version: before.version + 1,
            impairments,
            hosts,
            control_groups,
            resources,
            faults,
            api_faults,
            rehearsals,
        };
        *self.view.lock() = Arc::new(view);
    }

    /// Leaves out the events that another node has recorded.
    fn add_new(&self, mut events: Vec<Event>) {
        if !events.is_empty() {
            let history = self.history();
            events.retain(|event| history.latest(&event.subject).is_none_or(|latest| latest.state != event.state));
            self.add(events, false);
        }
    }

    fn add(&self, events: Vec<Event>, is_unconfirmed: bool) {
        if !events.is_empty() {
            self.timeline.add(events, is_unconfirmed);
            self.events_added.notify_one();
        }
    }

    /// Nodes may disagree about which hosts respond, so only the leader records that. Without a quorum, every node does.
    fn observe_hosts(&self, progress: &mut Progress) -> Vec<Host> {
        let has_quorum = self.has_quorum();
        if !has_quorum {
            progress.lacked_quorum_at = Instant::now();
        }
        let is_recording = !has_quorum || self.is_leader();
        let silence_max = self.is_watched().then_some(WATCHED_SILENCE_MAX).or(is_recording.then_some(IDLE_SILENCE_MAX));
        let history = is_recording.then(|| self.history());
        let (mut hosts, mut events) = (Vec::new(), Vec::new());
        for node in &progress.nodes {
            let Some(zone) = node.zone.as_ref().map(ToString::to_string) else { continue };
            let result = self.liveness.check(&node.name, silence_max);
            let is_reachable = result.is_none_or(|result| result.is_reachable);
            let host = Host { name: node.name.clone(), kind: node.kind, zone, is_reachable };
            let result = result.filter(|result| result.has_responded || progress.started_at.elapsed() > START_GRACE);
            events
                .extend(result.zip(history.as_ref()).and_then(|(result, history)| host_event(&host, result, history)));
            hosts.push(host);
        }
        self.add(events, progress.lacked_quorum_at.elapsed() < SETTLE_TIME);
        hosts
    }
}

/// Returns an event if the timeline has the host in another state.
fn host_event(host: &Host, result: Reachability, history: &History) -> Option<Event> {
    let latest = history.latest(&changes::host_subject(&host.name));
    let was_reachable = latest.is_none_or(|latest| latest.kind == EventKind::HostUp);
    let at_unix_ms = latest.map_or(0, |latest| latest.at_unix_ms + 1).max(result.since_unix_ms);
    (was_reachable != host.is_reachable).then(|| changes::of_host(host, at_unix_ms))
}
