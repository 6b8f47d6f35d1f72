//! Replicas repeat `ALTER TABLE` as a statement, and some forms then give other rows than on the primary.
//!
//! A standby exits instead of storing such a statement, so it neither applies nor acknowledges it. The statement completes
//! once the standby has been dropped, and the node then copies the primary again.

use crate::{files, libc, statements};
use core::ffi::CStr;

/// The node's `home::IS_STANDBY` and `home::NEEDS_COPY`. The server runs in its data directory.
const IS_STANDBY: &CStr = c"../run/is-standby";
const NEEDS_COPY: &CStr = c"../run/needs-copy";

/// A replica flushes its relay log after each event, so an event's first bytes begin a write.
pub fn before_relay_write(bytes: &[u8]) {
    if statements::is_unrepeatable(bytes) && libc::exists(IS_STANDBY) {
        // Without the file, the server receives the statement again after its restart.
        files::create(NEEDS_COPY);
        libc::_exit(1)
    }
}
