//! Delays all responses to clients after something has been committed that the standby may lack:
//!
//! - In MariaDB, a cancelled statement or a closed session ends the wait for the standby, for its entire group of commits.
//! - A replica doesn't store whether a scheduled event is enabled, so the node has to record that.
//!
//! The first response requests a barrier from the node (`mysql::barriers`), and all wait until that has completed. The
//! folder for the request exists only while commits wait for a standby.

use crate::files::{self, Reader};
use crate::libc::{self, AF_UNIX, ENOENT};
use crate::statements::EventFinder;
use core::ffi::{CStr, c_int, c_uint};
use core::sync::atomic::{AtomicPtr, AtomicU64, Ordering};

/// The server runs in its data directory.
const REQUEST: &CStr = c"../run/barriers/requested";
/// The node renames the request to this when it begins, and removes it at the end.
const STARTED: &CStr = c"../run/barriers/started";
const POLL_INTERVAL_US: c_uint = 5_000;

/// The server writes to its binary log only under that log's lock.
static mut FINDER: EventFinder = EventFinder::NEW;
static EVENT_CHANGES: AtomicU64 = AtomicU64::new(0);
/// MariaDB's `Rpl_semi_sync_master_no_tx`.
static UNACKNOWLEDGED: AtomicPtr<u64> = AtomicPtr::new(core::ptr::null_mut());
/// The values of [`counts`] for which a barrier has been requested, and has completed.
static REQUESTED: AtomicU64 = AtomicU64::new(0);
static COMPLETED: AtomicU64 = AtomicU64::new(0);

pub fn initialize() {
    UNACKNOWLEDGED.store(libc::symbol(c"rpl_semi_sync_master_no_transactions").cast(), Ordering::Relaxed);
}

pub fn begin_binary_log() {
    // SAFETY: the caller has the log's lock.
    unsafe { FINDER = EventFinder::NEW };
}

pub fn after_binary_write(bytes: &[u8]) {
    let finder = &raw mut FINDER;
    // SAFETY: the caller has the log's lock.
    if unsafe { (*finder).advance(bytes) } {
        EVENT_CHANGES.fetch_add(1, Ordering::SeqCst);
    }
}

fn counts() -> u64 {
    let counter = UNACKNOWLEDGED.load(Ordering::Relaxed);
    // SAFETY: the server's variable has this type.
    let unacknowledged = if counter.is_null() { 0 } else { unsafe { counter.read_volatile() } };
    unacknowledged << 32 ^ EVENT_CHANGES.load(Ordering::SeqCst)
}

pub fn before_output(fd: c_int) {
    let counts = counts();
    // The barrier needs the node's own sessions and the standby.
    if counts == COMPLETED.load(Ordering::SeqCst)
        || libc::socket_domain(fd).is_none_or(|domain| domain == AF_UNIX)
        || Reader::Standby.is(fd)
    {
        return;
    }
    if REQUESTED.load(Ordering::SeqCst) != counts {
        while !files::create(REQUEST) && libc::errno() != ENOENT {
            libc::usleep(POLL_INTERVAL_US);
        }
        REQUESTED.store(counts, Ordering::SeqCst);
    }
    while libc::exists(REQUEST) || libc::exists(STARTED) {
        libc::usleep(POLL_INTERVAL_US);
    }
    COMPLETED.store(counts, Ordering::SeqCst);
}
