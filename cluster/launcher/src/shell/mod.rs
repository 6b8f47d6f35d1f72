//! The client of an interactive session: connects this process's standard streams to a shell in an instance.

mod stream;
mod terminal;

use crate::signed_calls::{Client, error_message};
use anyhow::{Context, Result, bail};
use breakwater_commands_contract::sessions::{CHUNK_BYTES_MAX, DATA_BYTES_MAX, Frame};
use serde::Deserialize;
use serde_json::{Value, json};
use std::convert::Infallible;
use std::io::{self, ErrorKind, Read, Write};
use std::thread;
use stream::Stream;
use terminal::RawMode;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{mpsc, oneshot};

/// Reading standard input pauses while this many frames wait to be sent.
const QUEUED_FRAMES_MAX: usize = 8;
const FATAL_SIGNALS: [SignalKind; 4] =
    [SignalKind::hangup(), SignalKind::interrupt(), SignalKind::quit(), SignalKind::terminate()];

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct StartedSession {
    session_id: String,
    token_value: String,
    stream_url: String,
}

/// Returns the shell's exit code, or 128 plus the signal that ended this side.
pub fn run(client: &Client, instance_id: &str, reason: Option<&str>) -> Result<u8> {
    let mut request = json!({"Target": instance_id});
    if let Some(reason) = reason {
        request["Reason"] = reason.into();
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let response = call(client, "StartSession", &request).context("failed to start a session")?;
    let session: StartedSession = serde_json::from_str(&response).context("the response of StartSession is invalid")?;
    let stream = Stream::new(client.address, session.stream_url, &session.token_value);
    let result = runtime.block_on(interact(&stream));
    // The caller may lack the permission, or its credentials may have expired. If closing fails too, the session times out.
    if call(client, "TerminateSession", &json!({"SessionId": session.session_id})).is_err() {
        stream.close();
    }
    result.with_context(|| format!("session {} ended", session.session_id))
}

fn call(client: &Client, operation: &str, request: &Value) -> Result<String> {
    match client.call("ssm", &format!("AmazonSSM.{operation}"), request).context("the region doesn't respond")? {
        (200, response) => Ok(response),
        (_, response) => bail!(error_message(&response)),
    }
}

fn exit_code_of(signal: SignalKind) -> u8 {
    128 + signal.as_raw_value() as u8
}

/// The threads that it starts may block for as long as the process lives.
async fn interact(stream: &Stream) -> Result<u8> {
    let mut resized = signal(SignalKind::window_change())?;
    let (exit, mut exited) = mpsc::channel(1);
    for kind in FATAL_SIGNALS {
        let (mut signal, exit) = (signal(kind)?, exit.clone());
        tokio::spawn(async move {
            signal.recv().await;
            exit.send(exit_code_of(kind)).await
        });
    }
    let terminal = terminal::describe();
    let _raw_mode = terminal.is_some().then(RawMode::enter).transpose().context("failed to set up the terminal")?;
    let (frames, queued) = mpsc::channel(QUEUED_FRAMES_MAX);
    frames.send(Frame::Start(terminal)).await?;
    let (input, output, stdin_frames) = (stream.clone(), stream.clone(), frames.clone());
    thread::spawn(move || read_stdin(&stdin_frames));
    let (sent, received) = (on_thread(move || send_frames(&input, queued)), on_thread(move || write_output(output)));
    tokio::select! {
        result = received => result?,
        Some(code) = exited.recv() => Ok(code),
        Ok(Err(error)) = sent => Err(error),
        never = forward_window_size(&mut resized, &frames) => match never {},
    }
}

/// Unlike a blocking task, the thread doesn't keep the runtime from shutting down.
fn on_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> oneshot::Receiver<T> {
    let (sender, receiver) = oneshot::channel();
    thread::spawn(move || sender.send(work()).is_ok());
    receiver
}

async fn forward_window_size(resized: &mut Signal, frames: &mpsc::Sender<Frame>) -> Infallible {
    while resized.recv().await.is_some() {
        if let Some(size) = terminal::size()
            && frames.send(Frame::Resize(size)).await.is_err()
        {
            break;
        }
    }
    std::future::pending().await
}

fn read_stdin(frames: &mpsc::Sender<Frame>) {
    let mut buffer = vec![0; DATA_BYTES_MAX];
    loop {
        let (frame, is_last) = match io::stdin().read(&mut buffer) {
            Ok(length @ 1..) => (Frame::Data(buffer[..length].to_vec()), false),
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            Ok(0) | Err(_) => (Frame::EndOfInput, true),
        };
        if frames.blocking_send(frame).is_err() || is_last {
            return;
        }
    }
}

/// It succeeds if the session takes no more input: the output then has the reason.
fn send_frames(stream: &Stream, mut frames: mpsc::Receiver<Frame>) -> Result<()> {
    let mut offset = 0;
    while let Some(frame) = frames.blocking_recv() {
        let mut bytes = frame.encode();
        while bytes.len() + DATA_BYTES_MAX < CHUNK_BYTES_MAX
            && let Ok(frame) = frames.try_recv()
        {
            bytes.extend(frame.encode());
        }
        match stream.write_all(offset, &bytes) {
            Ok(()) => offset += bytes.len() as u64,
            Err(stream::Error::Ended(_)) => break,
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

fn write_output(stream: Stream) -> Result<u8> {
    let mut output = stream.into_reader();
    loop {
        let written = match Frame::read(&mut output)? {
            Frame::Data(bytes) => io::stdout().write_all(&bytes).and_then(|()| io::stdout().flush()),
            Frame::ErrorData(bytes) => io::stderr().write_all(&bytes),
            Frame::Exit(code) => return Ok(code),
            Frame::Start(_) | Frame::Resize(_) | Frame::EndOfInput => bail!("the instance sent an unexpected frame"),
        };
        match written {
            Err(error) if error.kind() == ErrorKind::BrokenPipe => return Ok(exit_code_of(SignalKind::pipe())),
            result => result.context("failed to write the shell's output")?,
        }
    }
}
