//! Distinguishes a node's crash from a kill.
//!
//! A control node blames the records in its file of markers when it starts, but can't know how its predecessor exited.
//! So the agent lets it find that file only after a crash that the agent has observed. A kill of the whole host or
//! container leaves no such evidence.

use breakwater_faults_contract::hosts::CRASH_MARKERS;
use rustix::process::Signal;
use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;

/// The signals with which a process dies of its own code.
const CRASH_SIGNALS: [Signal; 6] = [Signal::ABORT, Signal::SEGV, Signal::BUS, Signal::ILL, Signal::FPE, Signal::TRAP];

/// The files that may count this cgroup's OOM kills, with the most exact one first.
fn oom_counters() -> Vec<String> {
    let mut files = Vec::new();
    for line in fs::read_to_string("/proc/self/cgroup").unwrap_or_default().lines() {
        if let Some(path) = line.strip_prefix("0::") {
            files.push(format!("/sys/fs/cgroup{path}/memory.events.local"));
        } else if let Some((_, path)) = line.split_once(":memory:") {
            // A container has its own cgroup at the top of the mount.
            files.extend([path, ""].map(|path| format!("/sys/fs/cgroup/memory{path}/memory.oom_control")));
        }
    }
    files.push("/proc/vmstat".to_owned());
    files
}

/// How many processes the kernel has killed for lack of memory.
pub fn oom_kills() -> u64 {
    let count = |file: &String| {
        let text = fs::read_to_string(file).ok()?;
        text.lines().find_map(|line| line.strip_prefix("oom_kill ")?.parse::<u64>().ok())
    };
    oom_counters().iter().find_map(count).unwrap_or(0)
}

pub struct CrashMarkers {
    current: PathBuf,
    /// The file's name between a crash and the next start, which may be another agent's.
    crashed: PathBuf,
}

impl CrashMarkers {
    pub fn new(run_dir: &Path) -> CrashMarkers {
        let current = run_dir.join(CRASH_MARKERS);
        CrashMarkers { crashed: current.with_extension("crashed"), current }
    }

    /// `has_oom_kill` is whether [`oom_kills`] has grown since the node's start.
    pub fn record_exit(&self, status: ExitStatus, has_oom_kill: bool) {
        let died_of = |signal: Signal| status.signal() == Some(signal.as_raw());
        if CRASH_SIGNALS.into_iter().any(died_of) || (has_oom_kill && died_of(Signal::KILL)) {
            // Only control nodes have the file.
            let _ = fs::rename(&self.current, &self.crashed);
        }
    }

    /// Leaves the markers of a crash for the node that starts next, and removes any others.
    pub fn prepare_start(&self) {
        let _ = fs::rename(&self.crashed, &self.current).or_else(|_| fs::remove_file(&self.current));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_finds_its_markers_after_a_crash_but_not_after_a_kill() {
        let run_dir = std::env::temp_dir().join(format!("breakwater-crashes-{}", std::process::id()));
        fs::create_dir_all(&run_dir).unwrap();
        let is_blamed = |exit: Option<(Signal, bool)>| {
            fs::write(run_dir.join(CRASH_MARKERS), "record").unwrap();
            if let Some((signal, has_oom_kill)) = exit {
                CrashMarkers::new(&run_dir).record_exit(ExitStatus::from_raw(signal.as_raw()), has_oom_kill);
            }
            CrashMarkers::new(&run_dir).prepare_start();
            run_dir.join(CRASH_MARKERS).exists()
        };
        assert!(is_blamed(Some((Signal::ABORT, false))));
        assert!(!is_blamed(None), "the agent was killed together with its node");
        assert!(!is_blamed(Some((Signal::KILL, false))));
        assert!(is_blamed(Some((Signal::KILL, true))));
        assert!(!is_blamed(Some((Signal::TERM, true))));
        fs::remove_dir_all(&run_dir).unwrap();
    }
}
