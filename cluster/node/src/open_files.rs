//! The limit on open files, for nodes that hold many connections.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Linux's default `fs.nr_open`. Some containers allow a billion, which slows down child processes that size tables by
/// it.
const OPEN_FILES_MAX: u64 = 1 << 20;

/// Raises the soft limit on open files as far as the hard limit allows, and returns it. Child processes inherit it.
///
/// The soft limit is often 1,024, for the sake of programs that use `select`.
pub fn raise_open_files_limit() -> usize {
    let limit = getrlimit(Resource::Nofile);
    let [mut current, maximum] =
        [limit.current, limit.maximum].map(|limit| limit.unwrap_or(u64::MAX).min(OPEN_FILES_MAX));
    if current < maximum {
        match setrlimit(Resource::Nofile, Rlimit { current: Some(maximum), ..limit }) {
            Ok(()) => current = maximum,
            Err(error) => {
                tracing::warn!(current, %error, "failed to raise the limit on open files, accepting fewer connections")
            }
        }
    }
    usize::try_from(current).unwrap_or(usize::MAX)
}
