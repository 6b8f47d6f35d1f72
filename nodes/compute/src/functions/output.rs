//! Splits an environment's output into lines, keeps the tail of the current call, and sends batches to a control node.
//!
//! A function that writes faster than Logs accepts is first slowed down. After that, lines are dropped and counted.

use super::random_name;
use crate::flushes::LogSource;
use crate::host::Host;
use crate::sandbox::watch_readable;
use breakwater_lambda_contract::{ControlRequest, Invocation, LogLine, Logging, Output as Batch};
use breakwater_transport::Kind;
use breakwater_types::{SharedClock, rfc3339};
use bytes::Bytes;
use parking_lot::Mutex;
use serde::Deserialize;
use std::collections::VecDeque;
use std::io::{self, PipeWriter};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::unix::AsyncFd;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// Logs adds 26 bytes to each event. Counting more also keeps a batch below its limit of 10,000 events.
const LINE_OVERHEAD_BYTES: usize = 110;
const LINE_BYTES_MAX: usize = (256 << 10) - 26;
const BATCH_BYTES_MAX: usize = 1 << 20;
const BACKLOG_BYTES_MAX: usize = 4 << 20;
const TAIL_BYTES_MAX: usize = 1 << 20;
const READ_BYTES: usize = 16 << 10;
/// A function can enlarge its pipe to 1 MiB.
const DRAIN_READS_MAX: usize = (1 << 20) / READ_BYTES;
/// The pauses after a read, without and with a backlog of a whole batch.
const READ_DELAY: Duration = Duration::from_millis(1);
const SLOW_READ_DELAY: Duration = Duration::from_millis(25);
const BATCH_DELAY: Duration = Duration::from_millis(200);
const SEND_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_secs(1);
const RETRY_TIMEOUT: Duration = Duration::from_secs(60);
const LEVELS: [&str; 6] = ["TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL"];

/// The lines that haven't been sent.
#[derive(Default)]
struct Backlog {
    /// Each has the depth and the trace header of its invocation.
    lines: VecDeque<(LogLine, Arc<(u32, String)>)>,
    bytes: usize,
    dropped_lines: u64,
    last_unix_ms: i64,
}

impl Backlog {
    fn push(&mut self, unix_ms: i64, text: String, trace: &Arc<(u32, String)>, bytes_max: usize) {
        if self.bytes > bytes_max {
            self.dropped_lines += 1;
            return;
        }
        // Logs refuses a batch that isn't in order, and the clock may step back.
        self.last_unix_ms = self.last_unix_ms.max(unix_ms);
        let dropped = std::mem::take(&mut self.dropped_lines);
        let notice = (dropped > 0).then(|| format!("LOGS_DROPPED Lines: {dropped}\n"));
        for text in notice.into_iter().chain([text]) {
            self.bytes += text.len() + LINE_OVERHEAD_BYTES;
            self.lines.push_back((LogLine { unix_ms: self.last_unix_ms, text }, trace.clone()));
        }
    }

    /// Returns the oldest lines, and the trace header of the deepest invocation among them.
    fn take_batch(&mut self) -> Option<(Vec<LogLine>, String)> {
        let mut bytes = 0;
        let mut count = 0;
        for (line, _) in &self.lines {
            let with_line = bytes + line.text.len() + LINE_OVERHEAD_BYTES;
            if with_line > BATCH_BYTES_MAX {
                break;
            }
            bytes = with_line;
            count += 1;
        }
        self.bytes -= bytes;
        let (lines, traces): (Vec<_>, Vec<_>) = self.lines.drain(..count).unzip();
        traces.iter().max_by_key(|trace| trace.0).map(|trace| (lines, trace.1.clone()))
    }
}

/// Appends to an incomplete line, and returns the complete ones. Like AWS, it keeps their line feeds.
fn split_lines(partial: &mut Vec<u8>, bytes: &[u8]) -> Vec<String> {
    let mut lines = Vec::new();
    for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
        partial.extend_from_slice(piece);
        if piece.ends_with(b"\n") || partial.len() >= LINE_BYTES_MAX {
            let mut text = String::from_utf8_lossy(&std::mem::take(partial)).into_owned();
            while !text.is_empty() {
                let rest = text.split_off(text.floor_char_boundary(LINE_BYTES_MAX));
                lines.push(std::mem::replace(&mut text, rest));
            }
        }
    }
    lines
}

fn rank(level: &str) -> Option<usize> {
    LEVELS.iter().position(|name| level.get(..name.len()).is_some_and(|start| start.eq_ignore_ascii_case(name)))
}

/// A line that isn't JSON with a level counts as `INFO`.
fn rank_of_line(line: &str) -> Option<usize> {
    #[derive(Deserialize)]
    struct Fields<'a> {
        level: &'a str,
    }
    let level = serde_json::from_str::<Fields<'_>>(line).map_or("INFO", |fields| fields.level);
    rank(if level == "CRITICAL" { "FATAL" } else { level }).or(rank("INFO"))
}

pub struct Output {
    pub stream: String,
    pipe: AsyncFd<OwnedFd>,
    read_at: Instant,
    clock: SharedClock,
    partial: Vec<u8>,
    /// With the JSON format, the function's lines below this level are omitted.
    rank_min: Option<usize>,
    tail: VecDeque<u8>,
    tail_bytes: usize,
    trace: Arc<(u32, String)>,
    backlog: Arc<Mutex<Backlog>>,
    /// It wakes the task that sends the backlog, if there is a log group.
    sender: Option<mpsc::Sender<()>>,
}

impl Output {
    pub fn new(
        host: &Arc<Host>,
        invocation: &Invocation,
        logging: Option<&Logging>,
    ) -> io::Result<(Output, PipeWriter)> {
        let (reader, writer) = io::pipe()?;
        rustix::io::ioctl_fionbio(&reader, true)?;
        let Invocation { account, function, version, .. } = invocation;
        let date = rfc3339(host.clock.unix_s()).chars().take(10).collect::<String>().replace('-', "/");
        // Functions may share a group that isn't their default one.
        let is_shared = logging.is_some_and(|logging| logging.group != format!("/aws/lambda/{function}"));
        let stream = format!("{date}/{}[{version}]{}", if is_shared { function.as_str() } else { "" }, random_name());
        let backlog = Arc::<Mutex<Backlog>>::default();
        let start_sender = |logging: &Logging| {
            let (sender, wakeups) = mpsc::channel(1);
            let empty = Batch {
                account: account.clone(),
                function: function.clone(),
                role_arn: logging.role_arn.clone(),
                group: logging.group.clone(),
                stream: stream.clone(),
                trace: String::new(),
                lines: Vec::new(),
            };
            tokio::spawn(send_backlog(host.clone(), empty, backlog.clone(), wakeups));
            sender
        };
        let output = Output {
            sender: logging.map(start_sender),
            stream,
            pipe: watch_readable(reader.into())?,
            read_at: Instant::now(),
            clock: host.clock.clone(),
            partial: Vec::new(),
            rank_min: logging.and_then(|logging| rank(&logging.json.as_ref()?.application_level)),
            tail: VecDeque::new(),
            tail_bytes: 0,
            trace: Arc::default(),
            backlog,
        };
        Ok((output, writer))
    }

    pub fn begin_call(&mut self, invocation: &Invocation) {
        self.drain();
        self.tail_bytes = TAIL_BYTES_MAX.min(invocation.log_tail_bytes as usize);
        self.trace = Arc::new((invocation.depth, invocation.trace.clone()));
    }

    pub fn take_tail(&mut self) -> Bytes {
        self.tail_bytes = 0;
        // It must not begin inside a character.
        std::mem::take(&mut self.tail).into_iter().skip_while(|byte| byte & 0xC0 == 0x80).collect()
    }

    /// Reads until it is cancelled.
    pub async fn follow(&mut self) -> std::convert::Infallible {
        loop {
            if self.read_at > Instant::now() {
                tokio::time::sleep_until(self.read_at).await;
            }
            let Ok(mut ready) = self.pipe.readable().await else { break };
            let mut buffer = [0; READ_BYTES];
            match ready.try_io(|pipe| Ok(rustix::io::read(pipe, &mut buffer)?)) {
                Ok(Ok(0) | Err(_)) => break,
                Ok(Ok(length)) => self.append(&buffer[..length]),
                Err(_would_block) => continue,
            }
            let is_behind = self.backlog.lock().bytes > BATCH_BYTES_MAX;
            self.read_at = Instant::now() + if is_behind { SLOW_READ_DELAY } else { READ_DELAY };
        }
        std::future::pending().await
    }

    /// Reads what the function has written so far, and ends its last line.
    pub fn drain(&mut self) {
        let mut buffer = [0; READ_BYTES];
        for _ in 0..DRAIN_READS_MAX {
            let Ok(length @ 1..) = rustix::io::read(&self.pipe, &mut buffer) else { break };
            self.append(&buffer[..length]);
        }
        if !self.partial.is_empty() {
            self.append(b"\n");
        }
    }

    /// Adds Lambda's own lines, for which the backlog has extra room.
    pub fn report(&mut self, lines: impl IntoIterator<Item = String>) {
        lines.into_iter().for_each(|line| self.add(line, BACKLOG_BYTES_MAX + BATCH_BYTES_MAX));
    }

    fn append(&mut self, bytes: &[u8]) {
        for line in split_lines(&mut self.partial, bytes) {
            if self.rank_min.is_none() || rank_of_line(&line) >= self.rank_min {
                self.add(line, BACKLOG_BYTES_MAX);
            }
        }
    }

    fn add(&mut self, line: String, backlog_bytes_max: usize) {
        self.tail.extend(&line.as_bytes()[line.len().saturating_sub(self.tail_bytes)..]);
        self.tail.drain(..self.tail.len().saturating_sub(self.tail_bytes));
        if let Some(sender) = &self.sender {
            self.backlog.lock().push(self.clock.unix_ms(), line, &self.trace, backlog_bytes_max);
            // A full channel already has a wakeup.
            let _ = sender.try_send(());
        }
    }
}

/// Returns when the environment has stopped and its last lines are sent.
async fn send_backlog(host: Arc<Host>, empty: Batch, backlog: Arc<Mutex<Backlog>>, mut wakeups: mpsc::Receiver<()>) {
    let mut flushes = host.flushes.subscribe(LogSource::Function);
    loop {
        let _flush = tokio::select! {
            Some(request) = flushes.recv() => Some(request),
            wakeup = wakeups.recv() => {
                if wakeup.is_none() {
                    return;
                }
                tokio::time::sleep(BATCH_DELAY).await;
                None
            }
        };
        let mut has_more = true;
        while has_more {
            let Some((lines, trace)) = backlog.lock().take_batch() else { break };
            has_more = backlog.lock().bytes > 0;
            let request = ControlRequest::Output(Batch { trace, lines, ..empty.clone() });
            let deadline = Instant::now() + RETRY_TIMEOUT;
            while let Err(error) = host.control.call_handler::<()>(Kind::Functions, 0, &request, SEND_TIMEOUT).await {
                // As at AWS, a role without the permission loses its function's output silently.
                if !error.is_retryable {
                    break;
                }
                if Instant::now() > deadline {
                    tracing::warn!(function = empty.function, %error, "failed to send a function's output, dropping it");
                    break;
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_end_only_at_line_feeds_and_at_the_size_of_an_event() {
        let mut partial = Vec::new();
        assert_eq!(split_lines(&mut partial, b"a\rb\n\xC3"), ["a\rb\n"]);
        assert_eq!(split_lines(&mut partial, b"\xA9\n"), ["é\n"]);
        let long = split_lines(&mut partial, &vec![0xFF; LINE_BYTES_MAX]);
        assert!(long.iter().all(|line| line.len() <= LINE_BYTES_MAX) && partial.is_empty());
        assert_eq!(long.concat().chars().count(), LINE_BYTES_MAX);
    }

    #[test]
    fn a_flood_is_sent_in_valid_batches_and_the_rest_is_counted() {
        let mut backlog = Backlog::default();
        let [shallow, deep] = [1, 2].map(|depth| Arc::new((depth, format!("depth {depth}"))));
        for index in 0..100_000 {
            backlog.push(
                100_000 - index,
                "\n".to_owned(),
                if index == 7 { &deep } else { &shallow },
                BACKLOG_BYTES_MAX,
            );
        }
        let batches: Vec<_> = std::iter::from_fn(|| backlog.take_batch()).collect();
        assert_eq!([&batches[0].1, &batches[1].1], ["depth 2", "depth 1"]);
        assert!(batches.iter().all(|(lines, _)| lines.len() <= 10_000 && lines.is_sorted_by_key(|line| line.unix_ms)));
        let sent: usize = batches.iter().map(|(lines, _)| lines.len()).sum();
        backlog.push(0, "next\n".to_owned(), &shallow, BACKLOG_BYTES_MAX);
        assert_eq!(backlog.take_batch().unwrap().0[0].text, format!("LOGS_DROPPED Lines: {}\n", 100_000 - sent));
    }

    #[test]
    fn a_line_without_a_level_counts_as_info() {
        let lines = [r#"{"level":"debug"}"#, "text", r#"{"level":3}"#, r#"{"level":"WARNING"}"#];
        assert_eq!(lines.map(rank_of_line), ["DEBUG", "INFO", "INFO", "WARN"].map(rank));
    }
}
