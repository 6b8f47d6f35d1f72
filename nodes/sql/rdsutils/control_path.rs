//! Makes PostgreSQL 18 trust the extensions that RDS offers. The sql-node copies their files to `rds/extension` in the
//! server's folder, marked as trusted. While one is created or updated, PostgreSQL searches there first.

use crate::postgres::{Text, bytes, with_setting};
use core::ffi::CStr;

const SETTING: &CStr = c"extension_control_path";
/// The path must be absolute, and a server works in its folder.
const WITH_COPIES: &CStr = c"/proc/self/cwd/rds:$system";

unsafe extern "C" {
    static mut Extension_control_path: Text;
}

/// Runs a statement that creates or updates an extension, from its copy if it has one.
pub unsafe fn with_trusted_copy(_name: Text, run: impl FnOnce()) {
    with_setting(SETTING, WITH_COPIES.as_ptr(), run);
}

/// Hides the copies from the statements of a script or of an event trigger.
pub unsafe fn with_originals(run: impl FnOnce()) {
    let uses_copies = bytes(Extension_control_path) == WITH_COPIES.to_bytes();
    if uses_copies { with_setting(SETTING, c"$system".as_ptr(), run) } else { run() }
}
