//! Part of `scripts/bench caches`: replays one request recorded from an official client, and checks each response. One
//! thread drives all connections, which leaves the second of two cores to the server.

use anyhow::{Context, Result, ensure};
use breakwater_benchmarks::cpu_us;
use breakwater_uring::Ring;
use clap::Parser;
use futures::TryStreamExt;
use futures::stream::FuturesUnordered;
use mio::{Events, Interest, Poll, Token};
use serde_json::json;
use std::cell::{Cell, RefCell};
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

#[derive(Parser)]
#[command(about = "The same request on many connections, one at a time on each")]
struct Args {
    #[arg(long)]
    server: SocketAddr,
    /// The bytes to send on each connection before the first request.
    #[arg(long)]
    first: Option<PathBuf>,
    #[arg(long)]
    request: PathBuf,
    #[arg(long, default_value_t = 32)]
    connections: usize,
    #[arg(long, default_value_t = 100_000)]
    requests: usize,
    /// Total requests per second. Without it, each connection sends as soon as it has a response.
    #[arg(long)]
    rate: Option<f64>,
    /// Send and receive with io_uring instead of epoll, where it is available: the load then takes less CPU time.
    #[arg(long, conflicts_with = "rate")]
    io_uring: bool,
    /// Text that the response must contain, so that errors aren't measured.
    #[arg(long)]
    holds: String,
    /// Processes whose CPU time is measured too.
    #[arg(long)]
    pid: Vec<u32>,
}

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The first response counts as complete after this long without data. Measuring starts afterwards.
const QUIET_PERIOD: Duration = Duration::from_millis(20);

/// The expected length and suffix of a response. HTTP headers are not compared, because they contain the time.
struct Expected {
    length: usize,
    end: Vec<u8>,
}

impl Expected {
    fn of(response: &[u8]) -> Self {
        let head = response.windows(4).position(|four| four == b"\r\n\r\n").filter(|_| response.starts_with(b"HTTP/"));
        Expected { length: response.len(), end: response[head.unwrap_or_default()..].to_vec() }
    }
}

/// Reads until no more data arrives.
fn settled(stream: &mut TcpStream) -> Result<Vec<u8>> {
    let (mut response, mut part) = (Vec::new(), [0; 4096]);
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    loop {
        match stream.read(&mut part) {
            Ok(0) => anyhow::bail!("the server has closed a connection"),
            Ok(read) => response.extend_from_slice(&part[..read]),
            Err(e) if !response.is_empty() && matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                return Ok(response);
            }
            Err(e) => return Err(e.into()),
        }
        stream.set_read_timeout(Some(QUIET_PERIOD))?;
    }
}

fn connect(args: &Args, first: &[u8], request: &[u8]) -> Result<(TcpStream, Expected)> {
    let mut stream = TcpStream::connect(args.server)?;
    stream.set_nodelay(true)?;
    stream.write_all(first)?;
    stream.write_all(request)?;
    settled(&mut stream)?;
    // The first one may have come with others.
    stream.write_all(request)?;
    let response = settled(&mut stream)?;
    let text = String::from_utf8_lossy(&response);
    ensure!(text.contains(&args.holds), "unexpected response: {text}");
    Ok((stream, Expected::of(&response)))
}

/// The times at which a connection sends.
struct Schedule {
    next: Instant,
    every: Duration,
}

impl Schedule {
    /// The schedules of the connections are staggered.
    fn new(begun: Instant, rate: f64, connection: usize, connections: usize) -> Self {
        let at = |turns: usize| Duration::from_secs_f64(turns as f64 / rate);
        Schedule { next: begun + at(connection), every: at(connections) }
    }
}

struct Connection {
    stream: mio::net::TcpStream,
    schedule: Option<Schedule>,
    /// Whether a request is in flight.
    waits: bool,
    /// When the request was due. Latency counts from this time, even if the request was sent late.
    sent: Instant,
    response: Vec<u8>,
    length: usize,
}

impl Connection {
    /// Sends the next request, unless it isn't due yet.
    fn send(&mut self, request: &[u8], now: Instant) -> Result<bool> {
        self.sent = match &mut self.schedule {
            Some(schedule) if now < schedule.next => return Ok(false),
            Some(schedule) => {
                let due = schedule.next;
                schedule.next += schedule.every;
                due
            }
            None => now,
        };
        ensure!(self.stream.write(request)? == request.len(), "the server takes no whole request");
        (self.waits, self.length) = (true, 0);
        Ok(true)
    }

    /// Reads the available data, and returns whether the response is complete.
    fn receive(&mut self, expected: &Expected) -> Result<bool> {
        match self.stream.read(&mut self.response[self.length..]) {
            Ok(0) => anyhow::bail!("the server has closed a connection"),
            Ok(read) => self.length += read,
            Err(e) if e.kind() == ErrorKind::WouldBlock => {}
            Err(e) => return Err(e.into()),
        }
        if self.length < expected.length {
            return Ok(false);
        }
        ensure!(self.response[..self.length].ends_with(&expected.end), "a response differs from the first one");
        self.waits = false;
        Ok(true)
    }
}

/// Returns the latency of each request.
fn run_with_epoll(args: &Args, ready: Vec<TcpStream>, request: &[u8], expected: &Expected) -> Result<Vec<Duration>> {
    let (mut poll, mut events) = (Poll::new()?, Events::with_capacity(args.connections));
    let begun = Instant::now();
    let mut connections = Vec::new();
    for (number, stream) in ready.into_iter().enumerate() {
        stream.set_nonblocking(true)?;
        let mut stream = mio::net::TcpStream::from_std(stream);
        poll.registry().register(&mut stream, Token(number), Interest::READABLE)?;
        let schedule = args.rate.map(|rate| Schedule::new(begun, rate, number, args.connections));
        let response = vec![0; expected.length + 1];
        connections.push(Connection { stream, schedule, waits: false, sent: begun, response, length: 0 });
    }
    let (mut left, mut took) = (args.requests, Vec::with_capacity(args.requests));
    let begun = Instant::now();
    for connection in &mut connections {
        left -= usize::from(left > 0 && connection.send(request, begun)?);
    }
    while took.len() < args.requests {
        // Kernel timers are too coarse for a fixed rate, so this polls the clock instead.
        poll.poll(&mut events, args.rate.map(|_| Duration::ZERO).or(Some(RESPONSE_TIMEOUT)))?;
        ensure!(args.rate.is_some() || !events.is_empty(), "the server doesn't respond");
        for event in &events {
            let connection = &mut connections[event.token().0];
            if !connection.waits || !connection.receive(expected)? {
                continue;
            }
            let now = Instant::now();
            took.push(now.duration_since(connection.sent));
            left -= usize::from(left > 0 && connection.send(request, now)?);
        }
        if args.rate.is_some() {
            let now = Instant::now();
            let is_late = |one: &Connection| one.waits && now.duration_since(one.sent) > RESPONSE_TIMEOUT;
            ensure!(!connections.iter().any(is_late), "the server doesn't respond");
            for connection in connections.iter_mut().filter(|connection| !connection.waits) {
                left -= usize::from(left > 0 && connection.send(request, now)?);
            }
        }
    }
    Ok(took)
}

/// Returns the latency of each request, which includes the time that it waits for its batch to be submitted.
fn run_on_ring(
    ring: &Ring,
    args: &Args,
    ready: Vec<TcpStream>,
    request: &[u8],
    expected: &Expected,
) -> Result<Vec<Duration>> {
    let (left, took) = (Cell::new(args.requests), RefCell::new(Vec::with_capacity(args.requests)));
    let repeat = async |stream: TcpStream| {
        let (mut stream, mut response, mut sent) = (ring.stream(stream)?, vec![0; expected.length], Instant::now());
        while left.replace(left.get().saturating_sub(1)) > 0 {
            stream.write_all(request).await?;
            stream.read_exact(&mut response).await?;
            ensure!(response.ends_with(&expected.end), "a response differs from the first one");
            let now = Instant::now();
            took.borrow_mut().push(now.duration_since(sent));
            sent = now;
        }
        Ok(())
    };
    let stalled = async {
        loop {
            let completed = took.borrow().len();
            tokio::time::sleep(RESPONSE_TIMEOUT).await;
            if took.borrow().len() == completed {
                return;
            }
        }
    };
    let connections: FuturesUnordered<_> = ready.into_iter().map(repeat).collect();
    let timers = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_time().build()?;
    let _entered = timers.enter();
    ring.block_on(async {
        tokio::select! {
            done = connections.try_collect::<()>() => done,
            () = stalled => anyhow::bail!("the server doesn't respond"),
        }
    })??;
    Ok(took.take())
}

fn main() -> Result<()> {
    let args = Args::parse();
    let read = |path: &PathBuf| std::fs::read(path).with_context(|| path.display().to_string());
    let first = args.first.as_ref().map(read).transpose()?.unwrap_or_default();
    let request = read(&args.request)?;
    let (mut ready, mut expected) = (Vec::new(), None);
    for _ in 0..args.connections {
        let (stream, response) = connect(&args, &first, &request)?;
        expected.get_or_insert(response);
        ready.push(stream);
    }
    let expected = expected.context("no connections")?;
    let cpu = || -> Vec<f64> {
        let all = args.pid.iter().copied().chain([std::process::id()]);
        all.map(|pid| cpu_us(pid).unwrap_or_default()).collect()
    };
    let ring = args
        .io_uring
        .then(Ring::new)
        .and_then(|ring| ring.inspect_err(|e| eprintln!("io_uring is unavailable, using epoll: {e}")).ok());
    let (before, begun) = (cpu(), Instant::now());
    let mut took = match &ring {
        Some(ring) => run_on_ring(ring, &args, ready, &request, &expected)?,
        None => run_with_epoll(&args, ready, &request, &expected)?,
    };
    let elapsed = begun.elapsed();
    took.sort_unstable();
    let at = |part: f64| took[(took.len() as f64 * part) as usize].as_secs_f64() * 1_000.0;
    let each: Vec<f64> =
        cpu().iter().zip(before).map(|(after, before)| (after - before) / args.requests as f64).collect();
    let (own, servers) = each.split_last().context("no process")?;
    println!(
        "{}",
        json!({"rate": args.requests as f64 / elapsed.as_secs_f64(), "p50_ms": at(0.5), "p99_ms": at(0.99),
               "own_cpu_us": own, "cpu_us": servers})
    );
    Ok(())
}
