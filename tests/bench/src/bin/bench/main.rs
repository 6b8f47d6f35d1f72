//! `scripts/bench dynamodb`: the same load on Breakwater and its peers, in turns, in one run.
//!
//! The script starts the servers. This program creates the tables, generates the load, prints the results and writes
//! them as JSON and SVG. Start reading at `plan.rs`, which decides what runs where.

mod args;
mod etcd;
mod index_lag;
mod load;
mod plan;
mod report;
mod server;
mod summary;
mod svg;
mod tables;
mod workload;

use anyhow::{Context, Result, ensure};
use args::Args;
use clap::Parser;
use plan::Group;
use report::Results;
use server::{Product, Server};
use std::time::Duration;
use summary::Summary;
use workload::Workload;

/// Runs the group's workloads in turns, so that a change in the machine's speed affects all of them.
async fn measure(group: &Group, servers: &mut [Server], results: &mut Results) -> Result<()> {
    let mut series = Vec::new();
    for &workload in &group.workloads {
        for (index, server) in servers.iter_mut().enumerate() {
            if !group.includes(server.product, workload) {
                continue;
            }
            let context = format!("failed to prepare {} on {}", workload.name(), server.product.name());
            match server.prepare(workload).await.context(context) {
                Ok(()) => series.push((workload, index, Vec::new())),
                Err(e) if server.product == Product::Breakwater => return Err(e),
                // Peers and earlier builds lack some features.
                Err(e) => eprintln!("{e:#}; skipping it"),
            }
        }
    }
    for _ in 0..group.rounds {
        for (workload, index, rounds) in &mut series {
            rounds.push(load::run(&servers[*index], *workload, group.connections, group.duration).await?);
        }
    }
    for (workload, index, rounds) in series {
        let (server, summary) = (&servers[index], Summary::of(rounds));
        server.check_partitions(workload.table()).context("the partitions changed during the measurement")?;
        let (name, product) = (workload.name(), server.product);
        eprintln!("{name}, {} connections, {}: {:.0}/s", group.connections, product.name(), summary.per_second);
        results.entry((workload, group.connections)).or_default().insert(product, summary);
    }
    Ok(())
}

// One thread, because the servers need the cores and wake-ups between threads cost more than the requests.
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let args = Args::parse();
    ensure!(!args.connections.contains(&0), "--connections must be positive");
    let mut servers = args.servers()?;
    let (mut results, mut lags) = (Results::new(), Vec::new());
    for group in plan::groups(&args) {
        measure(&group, &mut servers, &mut results).await?;
        if group.is_main && group.workloads == [Workload::PutIndexed] {
            let rate_max = results[&(Workload::PutIndexed, group.connections)][&Product::Breakwater].per_second;
            let duration = Duration::from_secs(2 * args.seconds);
            lags.push(index_lag::measure(&servers[0], group.connections, rate_max / 2.0, duration).await?);
        }
    }
    println!("{}", report::table(&results));
    for line in report::windows(&results).into_iter().chain(lags) {
        println!("{line}");
    }
    print!("{}", report::goals(&results));
    if let Some(path) = &args.json {
        std::fs::write(path, serde_json::to_vec_pretty(&report::json(&results))?)?;
    }
    if let Some(path) = &args.svg {
        std::fs::write(path, svg::chart(&results))?;
    }
    Ok(())
}
