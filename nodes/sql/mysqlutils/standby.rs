//! Replicas repeat `ALTER TABLE` as a statement, and some forms then give other rows than on the primary.
//!
//! A standby exits instead of storing such a statement, so it neither applies nor acknowledges it. The statement completes
//! once the standby has been dropped, and the node then copies the primary again.

use crate::statements::UnrepeatableFinder;
use crate::{files, libc};
use core::ffi::CStr;

/// The node's `home::IS_STANDBY` and `home::NEEDS_COPY`. The server runs in its data directory.
const IS_STANDBY: &CStr = c"../run/is-standby";
const NEEDS_COPY: &CStr = c"../run/needs-copy";
const STATEMENT_BYTES_MAX: usize = 4 << 20;

/// The server writes to its relay log only under that log's lock. Only the pages that are used take memory.
static mut FINDER: UnrepeatableFinder<STATEMENT_BYTES_MAX> = UnrepeatableFinder::NEW;

pub fn begin_relay_log() {
    after_relay_write(usize::MAX);
}

/// On a full disk, the server repeats the part of a write that has failed.
pub fn after_relay_write(unwritten_bytes: usize) {
    let finder = &raw mut FINDER;
    // SAFETY: the caller has the log's lock.
    unsafe { (*finder).rewind(unwritten_bytes) };
}

pub fn before_relay_write(bytes: &[u8]) {
    let finder = &raw mut FINDER;
    // SAFETY: the caller has the log's lock.
    if unsafe { (*finder).advance(bytes) } && libc::exists(IS_STANDBY) {
        // Without the file, the server receives the statement again after its restart.
        files::create(NEEDS_COPY);
        libc::_exit(1)
    }
}
