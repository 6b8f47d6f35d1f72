//! Overrides functions of the C library so that a server receives connections that another process has accepted:
//!
//! - `bind` to the address in [`CONFIG`] creates a Unix datagram socket in the abstract namespace instead.
//! - `accept` receives a connection from that socket, together with its lifeline, the end of a pipe. The lifeline is
//!   closed when the connection is closed or the process exits, which notifies the sender.
//! - `getsockname` returns the server's own address, as it would for a proxied connection.
//! - Alternatively ([`SOCKET`]), `accept` on one of the server's Unix sockets returns the connection that its peer sends.
//!   The accepted socket is then the lifeline.
//! - With a lease ([`LEASE`]) reads and writes on such a connection fail once the lease has expired.
//!
//! All other calls go to the C library. This code neither allocates nor locks, because servers fork, and signal
//! handlers call some of these functions.

use core::ffi::{CStr, c_char, c_int, c_void};
use core::mem::{size_of, transmute};
use core::ptr::null_mut;
use core::sync::atomic::{AtomicI32, AtomicPtr, AtomicU16, AtomicU64, Ordering};

/// The address to bind, and that of the server, each as an IPv4 address and a port in twelve hexadecimal digits; then
/// the socket's name.
const CONFIG: &CStr = c"BREAKWATER_HANDOVER";
/// The path of a file with the lease's deadline, in milliseconds of the boot clock, followed by its bitwise inverse.
/// The two match except during a write.
const LEASE: &CStr = c"BREAKWATER_LEASE";
/// The beginning of the path with which the server binds a Unix stream socket.
const SOCKET: &CStr = c"BREAKWATER_HANDOVER_SOCKET";
/// The server waits this long for a connection that is sent right after connecting. A later sender has to proxy it.
const SENDER_TIMEOUT_MS: c_int = 10;
/// Connections with a higher descriptor are proxied, so that lifelines don't use up a server's descriptors.
const SOCKET_DESCRIPTOR_MAX: c_int = 900;
const CONNECTIONS_MAX: usize = 1 << 16;
const DIGITS: usize = 12;
const LEASE_READ_ATTEMPTS_MAX: u32 = 1_000;

const AF_UNIX: u16 = 1;
const AF_INET: u16 = 2;
const AF_INET6: u16 = 10;
const SOCK_DGRAM: c_int = 2;
const SOCK_NONBLOCK: c_int = 0o4000;
const SOCK_CLOEXEC: c_int = 0o2_000_000;
const O_CLOEXEC: c_int = 0o2_000_000;
const O_NONBLOCK: c_int = 0o4000;
const F_SETFD: c_int = 2;
const F_GETFL: c_int = 3;
const F_SETFL: c_int = 4;
const FD_CLOEXEC: c_int = 1;
const SOL_SOCKET: c_int = 1;
const SO_DOMAIN: c_int = 39;
const SCM_RIGHTS: c_int = 1;
const MSG_CMSG_CLOEXEC: c_int = 0x4000_0000;
const MSG_NOSIGNAL: c_int = 0x4000;
const EPOLL_CTL_DEL: c_int = 2;
const POLLIN: i16 = 1;
const PROT_READ: c_int = 1;
const MAP_SHARED: c_int = 1;
const CLOCK_BOOTTIME: c_int = 7;
const ECONNABORTED: c_int = 103;
const ECONNRESET: c_int = 104;
const RTLD_NEXT: *mut c_void = -1_isize as *mut c_void;

#[repr(C)]
struct Inet {
    family: u16,
    port: [u8; 2],
    address: [u8; 4],
    zero: [u8; 8],
}

#[repr(C)]
struct Unix {
    family: u16,
    path: [u8; 108],
}

#[repr(C)]
struct IoVec {
    base: *mut c_void,
    length: usize,
}

#[repr(C)]
struct Message {
    name: *mut c_void,
    name_length: u32,
    parts: *mut IoVec,
    parts_count: usize,
    control: *mut c_void,
    control_length: usize,
    flags: c_int,
}

/// A control message with two descriptors: the connection, and its lifeline.
#[repr(C)]
struct Control {
    length: usize,
    level: c_int,
    kind: c_int,
    descriptors: [c_int; 2],
}

#[repr(C)]
struct PollFd {
    fd: c_int,
    events: i16,
    returned: i16,
}

#[repr(C)]
struct Time {
    seconds: i64,
    nanoseconds: i64,
}

unsafe extern "C" {
    pub fn abort() -> !;
    fn clock_gettime(clock: c_int, time: *mut Time) -> c_int;
    fn dlsym(library: *mut c_void, name: *const c_char) -> *mut c_void;
    fn dup3(from: c_int, to: c_int, flags: c_int) -> c_int;
    fn fcntl(fd: c_int, command: c_int, ...) -> c_int;
    fn getenv(name: *const c_char) -> *const c_char;
    fn getpeername(fd: c_int, address: *mut c_void, length: *mut u32) -> c_int;
    fn getsockopt(fd: c_int, level: c_int, name: c_int, value: *mut c_void, length: *mut u32) -> c_int;
    fn mmap(at: *mut c_void, length: usize, access: c_int, flags: c_int, fd: c_int, offset: i64) -> *mut c_void;
    fn open(path: *const c_char, flags: c_int, ...) -> c_int;
    fn poll(descriptors: *mut PollFd, count: usize, timeout_ms: c_int) -> c_int;
    fn recvmsg(fd: c_int, message: *mut Message, flags: c_int) -> isize;
    fn socket(family: c_int, kind: c_int, protocol: c_int) -> c_int;
    fn __errno_location() -> *mut c_int;
}

/// The socket on which connections arrive, or -1.
static LISTENER: AtomicI32 = AtomicI32::new(-1);
/// For each received connection, by descriptor: its lifeline's descriptor plus one. Zero means none.
static LIFELINES: [AtomicI32; CONNECTIONS_MAX] = [const { AtomicI32::new(0) }; CONNECTIONS_MAX];
/// For each connection that came by [`SOCKET`]: the local port that the server should see. Otherwise zero.
static PORTS: [AtomicU16; SOCKET_DESCRIPTOR_MAX as usize + 1] = [const { AtomicU16::new(0) }; _];
/// For each of those: the epoll instance that watches it, plus one. Zero means none.
static POLLERS: [AtomicI32; SOCKET_DESCRIPTOR_MAX as usize + 1] = [const { AtomicI32::new(0) }; _];
/// The mapping of the [`LEASE`] file, or null without a lease.
static LEASE_MAPPING: AtomicPtr<[AtomicU64; 2]> = AtomicPtr::new(null_mut());

/// Returns the C library's own function, which is looked up only once.
macro_rules! original {
    ($name:literal as $kind:ty) => {{
        static ORIGINAL: AtomicPtr<c_void> = AtomicPtr::new(null_mut());
        let mut function = ORIGINAL.load(Ordering::Relaxed);
        if function.is_null() {
            // SAFETY: the name is NUL-terminated.
            function = unsafe { dlsym(RTLD_NEXT, $name.as_ptr()) };
            ORIGINAL.store(function, Ordering::Relaxed);
        }
        if function.is_null() {
            // SAFETY: `abort` has no preconditions.
            unsafe { abort() }
        }
        // SAFETY: the C library defines the function with this type.
        unsafe { transmute::<*mut c_void, $kind>(function) }
    }};
}

fn fail(errno: c_int) -> c_int {
    // SAFETY: `errno` is thread-local.
    unsafe { *__errno_location() = errno };
    -1
}

fn close_original(fd: c_int) {
    let close = original!(c"close" as unsafe extern "C" fn(c_int) -> c_int);
    // SAFETY: this library owns the descriptor.
    unsafe { close(fd) };
}

fn lifeline(fd: c_int) -> Option<&'static AtomicI32> {
    LIFELINES.get(usize::try_from(fd).ok()?)
}

/// The value of an environment variable.
fn variable(name: &CStr) -> Option<&'static CStr> {
    // SAFETY: the name and the value are NUL-terminated. Servers that change their environment do so after they listen.
    unsafe {
        let value = getenv(name.as_ptr());
        (!value.is_null()).then(|| CStr::from_ptr(value))
    }
}

fn digit(byte: u8) -> Option<u8> {
    char::from(byte).to_digit(16).and_then(|digit| u8::try_from(digit).ok())
}

/// Parses an address from its hexadecimal digits.
fn parse(digits: &[u8]) -> Option<Inet> {
    let mut bytes = [0; 6];
    for (byte, pair) in bytes.iter_mut().zip(digits.chunks(2)) {
        *byte = digit(*pair.first()?)? << 4 | digit(*pair.get(1)?)?;
    }
    let [a, b, c, d, high, low] = bytes;
    Some(Inet { family: AF_INET, port: [high, low], address: [a, b, c, d], zero: [0; 8] })
}

/// Returns the address to bind, the server's address, and the socket's name.
fn config() -> Option<(Inet, Inet, &'static [u8])> {
    let (bind_address, rest) = variable(CONFIG)?.to_bytes().split_at_checked(DIGITS)?;
    let (server, name) = rest.split_at_checked(DIGITS)?;
    Some((parse(bind_address)?, parse(server)?, name))
}

/// Returns the socket's name if this is the address to intercept.
fn name_of(address: &Inet) -> Option<&'static [u8]> {
    let (configured, _, name) = config()?;
    (address.address == configured.address && address.port == configured.port).then_some(name)
}

fn map_lease() -> Option<()> {
    let path = variable(LEASE)?;
    // SAFETY: the path is NUL-terminated. The mapping is never removed.
    let mapped = unsafe {
        let fd = open(path.as_ptr(), O_CLOEXEC);
        if fd < 0 {
            abort()
        }
        let mapped = mmap(null_mut(), size_of::<[AtomicU64; 2]>(), PROT_READ, MAP_SHARED, fd, 0);
        close_original(fd);
        mapped
    };
    if mapped as isize == -1 {
        // A server must not run without its lease.
        // SAFETY: `abort` has no preconditions.
        unsafe { abort() }
    }
    LEASE_MAPPING.store(mapped.cast(), Ordering::Release);
    Some(())
}

/// Whether the descriptor is a received connection whose lease has expired.
fn is_lease_expired(fd: c_int) -> bool {
    if lifeline(fd).is_none_or(|lifeline| lifeline.load(Ordering::Relaxed) == 0) {
        return false;
    }
    let deadline = LEASE_MAPPING.load(Ordering::Acquire);
    if deadline.is_null() {
        return false;
    }
    // SAFETY: the mapping has this size, and is never removed.
    let [until, inverted] = unsafe { &*deadline };
    for _ in 0..LEASE_READ_ATTEMPTS_MAX {
        let until = until.load(Ordering::Acquire);
        if inverted.load(Ordering::Acquire) == !until {
            let mut now = Time { seconds: 0, nanoseconds: 0 };
            // SAFETY: `now` is valid for writes.
            unsafe { clock_gettime(CLOCK_BOOTTIME, &mut now) };
            let now = now.seconds.unsigned_abs() * 1_000 + now.nanoseconds.unsigned_abs() / 1_000_000;
            return now >= until;
        }
        core::hint::spin_loop();
    }
    true
}

/// # Safety
/// The requirements are those of the C library's function.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn bind(fd: c_int, address: *const c_void, length: u32) -> c_int {
    let bind = original!(c"bind" as unsafe extern "C" fn(c_int, *const c_void, u32) -> c_int);
    // SAFETY: the caller's address has `length` bytes, and starts with its family.
    let name = unsafe {
        let is_inet = length as usize >= size_of::<Inet>() && *address.cast::<u16>() == AF_INET;
        if is_inet { name_of(&*address.cast::<Inet>()) } else { None }
    };
    let Some(name) = name else {
        // SAFETY: the caller's arguments are passed on unchanged.
        return unsafe { bind(fd, address, length) };
    };
    let mut unix_address = Unix { family: AF_UNIX, path: [0; 108] };
    // A leading zero byte selects the abstract namespace.
    for (to, from) in unix_address.path.iter_mut().skip(1).zip(name) {
        *to = *from;
    }
    let length = size_of::<u16>() + 1 + name.len().min(107);
    // SAFETY: the descriptors are valid, and the address has at least `length` bytes.
    unsafe {
        let unix_socket = socket(c_int::from(AF_UNIX), SOCK_DGRAM | SOCK_CLOEXEC, 0);
        if unix_socket < 0 {
            return -1;
        }
        let bound = bind(unix_socket, (&raw const unix_address).cast(), length as u32);
        let errno = *__errno_location();
        // The server may already have made its socket non-blocking.
        fcntl(unix_socket, F_SETFL, fcntl(fd, F_GETFL));
        let moved = if bound == 0 { dup3(unix_socket, fd, O_CLOEXEC) } else { -1 };
        close_original(unix_socket);
        if moved < 0 {
            return fail(errno);
        }
    }
    LISTENER.store(fd, Ordering::Relaxed);
    map_lease();
    0
}

/// # Safety
/// The requirements are those of the C library's function.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn listen(fd: c_int, backlog: c_int) -> c_int {
    if fd == LISTENER.load(Ordering::Relaxed) {
        return 0;
    }
    let listen = original!(c"listen" as unsafe extern "C" fn(c_int, c_int) -> c_int);
    // SAFETY: the caller's arguments are passed on unchanged.
    unsafe { listen(fd, backlog) }
}

/// Writes an address as the C library does, truncated if the buffer is too small.
///
/// # Safety
/// `address` must be valid for writes of `length` bytes.
unsafe fn write_address(source: &Inet, address: *mut c_void, length: *mut u32) {
    // SAFETY: the copy is no longer than either buffer.
    unsafe {
        let room = (*length as usize).min(size_of::<Inet>());
        address.cast::<u8>().copy_from_nonoverlapping((&raw const *source).cast(), room);
        *length = size_of::<Inet>() as u32;
    }
}

fn is_inet(fd: c_int) -> bool {
    let (mut family, mut length) = (0_i32, size_of::<c_int>() as u32);
    // SAFETY: `length` is the size of `family`.
    let result = unsafe { getsockopt(fd, SOL_SOCKET, SO_DOMAIN, (&raw mut family).cast(), &raw mut length) };
    result == 0 && [AF_INET, AF_INET6].map(c_int::from).contains(&family)
}

/// Receives `expected` descriptors, of which the first is a connection, and the two bytes that come with them.
fn receive(listener: c_int, expected: usize, bytes: &mut [u8; 2]) -> Result<[c_int; 2], c_int> {
    const HEAD_BYTES: usize = size_of::<Control>() - size_of::<[c_int; 2]>();
    let mut part = IoVec { base: bytes.as_mut_ptr().cast(), length: bytes.len() };
    let mut control = Control { length: 0, level: 0, kind: 0, descriptors: [-1; 2] };
    let mut message = Message {
        name: null_mut(),
        name_length: 0,
        parts: &raw mut part,
        parts_count: 1,
        control: (&raw mut control).cast(),
        control_length: size_of::<Control>(),
        flags: 0,
    };
    // SAFETY: the kernel writes only within the lengths in `message`.
    if unsafe { recvmsg(listener, &raw mut message, MSG_CMSG_CLOEXEC) } < 0 {
        return Err(-1);
    }
    if message.control_length < HEAD_BYTES || (control.level, control.kind) != (SOL_SOCKET, SCM_RIGHTS) {
        return Err(fail(ECONNABORTED));
    }
    let count = control.length.saturating_sub(HEAD_BYTES) / size_of::<c_int>();
    // Only IP sockets are accepted, because servers trust peers on Unix sockets. PostgreSQL treats them as local users.
    if count == expected && lifeline(control.descriptors[0]).is_some() && is_inet(control.descriptors[0]) {
        return Ok(control.descriptors);
    }
    control.descriptors.iter().take(count).for_each(|fd| close_original(*fd));
    Err(fail(ECONNABORTED))
}

fn offered_port(fd: c_int) -> Option<u16> {
    Some(PORTS.get(fd as usize)?.load(Ordering::Relaxed)).filter(|port| *port != 0)
}

fn is_handover_socket(fd: c_int) -> bool {
    let Some(prefix) = variable(SOCKET) else { return false };
    let mut address = Unix { family: 0, path: [0; 108] };
    let mut length = size_of::<Unix>() as u32;
    // SAFETY: `length` is the size of `address`.
    let result = unsafe { getsockname(fd, (&raw mut address).cast(), &raw mut length) };
    result == 0 && address.family == AF_UNIX && address.path.starts_with(prefix.to_bytes())
}

/// Receives a connection and its port from an accepted socket, and acknowledges it with a zero byte.
fn receive_from_peer(line: c_int) -> Option<c_int> {
    let mut readable = PollFd { fd: line, events: POLLIN, returned: 0 };
    // SAFETY: the array has one element.
    if unsafe { poll(&raw mut readable, 1, SENDER_TIMEOUT_MS) } != 1 {
        return None;
    }
    let mut port = [0; 2];
    let [connection, _] = receive(line, 1, &mut port).ok()?;
    // SAFETY: the buffer has one byte.
    let acknowledge = || unsafe { send(line, [0_u8].as_ptr().cast(), 1, MSG_NOSIGNAL) } == 1;
    let Some(slot) = PORTS.get(connection as usize).filter(|_| acknowledge()) else {
        close_original(connection);
        return None;
    };
    slot.store(u16::from_be_bytes(port), Ordering::Relaxed);
    Some(connection)
}

/// # Safety
/// The requirements are those of the C library's function.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn accept4(fd: c_int, address: *mut c_void, length: *mut u32, flags: c_int) -> c_int {
    let accept = original!(c"accept4" as unsafe extern "C" fn(c_int, *mut c_void, *mut u32, c_int) -> c_int);
    let received = if fd == LISTENER.load(Ordering::Relaxed) {
        receive(fd, 2, &mut [0; 2])
    } else if is_handover_socket(fd) {
        // SAFETY: no address is requested.
        match unsafe { accept(fd, null_mut(), null_mut(), SOCK_CLOEXEC | SOCK_NONBLOCK) } {
            ..0 => Err(-1),
            line => receive_from_peer(line).map(|connection| [connection, line]).ok_or_else(|| {
                close_original(line);
                fail(ECONNABORTED)
            }),
        }
    } else {
        // SAFETY: the caller's arguments are passed on unchanged.
        return unsafe { accept(fd, address, length, flags) };
    };
    let [connection, line] = match received {
        Ok(received) => received,
        Err(failed) => return failed,
    };
    // SAFETY: this library owns the descriptors, and the caller provides a valid address buffer.
    unsafe {
        let now = fcntl(connection, F_GETFL);
        let block = if flags & SOCK_NONBLOCK == 0 { now & !O_NONBLOCK } else { now | O_NONBLOCK };
        fcntl(connection, F_SETFL, block);
        fcntl(connection, F_SETFD, if flags & SOCK_CLOEXEC == 0 { 0 } else { FD_CLOEXEC });
        if !address.is_null() && !length.is_null() && getpeername(connection, address, length) != 0 {
            // The client has disconnected, which the server notices when it reads.
            let unspecified = Inet { family: AF_INET, port: [0; 2], address: [0; 4], zero: [0; 8] };
            write_address(&unspecified, address, length);
        }
    }
    if let Some(slot) = lifeline(connection) {
        slot.store(line + 1, Ordering::Relaxed);
    }
    connection
}

/// # Safety
/// The requirements are those of the C library's function.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn accept(fd: c_int, address: *mut c_void, length: *mut u32) -> c_int {
    // SAFETY: the caller's arguments are passed on unchanged.
    unsafe { accept4(fd, address, length, 0) }
}

/// # Safety
/// The requirements are those of the C library's function.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn getsockname(fd: c_int, address: *mut c_void, length: *mut u32) -> c_int {
    if lifeline(fd).is_some_and(|lifeline| lifeline.load(Ordering::Relaxed) != 0)
        && let Some((_, server, _)) = config()
    {
        // SAFETY: the caller provides a valid address buffer.
        unsafe { write_address(&server, address, length) };
        return 0;
    }
    let getsockname = original!(c"getsockname" as unsafe extern "C" fn(c_int, *mut c_void, *mut u32) -> c_int);
    if let Some(port) = offered_port(fd) {
        let mut local = Inet { family: AF_INET, port: [0; 2], address: [0; 4], zero: [0; 8] };
        let mut local_length = size_of::<Inet>() as u32;
        // SAFETY: `local_length` is the size of `local`, and the caller provides a valid address buffer.
        unsafe {
            let result = getsockname(fd, (&raw mut local).cast(), &raw mut local_length);
            write_address(&Inet { port: port.to_be_bytes(), ..local }, address, length);
            return result;
        }
    }
    // SAFETY: the caller's arguments are passed on unchanged.
    unsafe { getsockname(fd, address, length) }
}

/// # Safety
/// The requirements are those of the C library's function.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn epoll_ctl(poller: c_int, operation: c_int, fd: c_int, event: *mut c_void) -> c_int {
    if let Some(slot) = offered_port(fd).and(POLLERS.get(fd as usize)) {
        slot.store(poller + 1, Ordering::Relaxed);
    }
    let epoll_ctl = original!(c"epoll_ctl" as unsafe extern "C" fn(c_int, c_int, c_int, *mut c_void) -> c_int);
    // SAFETY: the caller's arguments are passed on unchanged.
    unsafe { epoll_ctl(poller, operation, fd, event) }
}

/// # Safety
/// The requirements are those of the C library's function.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn close(fd: c_int) -> c_int {
    // HAProxy expects a close to end the watch. The sender still has the socket, so its events would instead be reported
    // for the next connection with this descriptor.
    if PORTS.get(fd as usize).is_some_and(|port| port.swap(0, Ordering::Relaxed) != 0)
        && let Some(poller @ 1..) = POLLERS.get(fd as usize).map(|slot| slot.swap(0, Ordering::Relaxed))
    {
        // SAFETY: a deletion takes no event.
        unsafe { epoll_ctl(poller - 1, EPOLL_CTL_DEL, fd, null_mut()) };
    }
    if let Some(slot) = lifeline(fd) {
        let line = slot.swap(0, Ordering::Relaxed);
        if line > 0 {
            close_original(line - 1);
        }
    }
    // The descriptor's number may be reused for another socket.
    let _ = LISTENER.compare_exchange(fd, -1, Ordering::Relaxed, Ordering::Relaxed);
    let close = original!(c"close" as unsafe extern "C" fn(c_int) -> c_int);
    // SAFETY: the caller's arguments are passed on unchanged.
    unsafe { close(fd) }
}

/// Defines I/O functions that call the original unless the connection's lease has expired.
macro_rules! check_lease {
    ($($name:ident, $symbol:literal, ($($argument:ident: $kind:ty),*);)*) => {$(
        /// # Safety
        /// The requirements are those of the C library's function.
        #[unsafe(no_mangle)]
        pub unsafe extern "C" fn $name(fd: c_int, $($argument: $kind),*) -> isize {
            if is_lease_expired(fd) {
                return fail(ECONNRESET) as isize;
            }
            let original = original!($symbol as unsafe extern "C" fn(c_int, $($kind),*) -> isize);
            // SAFETY: the caller's arguments are passed on unchanged.
            unsafe { original(fd, $($argument),*) }
        }
    )*};
}

check_lease! {
    read, c"read", (to: *mut c_void, length: usize);
    readv, c"readv", (parts: *const c_void, count: c_int);
    recv, c"recv", (to: *mut c_void, length: usize, flags: c_int);
    write, c"write", (from: *const c_void, length: usize);
    writev, c"writev", (parts: *const c_void, count: c_int);
    send, c"send", (from: *const c_void, length: usize, flags: c_int);
    sendmsg, c"sendmsg", (message: *const c_void, flags: c_int);
}
