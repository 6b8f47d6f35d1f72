//! Runs the nodes' programs for their own checks.

use super::Depth;
use crate::node_settings::NodeSettings;
use crate::processes::OWN_VARIABLES;
use crate::{Region, admin_key};
use anyhow::{Context, Result, bail, ensure};
use breakwater_requirements::{Report, STEP, TRIALS_STEP};
use breakwater_types::NodeKind;
use rustix::process::{Pid, Signal, kill_process_group};
use std::ffi::OsStr;
use std::fs::{self, DirBuilder};
use std::io::Write;
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

/// The first trial of MariaDB or MySQL creates its template.
const TIMEOUT: Duration = Duration::from_secs(300);

/// The node sees the settings that are stored with the region, such as the folder of PostgreSQL.
pub fn reports(region: &Region, kind: NodeKind, depth: Depth) -> Result<Vec<Report>> {
    let settings = NodeSettings::load(&region.root)?.merge(kind, "", "");
    let run_dir = create_run_dir(region)?;
    let step = if depth == Depth::Trials { TRIALS_STEP } else { STEP };
    let arguments = [step.as_ref(), "--config=/proc/self/fd/0".as_ref(), "--run-dir".as_ref(), run_dir.as_os_str()];
    let output = output(&region.binaries.join(kind.binary()), &arguments, &settings);
    // The result is valid even if the folder stays.
    let _ = fs::remove_dir_all(&run_dir);
    serde_json::from_slice(&output?).with_context(|| format!("{} printed no report", kind.binary()))
}

/// The region's file system may differ from that of temporary files, for example by forbidding programs.
fn create_run_dir(region: &Region) -> Result<PathBuf> {
    let name = format!(".doctor-{:08x}", rand::random::<u32>());
    // Under root, the servers run as other users.
    let create = |parent: &Path| DirBuilder::new().mode(0o711).create(parent.join(&name)).map(|()| parent.join(&name));
    let beside_region = region.root.ancestors().find(|path| path.exists()).and_then(|parent| create(parent).ok());
    let created = beside_region.map_or_else(|| create(&std::env::temp_dir()), Ok);
    Ok(std::path::absolute(created.context("failed to create a temporary folder")?)?)
}

/// Returns the standard output of a program that succeeds.
pub fn output(program: &Path, arguments: &[&OsStr], input: &str) -> Result<Vec<u8>> {
    let mut command = Command::new(program);
    for name in OWN_VARIABLES.into_iter().chain(admin_key::VARIABLES) {
        command.env_remove(name);
    }
    // In a group of its own, a check outlives Ctrl-C and removes its sandbox.
    command.args(arguments).process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().with_context(|| format!("failed to run {}", program.display()))?;
    let group = Pid::from_child(&child);
    let input = input.to_owned();
    let (sender, receiver) = mpsc::channel();
    std::thread::spawn(move || {
        // A program that exits without reading reports its own reason.
        let _ = child.stdin.take().map(|mut pipe| pipe.write_all(input.as_bytes()));
        sender.send(child.wait_with_output())
    });
    let Ok(output) = receiver.recv_timeout(TIMEOUT) else {
        let _ = kill_process_group(group, Signal::KILL);
        bail!("{} timed out after {} s", program.display(), TIMEOUT.as_secs());
    };
    let output = output?;
    let errors = String::from_utf8_lossy(&output.stderr);
    let reason = errors.lines().next().unwrap_or_default();
    ensure!(output.status.success(), "{} failed ({}): {reason}", program.display(), output.status);
    Ok(output.stdout)
}
