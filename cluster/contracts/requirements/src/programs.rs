//! Finds the machine's programs, and checks that they run.

use crate::Problem;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// Printing a version takes milliseconds, but the machine may be overloaded.
const TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(1);
const REASON_CHARS_MAX: usize = 200;
/// An ordinary user's `PATH` lacks some of these.
const SYSTEM_FOLDERS: [&str; 4] = ["/usr/sbin", "/usr/bin", "/sbin", "/bin"];

fn find_in_path(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).map(|folder| folder.join(name)).find(|path| path.is_absolute() && path.is_file())
}

/// Finds a program in `PATH` and in the system's folders.
pub fn find(name: &str) -> Option<PathBuf> {
    let in_system = || SYSTEM_FOLDERS.iter().map(|folder| Path::new(folder).join(name)).find(|path| path.is_file());
    find_in_path(name).or_else(in_system)
}

/// Checks a program that is started by its name alone, and has the option `--version`.
pub fn check_in_path(name: &str, package: &str) -> Result<(), Problem> {
    let program = find_in_path(name).ok_or_else(|| Problem::missing(format!("{name} isn't installed"), package))?;
    check(&program, &["--version"], package).map(drop)
}

/// Like [`find`]. `package` is the one of Debian and Ubuntu that has the program.
pub fn require(name: &str, package: &str) -> Result<PathBuf, Problem> {
    find(name).ok_or_else(|| Problem::missing(format!("the program {name} is missing"), package))
}

/// Like [`probe`], with the remedy for a failure.
pub fn check(program: &Path, arguments: &[&str], package: &str) -> Result<String, Problem> {
    if !program.is_file() {
        return Err(Problem::missing(format!("{} is missing", program.display()), package));
    }
    probe(program, arguments).map_err(|reason| broken(program, &reason, package))
}

pub fn broken(program: &Path, reason: &str, package: &str) -> Problem {
    Problem::new(format!("{} doesn't run ({reason}): reinstall the package {package}", program.display()))
}

/// Runs a program that only prints its version or its usage, and returns that. It blocks, and starts no thread.
pub fn probe(program: &Path, arguments: &[&str]) -> Result<String, String> {
    let (status, output) = run(program, arguments).map_err(|error| error.to_string())?;
    // Some programs have no option for their version.
    let is_usage = status.code() == Some(1) && output.to_lowercase().contains("usage:");
    if status.success() || is_usage {
        return Ok(output);
    }
    let line = output.lines().find(|line| !line.trim().is_empty());
    Err(line.map_or_else(|| status.to_string(), |line| line.chars().take(REASON_CHARS_MAX).collect()))
}

fn run(program: &Path, arguments: &[&str]) -> io::Result<(std::process::ExitStatus, String)> {
    // Unlike a pipe, a socket can be read without waiting for the program's children.
    let (mut reader, writer) = std::os::unix::net::UnixStream::pair()?;
    let writer = std::os::fd::OwnedFd::from(writer);
    let mut command = Command::new(program);
    command.args(arguments).env("LC_ALL", "C").current_dir("/");
    let mut child = command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer).spawn()?;
    let deadline = Instant::now() + TIMEOUT;
    let status = loop {
        if let Some(status) = child.try_wait()? {
            break status;
        }
        if Instant::now() > deadline {
            child.kill().and_then(|()| child.wait())?;
            return Err(io::ErrorKind::TimedOut.into());
        }
        std::thread::sleep(POLL_INTERVAL);
    };
    let mut output = Vec::new();
    reader.set_nonblocking(true)?;
    match reader.read_to_end(&mut output) {
        Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
        _ => Ok((status, String::from_utf8_lossy(&output).into_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_that_fails_is_distinguished_from_a_missing_one() {
        let shell = |script| check(Path::new("/bin/sh"), &["-c", script], "dash");
        assert_eq!(shell("echo 1.0 >&2"), Ok("1.0\n".to_owned()));
        let broken = shell("echo; echo 'libx.so: not found' >&2; exit 127").unwrap_err();
        assert_eq!(broken.to_string(), "/bin/sh doesn't run (libx.so: not found): reinstall the package dash");
        assert!(shell("kill -SEGV $$").unwrap_err().text.contains("SIGSEGV"));
        assert!(check(Path::new("/etc/passwd"), &[], "x").unwrap_err().text.contains("Permission denied"));
        assert_eq!(check(Path::new("/nonexistent"), &[], "x"), Err(Problem::missing("/nonexistent is missing", "x")));
    }
}
