//! Changes packages with apt and dpkg. Once started, they run to their end, whatever happens to the step or the agent.

use super::{apt, dpkg};
use breakwater_commands_contract::patches::ScannedPackage;
use rustix::process::{Flock, FlockType, fcntl_getlk};
use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::Path;
use std::time::Duration;
use tokio::time::Instant;

/// Lines of `NAME VERSION` that patch steps have set out to install. A reboot empties `/run`.
const PENDING_FILE: &str = "/run/breakwater-patches";
const OUTPUT_FILE: &str = "/run/breakwater-patches.log";
/// apt's errors are at the end of its output.
const OUTPUT_BYTES_MAX: u64 = 4_000;
const LOCK_TIMEOUT: Duration = Duration::from_secs(1_800);
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(250);

const INSTALL_ARGUMENTS: &[&str] = &[
    "install",
    "--quiet",
    "--yes",
    "--only-upgrade",
    "--fix-broken",
    "--no-remove",
    "--no-install-recommends",
    "--option=DPkg::Lock::Timeout=1800",
    "--option=Dpkg::Use-Pty=0",
    "--option=Dpkg::Options::=--force-confdef",
    "--option=Dpkg::Options::=--force-confold",
];

/// Waits until no other program changes packages.
pub async fn wait_for_lock() -> Result<(), String> {
    let is_held = |name: &str| {
        let file = File::open(Path::new(dpkg::DIRECTORY).join(name));
        file.is_ok_and(|file| matches!(fcntl_getlk(&file, &Flock::from(FlockType::WriteLock)), Ok(Some(_))))
    };
    let deadline = Instant::now() + LOCK_TIMEOUT;
    while is_held("lock-frontend") || is_held("lock") {
        if Instant::now() > deadline {
            return Err(format!("another program has held dpkg's lock for {} minutes", LOCK_TIMEOUT.as_secs() / 60));
        }
        tokio::time::sleep(LOCK_POLL_INTERVAL).await;
    }
    Ok(())
}

/// Finishes what an interrupted dpkg left undone. apt refuses to run before that.
pub async fn recover() -> Result<String, String> {
    run_detached("dpkg", &["--force-confdef", "--force-confold", "--configure", "--pending"], &[]).await
}

/// Installs updates and their dependencies, unless that needs a blocked package. Returns apt's output.
pub async fn upgrade(packages: &[ScannedPackage], blocked: &[String]) -> Result<String, String> {
    let versions = packages.iter().filter_map(|package| {
        Some(format!("{}:{}={}", package.name, package.architecture, package.update.as_ref()?.version))
    });
    let versions: Vec<String> = versions.collect();
    let simulation =
        apt::query(apt::command("apt-get").args(INSTALL_ARGUMENTS).arg("--simulate").args(&versions)).await?;
    let planned: Vec<_> = simulation.lines().filter_map(planned_installation).collect();
    if let Some((name, _)) = planned.iter().find(|(name, _)| blocked.iter().any(|blocked| blocked == name)) {
        return Err(format!("it depends on {name}, which the patch baseline blocks"));
    }
    let lines: String = planned.iter().map(|(name, version)| format!("{name} {version}\n")).collect();
    let appended = File::options().create(true).append(true).open(PENDING_FILE);
    appended
        .and_then(|mut file| file.write_all(lines.as_bytes()))
        .map_err(|error| format!("failed to write {PENDING_FILE}: {error}"))?;
    run_detached("apt-get", INSTALL_ARGUMENTS, &versions).await
}

/// Returns the name and the new version in a line such as `Inst libc6:i386 [2.36-8] (2.36-9 Debian:12/stable [i386])`.
fn planned_installation(line: &str) -> Option<(&str, &str)> {
    let (package, origin) = line.strip_prefix("Inst ")?.split_once(" (")?;
    Some((package.split([' ', ':']).next()?, origin.split(' ').next()?))
}

/// The names and versions that are pending a reboot if they are installed.
pub fn pending_reboot() -> HashSet<(String, String)> {
    let text = fs::read_to_string(PENDING_FILE).unwrap_or_default();
    text.lines().filter_map(|line| line.split_once(' ')).map(|(name, version)| (name.into(), version.into())).collect()
}

/// A container keeps its `/run` when it restarts.
pub fn clear_pending_reboot() -> Result<(), String> {
    match fs::remove_file(PENDING_FILE) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(format!("failed to remove {PENDING_FILE}: {error}"))
        }
        _ => Ok(()),
    }
}

/// Runs a program outside the agent's cgroup and process group. It writes to a file, as a pipe would break when the
/// agent exits.
async fn run_detached(program: &str, options: &[&str], operands: &[String]) -> Result<String, String> {
    let has_systemd = Path::new("/run/systemd/system").exists();
    let mut command = apt::command(if has_systemd { "systemd-run" } else { program });
    if has_systemd {
        command.args(["--scope", "--quiet", "--collect", "--description=Patch installation", program]);
    }
    let run = async {
        let mut output = File::options().create(true).read(true).append(true).open(OUTPUT_FILE)?;
        fs::remove_file(OUTPUT_FILE)?;
        command.args(options).args(operands).process_group(0).stdout(output.try_clone()?).stderr(output.try_clone()?);
        let status = command.status().await?;
        output.seek(SeekFrom::Start(output.metadata()?.len().saturating_sub(OUTPUT_BYTES_MAX)))?;
        let mut tail = Vec::new();
        output.take(OUTPUT_BYTES_MAX).read_to_end(&mut tail)?;
        io::Result::Ok((status, String::from_utf8_lossy(&tail).into_owned()))
    };
    match run.await {
        Ok((status, output)) if status.success() => Ok(output),
        Ok((status, output)) => Err(format!("{program} failed ({status}):\n{}", output.trim_end())),
        Err(error) => Err(format!("failed to run {program}: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_simulation_names_upgrades_and_new_dependencies() {
        let simulation = "Reading package lists...\nInst libc6:i386 [2.36-8] (2.36-9 Debian:12/stable [i386]) []\n\
            Inst helper (1:1.0 localhost [all])\nConf helper (1:1.0 localhost [all])\nInst \n";
        let planned: Vec<_> = simulation.lines().filter_map(planned_installation).collect();
        assert_eq!(planned, [("libc6", "2.36-9"), ("helper", "1:1.0")]);
    }
}
