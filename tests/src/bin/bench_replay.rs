//! A part of `scripts/bench caches`: sends one request over and over, as an official client has sent it, and checks each answer.
//! One thread for all connections: on two cores the server has the other one.

use anyhow::{Context, Result, ensure};
use breakwater_tests::measure::cpu_us;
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
    /// What a connection begins with, before the first request.
    #[arg(long)]
    first: Option<PathBuf>,
    #[arg(long)]
    request: PathBuf,
    #[arg(long, default_value_t = 32)]
    connections: usize,
    #[arg(long, default_value_t = 100_000)]
    requests: usize,
    /// Requests a second, of all connections. Without it each connection sends as soon as it has its answer.
    #[arg(long)]
    rate: Option<f64>,
    /// Send and receive with io_uring instead of epoll, where it is available: the load then takes less CPU time.
    #[arg(long, conflicts_with = "rate")]
    io_uring: bool,
    /// What an answer has to have in it: an error is none.
    #[arg(long)]
    holds: String,
    /// Processes whose CPU time is measured too.
    #[arg(long)]
    pid: Vec<u32>,
}

const ANSWERED: Duration = Duration::from_secs(10);
/// After a part of an answer, for the next one. Measured is only afterwards.
const SETTLED: Duration = Duration::from_millis(20);

/// What an answer has to be: its length, and what it ends with. An HTTP answer's head has the time.
struct Expected {
    length: usize,
    end: Vec<u8>,
}

impl Expected {
    fn of(answer: &[u8]) -> Self {
        let head = answer.windows(4).position(|four| four == b"\r\n\r\n").filter(|_| answer.starts_with(b"HTTP/"));
        Expected { length: answer.len(), end: answer[head.unwrap_or_default()..].to_vec() }
    }
}

/// All that comes until nothing does.
fn settled(stream: &mut TcpStream) -> Result<Vec<u8>> {
    let (mut answer, mut part) = (Vec::new(), [0; 4096]);
    stream.set_read_timeout(Some(ANSWERED))?;
    loop {
        match stream.read(&mut part) {
            Ok(0) => anyhow::bail!("the server has closed a connection"),
            Ok(read) => answer.extend_from_slice(&part[..read]),
            Err(e) if !answer.is_empty() && matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                return Ok(answer);
            }
            Err(e) => return Err(e.into()),
        }
        stream.set_read_timeout(Some(SETTLED))?;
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
    let answer = settled(&mut stream)?;
    let text = String::from_utf8_lossy(&answer);
    ensure!(text.contains(&args.holds), "this isn't the answer: {text}");
    Ok((stream, Expected::of(&answer)))
}

/// When a connection has to send.
struct Schedule {
    next: Instant,
    every: Duration,
}

impl Schedule {
    /// Of one connection among several, which take turns.
    fn new(begun: Instant, rate: f64, connection: usize, connections: usize) -> Self {
        let at = |turns: usize| Duration::from_secs_f64(turns as f64 / rate);
        Schedule { next: begun + at(connection), every: at(connections) }
    }
}

struct Connection {
    stream: mio::net::TcpStream,
    schedule: Option<Schedule>,
    /// Whether its request isn't answered yet.
    waits: bool,
    /// When that was due: what an answer takes counts from there, also where the request is late.
    sent: Instant,
    answer: Vec<u8>,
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

    /// Takes what has come. Whether the answer is whole.
    fn receive(&mut self, expected: &Expected) -> Result<bool> {
        match self.stream.read(&mut self.answer[self.length..]) {
            Ok(0) => anyhow::bail!("the server has closed a connection"),
            Ok(read) => self.length += read,
            Err(e) if e.kind() == ErrorKind::WouldBlock => {}
            Err(e) => return Err(e.into()),
        }
        if self.length < expected.length {
            return Ok(false);
        }
        ensure!(self.answer[..self.length].ends_with(&expected.end), "another answer than the first one");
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
        let answer = vec![0; expected.length + 1];
        connections.push(Connection { stream, schedule, waits: false, sent: begun, answer, length: 0 });
    }
    let (mut left, mut took) = (args.requests, Vec::with_capacity(args.requests));
    let begun = Instant::now();
    for connection in &mut connections {
        left -= usize::from(left > 0 && connection.send(request, begun)?);
    }
    while took.len() < args.requests {
        // Timers of the kernel are too coarse for a rate: this looks at the clock instead.
        poll.poll(&mut events, args.rate.map(|_| Duration::ZERO).or(Some(ANSWERED)))?;
        ensure!(args.rate.is_some() || !events.is_empty(), "the server doesn't answer");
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
            let is_late = |one: &Connection| one.waits && now.duration_since(one.sent) > ANSWERED;
            ensure!(!connections.iter().any(is_late), "the server doesn't answer");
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
        let (mut stream, mut answer, mut sent) = (ring.stream(stream)?, vec![0; expected.length], Instant::now());
        while left.replace(left.get().saturating_sub(1)) > 0 {
            stream.write_all(request).await?;
            stream.read_exact(&mut answer).await?;
            ensure!(answer.ends_with(&expected.end), "another answer than the first one");
            let now = Instant::now();
            took.borrow_mut().push(now.duration_since(sent));
            sent = now;
        }
        Ok(())
    };
    let stalled = async {
        loop {
            let answered = took.borrow().len();
            tokio::time::sleep(ANSWERED).await;
            if took.borrow().len() == answered {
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
            () = stalled => anyhow::bail!("the server doesn't answer"),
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
        let (stream, answer) = connect(&args, &first, &request)?;
        expected.get_or_insert(answer);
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
