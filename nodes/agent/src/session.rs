//! `ssm-agent session`: the instance's side of one interactive session.
//!
//! systemd starts it as root for each connection to a socket that only root can open, with the connection as standard
//! input. It runs a login shell as `ssm-user`, and exits with that shell or when the connection closes.

use anyhow::{Context, Result, bail, ensure};
use breakwater_commands_contract::sessions::{DATA_BYTES_MAX, Frame, WindowSize};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::retry_on_intr;
use rustix::process::{Pid, PidfdFlags, Signal, kill_process_group, pidfd_open};
use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{OpenOptionsExt, fchown};
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// The first argument of the program when it runs [`run`].
pub const SUBCOMMAND: &str = "session";

const USER: &str = "ssm-user";
const SUDOERS_FILE: &str = "/etc/sudoers.d/ssm-agent-users";
const USER_LOCK_FILE: &str = "/run/breakwater-session.lock";
/// The exit code that the client gets if the session fails.
const FAILURE_CODE: u8 = 255;
/// After the shell has exited, each stream is read this many more times at most: a background job may write forever.
const DRAIN_READS_MAX: usize = 64;

pub fn run() -> Result<()> {
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let result = serve(&socket);
    // A client that has left can't be sent anything, so failures to send are ignored.
    if let Err(error) = &result {
        let _ = send(&socket, Frame::ErrorData(format!("ssm-agent: {error:#}\r\n").into_bytes()));
    }
    let _ = send(&socket, Frame::Exit(*result.as_ref().unwrap_or(&FAILURE_CODE)));
    result.map(drop)
}

fn send(mut socket: &UnixStream, frame: Frame) -> io::Result<()> {
    socket.write_all(&frame.encode())
}

/// One of the shell's output streams.
struct Output {
    file: File,
    frame: fn(Vec<u8>) -> Frame,
}

fn serve(mut socket: &UnixStream) -> Result<u8> {
    let Frame::Start(terminal) = Frame::read(&mut socket).context("the client sent no request")? else {
        bail!("the client's first frame isn't a request for a shell")
    };
    let user = User::find_or_create()?;
    let mut command = user.login_command(terminal.is_some());
    let (input, outputs) = match terminal {
        Some(terminal) => {
            let (master, slave) = open_terminal(terminal.size, user.uid).context("failed to open a terminal")?;
            command.stdin(slave.try_clone()?).stdout(slave.try_clone()?).stderr(slave).env("TERM", terminal.name);
            (master.try_clone()?, vec![Output { file: master, frame: Frame::Data }])
        }
        None => {
            let ((stdin, input), (output, stdout), (errors, stderr)) = (pipe(&user)?, pipe(&user)?, pipe(&user)?);
            command.stdin(stdin).stdout(stdout).stderr(stderr);
            (input, vec![Output { file: output, frame: Frame::Data }, Output { file: errors, frame: Frame::ErrorData }])
        }
    };
    let mut shell = command.spawn().context("failed to start the shell")?;
    // The command holds the shell's side of each stream.
    drop(command);
    let reader = socket.try_clone()?;
    std::thread::Builder::new().spawn(move || forward_input(reader, input))?;
    if let Err(error) = forward_output(socket, &shell, outputs) {
        // This fails only if the shell has exited.
        let _ = kill_process_group(Pid::from_child(&shell), Signal::HUP);
        return Err(error);
    }
    let status = shell.wait()?;
    Ok(status.code().or(status.signal().map(|signal| 128 + signal)).map_or(FAILURE_CODE, |code| code as u8))
}

/// Returns the ends for reading and for writing. The user owns the pipe, so that `/dev/stdout` can be opened.
fn pipe(user: &User) -> io::Result<(File, File)> {
    let (reader, writer) = io::pipe()?;
    fchown(&reader, Some(user.uid), None)?;
    Ok((OwnedFd::from(reader).into(), OwnedFd::from(writer).into()))
}

fn open_terminal(size: WindowSize, owner: u32) -> io::Result<(File, OwnedFd)> {
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let master = File::from(openpt(flags)?);
    unlockpt(&master)?;
    resize(&master, size)?;
    let slave = ioctl_tiocgptpeer(&master, flags)?;
    fchown(&slave, Some(owner), None)?;
    Ok((master, slave))
}

fn resize(terminal: &File, size: WindowSize) -> io::Result<()> {
    Ok(tcsetwinsize(terminal, Winsize { ws_row: size.rows, ws_col: size.columns, ws_xpixel: 0, ws_ypixel: 0 })?)
}

/// It blocks while the shell doesn't read, which holds the client back. Returning closes the shell's input.
fn forward_input(mut socket: UnixStream, mut input: File) -> io::Result<()> {
    loop {
        match Frame::read(&mut socket)? {
            Frame::Data(bytes) => input.write_all(&bytes)?,
            Frame::Resize(size) => resize(&input, size)?,
            Frame::EndOfInput | Frame::Start(_) | Frame::ErrorData(_) | Frame::Exit(_) => return Ok(()),
        }
    }
}

/// Returns when the shell has exited and its output has been sent. Fails if the connection closes before that.
fn forward_output(socket: &UnixStream, shell: &Child, mut outputs: Vec<Output>) -> Result<()> {
    let exit = pidfd_open(Pid::from_child(shell), PidfdFlags::empty())?;
    loop {
        // With no flags, only a closed connection is reported.
        let mut events = vec![PollFd::new(socket, PollFlags::empty()), PollFd::new(&exit, PollFlags::IN)];
        events.extend(outputs.iter().map(|output| PollFd::new(&output.file, PollFlags::IN)));
        retry_on_intr(|| poll(&mut events, None))?;
        let (is_closed, has_exited) = (!events[0].revents().is_empty(), !events[1].revents().is_empty());
        ensure!(!is_closed, "the connection was closed");
        let mut open = Vec::new();
        for output in outputs {
            if output.forward(socket, if has_exited { DRAIN_READS_MAX } else { 1 })? {
                open.push(output);
            }
        }
        if has_exited {
            return Ok(());
        }
        outputs = open;
    }
}

impl Output {
    /// Sends what can be read without waiting, and returns whether the stream is still open.
    fn forward(&self, socket: &UnixStream, reads_max: usize) -> io::Result<bool> {
        for _ in 0..reads_max {
            if poll(&mut [PollFd::new(&self.file, PollFlags::IN)], Some(&Timespec::default()))? == 0 {
                break;
            }
            let mut bytes = vec![0; DATA_BYTES_MAX];
            // A terminal that no process has open reports an error instead of the end of the file.
            let Ok(length @ 1..) = (&self.file).read(&mut bytes) else { return Ok(false) };
            bytes.truncate(length);
            send(socket, (self.frame)(bytes))?;
        }
        Ok(true)
    }
}

struct User {
    uid: u32,
    gid: u32,
    home: String,
    shell: String,
}

impl User {
    /// Only a new user gets sudo, so that an administrator can take it away.
    fn find_or_create() -> Result<User> {
        let lock = File::options().write(true).create(true).truncate(false).mode(0o600).open(USER_LOCK_FILE)?;
        lock.lock()?;
        if let Some(user) = User::find()? {
            return Ok(user);
        }
        fs::create_dir_all("/etc/sudoers.d")?;
        let mut sudoers = File::options().write(true).create(true).truncate(true).mode(0o440).open(SUDOERS_FILE)?;
        writeln!(sudoers, "{USER} ALL=(ALL) NOPASSWD:ALL")?;
        let shell = if Path::new("/bin/bash").exists() { "/bin/bash" } else { "/bin/sh" };
        let mut useradd = Command::new("useradd");
        useradd.args(["--create-home", "--user-group", "--shell", shell, USER]).stdin(Stdio::null());
        let errors = useradd.output().context("failed to run useradd")?.stderr;
        let errors = String::from_utf8_lossy(&errors);
        User::find()?.with_context(|| format!("failed to create {USER}: {:.500}", errors.trim()))
    }

    fn find() -> Result<Option<User>> {
        let passwd = fs::read("/etc/passwd").context("failed to read /etc/passwd")?;
        Ok(String::from_utf8_lossy(&passwd).lines().find_map(|line| {
            let [USER, _, uid, gid, _, home, shell] = line.split(':').collect::<Vec<_>>()[..] else { return None };
            let shell = if shell.is_empty() { "/bin/sh" } else { shell };
            Some(User { uid: uid.parse().ok()?, gid: gid.parse().ok()?, home: home.into(), shell: shell.into() })
        }))
    }

    /// Each program replaces the previous one, so the child is the shell, and leads its session and process group.
    fn login_command(&self, has_terminal: bool) -> Command {
        let mut command = Command::new("setsid");
        command.args(has_terminal.then_some("--ctty"));
        command.args(["setpriv", "--init-groups", &format!("--reuid={}", self.uid), &format!("--regid={}", self.gid)]);
        command.args(["--", &self.shell, "-l"]);
        command.envs([("HOME", &*self.home), ("SHELL", &self.shell), ("USER", USER), ("LOGNAME", USER)]);
        command.current_dir(if Path::new(&self.home).is_dir() { &self.home } else { "/" });
        command
    }
}
