//! Functions of the C library as a server finds them that this library is preloaded into. They give it connections that another
//! process accepted:
//!
//! - `bind` to the one address that [`PLACE`] names makes a datagram socket, whose name is in the abstract namespace.
//! - `accept` takes a connection out of a datagram there. With it comes the lifeline, the end of a pipe: `close` of the connection
//!   closes it too, and so does the process's end, by which the other side learns of it.
//! - `getsockname` says that it was made to the server itself, as where it is forwarded.
//! - With a lease ([`LEASE`]) reads and writes on such a connection fail once the lease has expired.
//!
//! All else goes to the C library. It has no allocation and no lock: servers fork, and some of these functions are called by signal
//! handlers.

use core::ffi::{CStr, c_char, c_int, c_void};
use core::mem::{size_of, transmute};
use core::ptr::null_mut;
use core::sync::atomic::{AtomicI32, AtomicPtr, AtomicU64, Ordering};

/// The address to bind, and that of the server, each as an IPv4 address and a port in twelve hexadecimal digits; then the socket's name.
const PLACE: &CStr = c"BREAKWATER_HANDOVER";
/// A file: when the lease ends, in milliseconds of the boot clock, and the same number inverted. Both match unless it is just written.
const LEASE: &CStr = c"BREAKWATER_LEASE";
const CONNECTIONS_MAX: usize = 1 << 16;
const DIGITS: usize = 12;
const READS_MAX: u32 = 1_000;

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
struct Part {
    base: *mut c_void,
    length: usize,
}

#[repr(C)]
struct Message {
    name: *mut c_void,
    name_length: u32,
    parts: *mut Part,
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
    fn recvmsg(fd: c_int, message: *mut Message, flags: c_int) -> isize;
    fn socket(family: c_int, kind: c_int, protocol: c_int) -> c_int;
    fn __errno_location() -> *mut c_int;
}

/// The socket on which connections come, or -1.
static LISTENER: AtomicI32 = AtomicI32::new(-1);
/// Of each connection that came there: its lifeline and one more. Zero: none.
static LIFELINES: [AtomicI32; CONNECTIONS_MAX] = [const { AtomicI32::new(0) }; CONNECTIONS_MAX];
/// What [`LEASE`] names, mapped; null without.
static LEASED: AtomicPtr<[AtomicU64; 2]> = AtomicPtr::new(null_mut());

/// The C library's own function, which is looked for once.
macro_rules! original {
    ($name:literal as $kind:ty) => {{
        static FOUND: AtomicPtr<c_void> = AtomicPtr::new(null_mut());
        let mut found = FOUND.load(Ordering::Relaxed);
        if found.is_null() {
            // SAFETY: the name ends with a zero.
            found = unsafe { dlsym(RTLD_NEXT, $name.as_ptr()) };
            FOUND.store(found, Ordering::Relaxed);
        }
        if found.is_null() {
            // SAFETY: it takes nothing.
            unsafe { abort() }
        }
        // SAFETY: the C library has it with this type.
        unsafe { transmute::<*mut c_void, $kind>(found) }
    }};
}

fn fail(errno: c_int) -> c_int {
    // SAFETY: it is this thread's own.
    unsafe { *__errno_location() = errno };
    -1
}

fn shut(fd: c_int) {
    let close = original!(c"close" as unsafe extern "C" fn(c_int) -> c_int);
    // SAFETY: a descriptor of ours.
    unsafe { close(fd) };
}

fn lifeline(fd: c_int) -> Option<&'static AtomicI32> {
    LIFELINES.get(usize::try_from(fd).ok()?)
}

/// The value of a variable of the environment.
fn variable(name: &CStr) -> Option<&'static CStr> {
    // SAFETY: the name ends with a zero, and so does a value. Servers that change their environment do so after they listen.
    unsafe {
        let value = getenv(name.as_ptr());
        (!value.is_null()).then(|| CStr::from_ptr(value))
    }
}

fn digit(byte: u8) -> Option<u8> {
    char::from(byte).to_digit(16).and_then(|digit| u8::try_from(digit).ok())
}

/// An address out of its digits.
fn parse(digits: &[u8]) -> Option<Inet> {
    let mut bytes = [0; 6];
    for (byte, pair) in bytes.iter_mut().zip(digits.chunks(2)) {
        *byte = digit(*pair.first()?)? << 4 | digit(*pair.get(1)?)?;
    }
    let [a, b, c, d, high, low] = bytes;
    Some(Inet { family: AF_INET, port: [high, low], address: [a, b, c, d], zero: [0; 8] })
}

/// The address to bind, that of the server, and the socket's name.
fn place() -> Option<(Inet, Inet, &'static [u8])> {
    let (place, rest) = variable(PLACE)?.to_bytes().split_at_checked(DIGITS)?;
    let (server, name) = rest.split_at_checked(DIGITS)?;
    Some((parse(place)?, parse(server)?, name))
}

/// The socket's name, where this is the address that it stands for.
fn name_of(address: &Inet) -> Option<&'static [u8]> {
    let (wanted, _, name) = place()?;
    (address.address == wanted.address && address.port == wanted.port).then_some(name)
}

fn map_lease() -> Option<()> {
    let path = variable(LEASE)?;
    // SAFETY: the path ends with a zero. The mapping stays until the process ends.
    let mapped = unsafe {
        let fd = open(path.as_ptr(), O_CLOEXEC);
        if fd < 0 {
            abort()
        }
        let mapped = mmap(null_mut(), size_of::<[AtomicU64; 2]>(), PROT_READ, MAP_SHARED, fd, 0);
        shut(fd);
        mapped
    };
    if mapped as isize == -1 {
        // Without its lease it must not serve.
        // SAFETY: it takes nothing.
        unsafe { abort() }
    }
    LEASED.store(mapped.cast(), Ordering::Release);
    Some(())
}

/// Whether a connection is one that was handed over, and may not be used any more.
fn has_ended(fd: c_int) -> bool {
    if lifeline(fd).is_none_or(|lifeline| lifeline.load(Ordering::Relaxed) == 0) {
        return false;
    }
    let leased = LEASED.load(Ordering::Acquire);
    if leased.is_null() {
        return false;
    }
    // SAFETY: mapped for good, and as long as that.
    let [until, inverted] = unsafe { &*leased };
    for _ in 0..READS_MAX {
        let until = until.load(Ordering::Acquire);
        if inverted.load(Ordering::Acquire) == !until {
            let mut now = Time { seconds: 0, nanoseconds: 0 };
            // SAFETY: it is written to.
            unsafe { clock_gettime(CLOCK_BOOTTIME, &mut now) };
            let now = now.seconds.unsigned_abs() * 1_000 + now.nanoseconds.unsigned_abs() / 1_000_000;
            return now >= until;
        }
        core::hint::spin_loop();
    }
    true
}

/// # Safety
/// As the C library's.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn bind(fd: c_int, address: *const c_void, length: u32) -> c_int {
    let bind = original!(c"bind" as unsafe extern "C" fn(c_int, *const c_void, u32) -> c_int);
    // SAFETY: the caller's address is as long as it says, and has its family first.
    let name = unsafe {
        let is_inet = length as usize >= size_of::<Inet>() && *address.cast::<u16>() == AF_INET;
        if is_inet { name_of(&*address.cast::<Inet>()) } else { None }
    };
    let Some(name) = name else {
        // SAFETY: the caller's.
        return unsafe { bind(fd, address, length) };
    };
    let mut place = Unix { family: AF_UNIX, path: [0; 108] };
    // The first byte stays zero: the name is no file's.
    for (to, from) in place.path.iter_mut().skip(1).zip(name) {
        *to = *from;
    }
    let length = size_of::<u16>() + 1 + name.len().min(107);
    // SAFETY: descriptors of ours, and an address that is longer than it says.
    unsafe {
        let made = socket(c_int::from(AF_UNIX), SOCK_DGRAM | SOCK_CLOEXEC, 0);
        if made < 0 {
            return -1;
        }
        let bound = bind(made, (&raw const place).cast(), length as u32);
        let errno = *__errno_location();
        // The server may have said already that it doesn't wait.
        fcntl(made, F_SETFL, fcntl(fd, F_GETFL));
        let moved = if bound == 0 { dup3(made, fd, O_CLOEXEC) } else { -1 };
        shut(made);
        if moved < 0 {
            return fail(errno);
        }
    }
    LISTENER.store(fd, Ordering::Relaxed);
    map_lease();
    0
}

/// # Safety
/// As the C library's.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn listen(fd: c_int, backlog: c_int) -> c_int {
    if fd == LISTENER.load(Ordering::Relaxed) {
        return 0;
    }
    let listen = original!(c"listen" as unsafe extern "C" fn(c_int, c_int) -> c_int);
    // SAFETY: the caller's.
    unsafe { listen(fd, backlog) }
}

/// Gives an address as the C library does: cut off where there is no room for it.
///
/// # Safety
/// There is room for as many bytes as `length` says.
unsafe fn answer(known: &Inet, address: *mut c_void, length: *mut u32) {
    // SAFETY: no more is written than both have.
    unsafe {
        let room = (*length as usize).min(size_of::<Inet>());
        address.cast::<u8>().copy_from_nonoverlapping((&raw const *known).cast(), room);
        *length = size_of::<Inet>() as u32;
    }
}

fn is_inet(fd: c_int) -> bool {
    let (mut family, mut length) = (0_i32, size_of::<c_int>() as u32);
    // SAFETY: there is as much room as it says.
    let known = unsafe { getsockopt(fd, SOL_SOCKET, SO_DOMAIN, (&raw mut family).cast(), &raw mut length) };
    known == 0 && [AF_INET, AF_INET6].map(c_int::from).contains(&family)
}

/// The next connection and its lifeline.
fn take(listener: c_int) -> Result<[c_int; 2], c_int> {
    const HEAD_BYTES: usize = size_of::<Control>() - size_of::<[c_int; 2]>();
    let mut byte = 0_u8;
    let mut part = Part { base: (&raw mut byte).cast(), length: 1 };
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
    // SAFETY: the kernel writes as much as the message says.
    if unsafe { recvmsg(listener, &raw mut message, MSG_CMSG_CLOEXEC) } < 0 {
        return Err(-1);
    }
    if message.control_length < HEAD_BYTES || (control.level, control.kind) != (SOL_SOCKET, SCM_RIGHTS) {
        return Err(fail(ECONNABORTED));
    }
    let count = control.length.saturating_sub(HEAD_BYTES) / size_of::<c_int>();
    // Servers trust who comes by a socket of another kind, as PostgreSQL does a local user.
    if count == 2 && lifeline(control.descriptors[0]).is_some() && is_inet(control.descriptors[0]) {
        return Ok(control.descriptors);
    }
    control.descriptors.iter().take(count).for_each(|fd| shut(*fd));
    Err(fail(ECONNABORTED))
}

/// # Safety
/// As the C library's.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn accept4(fd: c_int, address: *mut c_void, length: *mut u32, flags: c_int) -> c_int {
    if fd != LISTENER.load(Ordering::Relaxed) {
        let accept = original!(c"accept4" as unsafe extern "C" fn(c_int, *mut c_void, *mut u32, c_int) -> c_int);
        // SAFETY: the caller's.
        return unsafe { accept(fd, address, length, flags) };
    }
    let [connection, line] = match take(fd) {
        Ok(taken) => taken,
        Err(failed) => return failed,
    };
    // SAFETY: descriptors of ours, and the caller's place for an address.
    unsafe {
        let now = fcntl(connection, F_GETFL);
        let block = if flags & SOCK_NONBLOCK == 0 { now & !O_NONBLOCK } else { now | O_NONBLOCK };
        fcntl(connection, F_SETFL, block);
        fcntl(connection, F_SETFD, if flags & SOCK_CLOEXEC == 0 { 0 } else { FD_CLOEXEC });
        if !address.is_null() && !length.is_null() && getpeername(connection, address, length) != 0 {
            // The client has gone: the server finds the connection's end.
            let nobody = Inet { family: AF_INET, port: [0; 2], address: [0; 4], zero: [0; 8] };
            answer(&nobody, address, length);
        }
    }
    if let Some(kept) = lifeline(connection) {
        kept.store(line + 1, Ordering::Relaxed);
    }
    connection
}

/// # Safety
/// As the C library's.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn accept(fd: c_int, address: *mut c_void, length: *mut u32) -> c_int {
    // SAFETY: the caller's.
    unsafe { accept4(fd, address, length, 0) }
}

/// # Safety
/// As the C library's.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn getsockname(fd: c_int, address: *mut c_void, length: *mut u32) -> c_int {
    if lifeline(fd).is_some_and(|lifeline| lifeline.load(Ordering::Relaxed) != 0)
        && let Some((_, server, _)) = place()
    {
        // SAFETY: the caller's place for an address.
        unsafe { answer(&server, address, length) };
        return 0;
    }
    let getsockname = original!(c"getsockname" as unsafe extern "C" fn(c_int, *mut c_void, *mut u32) -> c_int);
    // SAFETY: the caller's.
    unsafe { getsockname(fd, address, length) }
}

/// # Safety
/// As the C library's.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn close(fd: c_int) -> c_int {
    if let Some(kept) = lifeline(fd) {
        let line = kept.swap(0, Ordering::Relaxed);
        if line > 0 {
            shut(line - 1);
        }
    }
    // Another socket may get its number.
    let _ = LISTENER.compare_exchange(fd, -1, Ordering::Relaxed, Ordering::Relaxed);
    let close = original!(c"close" as unsafe extern "C" fn(c_int) -> c_int);
    // SAFETY: the caller's.
    unsafe { close(fd) }
}

/// What servers read from and write to connections with: the original, unless the lease has ended.
macro_rules! leased {
    ($($name:ident, $symbol:literal, ($($argument:ident: $kind:ty),*);)*) => {$(
        /// # Safety
        /// As the C library's.
        #[unsafe(no_mangle)]
        pub unsafe extern "C" fn $name(fd: c_int, $($argument: $kind),*) -> isize {
            if has_ended(fd) {
                return fail(ECONNRESET) as isize;
            }
            let original = original!($symbol as unsafe extern "C" fn(c_int, $($kind),*) -> isize);
            // SAFETY: the caller's.
            unsafe { original(fd, $($argument),*) }
        }
    )*};
}

leased! {
    read, c"read", (to: *mut c_void, length: usize);
    readv, c"readv", (parts: *const c_void, count: c_int);
    recv, c"recv", (to: *mut c_void, length: usize, flags: c_int);
    write, c"write", (from: *const c_void, length: usize);
    writev, c"writev", (parts: *const c_void, count: c_int);
    send, c"send", (from: *const c_void, length: usize, flags: c_int);
    sendmsg, c"sendmsg", (message: *const c_void, flags: c_int);
}
