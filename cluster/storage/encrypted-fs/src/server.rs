//! Mounts the file system and serves it. It needs a process of its own, whose limits and umask it changes.

use crate::cipher::MasterKey;
use crate::file::EncryptedFile;
use crate::header::Layout;
use crate::operations::FileSystem;
use fuser::asynchronous::AsyncAdapter;
use fuser::{Config, Session, SessionACL};
use rustix::mount::{MountFlags, mount};
use rustix::process::{Resource, Rlimit, getegid, geteuid, getrlimit, setrlimit, umask};
use std::ffi::CString;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::path::Path;
use std::sync::Arc;

/// The line that the process prints when the mount can be used.
pub const READY_MESSAGE: &str = "Filesystem mounted and ready";
/// A sync occupies a thread until the disk has finished.
const THREADS: usize = 8;

/// Which users may use a mount. New files always belong to the server's user.
#[derive(Clone, Copy, Debug)]
pub enum Access {
    /// The server's user, also from outside its user namespace.
    Owner,
    /// All users that can reach the mount, whatever the files' permissions are.
    Everyone,
    /// All users, as the files' permissions allow.
    ByPermissions,
}

pub struct Server(Session<AsyncAdapter<FileSystem>>);

impl Server {
    /// Mounts the files of `directory`, with the 32 bytes of the key from the standard input. `source` is the name in
    /// the mount table. If the file `sample` exists, a wrong key or format is detected there before anything is written.
    pub fn mount(
        directory: &Path,
        sample: &str,
        mount_point: &Path,
        source: &str,
        access: Access,
        layout: Layout,
    ) -> io::Result<Server> {
        prepare_process()?;
        let mut key = MasterKey([0; 32].into());
        io::stdin().read_exact(key.0.as_mut_slice())?;
        let key = Arc::new(key);
        if let Ok(file) = File::open(directory.join(sample)) {
            let opened = EncryptedFile::open(file, key.clone(), Layout::Single);
            opened.map_err(|error| io::Error::other(format!("failed to open {sample}: {error}")))?;
        }
        let device = File::options().read(true).write(true).open("/dev/fuse")?;
        let access = match access {
            Access::Owner => "",
            Access::Everyone => ",allow_other",
            Access::ByPermissions => ",allow_other,default_permissions",
        };
        let (descriptor, user, group) = (device.as_raw_fd(), geteuid().as_raw(), getegid().as_raw());
        let options = CString::new(format!("fd={descriptor},rootmode=40000,user_id={user},group_id={group}{access}"))?;
        let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOATIME;
        mount(source, mount_point, "fuse", flags, options.as_c_str())?;
        let mut config = Config::default();
        config.n_threads = Some(THREADS);
        let file_system = AsyncAdapter::on_session_threads(FileSystem::new(directory.to_owned(), key, layout));
        // The kernel enforces the access.
        Session::from_fd(file_system, device.into(), SessionACL::All, config).map(Server)
    }

    /// Prints [`READY_MESSAGE`], and serves requests until the mount is gone. No writes are cached, so the process may
    /// be killed at any time.
    pub fn run(self) -> io::Result<()> {
        writeln!(io::stdout(), "{READY_MESSAGE}")?;
        self.0.run()
    }
}

fn prepare_process() -> io::Result<()> {
    // The other threads must not continue with state that is half updated.
    std::panic::set_hook(Box::new(|panic| {
        let _ = writeln!(io::stderr(), "{panic}");
        std::process::exit(1);
    }));
    // A core dump would contain the key. The limit doesn't apply to a dump that is piped to a program, and a kernel
    // without core dumps has no filter.
    let _ = fs::write("/proc/self/coredump_filter", "0");
    setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) })?;
    // This process has a descriptor for each file that any other has open.
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
    // The kernel has already applied the caller's umask.
    umask(rustix::fs::Mode::empty());
    Ok(())
}
