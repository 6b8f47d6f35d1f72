//! Programs of servers, which run as a user of their own where this process is root's.
//!
//! That user may not be able to reach a region's folder, as below `/root`. Its programs then see the one folder that they need at
//! [`HERE`], in a mount namespace of their own. There `/dev/null` is mended too where others can't write to it: a linker that root
//! has told to write there leaves it so, and programs fail.

use breakwater_handover::Preload;
use std::ffi::OsStr;
use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;
use tokio::process::Command;

const HERE: &str = "/mnt";
const NULL: &str = "/dev/null";
const ENV: &str = "/usr/bin/env";
const MOUNT: &str = r#"
[ "$(stat -c %a /dev/null)" = 666 ] ||
  { mount -t tmpfs tmpfs /mnt && mknod -m 666 /mnt/null c 1 3 && mount --bind /mnt/null /dev/null; } &&
  mount --bind "$0" /mnt && exec "$@""#;

#[derive(Clone, Copy, Debug)]
pub struct User {
    uid: u32,
    gid: u32,
}

/// Those of one folder.
#[derive(Clone, Debug)]
pub struct Programs {
    bin: PathBuf,
    /// Who runs them, if not the user that runs this.
    user: Option<User>,
    /// Their servers end with this process.
    ends_with_us: bool,
}

impl User {
    /// The one with this name, or none where this process isn't root's: then servers run as the user that it has.
    pub fn to_run_as(name: &str) -> Result<Option<User>, String> {
        if !rustix::process::geteuid().is_root() {
            return Ok(None);
        }
        let users = fs::read_to_string("/etc/passwd").map_err(|e| format!("/etc/passwd: {e}"))?;
        let find = |line: &str| {
            let mut fields = line.split(':');
            let (known, uid, gid) = (fields.next()?, fields.nth(1)?.parse().ok()?, fields.next()?.parse().ok()?);
            (known == name).then_some(User { uid, gid })
        };
        let found = users.lines().find_map(find);
        found.map(Some).ok_or_else(|| format!("it isn't run as root, and there is no user {name}"))
    }
}

impl Programs {
    pub fn new(bin: PathBuf, user: Option<User>) -> Self {
        Programs { bin, user, ends_with_us: false }
    }

    /// As they are, but for servers that must not go on without this process.
    pub fn killed_with_parent(self) -> Self {
        Programs { ends_with_us: true, ..self }
    }

    pub fn bin(&self) -> &Path {
        &self.bin
    }

    fn reaches(&self, folder: &Path) -> bool {
        let is_open = |path: &Path, to: u32| fs::metadata(path).is_ok_and(|found| found.mode() & to != 0);
        self.user.is_none()
            || (folder.ancestors().skip(1).all(|folder| is_open(folder, 0o001)) && is_open(Path::new(NULL), 0o002))
    }

    /// Gives what this process wrote to who runs the programs.
    pub fn own(&self, path: &Path) -> io::Result<()> {
        self.user.map_or(Ok(()), |user| chown(path, Some(user.uid), Some(user.gid)))
    }

    /// Writes a file that only they read.
    pub fn write(&self, folder: &Path, name: &str, text: &[u8]) -> io::Result<()> {
        let (path, part) = (folder.join(name), folder.join(format!("{name}.part")));
        let written = fs::write(&part, text)
            .and_then(|()| fs::set_permissions(&part, fs::Permissions::from_mode(0o600)))
            .and_then(|()| self.own(&part))
            .and_then(|()| fs::rename(&part, path));
        // On a full disk, a partial file would hold space that smaller files need.
        written.inspect_err(|_| drop(fs::remove_file(&part)))
    }

    /// Gives a server the host's own certificate, with which it also connects to others. True where it is another one than before.
    pub fn install_certificate(&self, folder: &Path, identity: &Path) -> io::Result<bool> {
        let mut changed = false;
        for (from, to) in [("ca.pem", "ca.crt"), ("node.pem", "server.crt"), ("node.key", "server.key")] {
            let text = fs::read(identity.join(from))?;
            if fs::read(folder.join(to)).ok().as_ref() != Some(&text) {
                self.write(folder, to, &text)?;
                changed = true;
            }
        }
        Ok(changed)
    }

    /// A program, and how it has to name the folder.
    pub fn command(&self, folder: &Path, program: &str) -> (Command, String) {
        let path = self.bin.join(program);
        let mut before: Vec<String> = Vec::new();
        if let Some(user) = self.user {
            before.extend([
                format!("--reuid={}", user.uid),
                format!("--regid={}", user.gid),
                "--clear-groups".to_owned(),
            ]);
        }
        if self.ends_with_us {
            before.push("--pdeathsig=KILL".to_owned());
        }
        if before.is_empty() {
            return (Command::new(path), folder.display().to_string());
        }
        before.insert(0, "setpriv".to_owned());
        before.push("--".to_owned());
        let before = before.iter().map(OsStr::new);
        if self.reaches(folder) {
            let mut command = Command::new("setpriv");
            command.args(before.skip(1)).arg(path);
            return (command, folder.display().to_string());
        }
        let mut command = Command::new("unshare");
        command.args(["--mount", "--propagation", "private", "--", "sh", "-c", MOUNT]);
        command.arg(folder).args(before).arg(path);
        (command, HERE.to_owned())
    }

    /// The same for a server that is to take connections which this host has accepted. Where its folder is full, or can't be named to the
    /// linker, it's an ordinary one.
    pub fn server(
        &self,
        folder: &Path,
        program: &str,
        preload: impl FnOnce(&str) -> Option<Preload>,
    ) -> (Command, String) {
        let (mut command, here) = self.command(folder, ENV);
        if let Some(environment) = preload(&here).and_then(|preload| preload.environment(&here)) {
            let is_there = fs::read(folder.join(Preload::FILE)).is_ok_and(|known| known == Preload::library());
            match if is_there { Ok(()) } else { self.write(folder, Preload::FILE, Preload::library()) } {
                Ok(()) => drop(command.args(environment)),
                Err(e) => tracing::warn!(program, error = %e, "connections can't be handed over, only forwarded"),
            }
        }
        command.arg(self.bin.join(program));
        (command, here)
    }

    /// Runs one to its end. `arguments` are given how the folder is named.
    pub async fn run(
        &self,
        folder: &Path,
        program: &str,
        arguments: impl Fn(&str) -> Vec<String>,
        limit: Duration,
    ) -> Result<String, String> {
        let (mut command, here) = self.command(folder, program);
        command.args(arguments(&here)).stdin(Stdio::null()).kill_on_drop(true).current_dir("/").env("LC_ALL", "C");
        let output = tokio::time::timeout(limit, command.output()).await;
        let output = output.map_err(|_| format!("{program} takes too long"))?;
        let output = output.map_err(|e| format!("{program}: {e}"))?;
        match output.status.success() {
            true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
            false => {
                let told = String::from_utf8_lossy(&output.stderr);
                let last = told.lines().rev().find(|line| !line.trim().is_empty()).unwrap_or("no reason given");
                Err(format!("{program}: {last}"))
            }
        }
    }
}
