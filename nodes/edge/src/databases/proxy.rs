//! Copies between a client and a server, with the delay of a slow zone.

use breakwater_net::{DelayLine, Stream};
use breakwater_outages::Slowness;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

const BUFFER_BYTES: usize = 32 << 10;
const DELAYED_BYTES_MAX: usize = 1 << 20;
/// A proxy can't lose data. Instead, a lost read arrives as late as Linux's earliest retransmission.
const RETRANSMISSION_DELAY: Duration = Duration::from_millis(200);
const MILLION: u32 = 1_000_000;

/// The settings of a running copy, which follow the route.
#[derive(Default)]
pub struct CopySettings {
    delay_ms: AtomicU32,
    loss_per_million: AtomicU32,
    withholds_close: AtomicBool,
}

impl CopySettings {
    pub fn set(&self, slowness: Slowness, withholds_close: bool) {
        self.delay_ms.store(slowness.delay_ms, Ordering::Relaxed);
        self.loss_per_million.store(slowness.loss_per_million.min(MILLION), Ordering::Relaxed);
        self.withholds_close.store(withholds_close, Ordering::Relaxed);
    }
}

struct Side<'a> {
    stream: &'a mut Stream,
    settings: &'a CopySettings,
    is_client: bool,
    delayed: Option<DelayLine>,
    /// Grows by the loss rate with each read. The read that takes it to a million is lost.
    loss: u32,
}

impl AsyncRead for Side<'_> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let side = self.get_mut();
        let delay_ms = side.settings.delay_ms.load(Ordering::Relaxed);
        let rate = side.settings.loss_per_million.load(Ordering::Relaxed);
        let is_slow = delay_ms > 0 || rate > 0;
        if !is_slow && side.delayed.as_ref().is_none_or(DelayLine::is_empty) {
            return Pin::new(&mut *side.stream).poll_read(cx, buf);
        }
        let extra = if side.loss + rate >= MILLION { RETRANSMISSION_DELAY } else { Duration::ZERO };
        let delay = is_slow.then(|| Duration::from_millis(delay_ms.into()) + extra);
        let line = side.delayed.get_or_insert_with(|| DelayLine::new(DELAYED_BYTES_MAX));
        let result = line.poll_read(&mut *side.stream, delay, cx, buf);
        if result.is_ready() {
            side.loss = (side.loss + rate) % MILLION;
        }
        result
    }
}

impl AsyncWrite for Side<'_> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.get_mut().stream).poll_write(cx, buf)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.get_mut().stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.is_client && self.settings.withholds_close.load(Ordering::Relaxed) {
            return Poll::Ready(Err(ErrorKind::UnexpectedEof.into()));
        }
        Pin::new(&mut *self.get_mut().stream).poll_shutdown(cx)
    }
}

/// Returns when both directions have ended or one has failed, or instead of passing on a close that is withheld.
pub async fn copy(client: &mut Stream, server: &mut Stream, settings: &CopySettings) {
    let mut client = Side { stream: client, settings, is_client: true, delayed: None, loss: 0 };
    let mut server = Side { stream: server, settings, is_client: false, delayed: None, loss: 0 };
    let copied = tokio::io::copy_bidirectional_with_sizes(&mut client, &mut server, BUFFER_BYTES, BUFFER_BYTES).await;
    if let Err(error) = copied {
        tracing::debug!(%error, "database connection failed");
    }
}
