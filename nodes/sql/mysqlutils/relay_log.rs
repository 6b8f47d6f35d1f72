//! A thread that has written to a relay log syncs it before it next writes to a socket.
//!
//! A standby's receiver sends only acknowledgements, so each of them follows one sync. With `sync_relay_log = 1` the
//! server would sync each event instead, of which a transaction has a dozen.

use crate::files::{self, Log};
use crate::libc::{self, EBADF, EINTR, EINVAL, MFD_CLOEXEC, O_CLOEXEC, O_RDONLY, ThreadLocal};
use core::ffi::{CStr, c_int};
use core::sync::atomic::{AtomicBool, Ordering};

/// The name of an anonymous file that shows the node that the overrides work. It is created once the server has written
/// its binary log through them, with the code that also writes relay logs, and has then sent to a client.
const MARKER: &CStr = c"syncs-before-acknowledging";
const PATH_BYTES_MAX: usize = 4_096;

/// A thread's unsynced relay log: its descriptor plus one, or zero.
static UNSYNCED: ThreadLocal = ThreadLocal::new();
static HAS_WRITTEN_LOG: AtomicBool = AtomicBool::new(false);
static HAS_MARKER: AtomicBool = AtomicBool::new(false);

pub fn initialize() {
    UNSYNCED.initialize();
}

fn unsynced() -> Option<c_int> {
    c_int::try_from(UNSYNCED.get().checked_sub(1)?).ok()
}

fn set_unsynced(fd: Option<c_int>) {
    UNSYNCED.set(fd.map_or(0, |fd| fd.unsigned_abs() as usize + 1));
}

/// Aborts the server if the sync fails, because the kernel may have discarded the data, and a retry would succeed.
pub fn sync(fd: c_int) {
    while libc::fdatasync(fd) != 0 {
        match libc::errno() {
            EINTR => {}
            // Another thread has just synced and closed the log.
            EBADF | EINVAL if Log::of(fd) != Some(Log::Relay) => return,
            _ => libc::abort(),
        }
    }
}

/// Makes the name of a new log durable. `folder` is empty or ends with a slash.
pub fn sync_folder(folder: &[u8]) {
    let mut path = [0_u8; PATH_BYTES_MAX + 2];
    for (to, from) in path.iter_mut().zip(folder.iter().take(PATH_BYTES_MAX).chain(b".")) {
        *to = *from;
    }
    // SAFETY: the path is NUL-terminated, and nothing else uses the descriptor.
    unsafe {
        let fd = files::open(path.as_ptr().cast(), O_RDONLY | O_CLOEXEC, 0);
        if fd < 0 || libc::fsync(fd) != 0 {
            libc::abort()
        }
        files::close(fd);
    }
}

pub fn before_write(fd: c_int) {
    match (Log::of(fd), unsynced()) {
        (Some(Log::Binary), _) => HAS_WRITTEN_LOG.store(true, Ordering::Relaxed),
        (Some(Log::Relay), previous) if previous != Some(fd) => {
            sync_own_writes();
            set_unsynced(Some(fd));
        }
        (None, Some(_)) if libc::socket_domain(fd).is_some() => sync_own_writes(),
        _ => {}
    }
}

pub fn before_send() {
    sync_own_writes();
    let needs_marker = HAS_WRITTEN_LOG.load(Ordering::Relaxed) && !HAS_MARKER.load(Ordering::Relaxed);
    if needs_marker && !HAS_MARKER.swap(true, Ordering::Relaxed) {
        // SAFETY: the name is NUL-terminated. The descriptor stays open until the server exits.
        unsafe { libc::memfd_create(MARKER.as_ptr(), MFD_CLOEXEC) };
    }
}

fn sync_own_writes() {
    let Some(fd) = unsynced() else { return };
    if Log::of(fd) == Some(Log::Relay) {
        sync(fd);
    }
    set_unsynced(None);
}
