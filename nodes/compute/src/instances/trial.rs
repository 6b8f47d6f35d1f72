//! Tries what a boot needs of the machine, without a region and without an image, for `breakwater doctor`.

use super::cgroups::{Cgroups, Limits};
use super::init::ROOT_MOUNT_POINT;
use super::monitor;
use crate::sandbox::{Sandbox, find_program, ids};
use crate::volumes;
use anyhow::{Context, Result, ensure};
use rustix::process::{Gid, Uid};
use std::fs;
use std::io::{self, Read};
use std::path::Path;
use std::process::Stdio;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

const LIMITS: Limits = Limits { memory_mib: 512, vcpus: 1 };
/// These need the kernel's modules for routers and for security groups.
const NETWORK_COMMANDS: [(&str, &str, &str); 2] = [
    ("ip", "iproute2", "link add name one type veth peer name two"),
    (
        "nft",
        "nftables",
        "add table ip a; add chain ip a b { type nat hook postrouting priority 0; }; add rule ip a b ct state new masquerade",
    ),
];

/// Starts a process in an instance's namespaces and cgroups, which writes to a new volume and sets up a network.
/// Returns a note if some limits aren't enforced.
pub async fn run(sandbox: &Sandbox, run_dir: &Path) -> Result<Option<String>> {
    let cgroups = Cgroups::set_up("doctor", run_dir, sandbox.is_privileged())?;
    let note = cgroups.missing_limits();
    let mut command = tokio::process::Command::from(monitor::command("trial"));
    command.env("PATH", std::env::var_os("PATH").unwrap_or_default());
    let mut child = sandbox.spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()))?;
    let (mut input, output) = child.stdin.take().zip(child.stdout.take()).context("the pipes are missing")?;
    let prepare = async move {
        let Some(line) = BufReader::new(output).lines().next_line().await? else { return Ok(()) };
        let (pid, root_id) = (line.parse()?, sandbox.first_instance_id());
        for name in ["uid_map", "gid_map"] {
            fs::write(format!("/proc/{pid}/{name}"), format!("0 {root_id} {}\n", ids::COUNT))?;
        }
        cgroups.of_instance("trial").create(LIMITS, pid, root_id)?;
        let mounted = volumes::trial::mount_new(sandbox, run_dir, pid, Path::new(ROOT_MOUNT_POINT)).await;
        mounted.context("failed to mount a volume")?;
        anyhow::Ok(input.write_all(b".").await?)
    };
    let (prepared, output) = tokio::join!(prepare, child.wait_with_output());
    let (output, ()) = (output?, prepared?);
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(note)
}

/// The process in the new namespaces. It prints its id, and waits until it has its volume.
pub fn act_as_instance() -> Result<()> {
    println!("{}", monitor::own_pid()?);
    io::stdin().read_exact(&mut [0])?;
    rustix::thread::set_thread_res_gid(Gid::ROOT, Gid::ROOT, Gid::ROOT)?;
    rustix::thread::set_thread_res_uid(Uid::ROOT, Uid::ROOT, Uid::ROOT)?;
    let file = Path::new(ROOT_MOUNT_POINT).join("trial");
    let content = fs::write(&file, "1").and_then(|()| fs::read(&file)).context("failed to write to a volume")?;
    ensure!(content == b"1", "a volume returned other data than was written");
    for (name, package, arguments) in NETWORK_COMMANDS {
        let output = std::process::Command::new(find_program(name, package)?).args(arguments.split(' ')).output();
        let output = output.with_context(|| format!("failed to run {name}"))?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.success(),
            "{name} failed to set up a network: {}",
            errors.lines().next().unwrap_or_default()
        );
    }
    Ok(())
}
