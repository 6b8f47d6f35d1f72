//! Threads that serve a tokio program's connections, each with a ring of its own.

use crate::{Ring, Stream};
use futures::future::LocalBoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use std::io;
use std::net::TcpStream;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};

enum Command {
    Serve(TcpStream, Box<dyn FnOnce(Stream) -> LocalBoxFuture<'static, ()> + Send>),
    Stop,
}

pub struct Workers {
    /// Each command holds a connection, so the caller's connection limit bounds these queues.
    threads: Vec<mpsc::UnboundedSender<Command>>,
    next: AtomicUsize,
}

impl Workers {
    /// Starts the threads, at least one. Their tasks can use timers, sockets and `spawn` of the current tokio runtime.
    pub async fn start(count: usize) -> io::Result<Self> {
        let mut threads = Vec::new();
        for _ in 0..count.max(1) {
            let (sender, mut commands) = mpsc::unbounded_channel();
            let (report, started) = oneshot::channel();
            let runtime = Handle::current();
            std::thread::Builder::new().name("io-uring-worker".to_owned()).spawn(move || {
                let _entered = runtime.enter();
                let ring = match Ring::new() {
                    Ok(ring) => ring,
                    Err(e) => return drop(report.send(Err(e))),
                };
                let _ = report.send(Ok(()));
                if let Err(e) = ring.block_on(work(&ring, &mut commands)) {
                    tracing::error!(error = %e, "io_uring failed, closing the connections of its thread");
                }
            })?;
            started.await.map_err(io::Error::other)??;
            threads.push(sender);
        }
        Ok(Workers { threads, next: AtomicUsize::new(0) })
    }

    /// False once a thread has stopped or failed: connections that are assigned to it are closed.
    pub fn are_running(&self) -> bool {
        self.threads.iter().all(|thread| !thread.is_closed())
    }

    /// Serves a connection on the next thread in turn.
    pub fn spawn<F>(&self, connection: TcpStream, serve: impl FnOnce(Stream) -> F + Send + 'static)
    where
        F: Future<Output = ()> + 'static,
    {
        let thread = &self.threads[self.next.fetch_add(1, Ordering::Relaxed) % self.threads.len()];
        let _ = thread.send(Command::Serve(connection, Box::new(|stream| serve(stream).boxed_local())));
    }

    /// Drops all tasks. Call it before the runtime shuts down: tokio's timers panic when they are polled after that.
    pub async fn stop(&self) {
        for thread in &self.threads {
            let _ = thread.send(Command::Stop);
            thread.closed().await;
        }
    }
}

async fn work(ring: &Ring, commands: &mut mpsc::UnboundedReceiver<Command>) {
    let mut tasks = FuturesUnordered::new();
    loop {
        tokio::select! {
            command = commands.recv() => {
                let Some(Command::Serve(connection, serve)) = command else { break };
                match ring.stream(connection) {
                    // As in tokio, a panic ends only its own task.
                    Ok(stream) => tasks.push(AssertUnwindSafe(serve(stream)).catch_unwind()),
                    Err(e) => tracing::warn!(error = %e, "failed to move a connection to io_uring"),
                }
            }
            Some(_) = tasks.next() => {}
        }
    }
    // Submits what the tasks have just written, before their connections are closed.
    tokio::task::yield_now().await;
}
