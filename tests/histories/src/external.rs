//! A seed whose table and faults belong to the calling program, such as `tests/histories/splits.py`.

use crate::Limits;
use crate::report::{Seed, Verdict};
use crate::seed::judge;
use crate::setting::Setting;
use anyhow::Result;
use breakwater_testkit::history::{Outcome, counts};
use breakwater_testkit::register::{read_all, run};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

/// Prints a line when faults may begin, and runs clients until standard input is closed. The region must have recovered
/// by then.
pub async fn run_seed(setting: &Setting, table: &str, seed: u64, limits: &Limits) -> Result<Seed> {
    let workload = setting.workload(table, seed, limits.clients, limits.keys, limits.pause_ms);
    let stop = Arc::new(AtomicBool::new(false));
    let began = Instant::now();
    let clients = tokio::spawn(run(workload.clone(), stop.clone()));
    println!("clients are running");
    tokio::task::block_in_place(|| io::copy(&mut io::stdin(), &mut io::sink()))?;
    stop.store(true, Ordering::Relaxed);
    let mut operations = clients.await?;
    let seconds = began.elapsed().as_secs_f64();
    let (total, counts) = (operations.len(), counts(&operations));
    let conditions_failed = operations.iter().filter(|o| o.outcome == Outcome::ConditionFailed).count();
    let unknown_share = counts.unknown_share();
    let read = read_all(&workload, &mut operations).await;
    let verdict = match (judge(seed, &operations, &limits.keep), read) {
        (Verdict::Clean, Err(error)) => Verdict::Failed(error),
        (Verdict::Clean, _) if counts.ok < limits.operations_min => {
            Verdict::Failed(format!("{} operations succeeded, {} are required", counts.ok, limits.operations_min))
        }
        (Verdict::Clean, _) if unknown_share > limits.unknown_max => {
            Verdict::Failed(format!("{unknown_share:.1} % of the outcomes are unknown"))
        }
        (verdict, _) => verdict,
    };
    let faults = Vec::new();
    Ok(Seed { seed, mode: "external", seconds, operations: total, conditions_failed, counts, kept: 0, faults, verdict })
}
