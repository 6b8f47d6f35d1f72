//! Protects this process's memory from being read by others.

use rustix::mm::{MlockAllFlags, mlockall};
use rustix::process::{DumpableBehavior, Resource, Rlimit, geteuid, getrlimit, set_dumpable_behavior, setrlimit};

/// Disables core dumps, debugging by other processes of the same user, and swapping.
pub fn process() {
    let none = Rlimit { current: Some(0), maximum: Some(0) };
    if let Err(e) = setrlimit(Resource::Core, none) {
        eprintln!("kms-node: failed to disable core dumps: {e}");
    }
    if let Err(e) = set_dumpable_behavior(DumpableBehavior::NotDumpable) {
        eprintln!("kms-node: failed to block debuggers: {e}");
    }
    if let Err(error) = lock_memory() {
        eprintln!("kms-node: failed to lock memory, keys may be swapped out: {error}");
    }
}

fn lock_memory() -> Result<(), String> {
    // Under a limit, later allocations would fail. Being swapped out is better than crashing.
    let limit = getrlimit(Resource::Memlock);
    if limit.current.is_some() && !geteuid().is_root() {
        let raised = Rlimit { current: limit.maximum, maximum: limit.maximum };
        if limit.maximum.is_some() || setrlimit(Resource::Memlock, raised).is_err() {
            return Err("the limit on locked memory (ulimit -l) isn't \"unlimited\"".to_owned());
        }
    }
    mlockall(MlockAllFlags::CURRENT | MlockAllFlags::FUTURE | MlockAllFlags::ONFAULT).map_err(|e| e.to_string())
}
