//! Repeats a backup while the region runs, in the launcher's background process.

use super::Job;
use super::create::PruneFailed;
use crate::Region;
use crate::faults::{controller_process, now_unix_ms};
use crate::region::write_private;
use anyhow::{Context, Result};
use breakwater_types::rfc3339;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fs;
use std::time::Duration;

/// It has the access key of a bucket.
const SCHEDULE: &str = "schedule.json";
const HISTORY: &str = "history.json";
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const RETRY_DELAY_S: i64 = 300;

#[derive(Serialize, Deserialize)]
struct Schedule {
    job: Job,
    interval_s: i64,
}

#[derive(Default, Serialize, Deserialize)]
struct History {
    /// When the last successful backup began.
    success_unix_s: i64,
    /// The time and the error, if the last attempt failed.
    failure: Option<(i64, String)>,
}

impl History {
    fn due_unix_s(&self, interval_s: i64) -> i64 {
        // Retrying a backup that is stored would expire the older ones early.
        let failure = self.failure.as_ref().filter(|(at, _)| *at != self.success_unix_s);
        failure.map_or(self.success_unix_s + interval_s, |(at, _)| at + interval_s.min(RETRY_DELAY_S))
    }
}

fn now_unix_s() -> i64 {
    now_unix_ms() / 1_000
}

fn load<T: DeserializeOwned>(region: &Region, name: &str) -> Result<Option<T>> {
    let path = super::folder(region).join(name);
    // The parser's message may quote the file.
    let read = || serde_json::from_slice(&fs::read(&path).ok()?).ok();
    path.exists().then(|| read().with_context(|| format!("failed to read {}", path.display()))).transpose()
}

fn current(region: &Region) -> Result<Option<(Schedule, History)>> {
    let history = || load(region, HISTORY).ok().flatten().unwrap_or_default();
    Ok(load(region, SCHEDULE)?.map(|schedule| (schedule, history())))
}

fn save(region: &Region, name: &str, value: &impl Serialize) -> Result<()> {
    write_private(&super::folder(region).join(name), &serde_json::to_vec(value)?)
}

/// Parses an interval such as `6h` into seconds.
pub fn parse_interval(text: &str) -> Result<i64> {
    let units = [('s', 1), ('m', 60), ('h', 3_600), ('d', 86_400)];
    let seconds = units
        .iter()
        .find_map(|(unit, factor)| Some(i64::from(text.strip_suffix(*unit)?.parse::<u16>().ok()?) * factor));
    seconds.filter(|seconds| *seconds > 0).context("expected an interval such as 30m, 6h or 1d")
}

/// The job has just succeeded.
pub fn set(region: &Region, job: Job, interval_s: i64) -> Result<()> {
    save(region, HISTORY, &History { success_unix_s: now_unix_s(), failure: None })?;
    save(region, SCHEDULE, &Schedule { job, interval_s })?;
    if controller_process::is_running(region) { Ok(()) } else { controller_process::start(region) }
}

pub fn clear(region: &Region) -> Result<()> {
    let path = super::folder(region).join(SCHEDULE);
    if path.exists() { Ok(fs::remove_file(path)?) } else { Ok(()) }
}

pub fn describe(region: &Region) -> Result<String> {
    let Some((Schedule { job, interval_s }, history)) = current(region)? else {
        return Ok("No backups are scheduled.".to_owned());
    };
    let [last, next] = [history.success_unix_s, history.due_unix_s(interval_s)].map(rfc3339);
    let keep = job.keep.map_or("all".to_owned(), |keep| keep.to_string());
    let problem = problem(region).map_or(String::new(), |problem| format!("\nProblem: {problem}"));
    Ok(format!(
        "Every {interval_s} s to {}, keeping {keep}. The last was at {last}, and the next is at {next}.{problem}",
        job.location
    ))
}

/// For `status`.
pub fn problem(region: &Region) -> Option<String> {
    match current(region).transpose()? {
        Err(error) => Some(error.to_string()),
        Ok(_) if !controller_process::is_running(region) => {
            Some(format!("scheduled backups aren't running: {} starts them", region.hints.command("up")))
        }
        Ok((_, history)) => {
            history.failure.map(|(at, error)| format!("the scheduled backup failed at {}: {error}", rfc3339(at)))
        }
    }
}

pub fn run(region: &Region) -> ! {
    loop {
        std::thread::sleep(POLL_INTERVAL);
        let Ok(Some((schedule, mut history))) = current(region) else { continue };
        let began_unix_s = now_unix_s();
        // The range's start covers a clock that was moved back.
        if (history.success_unix_s..history.due_unix_s(schedule.interval_s)).contains(&began_unix_s) {
            continue;
        }
        match region.reopen().and_then(|region| schedule.job.run(&region, &|_| {})) {
            Ok(_) => history = History { success_unix_s: began_unix_s, failure: None },
            Err(error) if error.is::<PruneFailed>() => {
                history = History { success_unix_s: began_unix_s, failure: Some((began_unix_s, format!("{error:#}"))) };
            }
            Err(error) => history.failure = Some((now_unix_s(), format!("{error:#}"))),
        }
        if save(region, HISTORY, &history).is_err() {
            // Backups in quick succession would push the older ones out of the target.
            std::thread::sleep(Duration::from_secs(schedule.interval_s.unsigned_abs()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_backup_that_wasnt_stored_is_retried_early() {
        let due = |failed_at: Option<i64>| {
            History { success_unix_s: 10, failure: failed_at.map(|at| (at, String::new())) }.due_unix_s(3_600)
        };
        assert_eq!([None, Some(10), Some(3_610)].map(due), [3_610, 3_610, 3_910]);
    }
}
