//! What the machine needs for instances, load balancers and functions. The node waits for it, and `breakwater doctor` reports it.

use crate::sandbox::{Sandbox, check_program, ids};
use crate::settings::Settings;
use crate::{balancers, functions, images, instances, network, volumes};
use anyhow::{Context, Result, ensure};
use breakwater_node::Source;
use breakwater_requirements::{Feature, Problem, Report, has_trials};
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

const TRIAL_TIMEOUT: Duration = Duration::from_secs(120);
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(20);

/// Fails with the first thing that the machine lacks.
pub fn check(settings: &Settings, sandbox: &Sandbox) -> Result<()> {
    programs_and_devices(settings, sandbox.is_privileged()).into_iter().collect::<Result<()>>()?;
    instances::check(settings, sandbox)
}

fn programs_and_devices(settings: &Settings, is_privileged: bool) -> Vec<Result<()>> {
    [network::check(), volumes::check(is_privileged), images::check(settings)].into_iter().flatten().collect()
}

/// Tries a sandbox in `run_dir`, which must be a temporary folder, and kills it afterwards.
pub fn run_step() -> ExitCode {
    let settings = Settings::read(&mut Source::from_process());
    let (run_dir, is_root) = (&settings.common.run_dir, rustix::process::geteuid().is_root());
    if std::fs::read_dir(run_dir).map_or(true, |mut files| files.next().is_some()) {
        // The sandbox that is there may be that of a running node.
        eprintln!("this step needs an empty folder as --run-dir");
        return ExitCode::FAILURE;
    }
    let mut results = if is_root { Vec::new() } else { ids::check() };
    let mut notes = Vec::new();
    match Sandbox::enter(run_dir) {
        Ok(sandbox) => {
            results.extend(programs_and_devices(&settings, sandbox.is_privileged()));
            results.push(instances::check_namespaces());
            results.push(instances::check_cgroup(run_dir, sandbox.is_privileged()));
            let is_worth_trying = has_trials() && results.iter().all(Result::is_ok);
            if is_worth_trying {
                results.push(try_instance(&sandbox, run_dir).map(|note| notes.extend(note)));
            }
            results.push(sandbox.kill());
            results.push(remove_cgroups(run_dir));
        }
        Err(error) => {
            results.push(Err(error));
            results.extend(programs_and_devices(&settings, is_root));
            // As root, this check could mount a file system outside a sandbox.
            results.extend((!is_root).then(|| instances::check_cgroup(run_dir, false)));
        }
    }
    // It takes too long for each start of a node.
    if has_trials() && images::note(&settings).is_some() {
        results.push(check_program("mmdebstrap", &["--version"], "mmdebstrap").map(drop));
    }
    notes.extend(images::note(&settings));
    let mut instances = Report { notes, ..Report::new(Feature::Instances) };
    for problem in results.into_iter().filter_map(Result::err).map(to_problem) {
        if !instances.problems.contains(&problem) {
            instances.problems.push(problem);
        }
    }
    let mut balancers = Report::new(Feature::LoadBalancers);
    match balancers::check_program() {
        Ok(note) => balancers.notes.push(note),
        Err(error) => balancers.problems.push(to_problem(error)),
    }
    breakwater_requirements::print(&[instances, balancers, functions::runtimes_report(&settings)])
}

fn try_instance(sandbox: &Sandbox, run_dir: &Path) -> Result<Option<String>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let trial = async { tokio::time::timeout(TRIAL_TIMEOUT, instances::trial::run(sandbox, run_dir)).await };
    runtime.block_on(trial).context("a trial of an instance timed out")?
}

/// They stay busy for a moment after the sandbox is killed.
fn remove_cgroups(run_dir: &Path) -> Result<()> {
    let deadline = Instant::now() + REMOVAL_TIMEOUT;
    while let Err(error) = instances::remove_cgroups(run_dir) {
        ensure!(Instant::now() < deadline, "failed to remove a cgroup: {error}");
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(())
}

fn to_problem(error: anyhow::Error) -> Problem {
    error.downcast().unwrap_or_else(|error| Problem::new(format!("{error:#}")))
}
