//! The parts of the C library that this library uses. The values are those of Linux on x86-64 and AArch64.

use core::ffi::{CStr, c_char, c_int, c_uint, c_void};
use core::sync::atomic::{AtomicU32, Ordering};

pub const O_RDONLY: c_int = 0;
pub const O_WRONLY: c_int = 1;
pub const O_ACCMODE: c_int = 3;
pub const O_CREAT: c_int = 0o100;
pub const O_CLOEXEC: c_int = 0o2_000_000;
pub const MFD_CLOEXEC: c_uint = 1;
const SOL_SOCKET: c_int = 1;
const SO_DOMAIN: c_int = 39;
pub const AF_UNIX: c_int = 1;
pub const ENOENT: c_int = 2;
pub const EINTR: c_int = 4;
pub const EBADF: c_int = 9;
pub const EINVAL: c_int = 22;
pub const EMFILE: c_int = 24;
pub const ENOSPC: c_int = 28;
pub const RTLD_NEXT: *mut c_void = -1_isize as *mut c_void;

unsafe extern "C" {
    pub safe fn abort() -> !;
    pub safe fn _exit(status: c_int) -> !;
    pub safe fn fdatasync(fd: c_int) -> c_int;
    pub safe fn fsync(fd: c_int) -> c_int;
    pub safe fn getpid() -> c_int;
    safe fn pthread_getspecific(key: c_uint) -> usize;
    safe fn pthread_setspecific(key: c_uint, value: usize) -> c_int;
    pub safe fn usleep(microseconds: c_uint) -> c_int;
    safe fn __errno_location() -> *mut c_int;
    pub fn dlsym(library: *mut c_void, name: *const c_char) -> *mut c_void;
    fn access(path: *const c_char, mode: c_int) -> c_int;
    fn getsockopt(fd: c_int, level: c_int, name: c_int, value: *mut c_void, length: *mut u32) -> c_int;
    pub fn memfd_create(name: *const c_char, flags: c_uint) -> c_int;
    fn pthread_key_create(key: *mut c_uint, destructor: *const c_void) -> c_int;
}

pub fn errno() -> c_int {
    // SAFETY: `errno` is thread-local.
    unsafe { *__errno_location() }
}

pub fn set_errno(value: c_int) {
    // SAFETY: `errno` is thread-local.
    unsafe { *__errno_location() = value };
}

pub fn exists(path: &CStr) -> bool {
    // SAFETY: the path is NUL-terminated.
    unsafe { access(path.as_ptr(), 0) == 0 }
}

/// Returns null if the server has no such symbol.
pub fn symbol(name: &CStr) -> *mut c_void {
    // SAFETY: the name is NUL-terminated.
    unsafe { dlsym(core::ptr::null_mut(), name.as_ptr()) }
}

/// Returns the address family, or None if the descriptor isn't a socket.
pub fn socket_domain(fd: c_int) -> Option<c_int> {
    let (mut domain, mut length) = (0_i32, size_of::<c_int>() as u32);
    let previous = errno();
    // SAFETY: `length` is the size of `domain`.
    let result = unsafe { getsockopt(fd, SOL_SOCKET, SO_DOMAIN, (&raw mut domain).cast(), &raw mut length) };
    set_errno(previous);
    (result == 0).then_some(domain)
}

/// A number for each thread. It begins as zero.
pub struct ThreadLocal(AtomicU32);

impl ThreadLocal {
    /// Other libraries' initializers may call the overrides before this one's has run.
    const NO_KEY: u32 = u32::MAX;

    pub const fn new() -> ThreadLocal {
        ThreadLocal(AtomicU32::new(Self::NO_KEY))
    }

    pub fn initialize(&self) {
        let mut key = Self::NO_KEY;
        // SAFETY: `key` is valid for writes.
        if unsafe { pthread_key_create(&raw mut key, core::ptr::null()) } != 0 {
            abort()
        }
        self.0.store(key, Ordering::Relaxed);
    }

    pub fn get(&self) -> usize {
        let key = self.0.load(Ordering::Relaxed);
        if key == Self::NO_KEY { 0 } else { pthread_getspecific(key) }
    }

    pub fn set(&self, value: usize) {
        if pthread_setspecific(self.0.load(Ordering::Relaxed), value) != 0 {
            abort()
        }
    }
}

/// Returns the next definition of a function, which is looked up only once.
macro_rules! original {
    ($name:literal as $kind:ty) => {{
        use core::ffi::c_void;
        use core::sync::atomic::{AtomicPtr, Ordering};
        static ORIGINAL: AtomicPtr<c_void> = AtomicPtr::new(core::ptr::null_mut());
        let mut function = ORIGINAL.load(Ordering::Relaxed);
        if function.is_null() {
            // SAFETY: the name is NUL-terminated.
            function = unsafe { $crate::libc::dlsym($crate::libc::RTLD_NEXT, $name.as_ptr()) };
            ORIGINAL.store(function, Ordering::Relaxed);
        }
        if function.is_null() {
            $crate::libc::abort()
        }
        // SAFETY: the C library defines the function with this type.
        unsafe { core::mem::transmute::<*mut c_void, $kind>(function) }
    }};
}
