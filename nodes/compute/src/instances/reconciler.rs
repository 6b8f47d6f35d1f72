//! The task that makes one instance follow its record.

use super::boot::Boot;
use super::plan::{Action, Desired, Observed, next_action};
use super::processes::{BootRecord, Exit, Processes, Stage};
use super::{blocking, boots_directory, console, consoles_directory};
use crate::host::{CALL_TIMEOUT, Host, RunningInstance};
use crate::{images, volumes};
use anyhow::{Context, Result, bail, ensure};
use breakwater_compute_contract::instances::{Instance, InstanceEvent, InstanceReport, InstanceState};
use breakwater_compute_contract::volumes::{Volume, VolumeState};
use breakwater_compute_contract::{ControlRequest, Failure};
use breakwater_types::AccountId;
use parking_lot::Mutex;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

const RETRY_DELAY: Duration = Duration::from_millis(500);
const BOOT_DELAY_MAX: Duration = Duration::from_secs(60);
/// Limits the work that an instance causes by rebooting without end.
const REBOOT_INTERVAL_MIN: Duration = Duration::from_secs(2);
/// A pending instance fails after this many boots, unless their errors are known to be temporary.
const BOOT_ATTEMPTS_MAX: u32 = 3;
/// A crash after this time is no longer counted together with earlier ones.
const STABLE_UPTIME: Duration = Duration::from_secs(60);
/// How long an instance may take to shut down when its host does.
const HOST_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(15);

/// What the rest of the node sees of a reconciler.
pub struct Handle {
    pub id: String,
    pub account: AccountId,
    pub observed: watch::Sender<Observed>,
    /// Makes the reconciler check its flags.
    pub wake: Notify,
    /// `chaos` sets it. It is cleared when the generation changes.
    pub is_killed: AtomicBool,
    /// The first process of a boot that has lost a volume. It is cleared when another boot succeeds.
    pub failed_boot: Mutex<Option<u32>>,
}

pub struct Reconciler {
    host: Arc<Host>,
    handle: Arc<Handle>,
    boot: Option<BootRecord>,
    processes: Option<Processes>,
    exit: Option<Exit>,
    is_released: bool,
    booted_at: Instant,
    shutdown_since: Option<Instant>,
    attempts: Attempts,
}

/// The failed boots and crashes of one generation.
#[derive(Default)]
struct Attempts {
    generation: u64,
    failures: u32,
    retry_at: Option<Instant>,
    /// Why a pending instance can't start.
    fatal_error: Option<String>,
    reported_progress: Option<String>,
}

impl Attempts {
    fn back_off(&mut self) {
        let delay = RETRY_DELAY.saturating_mul(1 << self.failures.min(16)).min(BOOT_DELAY_MAX);
        self.retry_at = Some(Instant::now() + delay);
        self.failures += 1;
    }
}

impl Reconciler {
    /// Registers its [`Handle`].
    pub fn new(host: &Arc<Host>, account: AccountId, id: String) -> Reconciler {
        let observed = watch::Sender::new(Observed::Exited);
        let handle = Arc::new(Handle {
            id,
            account,
            observed,
            wake: Notify::new(),
            is_killed: AtomicBool::new(false),
            failed_boot: Mutex::new(None),
        });
        host.instances.handles.lock().insert(handle.id.clone(), handle.clone());
        Reconciler {
            host: host.clone(),
            handle,
            boot: None,
            processes: None,
            exit: None,
            is_released: false,
            booted_at: Instant::now(),
            shutdown_since: None,
            attempts: Attempts::default(),
        }
    }

    /// Continues with a boot of the previous node. If that has processes, the instance is added to `Host::running`.
    pub fn recover(host: &Arc<Host>, id: &str) -> Option<Reconciler> {
        let boot = BootRecord::read(&boots_directory(host).join(id))?;
        let mut this = Reconciler::new(host, boot.account.clone(), id.to_owned());
        this.processes = Processes::open(&boot);
        this.exit = Exit::read(&this.directory());
        if this.processes.is_some() && boot.stage != Stage::Preparing {
            let running = RunningInstance { id: id.to_owned(), account: boot.account.clone(), pid: boot.init.pid };
            host.running.send_modify(|all| drop(all.insert(id.to_owned(), running)));
            tracing::info!(instance = id, "adopted running instance");
        }
        this.handle.is_killed.store(boot.stage == Stage::Killed, Ordering::SeqCst);
        this.attempts.generation = boot.generation;
        this.boot = Some(boot);
        this.handle.observed.send_replace(this.observe());
        Some(this)
    }

    fn directory(&self) -> PathBuf {
        boots_directory(&self.host).join(&self.handle.id)
    }

    fn is_host_shutting_down(&self) -> bool {
        self.host.instances.is_shutting_down.load(Ordering::SeqCst)
    }

    fn has_lost_volume(&self) -> bool {
        self.boot.as_ref().is_some_and(|boot| *self.handle.failed_boot.lock() == Some(boot.init.pid))
    }

    fn observe(&self) -> Observed {
        let boot = self.boot.as_ref().map(|boot| (boot.stage, boot.generation));
        match (self.processes.is_some(), boot) {
            (true, _) if self.has_lost_volume() => Observed::Doomed,
            (true, Some((Stage::Booted, generation))) => Observed::Up(generation),
            (true, Some((Stage::ShuttingDown, _))) => Observed::ShuttingDown,
            (true, _) => Observed::Doomed,
            (false, _) if !self.is_released => Observed::Exited,
            (false, _) if self.handle.is_killed.load(Ordering::SeqCst) => Observed::Killed(self.attempts.generation),
            (false, Some((Stage::Booted, generation))) if self.exit == Some(Exit::PoweredOff) => {
                Observed::PoweredOff(generation)
            }
            (false, _) => Observed::Off,
        }
    }

    pub async fn run(mut self) {
        let mut changed = self.host.view.mirror.changed();
        loop {
            changed.mark_unchanged();
            let Handle { id, account, .. } = &*self.handle;
            let record = self.host.view.get::<Instance>(account, id);
            let is_unreadable = record.is_none() && self.host.view.exists::<Instance>(account, id);
            let record = record.filter(|record| record.host == self.host.name);
            let action = if is_unreadable { Action::Wait } else { self.plan(record.as_ref()) };
            if action == Action::Remove {
                return self.remove().await;
            }
            let delay = self.execute(action, record.as_ref()).await;
            self.handle.observed.send_replace(self.observe());
            if delay == Some(Duration::ZERO) {
                continue;
            }
            let processes = &self.processes;
            tokio::select! {
                Some(()) = async { processes.as_ref()?.exited().await; Some(()) } => self.note_exit(),
                Some(()) = async { tokio::time::sleep(delay?).await; Some(()) } => {}
                Ok(()) = changed.changed() => {}
                () = self.handle.wake.notified() => {}
            }
        }
    }

    fn plan(&mut self, record: Option<&Instance>) -> Action {
        if let Some(record) = record.filter(|record| record.generation != self.attempts.generation) {
            self.attempts = Attempts { generation: record.generation, ..Attempts::default() };
            self.handle.is_killed.store(false, Ordering::SeqCst);
        }
        let stage = self.boot.as_ref().map(|boot| boot.stage);
        match (self.handle.is_killed.load(Ordering::SeqCst), stage == Some(Stage::Killed)) {
            (true, false) => self.set_stage(Stage::Killed),
            (false, true) => self.set_stage(Stage::Preparing),
            _ => {}
        }
        let desired = record.map(|record| Desired {
            state: record.state,
            generation: record.generation,
            is_forced: record.is_forced,
        });
        self.handle.observed.send_replace(self.observe());
        next_action(desired, self.observe(), self.is_host_shutting_down())
    }

    /// Returns how long to wait for a change before planning again. None is without limit.
    async fn execute(&mut self, action: Action, record: Option<&Instance>) -> Option<Duration> {
        match action {
            Action::Wait | Action::Remove => None,
            Action::Boot => self.try_boot(record?).await,
            Action::ShutDown => self.shut_down(),
            Action::Kill => self.kill(),
            Action::Release => self.release().await,
            Action::ReportStarted => self.report(record?, InstanceEvent::Started).await,
            Action::ReportStopped => self.report(record?, InstanceEvent::Stopped).await,
            Action::ReportPoweredOff => self.report(record?, InstanceEvent::PoweredOff).await,
        }
    }

    fn set_stage(&mut self, stage: Stage) {
        let directory = self.directory();
        let Some(boot) = self.boot.as_mut().filter(|boot| boot.stage != stage) else { return };
        boot.stage = stage;
        if let Err(error) = boot.write(&directory) {
            let (instance, error) = (&self.handle.id, format!("{error:#}"));
            tracing::warn!(instance, error, "failed to record the instance's stage, a node restart may reboot it");
        }
    }

    /// The report is repeated until the record changes.
    async fn report(&self, record: &Instance, event: InstanceEvent) -> Option<Duration> {
        self.send(record, event).await;
        Some(RETRY_DELAY)
    }

    async fn send(&self, record: &Instance, event: InstanceEvent) -> bool {
        let (account, id, generation) = (record.account.clone(), record.id.clone(), record.generation);
        let request = ControlRequest::Instance(InstanceReport { account, id, generation, event });
        let result = self.host.control.call::<()>(&request, CALL_TIMEOUT).await;
        result
            .inspect_err(|error| tracing::debug!(instance = record.id, %error, "failed to report, will retry"))
            .is_ok()
    }

    async fn report_progress(&mut self, record: &Instance, progress: String) {
        if record.state == InstanceState::Pending
            && self.attempts.reported_progress.as_ref() != Some(&progress)
            && self.send(record, InstanceEvent::Progress(progress.clone())).await
        {
            self.attempts.reported_progress = Some(progress);
        }
    }

    async fn try_boot(&mut self, record: &Instance) -> Option<Duration> {
        if let Some(error) = self.attempts.fatal_error.clone().filter(|_| record.state == InstanceState::Pending) {
            return self.report(record, InstanceEvent::Failed(error)).await;
        }
        if let Some(retry_at) = self.attempts.retry_at.filter(|retry_at| *retry_at > Instant::now()) {
            return Some(retry_at - Instant::now());
        }
        if super::boot_delay::is_running(&self.host, record) {
            return Some(RETRY_DELAY);
        }
        let result = match volume_progress(&self.host, record) {
            Ok(Some(progress)) => {
                // Most volumes are ready sooner than a report would be stored.
                if self.booted_at.elapsed() >= RETRY_DELAY {
                    self.report_progress(record, progress).await;
                }
                return Some(RETRY_DELAY);
            }
            Ok(None) => self.start(record).await,
            Err(error) => Err(error),
        };
        if let Err(error) = result {
            let failure = error.chain().find_map(|cause| cause.downcast_ref::<Failure>());
            let error = format!("{error:#}");
            tracing::warn!(instance = record.id, error, "failed to boot instance");
            self.attempts.back_off();
            if failure.map_or(self.attempts.failures < BOOT_ATTEMPTS_MAX, |failure| failure.is_retryable) {
                self.report_progress(record, format!("Retrying after an error: {error}")).await;
            } else {
                self.attempts.fatal_error = Some(error);
            }
        }
        Some(Duration::ZERO)
    }

    async fn start(&mut self, record: &Instance) -> Result<()> {
        (self.boot, self.exit, self.shutdown_since, self.booted_at) = (None, None, None, Instant::now());
        let boot = Boot::begin(&self.host, record).await?;
        (self.processes, self.boot, self.is_released) =
            (Processes::open(&boot.record), Some(boot.record.clone()), false);
        self.handle.observed.send_replace(self.observe());
        boot.finish(&self.host, record).await?;
        self.set_stage(Stage::Booted);
        *self.handle.failed_boot.lock() = None;
        tracing::info!(instance = record.id, elapsed_ms = self.booted_at.elapsed().as_millis(), "booted instance");
        Ok(())
    }

    fn shut_down(&mut self) -> Option<Duration> {
        self.set_stage(Stage::ShuttingDown);
        let mut timeout = self.host.settings.instances.shutdown_timeout;
        if self.is_host_shutting_down() {
            timeout = timeout.min(HOST_SHUTDOWN_TIMEOUT);
        }
        let is_overdue = self.shutdown_since.get_or_insert_with(Instant::now).elapsed() >= timeout;
        if is_overdue || self.host.instances.cgroup(&self.handle.id).is_frozen() {
            tracing::warn!(instance = self.handle.id, "instance doesn't shut down, killing it");
            return self.kill();
        }
        self.processes.as_ref()?.request_power_off();
        Some(RETRY_DELAY)
    }

    fn kill(&mut self) -> Option<Duration> {
        if matches!(self.observe(), Observed::Up(_)) {
            self.set_stage(Stage::ShuttingDown);
        }
        self.processes.as_ref()?.kill();
        None
    }

    fn note_exit(&mut self) {
        let has_booted = matches!(self.observe(), Observed::Up(_)) || self.has_lost_volume();
        (self.processes, self.exit) = (None, Exit::read(&self.directory()));
        if self.booted_at.elapsed() >= STABLE_UPTIME {
            self.attempts.failures = 0;
        }
        if has_booted && self.exit.is_none() {
            tracing::warn!(instance = self.handle.id, "instance crashed, will boot it again");
            self.attempts.back_off();
        } else {
            tracing::info!(instance = self.handle.id, exit = ?self.exit, "instance exited");
            if self.exit == Some(Exit::Rebooted) {
                self.attempts.retry_at = Some(self.booted_at + REBOOT_INTERVAL_MIN);
            }
        }
    }

    async fn release(&mut self) -> Option<Duration> {
        let (host, id) = (&self.host, &self.handle.id);
        host.running.send_if_modified(|all| all.remove(id).is_some());
        let cgroup = host.instances.cgroup(id);
        let released = volumes::release(host, id).await.context("failed to release volumes");
        if let Err(error) = released.and(blocking(move || cgroup.remove()).await) {
            tracing::warn!(instance = id, error = format!("{error:#}"), "failed to clean up instance, will retry");
            return Some(RETRY_DELAY);
        }
        self.is_released = true;
        Some(Duration::ZERO)
    }

    async fn remove(self) {
        // Files that remain are removed when the node next starts.
        let _ = tokio::fs::remove_dir_all(self.directory()).await;
        console::remove(&consoles_directory(&self.host).join(&self.handle.id));
        self.host.instances.handles.lock().remove(&self.handle.id);
    }
}

/// Returns what the instance's volumes are waiting for, or None if it can boot.
fn volume_progress(host: &Host, record: &Instance) -> Result<Option<String>> {
    let (mut has_root, mut progress) = (false, None);
    for volume in host.view.of_account::<Volume>(&record.account) {
        let Some(attachment) = volume.attachment.filter(|attachment| attachment.instance_id == record.id) else {
            continue;
        };
        has_root |= attachment.device == record.root_device;
        match volume.state {
            VolumeState::Creating => progress = Some(format!("Creating the volume {}", volume.id)),
            VolumeState::Failed(reason) => bail!(Failure::permanent(format!("volume {}: {reason}", volume.id))),
            VolumeState::Ready | VolumeState::Deleting => {}
        }
    }
    ensure!(has_root, "no volume is attached as {}", record.root_device);
    Ok(progress.map(|progress| images::progress(host).unwrap_or(progress)))
}
