//! Turns a connection into reads and writes at offsets, which can be repeated.
//!
//! It holds one chunk of output until the client acknowledges it, and no input. So a slow side holds the other back.

use breakwater_commands_contract::Failure;
use breakwater_commands_contract::sessions::CHUNK_BYTES_MAX;
use bytes::Bytes;
use rustix::net::{Shutdown, shutdown};
use std::io::{self, ErrorKind};
use std::time::Duration;
use tokio::io::Interest;
use tokio::net::UnixStream;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, timeout_at};

pub struct Relay {
    stream: UnixStream,
    /// How much input has been written.
    written: Mutex<u64>,
    /// The output that hasn't been acknowledged, and its offset.
    unacknowledged: Mutex<(u64, Bytes)>,
    /// Why the session has ended. Receivers are also notified whenever bytes move.
    end_reason: watch::Sender<Option<&'static str>>,
}

fn invalid_offset() -> Failure {
    Failure::permanent("The offset doesn't match the session's stream.")
}

impl Relay {
    pub fn new(stream: UnixStream) -> Relay {
        Relay { stream, written: Mutex::new(0), unacknowledged: Mutex::default(), end_reason: watch::Sender::new(None) }
    }

    /// Fails if the session has ended.
    pub fn check(&self) -> Result<(), Failure> {
        self.end_reason.borrow().map_or(Ok(()), |reason| Err(Failure::permanent(reason)))
    }

    /// Closes the connection, which hangs up the shell. The first reason counts.
    pub fn end(&self, reason: &'static str) {
        self.end_reason.send_modify(|current| *current = current.or(Some(reason)));
        // This fails only if the connection is closed already.
        let _ = shutdown(&self.stream, Shutdown::Both);
    }

    /// Returns when the session has ended, for any reason.
    pub async fn end_when_idle(&self, idle_timeout: Duration) {
        let mut activity = self.end_reason.subscribe();
        while self.check().is_ok() {
            if tokio::time::timeout(idle_timeout, activity.changed()).await.is_err() {
                self.end("The session timed out because it was idle.");
            }
        }
    }

    fn note_activity(&self) {
        self.end_reason.send_modify(|_| {});
    }

    /// Returns the output at `offset`, which is empty if none came in time.
    pub async fn read(&self, offset: u64, wait: Duration) -> Result<Bytes, Failure> {
        let deadline = Instant::now() + wait;
        let Ok(mut unacknowledged) = timeout_at(deadline, self.unacknowledged.lock()).await else {
            return Ok(Bytes::new());
        };
        self.check()?;
        let (start, bytes) = &*unacknowledged;
        let acknowledged = offset.checked_sub(*start).filter(|count| *count <= bytes.len() as u64);
        *unacknowledged = (offset, bytes.slice(acknowledged.ok_or_else(invalid_offset)? as usize..));
        if unacknowledged.1.is_empty() {
            let mut buffer = Vec::with_capacity(CHUNK_BYTES_MAX);
            match timeout_at(deadline, self.when_ready(Interest::READABLE, |s| s.try_read_buf(&mut buffer))).await {
                Ok(Ok(1..)) => {
                    unacknowledged.1 = buffer.into();
                    self.note_activity();
                }
                Ok(Ok(0) | Err(_)) => self.end("The instance closed the connection."),
                Err(_) => {}
            }
        }
        self.check().map(|()| unacknowledged.1.clone())
    }

    /// Writes what it can of the bytes that it hasn't written before, and returns the offset that comes next.
    pub async fn write(&self, offset: u64, bytes: &[u8], wait: Duration) -> Result<u64, Failure> {
        let deadline = Instant::now() + wait;
        let Ok(mut written) = timeout_at(deadline, self.written.lock()).await else { return Ok(offset) };
        self.check()?;
        let repeated = written.checked_sub(offset).ok_or_else(invalid_offset)?;
        let new = bytes.get(repeated as usize..).unwrap_or_default();
        if !new.is_empty()
            && let Ok(result) = timeout_at(deadline, self.when_ready(Interest::WRITABLE, |s| s.try_write(new))).await
        {
            // The session goes on until its last output has been read.
            *written += result.map_err(|_| Failure::permanent("The shell takes no more input."))? as u64;
            self.note_activity();
        }
        Ok(*written)
    }

    /// If it is dropped while waiting, no bytes have moved.
    async fn when_ready(
        &self,
        interest: Interest,
        mut transfer: impl FnMut(&UnixStream) -> io::Result<usize>,
    ) -> io::Result<usize> {
        loop {
            self.stream.ready(interest).await?;
            match transfer(&self.stream) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                result => return result,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    const WAIT: Duration = Duration::from_secs(30);
    const MOMENT: Duration = Duration::from_millis(10);

    fn connect() -> (Relay, UnixStream) {
        let (near, far) = UnixStream::pair().unwrap();
        (Relay::new(near), far)
    }

    #[tokio::test]
    async fn output_is_repeated_until_it_is_acknowledged() {
        let (relay, mut instance) = connect();
        assert_eq!(relay.read(0, MOMENT).await.unwrap(), "");
        instance.write_all(b"abc").await.unwrap();
        drop(instance);
        for (offset, expected) in [(0, "abc"), (0, "abc"), (2, "c")] {
            assert_eq!(relay.read(offset, WAIT).await.unwrap(), expected);
        }
        for offset in [1, 4, u64::MAX] {
            assert!(relay.read(offset, WAIT).await.unwrap_err().message.contains("offset"));
        }
        assert!(relay.read(3, WAIT).await.unwrap_err().message.contains("closed"));
    }

    #[tokio::test]
    async fn repeated_input_is_written_once() {
        let (relay, mut instance) = connect();
        for (offset, bytes, next) in [(0, "ab", 2), (0, "ab", 2), (1, "bcd", 4), (0, "a", 4)] {
            assert_eq!(relay.write(offset, bytes.as_bytes(), WAIT).await.unwrap(), next);
        }
        assert!(relay.write(5, b"x", WAIT).await.is_err());
        drop(relay);
        let mut received = String::new();
        instance.read_to_string(&mut received).await.unwrap();
        assert_eq!(received, "abcd");
    }

    #[tokio::test]
    async fn an_idle_session_ends_although_its_client_polls() {
        let (relay, mut instance) = connect();
        let (read, ()) = tokio::join!(relay.read(0, WAIT), relay.end_when_idle(MOMENT));
        assert!(read.unwrap_err().message.contains("idle"));
        assert_eq!(instance.read(&mut [0]).await.unwrap(), 0);
    }
}
