//! Two servers, a control node and the record between them, interrupted anywhere: no acknowledged write may be lost.

use super::*;
use proptest::prelude::*;

#[derive(Clone, Debug)]
enum Event {
    /// A client writes to a server, which takes it if it believes that it is the primary.
    Write(usize),
    /// The replica receives what its primary has.
    Stream,
    Kill(usize),
    Start(usize),
    /// A server hears of the record as it is, or of one that it had before.
    Hear(usize),
    /// The primary waits for the other from now on, and makes it the standby.
    Pair(usize, bool),
    /// A control node looks. What it sees of each may be silence though the server runs.
    Look {
        silent: [bool; 2],
        cut: bool,
        failover_requested: bool,
    },
}

#[derive(Clone, Debug, Default)]
struct Server {
    log: Vec<u32>,
    runs: bool,
    /// The generation of which it is the primary, or the replica.
    leads: Option<u64>,
    follows: Option<u64>,
    /// Whether a write has to be with the other before it is acknowledged.
    waits: bool,
    /// The newest record that it knows, by its number.
    known: usize,
}

struct World {
    records: Vec<Group<usize>>,
    servers: [Server; 2],
    acknowledged: Vec<u32>,
    next: u32,
    /// Says that a standby has everything though it doesn't: must be caught.
    is_broken: bool,
}

impl World {
    fn new(is_broken: bool) -> Self {
        let first = Server { runs: true, leads: Some(1), ..Server::default() };
        let records = vec![Group::new(0).finish_promotion()];
        World { records, servers: [first, Server::default()], acknowledged: Vec::new(), next: 0, is_broken }
    }

    fn now(&self) -> &Group<usize> {
        &self.records[self.records.len() - 1]
    }

    /// Whether the other takes part in writes of this generation.
    fn streams(&self, primary: usize) -> bool {
        let other = &self.servers[1 - primary];
        let leads = self.servers[primary].leads;
        self.servers[primary].runs && other.runs && other.follows == leads && leads.is_some()
    }

    fn write(&mut self, at: usize) {
        if !self.servers[at].runs || self.servers[at].leads.is_none() {
            return;
        }
        self.next += 1;
        let write = self.next;
        self.servers[at].log.push(write);
        if !self.servers[at].waits {
            self.acknowledged.push(write);
        } else if self.streams(at) {
            self.servers[1 - at].log = self.servers[at].log.clone();
            self.acknowledged.push(write);
        }
    }

    fn hear(&mut self, at: usize) {
        self.servers[at].known = self.records.len() - 1;
        let group = self.now().clone();
        let runs = self.servers[at].runs;
        match (group.primary == at, self.servers[at].leads) {
            (true, Some(generation)) if generation == group.generation => {
                self.servers[at].waits = group.standby.is_some();
            }
            (true, _) if runs && self.servers[at].follows == Some(group.generation - 1) => {
                let server = &mut self.servers[at];
                (server.leads, server.follows, server.waits) = (Some(group.generation), None, false);
                self.records.push(group.finish_promotion());
                self.servers[at].known += 1;
            }
            (false, leads) => {
                // One that led is cut off at once, and copies everything anew.
                let primary = &self.servers[group.primary];
                let can_copy = !group.is_promoting && primary.runs && primary.leads == Some(group.generation);
                let log = primary.log.clone();
                let server = &mut self.servers[at];
                if leads.is_some() {
                    (server.leads, server.follows, server.waits) = (None, None, false);
                }
                if can_copy && runs && server.follows != Some(group.generation) {
                    (server.log, server.follows) = (log, Some(group.generation));
                }
            }
            _ => {}
        }
    }

    fn pair(&mut self, at: usize, is_told: bool) {
        let group = self.now().clone();
        let knows = self.servers[at].known == self.records.len() - 1;
        if self.servers[at].leads != Some(group.generation) || !self.servers[at].runs || group.is_promoting {
            return;
        }
        if !self.streams(at) || group.standby.is_some() {
            return;
        }
        if !self.is_broken {
            self.servers[at].waits = true;
            self.servers[1 - at].log = self.servers[at].log.clone();
        }
        // The compare-and-set fails where it knew an older record; its answer may be lost too.
        if knows {
            self.records.push(group.with_standby(1 - at));
            self.servers[at].known += usize::from(is_told);
        }
    }

    fn look(&mut self, silent: [bool; 2], cut: bool, failover_requested: bool) {
        let group = self.now().clone();
        let seen = |at: usize| {
            let server = &self.servers[at];
            match (silent[at], server.runs, server.leads) {
                (true, ..) => ServerState::Unreachable,
                (_, false, _) => ServerState::Stopped,
                (_, _, Some(_)) => ServerState::Primary,
                _ => ServerState::Replica { reaches_primary: !cut && self.streams(group.primary) },
            }
        };
        let decision = decide(&group, seen(group.primary), seen(1 - group.primary), failover_requested);
        match decision {
            Decision::NoChange => {}
            Decision::DropStandby => self.records.push(group.without_standby()),
            Decision::Promote => self.records.extend(group.promote_standby()),
        }
    }

    fn happen(&mut self, event: &Event) {
        match *event {
            Event::Write(at) => self.write(at),
            Event::Stream => {
                for at in 0..2 {
                    if self.streams(at) {
                        self.servers[1 - at].log = self.servers[at].log.clone();
                    }
                }
            }
            Event::Kill(at) => self.servers[at].runs = false,
            Event::Start(at) => self.servers[at].runs = true,
            Event::Hear(at) => self.hear(at),
            Event::Pair(at, is_told) => self.pair(at, is_told),
            Event::Look { silent, cut, failover_requested } => self.look(silent, cut, failover_requested),
        }
    }

    /// Everything works again: what the primary has by then is what there is.
    fn lost(mut self) -> Vec<u32> {
        for at in [0, 1, 0, 1, 0, 1] {
            self.servers[at].runs = true;
            self.hear(at);
        }
        let log = &self.servers[self.now().primary].log;
        assert!(!self.now().is_promoting, "{:?} {:?}", self.records, self.servers);
        self.acknowledged.iter().filter(|write| !log.contains(write)).copied().collect()
    }
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let event = prop_oneof![
        6 => (0..2_usize).prop_map(Event::Write),
        2 => Just(Event::Stream),
        1 => (0..2_usize).prop_map(Event::Kill),
        2 => (0..2_usize).prop_map(Event::Start),
        4 => (0..2_usize).prop_map(Event::Hear),
        4 => (0..2_usize, any::<bool>()).prop_map(|(at, told)| Event::Pair(at, told)),
        3 => (any::<[bool; 2]>(), any::<bool>(), any::<bool>())
            .prop_map(|(silent, cut, failover_requested)| Event::Look { silent, cut, failover_requested }),
    ];
    proptest::collection::vec(event, 0..120)
}

fn run(events: &[Event], is_broken: bool) -> Vec<u32> {
    let mut world = World::new(is_broken);
    events.iter().for_each(|event| world.happen(event));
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
fn a_standby_in_name_only_is_caught() {
    let cut_off = Event::Look { silent: [true, false], cut: true, failover_requested: false };
    let events = [
        Event::Start(1),
        Event::Hear(1),
        Event::Pair(0, true),
        Event::Write(0),
        Event::Kill(0),
        cut_off,
        Event::Hear(1),
    ];
    assert_eq!((run(&events, false), run(&events, true)), (vec![], vec![1]));
}
