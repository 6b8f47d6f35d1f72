//! The two processes of a boot, and the files by which a restarted node finds them.

use crate::sandbox::{open_process, start_time, watch_readable};
use anyhow::{Context, Result};
use breakwater_types::AccountId;
use rustix::process::{Signal, pidfd_send_signal};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fs;
use std::os::fd::OwnedFd;
use std::path::Path;
use tokio::io::unix::AsyncFd;

pub const EXIT_FILE: &str = "exit.json";
const BOOT_FILE: &str = "boot.json";
/// systemd powers off on SIGRTMIN+4, as glibc numbers it.
const POWER_OFF_SIGNAL: i32 = 38;

fn read_json<T: DeserializeOwned>(path: &Path) -> Option<T> {
    serde_json::from_slice(&fs::read(path).ok()?).ok()
}

fn write_json(path: &Path, value: &impl Serialize) -> Result<()> {
    let temporary = path.with_extension("new");
    fs::write(&temporary, serde_json::to_vec(value)?)
        .and_then(|()| fs::rename(&temporary, path))
        .with_context(|| format!("failed to write {}", path.display()))
}

/// How an instance ended by itself. The monitor writes nothing for one that crashed or was killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Exit {
    Rebooted,
    PoweredOff,
}

impl Exit {
    pub fn read(directory: &Path) -> Option<Exit> {
        read_json(&directory.join(EXIT_FILE))
    }

    pub fn write(self, path: &Path) -> Result<()> {
        write_json(path, &self)
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct ProcessId {
    pub pid: u32,
    start_ticks: u64,
}

impl ProcessId {
    pub fn of(pid: u32) -> Result<ProcessId> {
        Ok(ProcessId { pid, start_ticks: start_time(pid).context("the instance's process has exited")? })
    }

    /// Returns None if the process has exited.
    fn open(self) -> Option<AsyncFd<OwnedFd>> {
        let descriptor = open_process(self.pid).ok()?;
        (start_time(self.pid) == Some(self.start_ticks)).then_some(())?;
        watch_readable(descriptor).ok()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// `/sbin/init` hasn't started, and won't if the boot was interrupted.
    Preparing,
    Booted,
    /// The node has asked the instance to power off.
    ShuttingDown,
    /// `chaos` has killed the instance, which stays dead for the rest of its generation.
    Killed,
}

/// An instance's latest boot.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BootRecord {
    pub account: AccountId,
    pub generation: u64,
    pub stage: Stage,
    pub monitor: ProcessId,
    pub init: ProcessId,
}

impl BootRecord {
    pub fn read(directory: &Path) -> Option<BootRecord> {
        read_json(&directory.join(BOOT_FILE))
    }

    pub fn write(&self, directory: &Path) -> Result<()> {
        write_json(&directory.join(BOOT_FILE), self)
    }
}

/// A process that had already exited is None.
pub struct Processes {
    monitor: Option<AsyncFd<OwnedFd>>,
    init: Option<AsyncFd<OwnedFd>>,
}

impl Processes {
    /// Returns None if both have exited.
    pub fn open(record: &BootRecord) -> Option<Processes> {
        let (monitor, init) = (record.monitor.open(), record.init.open());
        (monitor.is_some() || init.is_some()).then_some(Processes { monitor, init })
    }

    /// Kills every process of the instance.
    pub fn kill(&self) {
        self.signal(Signal::KILL);
    }

    /// The request is lost if systemd hasn't yet set up its signals, so it must be repeated.
    pub fn request_power_off(&self) {
        // SAFETY: The number is a valid signal that the C library doesn't reserve, and it goes to another process.
        #[allow(unsafe_code)]
        self.signal(unsafe { Signal::from_raw_unchecked(POWER_OFF_SIGNAL) });
    }

    fn signal(&self, signal: Signal) {
        if let Some(init) = &self.init {
            // This fails only if the process has exited.
            let _ = pidfd_send_signal(init, signal);
        }
    }

    /// Returns when no process is left. An instance whose monitor has died is killed, because its console would block.
    pub async fn exited(&self) {
        for process in [&self.monitor, &self.init] {
            if let Some(process) = process {
                // This fails only while the runtime shuts down.
                if process.readable().await.is_err() {
                    std::future::pending::<()>().await;
                }
            }
            self.kill();
        }
    }
}
