//! Tracks processes by a file with their pid and start time, so that a reused pid is never mistaken for them.

use anyhow::{Context, Result};
use std::ffi::OsStr;
use std::fs;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

/// The shell waits for a line, then executes the program. It exits if its parent exits first.
const EXEC_AFTER_LINE: &str = r#"read -r _ && exec "$0" "$@" </dev/null"#;

/// Returns the fields of `/proc/PID/stat` from the state on, or None if the process is gone or a zombie.
pub fn stat(pid: u32) -> Option<Vec<String>> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let (_, rest) = stat.rsplit_once(')')?;
    let fields: Vec<String> = rest.split_whitespace().map(str::to_owned).collect();
    // The state is that of the first thread. Another may still be in a system call, and keep the files and ports open.
    let has_other_threads = fields.get(17)?.parse::<u32>().is_ok_and(|threads| threads > 1);
    (!matches!(fields.first()?.as_str(), "Z" | "X") || has_other_threads).then_some(fields)
}

/// Returns the start time in clock ticks since boot, or None if the process isn't running.
pub fn started(pid: u32) -> Option<u64> {
    stat(pid)?.get(19)?.parse().ok()
}

/// Returns the pid in a pid file, if that process is still running.
pub fn running(file: &Path) -> Option<u32> {
    let text = fs::read_to_string(file).ok()?;
    let mut words = text.split_whitespace();
    let pid: u32 = words.next()?.parse().ok()?;
    let at: u64 = words.next()?.parse().ok()?;
    (started(pid)? == at).then_some(pid)
}

/// Returns None if the process is running. Otherwise other callers wait until the returned lock is dropped.
pub fn lock_unless_running(file: &Path) -> Result<Option<fs::File>> {
    let path = file.with_extension("start-lock");
    let lock = fs::File::create(&path).and_then(|lock| lock.lock().map(|()| lock));
    let lock = lock.with_context(|| format!("failed to lock {}", path.display()))?;
    Ok(running(file).is_none().then_some(lock))
}

/// Builds a command to pass to [`start`].
///
/// The program gets a session of its own. Linux may share processors among sessions first (autogroups), and a whole region
/// in one session would get as much time as one busy process in another.
pub fn command(program: &OsStr) -> Command {
    let mut command = Command::new("/bin/sh");
    command.arg("-c").arg(EXEC_AFTER_LINE).arg(program).stdin(Stdio::piped());
    // Otherwise the allocator touches two huge pages before `main` can disable them, which is 4 MB for each host.
    command.env("MIMALLOC_ALLOW_THP", "0");
    // SAFETY: setsid is async-signal-safe, and the closure doesn't allocate.
    #[allow(unsafe_code)]
    unsafe {
        command.pre_exec(|| Ok(rustix::process::setsid().map(drop)?));
    }
    command
}

/// Starts a program in the background after writing its pid file. If this process is interrupted first, or the file
/// can't be written, the program never runs.
/// It runs in the cgroup of `other`, which is one of the region's processes.
pub fn start(mut command: Command, file: &Path, other: Option<u32>) -> Result<()> {
    let mut child = command.spawn().context("/bin/sh")?;
    let mut to_shell = child.stdin.take().context("no pipe to /bin/sh")?;
    let pid = child.id();
    // Reap the child while this program runs. Afterwards init does.
    std::thread::spawn(move || child.wait());
    let at = started(pid).context("the process exited immediately")?;
    fs::write(file, format!("{pid} {at}\n")).with_context(|| file.display().to_string())?;
    crate::scope::place(pid, other);
    to_shell.write_all(b"\n").context("the process exited immediately")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{Duration, Instant};

    fn wait_for(what: impl Fn() -> bool) {
        let deadline = Instant::now() + breakwater_runtime::load::stretch(Duration::from_secs(20));
        while !what() {
            assert!(Instant::now() < deadline);
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    #[test]
    fn only_one_of_several_callers_starts_the_process() {
        let folder = std::env::temp_dir().join(format!("breakwater-pid-lock-{}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        let (file, pid) = (folder.join("agent.pid"), std::process::id());
        let try_start = || {
            let Some(_lock) = lock_unless_running(&file).unwrap() else { return false };
            std::thread::sleep(Duration::from_millis(20));
            fs::write(&file, format!("{pid} {}\n", started(pid).unwrap())).unwrap();
            true
        };
        let results = std::thread::scope(|scope| [(); 4].map(|()| scope.spawn(try_start)).map(|t| t.join().unwrap()));
        assert_eq!(results.into_iter().filter(|has_started| *has_started).count(), 1);
        fs::remove_dir_all(&folder).unwrap();
    }

    #[test]
    fn a_program_runs_only_once_its_pid_is_written() {
        let folder = std::env::temp_dir().join(format!("breakwater-pid-file-{}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        let (file, output) = (folder.join("it's.pid"), folder.join("made by $0"));
        // The program writes its own pid.
        let program = |output: &Path| {
            let mut command = command(OsStr::new("/bin/sh"));
            command.args(["-c", r#"echo $$ >"$0.new"; mv "$0.new" "$0"; exec sleep 60"#]).arg(output);
            command
        };
        start(program(&output), &file, None).unwrap();
        wait_for(|| output.exists());
        let pid = running(&file).unwrap();
        assert_eq!(fs::read_to_string(&output).unwrap().trim(), pid.to_string());
        let session = stat(pid).unwrap().swap_remove(3);
        assert_eq!(session, pid.to_string());
        Command::new("kill").arg(pid.to_string()).status().unwrap();
        wait_for(|| running(&file).is_none());

        let other = folder.join("other");
        assert!(start(program(&other), &folder.join("missing/pid"), None).is_err());
        // The launcher is interrupted before it releases the shell.
        let mut child = program(&other).spawn().unwrap();
        drop(child.stdin.take());
        assert!(!child.wait().unwrap().success());
        assert!(!other.exists());
        fs::remove_dir_all(&folder).unwrap();
    }
}
