//! Latency for `chaos slow`. Data from a slow peer is read at once and held back, so a link keeps its throughput.

use parking_lot::RwLock;
use std::collections::{BTreeMap, VecDeque};
use std::io::{self, Read};
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::{Instant, Sleep};

pub(crate) const HELD_BYTES_MAX: usize = 4 << 20;
const READ_BYTES: usize = 16 << 10;

/// Spares reads the lock while no link is slow.
static HAS_DELAYS: AtomicBool = AtomicBool::new(false);
static DELAYS: RwLock<BTreeMap<IpAddr, Duration>> = RwLock::new(BTreeMap::new());

/// Replaces the delays of data that this process receives, by the peer's address.
pub fn set_delays(delays: BTreeMap<IpAddr, Duration>) {
    let mut current = DELAYS.write();
    HAS_DELAYS.store(!delays.is_empty(), Ordering::Relaxed);
    *current = delays;
}

pub(crate) fn of(peer: IpAddr) -> Option<Duration> {
    HAS_DELAYS.load(Ordering::Relaxed).then(|| DELAYS.read().get(&peer).copied()).flatten()
}

/// Delays what is read from a stream.
#[derive(Debug)]
pub struct DelayLine {
    /// The result of each read, with the time at which it is due. No bytes mean the end of the stream.
    held: VecDeque<(Instant, io::Result<VecDeque<u8>>)>,
    held_bytes: usize,
    held_bytes_max: usize,
    timer: Pin<Box<Sleep>>,
}

impl DelayLine {
    /// Beyond `held_bytes_max` the sender waits, as it does for a TCP window.
    pub fn new(held_bytes_max: usize) -> Self {
        let timer = Box::pin(tokio::time::sleep(Duration::ZERO));
        DelayLine { held: VecDeque::new(), held_bytes: 0, held_bytes_max, timer }
    }

    pub fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    /// Without a delay, it only returns what is still held.
    pub fn poll_read(
        &mut self,
        source: &mut (dyn AsyncRead + Unpin),
        delay: Option<Duration>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(delay) = delay {
            self.fill(source, delay, cx);
        }
        let Some((due, _)) = self.held.front() else { return Poll::Pending };
        if *due > Instant::now() {
            self.timer.as_mut().reset(*due);
            ready!(self.timer.as_mut().poll(cx));
        }
        let Some((due, read)) = self.held.pop_front() else { return Poll::Pending };
        let mut bytes = read?;
        let count = bytes.read(buf.initialize_unfilled_to(buf.remaining().min(bytes.len())))?;
        buf.advance(count);
        self.held_bytes -= count;
        if !bytes.is_empty() {
            self.held.push_front((due, Ok(bytes)));
        }
        Poll::Ready(Ok(()))
    }

    fn fill(&mut self, source: &mut (dyn AsyncRead + Unpin), delay: Duration, cx: &mut Context<'_>) {
        let mut space = [0; READ_BYTES];
        let is_open = |(_, read): &(Instant, io::Result<VecDeque<u8>>)| read.as_ref().is_ok_and(|b| !b.is_empty());
        while self.held_bytes < self.held_bytes_max && self.held.back().is_none_or(is_open) {
            let mut buf = ReadBuf::new(&mut space);
            let Poll::Ready(result) = Pin::new(&mut *source).poll_read(cx, &mut buf) else { return };
            self.held_bytes += buf.filled().len();
            self.held.push_back((Instant::now() + delay, result.map(|()| buf.filled().to_vec().into())));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncWriteExt;

    #[tokio::test]
    async fn data_and_its_end_arrive_in_order_and_not_before_the_delay() {
        let (mut writer, mut reader) = tokio::io::duplex(1 << 10);
        let sent: Vec<u8> = (0..100_000u32).map(|n| (n % 251) as u8).collect();
        let (delay, start, copy) = (Duration::from_millis(50), Instant::now(), sent.clone());
        tokio::spawn(async move { writer.write_all(&copy).await.unwrap() });
        let (mut line, mut received) = (DelayLine::new(HELD_BYTES_MAX), Vec::new());
        loop {
            let mut space = [0; 700];
            let mut buf = ReadBuf::new(&mut space);
            std::future::poll_fn(|cx| line.poll_read(&mut reader, Some(delay), cx, &mut buf)).await.unwrap();
            assert!(start.elapsed() >= delay);
            if buf.filled().is_empty() {
                break;
            }
            received.extend_from_slice(buf.filled());
        }
        assert!(received == sent && line.is_empty());
    }
}
