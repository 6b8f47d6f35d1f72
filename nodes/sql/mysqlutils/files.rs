//! Overrides the functions with which servers open, write and close files and sockets, and tracks their logs.

use crate::libc::{EMFILE, O_ACCMODE, O_CLOEXEC, O_CREAT, O_RDONLY, O_WRONLY, set_errno};
use crate::{commit_times, relay_log, replicas, responses, standby};
use core::ffi::{CStr, c_char, c_int, c_uint, c_void};
use core::sync::atomic::{AtomicU8, Ordering};

/// The kernel's default limit. Only the pages that are used take memory.
const DESCRIPTORS_MAX: usize = 1 << 20;

/// A log that is open for writing. The node configures these names.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Log {
    Binary = 1,
    Relay,
}

/// A socket to which a binary log has been sent.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Reader {
    Standby = 3,
    Other,
}

const NEW_TABLESPACE: u8 = u8::MAX;

/// For each descriptor, its [`Log`], its [`Reader`], [`NEW_TABLESPACE`] or zero.
static KINDS: [AtomicU8; DESCRIPTORS_MAX] = [const { AtomicU8::new(0) }; DESCRIPTORS_MAX];

fn slot(fd: c_int) -> Option<&'static AtomicU8> {
    KINDS.get(usize::try_from(fd).ok()?)
}

pub fn is_new_tablespace(fd: c_int) -> bool {
    slot(fd).is_some_and(|slot| slot.load(Ordering::Acquire) == NEW_TABLESPACE)
}

impl Reader {
    pub fn is(self, fd: c_int) -> bool {
        slot(fd).is_some_and(|slot| slot.load(Ordering::Acquire) == self as u8)
    }

    pub fn assign(self, fd: c_int) {
        slot(fd).inspect(|slot| slot.store(self as u8, Ordering::Release));
    }
}

/// Creates an empty file for the node to find. If that fails, `errno` has the cause.
pub fn create(path: &CStr) -> bool {
    // SAFETY: the path is NUL-terminated, and nothing else uses the descriptor.
    unsafe {
        let fd = open(path.as_ptr(), O_WRONLY | O_CREAT | O_CLOEXEC, 0o600);
        fd >= 0 && close(fd) == 0
    }
}

impl Log {
    pub fn of(fd: c_int) -> Option<Log> {
        let stored = slot(fd)?.load(Ordering::Acquire);
        [Log::Binary, Log::Relay].into_iter().find(|log| *log as u8 == stored)
    }

    fn named(name: &[u8]) -> Option<Log> {
        let is_numbered = |prefix: &[u8]| {
            name.strip_prefix(prefix).is_some_and(|number| !number.is_empty() && number.iter().all(u8::is_ascii_digit))
        };
        is_numbered(b"relay.").then_some(Log::Relay).or(is_numbered(b"binlog.").then_some(Log::Binary))
    }
}

/// Records a new descriptor, and returns the result of `open`.
fn opened(fd: c_int, path: &CStr, flags: c_int) -> c_int {
    let path = path.to_bytes();
    let name = path.rsplit(|byte| *byte == b'/').next().unwrap_or(path);
    let log = Log::named(name).filter(|_| flags & O_ACCMODE != O_RDONLY);
    match slot(fd) {
        Some(slot) if name.ends_with(b".ibd") && flags & O_CREAT != 0 => slot.store(NEW_TABLESPACE, Ordering::Release),
        Some(slot) => slot.store(log.map_or(0, |log| log as u8), Ordering::Release),
        // A log that can't be tracked must not be written.
        None if log.is_some() => {
            // SAFETY: the descriptor is new, so nothing else uses it.
            unsafe { close(fd) };
            set_errno(EMFILE);
            return -1;
        }
        None => {}
    }
    match log {
        Some(Log::Relay) if flags & O_CREAT != 0 => {
            relay_log::sync_folder(path.strip_suffix(name).unwrap_or_default());
            standby::begin_relay_log();
        }
        Some(Log::Binary) if flags & O_CREAT != 0 => responses::begin_binary_log(),
        None if Log::named(name) == Some(Log::Binary) => replicas::record_read(),
        _ => {}
    }
    fd
}

/// The C library's function is variadic. On the supported architectures its arguments are passed like these.
///
/// # Safety
/// The requirements are those of the C library's function.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn open(path: *const c_char, flags: c_int, mode: c_uint) -> c_int {
    let open = original!(c"open" as unsafe extern "C" fn(*const c_char, c_int, ...) -> c_int);
    // SAFETY: the caller's arguments are passed on unchanged. If the call succeeds, the path is valid.
    unsafe {
        let fd = open(path, flags, mode);
        if fd < 0 { fd } else { opened(fd, CStr::from_ptr(path), flags) }
    }
}

/// # Safety
/// The requirements are those of the C library's function.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn open64(path: *const c_char, flags: c_int, mode: c_uint) -> c_int {
    // SAFETY: on 64-bit systems the two functions are the same.
    unsafe { open(path, flags, mode) }
}

/// # Safety
/// The requirements are those of the C library's function.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn close(fd: c_int) -> c_int {
    // Any thread may rotate the log, between the receiver's write and its acknowledgement.
    if Log::of(fd) == Some(Log::Relay) {
        relay_log::sync(fd);
    }
    slot(fd).inspect(|slot| slot.store(0, Ordering::Release));
    let close = original!(c"close" as unsafe extern "C" fn(c_int) -> c_int);
    // SAFETY: the caller's arguments are passed on unchanged.
    unsafe { close(fd) }
}

/// # Safety
/// The requirements are those of the C library's function.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn write(fd: c_int, from: *const c_void, length: usize) -> isize {
    before_write(fd);
    let write = original!(c"write" as unsafe extern "C" fn(c_int, *const c_void, usize) -> isize);
    let Some(log) = Log::of(fd).filter(|_| length > 0) else {
        // SAFETY: the caller's arguments are passed on unchanged.
        return unsafe { write(fd, from, length) };
    };
    // SAFETY: the caller provides a valid buffer.
    let bytes = unsafe { core::slice::from_raw_parts(from.cast::<u8>(), length) };
    if log == Log::Relay {
        standby::before_relay_write(bytes);
    }
    commit_times::before_write(log, bytes);
    // SAFETY: the caller's arguments are passed on unchanged.
    let written = unsafe { write(fd, from, length) };
    let (done, rest) = bytes.split_at(usize::try_from(written).unwrap_or(0).min(length));
    match log {
        Log::Binary => responses::after_binary_write(done),
        Log::Relay => standby::after_relay_write(rest.len()),
    }
    written
}

/// OpenSSL sends with `write`.
fn before_write(fd: c_int) {
    relay_log::before_write(fd);
    replicas::before_output(fd);
    responses::before_output(fd);
}

fn before_send(fd: c_int) {
    relay_log::before_send();
    replicas::before_output(fd);
    responses::before_output(fd);
}

/// Defines functions that call `$hook` with their descriptor, and then the original.
macro_rules! override_output {
    ($($name:ident, $symbol:literal, $hook:path, ($($argument:ident: $kind:ty),*);)*) => {$(
        /// # Safety
        /// The requirements are those of the C library's function.
        #[unsafe(no_mangle)]
        pub unsafe extern "C" fn $name(fd: c_int, $($argument: $kind),*) -> isize {
            $hook(fd);
            let original = original!($symbol as unsafe extern "C" fn(c_int, $($kind),*) -> isize);
            // SAFETY: the caller's arguments are passed on unchanged.
            unsafe { original(fd, $($argument),*) }
        }
    )*};
}

override_output! {
    writev, c"writev", before_write, (parts: *const c_void, count: c_int);
    send, c"send", before_send, (from: *const c_void, length: usize, flags: c_int);
    sendmsg, c"sendmsg", before_send, (message: *const c_void, flags: c_int);
    sendto, c"sendto", before_send,
        (from: *const c_void, length: usize, flags: c_int, address: *const c_void, address_length: u32);
}
