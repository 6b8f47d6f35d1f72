//! Sends requests at a steady rate, whether or not earlier ones have ended, and records their results.

use super::check::Check;
use super::request::HttpRequest;
use breakwater_rehearsal_report::{ErrorKind, Failure, Recording, Sample, Secrets};
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use tokio::sync::Semaphore;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::MissedTickBehavior;

/// This many HTTP requests stay open after their timeout. They show whether the application is slow or hangs.
pub const OVERDUE_MAX: usize = 256;
const OVERDUE_COMMANDS_MAX: usize = 16;
/// How much of a response or of a program's output is examined.
pub const MESSAGE_BYTES_MAX: usize = 4_096;

/// The error has a response's body, a program's output, or a description.
pub type ProbeResult = Result<(), (ErrorKind, Vec<u8>)>;

pub enum Probe {
    Http(Box<HttpRequest>),
    Command(Check),
}

pub struct LoadSettings {
    pub probe: Probe,
    pub secrets: Secrets,
    /// Requests a second.
    pub rate: f64,
    pub timeout: Duration,
}

struct Shared {
    settings: Arc<LoadSettings>,
    started: Instant,
    recording: Mutex<Recording>,
    overdue: Semaphore,
}

/// Dropping it closes its connections, and kills its processes.
pub struct Load {
    shared: Arc<Shared>,
    task: JoinHandle<()>,
}

impl Shared {
    /// The recording, with the present as its end.
    fn recording(&self) -> MutexGuard<'_, Recording> {
        let mut recording = self.recording.lock().unwrap_or_else(PoisonError::into_inner);
        recording.end_s = self.started.elapsed().as_secs_f64();
        recording
    }

    fn begin(&self) -> usize {
        let mut recording = self.recording();
        let start_s = recording.end_s;
        recording.samples.push(Sample { start_s, end: None });
        recording.samples.len() - 1
    }

    fn finish(&self, index: usize, result: ProbeResult) {
        let mut recording = self.recording();
        let result = result.map_err(|(kind, message)| {
            let failure = Failure::new(kind, &message);
            recording.examples.entry(failure).or_insert_with(|| match self.settings.probe {
                Probe::Http(_) => self.settings.secrets.head(&message),
                Probe::Command(_) => self.settings.secrets.tail(&message),
            });
            failure
        });
        recording.samples[index].end = Some((recording.end_s, result));
    }

    async fn send(self: Arc<Self>, index: usize) {
        let key = format!("{:016x}", rand::random::<u64>());
        let mut attempt = pin!(async {
            match &self.settings.probe {
                Probe::Http(request) => request.send(&key).await,
                Probe::Command(check) => check.run(&key).await,
            }
        });
        let result = match tokio::time::timeout(self.settings.timeout, &mut attempt).await {
            Ok(result) => result,
            Err(_) => match self.overdue.try_acquire() {
                Ok(_permit) => attempt.await,
                Err(_) => Err((ErrorKind::Timeout, Vec::new())),
            },
        };
        self.finish(index, result);
    }

    async fn generate(self: Arc<Self>) {
        let mut requests = JoinSet::new();
        let mut ticks = tokio::time::interval(Duration::from_secs_f64(1.0 / self.settings.rate));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            ticks.tick().await;
            while requests.try_join_next().is_some() {}
            requests.spawn(self.clone().send(self.begin()));
        }
    }
}

impl Load {
    pub fn start(runtime: &Runtime, settings: &Arc<LoadSettings>) -> Load {
        let shared = Arc::new(Shared {
            settings: settings.clone(),
            started: Instant::now(),
            recording: Mutex::new(Recording { timeout_s: settings.timeout.as_secs_f64(), ..Recording::default() }),
            overdue: Semaphore::new(if matches!(settings.probe, Probe::Http(_)) {
                OVERDUE_MAX
            } else {
                OVERDUE_COMMANDS_MAX
            }),
        });
        Load { task: runtime.spawn(shared.clone().generate()), shared }
    }

    /// The load stands still while the result is held.
    pub fn recording(&self) -> MutexGuard<'_, Recording> {
        self.shared.recording()
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.task.abort();
    }
}
