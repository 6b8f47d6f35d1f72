//! Records when MariaDB commits each transaction, for restores to a point in time. Its logs have only the start of the
//! last statement, in seconds.
//!
//! A primary writes a group of commits to its binary log, and a standby writes each to its relay log, after the commit
//! has begun and before it is acknowledged. Both writes begin with a GTID event. The node's `mysql::archive` reads the
//! records and removes old files.

use crate::files::{self, Log};
use crate::libc::{self, O_CLOEXEC, O_CREAT, O_WRONLY};
use core::ffi::c_int;
use core::sync::atomic::{AtomicI32, AtomicU64, Ordering};

/// A file has the records of the sequence numbers that differ only in this many bits. The others are its name.
const FILE_BITS: u32 = 16;
/// The server runs in its data directory.
const PATH: [u8; 29] = *b"../commit-times/000000000000\0";
const NAME_DIGITS: usize = 12;
const O_APPEND: c_int = 0o2_000;
const CLOCK_REALTIME: c_int = 0;
const GTID_EVENT: u8 = 162;
/// The header, the sequence number and the domain.
const PREFIX_BYTES: usize = 31;
/// With an XA transaction's id, a GTID event is still shorter than this.
const EVENT_BYTES_MAX: u64 = 256;

unsafe extern "C" {
    fn clock_gettime(clock: c_int, time: *mut [i64; 2]) -> c_int;
}

/// The open file of one log. The server writes to a log only under that log's lock.
struct Output {
    fd: AtomicI32,
    name: AtomicU64,
}

static OUTPUTS: [Output; 2] = [const { Output { fd: AtomicI32::new(-1), name: AtomicU64::new(0) } }; 2];

impl Output {
    fn descriptor(&self, name: u64) -> c_int {
        let previous = self.fd.load(Ordering::Relaxed);
        if previous >= 0 && self.name.load(Ordering::Relaxed) == name {
            return previous;
        }
        let mut path = PATH;
        for (place, digit) in path.iter_mut().rev().skip(1).take(NAME_DIGITS).enumerate() {
            let value = (name >> (4 * place) & 15) as u8;
            *digit = if value < 10 { b'0' + value } else { b'a' + value - 10 };
        }
        // SAFETY: the path is NUL-terminated, and nothing else uses the previous descriptor.
        let fd = unsafe {
            if previous >= 0 {
                files::close(previous);
            }
            files::open(path.as_ptr().cast(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o600)
        };
        self.fd.store(fd, Ordering::Relaxed);
        self.name.store(name, Ordering::Relaxed);
        fd
    }
}

/// Returns the server id and the sequence number of a GTID event in domain 0. The later parts of a large transaction
/// begin anywhere, but the node uses only records whose GTID exists.
fn gtid(bytes: &[u8; PREFIX_BYTES]) -> Option<(u64, u64)> {
    let number =
        |at, length| bytes.iter().skip(at).take(length).rev().fold(0_u64, |value, byte| value << 8 | u64::from(*byte));
    let is_gtid = bytes[4] == GTID_EVENT && (PREFIX_BYTES as u64..EVENT_BYTES_MAX).contains(&number(9, 4));
    (is_gtid && number(27, 4) == 0).then(|| (number(5, 4), number(19, 8)))
}

/// Appends the sequence number, the server id, the Unix microseconds and a check value. A failure costs only precision.
pub fn before_write(log: Log, bytes: &[u8]) {
    let Some((server, number)) = bytes.first_chunk().and_then(gtid) else { return };
    let mut time = [0_i64; 2];
    // SAFETY: `time` has the layout of `timespec`.
    unsafe { clock_gettime(CLOCK_REALTIME, &raw mut time) };
    let micros = time[0].wrapping_mul(1_000_000).wrapping_add(time[1] / 1_000) as u64;
    let record = [number, server, micros, !(number ^ server ^ micros)].map(u64::to_le);
    let errno = libc::errno();
    let output = if log == Log::Binary { &OUTPUTS[0] } else { &OUTPUTS[1] };
    let write = original!(c"write" as unsafe extern "C" fn(c_int, *const c_void, usize) -> isize);
    // SAFETY: the length is that of the record.
    unsafe { write(output.descriptor(number >> FILE_BITS), record.as_ptr().cast(), size_of_val(&record)) };
    libc::set_errno(errno);
}
