//! Runs code in other namespaces, on a thread that ends afterwards.

use rustix::thread::{LinkNameSpaceType, UnshareFlags, move_into_link_name_space};
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::path::Path;

/// The work can use the caller's tokio runtime, as to register a socket.
fn on_thread<T: Send>(work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    let runtime = tokio::runtime::Handle::try_current().ok();
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, move || {
            let _entered = runtime.as_ref().map(tokio::runtime::Handle::enter);
            work()
        })?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

pub(super) fn run_in<T: Send>(
    namespace: BorrowedFd<'_>,
    kind: LinkNameSpaceType,
    work: impl FnOnce() -> T + Send,
) -> io::Result<T> {
    on_thread(|| {
        move_into_link_name_space(namespace, Some(kind))?;
        Ok(work())
    })
}

/// Creates new namespaces for the calling thread.
pub fn unshare(namespaces: UnshareFlags) -> io::Result<()> {
    assert!(!namespaces.contains(UnshareFlags::FILES));
    // SAFETY: Only unsharing the table of file descriptors is unsafe.
    #[allow(unsafe_code)]
    Ok(unsafe { rustix::thread::unshare_unsafe(namespaces) }?)
}

pub struct NetNamespace(File);

impl NetNamespace {
    /// Opens `/proc/PID/ns/net`, or the path of [`NetNamespace::create`].
    pub fn open(path: &Path) -> io::Result<NetNamespace> {
        File::open(path).map(NetNamespace)
    }

    /// Creates a namespace that exists until `path` is unmounted or the sandbox dies.
    pub fn create(path: &Path) -> io::Result<NetNamespace> {
        File::create(path)?;
        on_thread(|| {
            unshare(UnshareFlags::NEWNET)?;
            Ok(rustix::mount::mount_bind("/proc/thread-self/ns/net", path)?)
        })?;
        NetNamespace::open(path)
    }

    /// Blocks until `work` returns. The sockets and processes that it creates belong to this namespace.
    pub fn run<T: Send>(&self, work: impl FnOnce() -> T + Send) -> io::Result<T> {
        run_in(self.0.as_fd(), LinkNameSpaceType::Network, work)
    }
}
