//! Reports to `breakwater doctor` whether this machine can run caches.

use crate::installed::{Package, packages};
use crate::settings::Settings;
use breakwater_cache_contract::servers::Engine;
use breakwater_node::Source;
use breakwater_requirements::{Feature, Problem, Report, is_older};
use std::path::Path;
use std::process::ExitCode;

/// The servers' configuration has `bind-source-addr` and `cluster-port`. Ubuntu 22.04 has version 6.0.
const REDIS_VERSION_MIN: &str = "7.0";

pub fn run_step() -> ExitCode {
    let settings = Settings::read(&mut Source::from_process());
    breakwater_requirements::print(&packages().map(|package| check(&package, &settings.programs)))
}

fn check(package: &Package, bin: &Path) -> Report {
    let is_redis = package.engine == Engine::Redis;
    let mut report = Report::new(if is_redis { Feature::Redis } else { Feature::Memcached });
    let program = package.program;
    if !bin.join(program).exists() {
        // Debian's packages have the names of their programs.
        report.problems.push(Problem::missing(format!("{program} is missing in {}", bin.display()), program));
        return report;
    }
    match package.probe(bin) {
        Ok((_, version)) if is_redis && is_older(&version, REDIS_VERSION_MIN) => {
            report.problems.push(Problem::new(format!(
                "Redis {version} is too old: install {REDIS_VERSION_MIN} or later, as from https://packages.redis.io, or \
                 select its folder with `up --set cache-node:programs=FOLDER`"
            )));
        }
        Ok((_, version)) => report.notes.push(format!("{program} {version} in {}", bin.display())),
        Err(error) => report.problems.push(Problem::new(format!("{program} can't be run: {error}"))),
    }
    report
}
