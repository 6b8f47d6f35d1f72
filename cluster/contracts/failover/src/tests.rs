//! A model of two servers, a control node and their record, interrupted at any point. No acknowledged write may be
//! lost.

use super::*;
use proptest::prelude::*;

#[derive(Clone, Debug)]
enum Event {
    /// A client writes to a server, which accepts the write if it believes that it is the primary.
    Write(usize),
    /// The replica catches up with its primary.
    Stream,
    Kill(usize),
    Start(usize),
    /// A server reads the current record.
    ReadRecord(usize),
    /// The primary switches to synchronous replication, and records the other server as its standby.
    Pair(usize, bool),
    /// A control node polls the hosts. A host may be unreachable although its server is running.
    Poll {
        unreachable: [bool; 2],
        cut: bool,
        failover_requested: bool,
    },
}

#[derive(Clone, Debug, Default)]
struct Server {
    log: Vec<u32>,
    is_running: bool,
    /// The generation in which the server is the primary, or the replica.
    primary_in: Option<u64>,
    replica_in: Option<u64>,
    /// Whether the other server must have a write before it is acknowledged.
    is_synchronous: bool,
    /// The index of the newest record that the server has read.
    record_index: usize,
}

struct World {
    records: Vec<Group<usize>>,
    servers: [Server; 2],
    acknowledged: Vec<u32>,
    next: u32,
    /// Injects a bug that the model must detect: a standby is recorded before it is in sync.
    is_broken: bool,
}

impl World {
    fn new(is_broken: bool) -> Self {
        let first = Server { is_running: true, primary_in: Some(1), ..Server::default() };
        let records = vec![Group::new(0).finish_promotion()];
        World { records, servers: [first, Server::default()], acknowledged: Vec::new(), next: 0, is_broken }
    }

    fn current(&self) -> &Group<usize> {
        &self.records[self.records.len() - 1]
    }

    /// Whether the other server replicates this primary's generation.
    fn streams(&self, primary: usize) -> bool {
        let other = &self.servers[1 - primary];
        let primary_in = self.servers[primary].primary_in;
        self.servers[primary].is_running && other.is_running && other.replica_in == primary_in && primary_in.is_some()
    }

    fn write(&mut self, at: usize) {
        if !self.servers[at].is_running || self.servers[at].primary_in.is_none() {
            return;
        }
        self.next += 1;
        let write = self.next;
        self.servers[at].log.push(write);
        if !self.servers[at].is_synchronous {
            self.acknowledged.push(write);
        } else if self.streams(at) {
            self.servers[1 - at].log = self.servers[at].log.clone();
            self.acknowledged.push(write);
        }
    }

    fn read_record(&mut self, at: usize) {
        self.servers[at].record_index = self.records.len() - 1;
        let group = self.current().clone();
        let is_running = self.servers[at].is_running;
        match (group.primary == at, self.servers[at].primary_in) {
            (true, Some(generation)) if generation == group.generation => {
                self.servers[at].is_synchronous = group.standby.is_some();
            }
            (true, _) if is_running && self.servers[at].replica_in == Some(group.generation - 1) => {
                let server = &mut self.servers[at];
                (server.primary_in, server.replica_in, server.is_synchronous) = (Some(group.generation), None, false);
                self.records.push(group.finish_promotion());
                self.servers[at].record_index += 1;
            }
            (false, primary_in) => {
                // A previous primary is fenced immediately, and takes a new copy.
                let primary = &self.servers[group.primary];
                let can_copy =
                    !group.is_promoting && primary.is_running && primary.primary_in == Some(group.generation);
                let log = primary.log.clone();
                let server = &mut self.servers[at];
                if primary_in.is_some() {
                    (server.primary_in, server.replica_in, server.is_synchronous) = (None, None, false);
                }
                if can_copy && is_running && server.replica_in != Some(group.generation) {
                    (server.log, server.replica_in) = (log, Some(group.generation));
                }
            }
            _ => {}
        }
    }

    fn pair(&mut self, at: usize, gets_response: bool) {
        let group = self.current().clone();
        let is_current = self.servers[at].record_index == self.records.len() - 1;
        if self.servers[at].primary_in != Some(group.generation) || !self.servers[at].is_running || group.is_promoting {
            return;
        }
        if !self.streams(at) || group.standby.is_some() {
            return;
        }
        if !self.is_broken {
            self.servers[at].is_synchronous = true;
            self.servers[1 - at].log = self.servers[at].log.clone();
        }
        // The compare-and-set fails if the server's record is stale. Its response may also be lost.
        if is_current {
            self.records.push(group.with_standby(1 - at));
            self.servers[at].record_index += usize::from(gets_response);
        }
    }

    fn poll(&mut self, unreachable: [bool; 2], cut: bool, failover_requested: bool) {
        let group = self.current().clone();
        let state = |at: usize| {
            let server = &self.servers[at];
            match (unreachable[at], server.is_running, server.primary_in) {
                (true, ..) => ServerState::Unreachable,
                (_, false, _) => ServerState::Stopped,
                (_, _, Some(_)) => ServerState::Primary,
                _ => ServerState::Replica { reaches_primary: !cut && self.streams(group.primary) },
            }
        };
        let decision = decide(&group, state(group.primary), state(1 - group.primary), failover_requested);
        match decision {
            Decision::NoChange => {}
            Decision::DropStandby => self.records.push(group.without_standby()),
            Decision::Promote => self.records.extend(group.promote_standby()),
        }
    }

    fn apply(&mut self, event: &Event) {
        match *event {
            Event::Write(at) => self.write(at),
            Event::Stream => {
                for at in 0..2 {
                    if self.streams(at) {
                        self.servers[1 - at].log = self.servers[at].log.clone();
                    }
                }
            }
            Event::Kill(at) => self.servers[at].is_running = false,
            Event::Start(at) => self.servers[at].is_running = true,
            Event::ReadRecord(at) => self.read_record(at),
            Event::Pair(at, gets_response) => self.pair(at, gets_response),
            Event::Poll { unreachable, cut, failover_requested } => self.poll(unreachable, cut, failover_requested),
        }
    }

    /// Recovers both servers, and returns the acknowledged writes that the primary lacks.
    fn lost(mut self) -> Vec<u32> {
        for at in [0, 1, 0, 1, 0, 1] {
            self.servers[at].is_running = true;
            self.read_record(at);
        }
        let log = &self.servers[self.current().primary].log;
        assert!(!self.current().is_promoting, "{:?} {:?}", self.records, self.servers);
        self.acknowledged.iter().filter(|write| !log.contains(write)).copied().collect()
    }
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let event = prop_oneof![
        6 => (0..2_usize).prop_map(Event::Write),
        2 => Just(Event::Stream),
        1 => (0..2_usize).prop_map(Event::Kill),
        2 => (0..2_usize).prop_map(Event::Start),
        4 => (0..2_usize).prop_map(Event::ReadRecord),
        4 => (0..2_usize, any::<bool>()).prop_map(|(at, gets_response)| Event::Pair(at, gets_response)),
        3 => (any::<[bool; 2]>(), any::<bool>(), any::<bool>())
            .prop_map(|(unreachable, cut, failover_requested)| Event::Poll { unreachable, cut, failover_requested }),
    ];
    proptest::collection::vec(event, 0..120)
}

fn run(events: &[Event], is_broken: bool) -> Vec<u32> {
    let mut world = World::new(is_broken);
    events.iter().for_each(|event| world.apply(event));
    world.lost()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4_000))]
    #[test]
    fn no_acknowledged_write_is_lost(events in events()) {
        prop_assert_eq!(run(&events, false), Vec::<u32>::new());
    }
}

#[test]
fn a_standby_that_is_not_in_sync_is_detected() {
    let cut_off = Event::Poll { unreachable: [true, false], cut: true, failover_requested: false };
    let events = [
        Event::Start(1),
        Event::ReadRecord(1),
        Event::Pair(0, true),
        Event::Write(0),
        Event::Kill(0),
        cut_off,
        Event::ReadRecord(1),
    ];
    assert_eq!((run(&events, false), run(&events, true)), (vec![], vec![1]));
}
