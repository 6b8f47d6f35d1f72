//! Runs one round: each connection sends its next request as soon as it has the response to the last.

use crate::etcd;
use crate::server::{Product, Server};
use crate::workload::{Template, Workload};
use anyhow::{Result, ensure};
use breakwater_benchmarks::cpu_us;
use breakwater_testkit::client::Client;
use futures::future::try_join_all;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

pub const WINDOW_S: u64 = 10;
/// A prime, so that connections start at different keys.
pub const CONNECTION_STRIDE: u64 = 7_919;
/// Keeps a connection to a failed server from spinning.
const ERROR_DELAY: Duration = Duration::from_millis(10);

#[derive(Default)]
pub struct Round {
    /// Of successful requests.
    pub latencies_us: Vec<u32>,
    pub errors: u64,
    pub elapsed: Duration,
    /// The successful requests in each complete window of [`WINDOW_S`].
    pub windows: Vec<u64>,
    /// By kind of process.
    pub server_cpu_us: BTreeMap<String, f64>,
    pub generator_cpu_us: f64,
}

enum Connection {
    DynamoDb(Box<Client>, &'static str, Template),
    EtcdPut(etcd::Client),
    EtcdGet(etcd::Client),
}

impl Connection {
    /// Also sends one request, so that the round doesn't measure the setup of connections.
    async fn open(server: &Server, workload: Workload, n: u64) -> Result<Connection> {
        let mut connection = match (server.product, workload.operation()) {
            (Product::Etcd, "GetItem") => Connection::EtcdGet(etcd::Client::connect(server.address).await?),
            (Product::Etcd, _) => Connection::EtcdPut(etcd::Client::connect(server.address).await?),
            (_, operation) => Connection::DynamoDb(Box::new(server.client()), operation, workload.template()),
        };
        // If the failure persists, the round counts it.
        let _ = connection.request(n).await;
        Ok(connection)
    }

    async fn request(&mut self, n: u64) -> Result<()> {
        match self {
            Connection::DynamoDb(client, operation, template) => {
                let (status, body) = client.call_borrowed(operation, template.body(n)).await?;
                ensure!(status == 200, "status {status}: {}", String::from_utf8_lossy(body));
                Ok(())
            }
            Connection::EtcdPut(client) => client.put(n).await,
            Connection::EtcdGet(client) => client.get(n).await,
        }
    }

    /// Returns this connection's share of the round, and its first error.
    async fn drive(mut self, mut n: u64, started: Instant, duration: Duration) -> (Round, Option<anyhow::Error>) {
        let (mut round, mut first_error) = (Round::with_windows(duration), None);
        let mut sent = Instant::now();
        while sent - started < duration {
            n += 1;
            if let Err(e) = self.request(n).await {
                round.errors += 1;
                first_error.get_or_insert(e);
                tokio::time::sleep(ERROR_DELAY).await;
                sent = Instant::now();
                continue;
            }
            let received = Instant::now();
            round.latencies_us.push((received - sent).as_micros() as u32);
            if let Some(count) = round.windows.get_mut(((received - started).as_secs() / WINDOW_S) as usize) {
                *count += 1;
            }
            sent = received;
        }
        (round, first_error)
    }
}

impl Round {
    fn with_windows(duration: Duration) -> Round {
        Round { windows: vec![0; (duration.as_secs() / WINDOW_S) as usize], ..Round::default() }
    }

    pub fn per_second(&self) -> f64 {
        self.latencies_us.len() as f64 / self.elapsed.as_secs_f64()
    }
}

pub async fn run(server: &Server, workload: Workload, connections: usize, duration: Duration) -> Result<Round> {
    // Each round starts elsewhere, so that it doesn't only repeat the writes of the last one.
    let offset = u64::from(rand::random::<u32>());
    let starts: Vec<u64> = (0..connections as u64).map(|index| offset + index * CONNECTION_STRIDE).collect();
    let opened = try_join_all(starts.iter().map(|n| Connection::open(server, workload, *n))).await?;
    let generator_cpu_us = || cpu_us(std::process::id()).unwrap_or(0.0);
    let (server_before, generator_before, started) = (server.cpu_us(), generator_cpu_us(), Instant::now());
    let tasks =
        opened.into_iter().zip(starts).map(|(connection, n)| tokio::spawn(connection.drive(n, started, duration)));
    let shares = try_join_all(tasks).await?;
    let mut round = Round {
        elapsed: started.elapsed(),
        server_cpu_us: server.cpu_us(),
        generator_cpu_us: generator_cpu_us() - generator_before,
        ..Round::with_windows(duration)
    };
    for (kind, used_us) in &mut round.server_cpu_us {
        *used_us -= server_before[kind];
    }
    let mut example = None;
    for (share, error) in shares {
        round.latencies_us.extend(share.latencies_us);
        round.errors += share.errors;
        round.windows.iter_mut().zip(share.windows).for_each(|(total, count)| *total += count);
        example = example.or(error);
    }
    if let Some(e) = example {
        eprintln!(
            "{} requests of {} failed on {}, such as: {e:#}",
            round.errors,
            workload.name(),
            server.product.name()
        );
    }
    Ok(round)
}
