//! Runs a hook's process with a timeout, and forwards its output.

use super::timed_out;
use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal};
use std::io::{self, ErrorKind, PipeReader, Read, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The most that Linux lets a pipe hold, so one read gets all that a hook wrote before it exited.
const READ_BYTES_MAX: u64 = 1 << 20;
/// An error repeats this much of the output.
const TAIL_BYTES_MAX: usize = 2_000;
const TAIL_LINES_MAX: usize = 10;
/// Kills its process group if its input ends without a line, which happens however the launcher dies.
const WATCHDOG: &str = "trap '' TERM HUP; read -r _ || kill -KILL 0";

/// A process group that is killed unless it is released.
struct ProcessGroup {
    watchdog: Child,
}

impl ProcessGroup {
    fn create() -> Result<ProcessGroup> {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", WATCHDOG]).process_group(0);
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        Ok(ProcessGroup { watchdog: command.spawn().context("failed to start /bin/sh")? })
    }

    fn id(&self) -> Pid {
        Pid::from_child(&self.watchdog)
    }

    /// Lets the processes that a hook has started in the background live on.
    fn release(mut self) {
        if let Some(mut input) = self.watchdog.stdin.take() {
            let _ = input.write_all(b"\n");
        }
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        if self.watchdog.stdin.is_some() {
            let _ = rustix::process::kill_process_group(self.id(), Signal::KILL);
        }
        let _ = self.watchdog.wait();
    }
}

struct Output<'a> {
    pipe: PipeReader,
    destination: &'a mut dyn Write,
    tail: Vec<u8>,
    is_closed: bool,
}

impl Output<'_> {
    /// Forwards what is in the pipe, and returns whether there was anything.
    fn forward(&mut self) -> io::Result<bool> {
        let mut bytes = Vec::new();
        match (&self.pipe).take(READ_BYTES_MAX).read_to_end(&mut bytes) {
            Ok(length) => self.is_closed = (length as u64) < READ_BYTES_MAX,
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
        // `breakwater up | head` must still run the hooks.
        let _ = self.destination.write_all(&bytes).and_then(|()| self.destination.flush());
        self.tail.extend(&bytes);
        self.tail.drain(..self.tail.len().saturating_sub(TAIL_BYTES_MAX));
        Ok(!bytes.is_empty())
    }

    fn end_line(&mut self) {
        if self.tail.last().is_some_and(|byte| *byte != b'\n') {
            let _ = self.destination.write_all(b"\n");
        }
    }

    fn excerpt(&self) -> String {
        let text = String::from_utf8_lossy(&self.tail);
        let lines: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
        if lines.is_empty() {
            return String::new();
        }
        format!(". Its last output was:\n  {}", lines[lines.len().saturating_sub(TAIL_LINES_MAX)..].join("\n  "))
    }

    /// A background process would die of its next write if the pipe had no reader.
    fn discard_rest(self) -> io::Result<()> {
        if !self.is_closed {
            rustix::io::ioctl_fionbio(&self.pipe, false)?;
            let mut command = Command::new("cat");
            command.stdin(self.pipe).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0);
            let mut reader = command.spawn()?;
            std::thread::spawn(move || reader.wait());
        }
        Ok(())
    }
}

/// If the command fails or times out, everything in its process group is killed.
pub fn run(mut command: Command, timeout: Duration, destination: &mut dyn Write) -> Result<()> {
    let group = ProcessGroup::create()?;
    let (pipe, writer) = io::pipe()?;
    rustix::io::ioctl_fionbio(&pipe, true)?;
    command.process_group(group.id().as_raw_pid()).stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer);
    let mut child = command.spawn().with_context(|| format!("failed to start {}", command.get_program().display()))?;
    // It holds the pipe open.
    drop(command);
    let mut output = Output { pipe, destination, tail: Vec::new(), is_closed: false };
    let status = wait(&mut child, &mut output, Instant::now() + timeout)?;
    output.end_line();
    let cause = match status {
        Some(status) if status.success() => {
            group.release();
            return output.discard_rest().context("failed to start cat");
        }
        Some(status) => match status.code() {
            Some(code) => format!("it exited with status {code}"),
            None => format!("it was killed by signal {}", status.signal().unwrap_or_default()),
        },
        None => {
            // It may have left the group.
            let _ = child.kill().and_then(|()| child.wait());
            timed_out(timeout)
        }
    };
    bail!("{cause}{}", output.excerpt())
}

/// Returns None at the deadline.
fn wait(child: &mut Child, output: &mut Output<'_>, deadline: Instant) -> io::Result<Option<ExitStatus>> {
    loop {
        let status = child.try_wait()?;
        let had_output = output.forward()?;
        if status.is_some() || Instant::now() > deadline {
            return Ok(status);
        }
        if !had_output {
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}
