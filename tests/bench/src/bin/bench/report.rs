//! Formats the results as Markdown and JSON.

use crate::load::WINDOW_S;
use crate::plan::GOAL_CONNECTIONS;
use crate::server::Product;
use crate::summary::Summary;
use crate::workload::Workload;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// By workload and number of connections.
pub type Results = BTreeMap<(Workload, usize), BTreeMap<Product, Summary>>;

/// Kinds of processes that use less CPU time per request are only counted in the total.
const CPU_SHOWN_US_MIN: f64 = 3.0;

/// Breakwater's workload, what it is compared with, and the lowest ratio of their rates that meets the goal.
const RATE_GOALS: [(Workload, Workload, Product, f64); 6] = [
    (Workload::Put, Workload::Put, Product::Dynalite, 2.0),
    (Workload::Put, Workload::Put, Product::Etcd, 3.0),
    (Workload::Update, Workload::Update, Product::Dynalite, 2.0),
    (Workload::Update, Workload::Update, Product::Etcd, 3.0),
    (Workload::GetStrong, Workload::GetStrong, Product::Dynalite, 5.0),
    (Workload::Put16Partitions, Workload::Put, Product::Breakwater, 0.9),
];
/// Their p99 should be no worse than dynalite's.
const TAIL_GOALS: [Workload; 2] = [Workload::Put, Workload::Update];

fn find(results: &Results, workload: Workload, connections: usize, product: Product) -> Option<&Summary> {
    results.get(&(workload, connections))?.get(&product)
}

fn cpu(summary: &Summary) -> String {
    let total: f64 = summary.cpu_us.values().sum();
    let shown = summary.cpu_us.iter().filter(|(_, us)| **us >= CPU_SHOWN_US_MIN);
    let parts: Vec<String> = shown.map(|(kind, us)| format!("{kind} {us:.0}")).collect();
    match summary.cpu_us.len() {
        0 => String::new(),
        1 => format!("{total:.0}"),
        _ => format!("{total:.0} ({})", parts.join(", ")),
    }
}

pub fn table(results: &Results) -> String {
    let mut out = String::from(
        "| workload | connections | server | requests/s | p50 ms | p99 ms | p99.9 ms | max ms | ours / theirs \
         | ratio to the plain table | CPU µs per request | load generator's |\n\
         | --- | --- | --- | --- | --- | --- | --- | --- | --- | --- | --- | --- |\n",
    );
    let ratio = |a: Option<&Summary>, b: Option<&Summary>| {
        a.zip(b).map_or(String::new(), |(a, b)| format!("{:.2}", a.per_second / b.per_second))
    };
    for (&(workload, connections), servers) in results {
        for (&product, summary) in servers {
            let ours = servers.get(&Product::Breakwater).filter(|_| product != Product::Breakwater);
            let baseline = workload.baseline().and_then(|baseline| find(results, baseline, connections, product));
            let errors = if summary.errors > 0 { format!(" ({} errors)", summary.errors) } else { String::new() };
            let [p50, p99, p999, max] =
                [summary.p50_us, summary.p99_us, summary.p999_us, summary.max_us].map(|us| us / 1_000.0);
            let _ = writeln!(
                out,
                "| {} | {connections} | {} | {:.0}{errors} | {p50:.2} | {p99:.2} | {p999:.1} | {max:.1} | {} | {} | {} | {:.0} |",
                workload.name(),
                product.name(),
                summary.per_second,
                ratio(ours, Some(summary)),
                ratio(Some(summary), baseline),
                cpu(summary),
                summary.generator_cpu_us,
            );
        }
    }
    out
}

/// Returns a line on the windows of each sustained run.
pub fn windows(results: &Results) -> Vec<String> {
    let sustained = results.iter().filter(|((workload, _), _)| *workload == Workload::PutSustained);
    let line = |(product, summary): (&Product, &Summary)| {
        let rates = &summary.windows_per_second;
        let (slowest, fastest) = (rates.iter().copied().reduce(f64::min)?, rates.iter().copied().reduce(f64::max)?);
        Some(format!(
            "Sustained PutItem on {}: of {} windows of {WINDOW_S} s, the slowest has {slowest:.0} requests/s and the \
             fastest {fastest:.0} (ratio {:.2})",
            product.name(),
            rates.len(),
            slowest / fastest
        ))
    };
    sustained.flat_map(|(_, servers)| servers).filter_map(line).collect()
}

/// Returns a table of the goals for which this run has both figures.
pub fn goals(results: &Results) -> String {
    let measured = |workload, product| find(results, workload, GOAL_CONNECTIONS, product);
    let verdict = |ours: &Summary, is_met: bool| match (is_met, ours.errors) {
        (true, 0) => "yes",
        (true, _) => "no: requests failed",
        (false, _) => "no",
    };
    let mut rows = String::new();
    for (workload, other, product, ratio_min) in RATE_GOALS {
        let Some((ours, theirs)) = measured(workload, Product::Breakwater).zip(measured(other, product)) else {
            continue;
        };
        let other = if product == Product::Breakwater { "one partition" } else { product.name() };
        let ratio = ours.per_second / theirs.per_second;
        let met = verdict(ours, ratio >= ratio_min);
        let _ = writeln!(rows, "| {}: {ratio_min} × {other} | {ratio:.2} × | {met} |", workload.name());
    }
    for workload in TAIL_GOALS {
        let both = measured(workload, Product::Breakwater).zip(measured(workload, Product::Dynalite));
        let Some((ours, theirs)) = both else { continue };
        let (ours_ms, theirs_ms) = (ours.p99_us / 1_000.0, theirs.p99_us / 1_000.0);
        let _ = writeln!(
            rows,
            "| {}: p99 no worse than dynalite's | {:.2} × ({ours_ms:.1} ms, {theirs_ms:.1} ms) | {} |",
            workload.name(),
            ours_ms / theirs_ms,
            verdict(ours, ours_ms <= theirs_ms)
        );
    }
    match rows.is_empty() {
        true => rows,
        false => format!("\n| goal, at {GOAL_CONNECTIONS} connections | result | met |\n| --- | --- | --- |\n{rows}"),
    }
}

pub fn json(results: &Results) -> Value {
    let row = |((workload, connections), servers): (&(Workload, usize), &BTreeMap<Product, Summary>)| {
        let servers: BTreeMap<_, _> = servers.iter().map(|(product, summary)| (product.name(), summary)).collect();
        json!({"work": workload.name(), "connections": connections, "servers": servers})
    };
    results.iter().map(row).collect()
}
