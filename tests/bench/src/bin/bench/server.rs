//! A server under load: its preparation and its CPU time.

use crate::etcd;
use crate::tables::{COLLECTION_ITEMS, Items, Launcher, POLL_INTERVAL, READY_TIMEOUT, Table, call};
use crate::workload::Workload;
use anyhow::{Context, Result, ensure};
use breakwater_benchmarks::cpu_us;
use breakwater_testkit::client::{AccessKey, Client};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const LOADERS: usize = 8;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Product {
    Breakwater,
    /// An earlier build of Breakwater.
    Previous,
    Dynalite,
    Etcd,
    MiniStack,
}

impl Product {
    pub fn name(self) -> &'static str {
        match self {
            Product::Breakwater => "breakwater",
            Product::Previous => "previous",
            Product::Dynalite => "dynalite",
            Product::Etcd => "etcd",
            Product::MiniStack => "ministack",
        }
    }
}

pub struct Server {
    pub product: Product,
    pub address: SocketAddr,
    key: AccessKey,
    /// The kind and the pid of each process.
    processes: Vec<(String, u32)>,
    launcher: Option<Launcher>,
    loaded: BTreeSet<(Table, Items)>,
}

impl Server {
    pub fn new(
        product: Product,
        address: SocketAddr,
        key: AccessKey,
        processes: Vec<(String, u32)>,
        launcher: Option<Launcher>,
    ) -> Server {
        Server { product, address, key, processes, launcher, loaded: BTreeSet::new() }
    }

    pub fn client(&self) -> Client {
        Client::new(self.address, self.key.clone(), REQUEST_TIMEOUT)
    }

    /// Returns the CPU microseconds of the processes so far, by kind.
    pub fn cpu_us(&self) -> BTreeMap<String, f64> {
        let mut by_kind = BTreeMap::new();
        for (kind, pid) in &self.processes {
            *by_kind.entry(kind.clone()).or_insert(0.0) += cpu_us(*pid).unwrap_or(0.0);
        }
        by_kind
    }

    /// Creates and loads what the workload needs, and no more. Fails if the server can't run it.
    pub async fn prepare(&mut self, workload: Workload) -> Result<()> {
        let table = workload.table();
        let items = if workload.operation() == "Query" { Items::Collections } else { Items::Keys };
        if !self.loaded.contains(&(table, items)) {
            let started = Instant::now();
            if self.product == Product::Etcd {
                etcd::load(self.address).await?;
            } else {
                table.create(&mut self.client()).await?;
                if let Table::Split(_) = table {
                    self.launcher.as_ref().context("splitting a table needs --launcher")?.split(table)?;
                }
                self.check_partitions(table)?;
                table.load(items, (0..LOADERS).map(|_| self.client()).collect()).await?;
            }
            self.loaded.insert((table, items));
            eprintln!("loaded {} on {} in {:.1} s", table.name(), self.product.name(), started.elapsed().as_secs_f64());
        }
        if self.product == Product::Etcd { Ok(()) } else { self.probe(workload).await }
    }

    /// Checks that a request succeeds and that a read finds its items, because empty responses would be too fast.
    async fn probe(&self, workload: Workload) -> Result<()> {
        let (mut client, mut template) = (self.client(), workload.template());
        let deadline = Instant::now() + READY_TIMEOUT;
        loop {
            let response = call(&mut client, workload.operation(), template.body(workload.table().keys() - 1)).await?;
            let is_complete = match workload.operation() {
                "GetItem" => response["Item"].is_object(),
                "Query" => response["Count"] == COLLECTION_ITEMS,
                _ => true,
            };
            if is_complete {
                return Ok(());
            }
            // An index lags behind its table.
            ensure!(Instant::now() < deadline, "the items that were loaded are missing");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Fails unless the table has the intended number of partitions. Without a launcher nothing is checked.
    pub fn check_partitions(&self, table: Table) -> Result<()> {
        let Some(launcher) = &self.launcher else { return Ok(()) };
        match launcher.count_partitions(table) {
            Ok(count) => ensure!(count == table.partitions(), "{} has {count} partitions", table.name()),
            // Releases without `status --table` don't split, and their tables start with one partition.
            Err(_) if self.product == Product::Previous && table.partitions() == 1 => {}
            Err(e) => return Err(e),
        }
        Ok(())
    }
}
