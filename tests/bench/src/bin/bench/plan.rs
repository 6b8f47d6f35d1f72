//! Decides which workloads run, in which order, and on which servers. A default run should end within eight minutes.

use crate::args::Args;
use crate::server::Product;
use crate::workload::Workload;
use std::time::Duration;

/// The number of connections for which the goals are stated.
pub const GOAL_CONNECTIONS: usize = 32;

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Selection {
    /// PutItem.
    Put,
    /// PutItem with 1, 4 and 16 partitions, and with 16 groups.
    Partitions,
    /// UpdateItem.
    Update,
    /// Strongly consistent GetItem.
    Get,
    /// Eventually consistent GetItem.
    Eventual,
    /// Query.
    Query,
    /// PutItem and Query with a global index, and the index's lag.
    Index,
    /// TransactWriteItems.
    Transact,
    /// PutItem without a pause.
    Sustained,
    /// GetItem and PutItem on a table ten times the size of the cache.
    Large,
}

/// Workloads that run in turns.
pub struct Group {
    pub workloads: Vec<Workload>,
    pub connections: usize,
    /// Whether all peers take part at this number of connections.
    pub is_main: bool,
    pub rounds: u32,
    pub duration: Duration,
}

impl Group {
    pub fn includes(&self, product: Product, workload: Workload) -> bool {
        use Workload::{GetStrong, Put, PutIndexed, Query, QueryIndex, Update};
        match (product, workload) {
            (Product::Breakwater | Product::Previous, _) => true,
            (Product::Dynalite | Product::Etcd, Put | GetStrong) => true,
            _ if !self.is_main => false,
            (Product::Dynalite, Update | Workload::GetEventual | Query | PutIndexed | QueryIndex) => true,
            (Product::Etcd, Update) => true,
            (Product::MiniStack, Put | Update | GetStrong | Query) => true,
            _ => false,
        }
    }
}

pub fn groups(args: &Args) -> Vec<Group> {
    let puts: &[Workload] = match args.selects(Selection::Partitions) {
        true => &[Workload::Put, Workload::Put4Partitions, Workload::Put16Partitions, Workload::Put16Groups],
        false if args.selects(Selection::Put) => &[Workload::Put],
        false => &[],
    };
    let others = [
        (Selection::Update, Workload::Update),
        (Selection::Get, Workload::GetStrong),
        (Selection::Eventual, Workload::GetEventual),
        (Selection::Query, Workload::Query),
        (Selection::Index, Workload::PutIndexed),
        (Selection::Index, Workload::QueryIndex),
        (Selection::Transact, Workload::Transact),
    ];
    let listed_goal = args.connections.iter().find(|count| **count == GOAL_CONNECTIONS);
    let main = listed_goal.or(args.connections.last()).copied().unwrap_or(GOAL_CONNECTIONS);
    let group = |workloads: &[Workload], connections: usize| Group {
        workloads: workloads.to_vec(),
        connections,
        is_main: connections == main,
        rounds: args.rounds,
        duration: Duration::from_secs(args.seconds),
    };
    let mut groups = Vec::new();
    for &connections in &args.connections {
        if !puts.is_empty() {
            groups.push(group(puts, connections));
        }
        let selected = others.iter().filter(|(selection, _)| args.selects(*selection));
        groups.extend(selected.map(|(_, workload)| group(&[*workload], connections)));
    }
    if args.selects(Selection::Sustained) {
        let duration = Duration::from_secs(args.sustained_seconds);
        groups.push(Group { rounds: 1, duration, ..group(&[Workload::PutSustained], main) });
    }
    // The large table comes last, because it makes compaction more expensive for the other tables on its nodes.
    if args.selects(Selection::Large) {
        groups.push(group(&[Workload::GetSmall, Workload::GetLarge], main));
        groups.push(group(&[Workload::PutSmall, Workload::PutLarge], main));
    }
    groups
}
