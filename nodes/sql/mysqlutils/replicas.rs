//! Only the standby may acknowledge a commit. The engines accept that from any replica, also from a user's own.
//!
//! A semi-synchronous replica also acknowledges the position at which it starts, inside the server. So the queries of other
//! accounts' [`handshake`] are changed on arrival, and their replicas continue as if the server lacked the feature.
//!
//! If a client sets the variable with another query, its acknowledgements are still discarded. A socket is classified by its
//! session's account, when a thread that has read a binary log next sends to it. One thread polls the sockets of all
//! semi-synchronous replicas. What arrives from the others is discarded before it sees it.

use crate::files::Reader;
use crate::handshake;
use crate::libc::{self, ThreadLocal};
use core::ffi::{c_char, c_int, c_short, c_ulong, c_void};
use core::mem::transmute;

/// The node's `accounts::STANDBY`.
const STANDBY: &[u8] = b"rdsreplstandby";
/// Sessions poll for `POLLPRI` too.
const POLLIN: c_short = 1;
const MSG_DONTWAIT: c_int = 0x40;

type CurrentSession = unsafe extern "C" fn() -> *mut c_void;
type DescribeSession = unsafe extern "C" fn(*mut c_void, *mut c_char, usize, usize) -> *mut c_char;

#[repr(C)]
pub struct PollFd {
    fd: c_int,
    events: c_short,
    returned: c_short,
}

static HAS_READ_LOG: ThreadLocal = ThreadLocal::new();

pub fn initialize() {
    HAS_READ_LOG.initialize();
}

pub fn record_read() {
    HAS_READ_LOG.set(1);
}

/// None if this thread has no session, or the server doesn't export the functions.
fn current_reader() -> Option<Reader> {
    let current = [c"_current_thd", c"_Z19thd_get_current_thdv"].map(libc::symbol);
    let current = current.into_iter().find(|function| !function.is_null())?;
    let describe = Some(libc::symbol(c"thd_security_context")).filter(|function| !function.is_null())?;
    let mut text = [0_u8; 1_024];
    // SAFETY: both engines define the functions with these types, and the length is the buffer's.
    unsafe {
        let session = Some(transmute::<*mut c_void, CurrentSession>(current)()).filter(|session| !session.is_null())?;
        transmute::<*mut c_void, DescribeSession>(describe)(session, text.as_mut_ptr().cast(), text.len(), 1);
    }
    let is_standby = text.split(|byte| matches!(byte, 0 | b' ' | b'\n')).any(|word| word == STANDBY);
    Some(if is_standby { Reader::Standby } else { Reader::Other })
}

pub fn before_output(fd: c_int) {
    if HAS_READ_LOG.get() != 0 && libc::socket_domain(fd).is_some() {
        HAS_READ_LOG.set(0);
        current_reader().inspect(|reader| reader.assign(fd));
    }
}

/// # Safety
/// If `length` is positive, that many bytes have just been stored at `bytes`.
unsafe fn after_input(bytes: *mut c_void, length: isize) {
    let Ok(length @ 1..) = usize::try_from(length) else { return };
    // SAFETY: the caller guarantees it.
    let payload = unsafe { core::slice::from_raw_parts_mut(bytes.cast::<u8>(), length) };
    if handshake::is_handshake(payload) && current_reader() == Some(Reader::Other) {
        handshake::rename_variables(payload);
    }
}

/// # Safety
/// The requirements are those of the C library's function.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn recv(fd: c_int, to: *mut c_void, length: usize, flags: c_int) -> isize {
    let recv = original!(c"recv" as unsafe extern "C" fn(c_int, *mut c_void, usize, c_int) -> isize);
    // SAFETY: the caller's arguments are passed on unchanged. With `MSG_TRUNC`, the result may exceed the buffer.
    unsafe {
        let received = recv(fd, to, length, flags);
        after_input(to, received.min(length as isize));
        received
    }
}

/// # Safety
/// The requirements are those of OpenSSL's function.
#[unsafe(export_name = "SSL_read")]
pub unsafe extern "C" fn ssl_read(connection: *mut c_void, to: *mut c_void, length: c_int) -> c_int {
    let read = original!(c"SSL_read" as unsafe extern "C" fn(*mut c_void, *mut c_void, c_int) -> c_int);
    // SAFETY: the caller's arguments are passed on unchanged.
    unsafe {
        let received = read(connection, to, length);
        after_input(to, received as isize);
        received
    }
}

/// Returns whether it has discarded input. The server must see the end of a connection.
fn discard_input(entry: &PollFd) -> bool {
    let mut bytes = [0_u8; 4_096];
    (entry.events, entry.returned) == (POLLIN, POLLIN)
        && Reader::Other.is(entry.fd)
        // SAFETY: the length is the buffer's.
        && unsafe { recv(entry.fd, bytes.as_mut_ptr().cast(), bytes.len(), MSG_DONTWAIT) } > 0
}

/// # Safety
/// The requirements are those of the C library's function.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn poll(entries: *mut PollFd, count: c_ulong, timeout_ms: c_int) -> c_int {
    let poll = original!(c"poll" as unsafe extern "C" fn(*mut PollFd, c_ulong, c_int) -> c_int);
    // SAFETY: the caller's arguments are passed on unchanged.
    let mut ready = unsafe { poll(entries, count, timeout_ms) };
    if ready > 0 {
        // SAFETY: the kernel has just written to these entries.
        for entry in unsafe { core::slice::from_raw_parts_mut(entries, count as usize) } {
            if discard_input(entry) {
                entry.returned = 0;
                ready -= 1;
            }
        }
    }
    ready
}
