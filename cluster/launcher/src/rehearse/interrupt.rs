//! Turns the first signal into an error of the next wait, so that faults are undone. A second one ends the process.

use anyhow::Result;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug, thiserror::Error)]
#[error("the rehearsal was interrupted")]
pub struct Interrupted;

/// Holds 128 plus the signal's number, or 0.
pub struct Interrupt(Arc<AtomicU8>);

impl Interrupt {
    pub fn listen(runtime: &Runtime) -> Result<Interrupt> {
        let _context = runtime.enter();
        let received = Arc::new(AtomicU8::new(0));
        for kind in [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()] {
            let mut signals = signal(kind)?;
            let received = received.clone();
            let code = 128 + kind.as_raw_value() as u8;
            runtime.spawn(async move {
                while signals.recv().await.is_some() {
                    // A terminal that closes sends several hangups.
                    if received.swap(code, Ordering::Relaxed) != 0 && kind == SignalKind::interrupt() {
                        std::process::exit(code.into());
                    }
                }
            });
        }
        Ok(Interrupt(received))
    }

    pub fn exit_code(&self) -> Option<u8> {
        Some(self.0.load(Ordering::Relaxed)).filter(|code| *code != 0)
    }

    pub fn sleep(&self, duration: Duration) -> Result<(), Interrupted> {
        let deadline = Instant::now() + duration;
        while self.exit_code().is_none() {
            match deadline.checked_duration_since(Instant::now()) {
                Some(rest) => std::thread::sleep(rest.min(POLL_INTERVAL)),
                None => return Ok(()),
            }
        }
        Err(Interrupted)
    }
}
