//! A module that PostgreSQL preloads, so that a commit's wait for the standby is like a write to AWS's replicated disk.
//!
//! - Nothing interrupts it. After a cancellation PostgreSQL would report success, and show the commit to other sessions.
//! - `synchronous_commit = local` and `remote_write` wait too. Only `off` doesn't.
//! - Logical consumers receive nothing that the standby lacks: see [`decoding`].
//!
//! It uses only what versions 13 to 18 have in common, so one build serves them all. PostgreSQL reports errors with
//! `longjmp`, so no value here may have a destructor. A backend has one thread, so the statics need no locks.
#![no_std]
// Almost every line calls PostgreSQL. Each function requires what the hook that it implements requires.
#![allow(unsafe_op_in_unsafe_fn)]

mod decoding;

use core::ffi::{CStr, c_char, c_int, c_void};
use core::ptr::{null, null_mut};

type Text = *const c_char;
type Opaque = *mut c_void;
/// Version 13 has one argument fewer. All are passed on as they are.
type ProcessUtility = unsafe extern "C" fn(Opaque, usize, usize, usize, usize, usize, usize, usize);

const XACT_EVENT_COMMIT: c_int = 0;
const XACT_EVENT_ABORT: c_int = 2;
const XACT_EVENT_PREPARE: c_int = 4;
const XACT_EVENT_PRE_COMMIT: c_int = 5;
const XACT_EVENT_PRE_PREPARE: c_int = 7;
const SYNCHRONOUS_COMMIT_LOCAL_FLUSH: c_int = 1;
const SYNCHRONOUS_COMMIT_REMOTE_WRITE: c_int = 2;
const PGC_USERSET: c_int = 6;
const PGC_S_SESSION: c_int = 13;
const GUC_ACTION_LOCAL: c_int = 1;
/// Autovacuum runs as this role, and must not wait.
const SUPERUSER: u32 = 10;

const SIG_BLOCK: c_int = 0;
const SIG_UNBLOCK: c_int = 1;
/// SIGINT, which also delivers timeouts, and SIGTERM.
static INTERRUPTS: [u64; 16] = [1 << (2 - 1) | 1 << (15 - 1), 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];

/// PostgreSQL refuses to load the module unless these values are its own.
#[repr(C)]
pub struct Magic {
    length: c_int,
    version: c_int,
    /// The limits of functions' arguments, of indexes' keys and of names, and whether `float8` is passed by value.
    limits: [c_int; 4],
    /// From version 15 on.
    abi: [u8; 32],
    /// From version 18 on.
    name_and_version: [Text; 2],
}

static mut MAGIC: Magic = Magic {
    length: 0,
    version: 0,
    limits: [100, 32, 64, 1],
    abi: *b"PostgreSQL\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0",
    name_and_version: [null(); 2],
};
static mut NEXT: ProcessUtility = standard_ProcessUtility;
static mut IS_BLOCKING: bool = false;

unsafe extern "C" {
    static mut ProcessUtility_hook: Option<ProcessUtility>;
    static mut InterruptPending: c_int;
    static mut synchronous_commit: c_int;

    fn abort() -> !;
    fn atoi(text: Text) -> c_int;
    fn sigprocmask(how: c_int, signals: *const [u64; 16], previous: Opaque) -> c_int;
    fn CreateCommandTag(statement: Opaque) -> c_int;
    fn GetCommandTagName(tag: c_int) -> Text;
    fn GetConfigOption(name: Text, is_optional: bool, is_restricted: bool) -> Text;
    fn GetSessionUserId() -> u32;
    fn GetTopTransactionIdIfAny() -> u32;
    fn ProcessInterrupts();
    fn RegisterXactCallback(callback: unsafe extern "C" fn(c_int, Opaque), argument: Opaque);
    fn standard_ProcessUtility(plan: Opaque, b: usize, c: usize, d: usize, e: usize, f: usize, g: usize, h: usize);
    fn set_config_option(
        name: Text,
        value: Text,
        context: c_int,
        source: c_int,
        action: c_int,
        applies: bool,
        error_level: c_int,
        is_reload: bool,
    ) -> c_int;
}

#[unsafe(no_mangle)]
pub unsafe extern "C" fn Pg_magic_func() -> *const Magic {
    let major = atoi(GetConfigOption(c"server_version_num".as_ptr(), false, false)) / 10_000;
    MAGIC.version = 100 * major;
    MAGIC.length = match major {
        ..15 => core::mem::offset_of!(Magic, abi),
        15..18 => core::mem::offset_of!(Magic, name_and_version),
        18.. => size_of::<Magic>(),
    } as c_int;
    &raw const MAGIC
}

#[unsafe(no_mangle)]
pub unsafe extern "C" fn _PG_init() {
    // Callbacks that are registered later run earlier, so postgres_fdw's remote commits can still be cancelled.
    RegisterXactCallback(on_transaction, null_mut());
    if let Some(next) = ProcessUtility_hook {
        NEXT = next;
    }
    ProcessUtility_hook = Some(on_utility);
    decoding::install();
}

unsafe fn begin_commit() {
    if matches!(synchronous_commit, SYNCHRONOUS_COMMIT_LOCAL_FLUSH | SYNCHRONOUS_COMMIT_REMOTE_WRITE)
        && GetSessionUserId() != SUPERUSER
    {
        let name = c"synchronous_commit".as_ptr();
        set_config_option(name, c"on".as_ptr(), PGC_USERSET, PGC_S_SESSION, GUC_ACTION_LOCAL, true, 0, false);
    }
    sigprocmask(SIG_BLOCK, &INTERRUPTS, null_mut());
    IS_BLOCKING = true;
    // A signal that has already arrived aborts the transaction.
    if (&raw const InterruptPending).read_volatile() != 0 {
        ProcessInterrupts();
    }
}

unsafe extern "C" fn on_transaction(event: c_int, _: Opaque) {
    match event {
        XACT_EVENT_PRE_COMMIT if GetTopTransactionIdIfAny() != 0 => begin_commit(),
        XACT_EVENT_PRE_PREPARE => begin_commit(),
        XACT_EVENT_COMMIT | XACT_EVENT_ABORT | XACT_EVENT_PREPARE if IS_BLOCKING => {
            IS_BLOCKING = false;
            sigprocmask(SIG_UNBLOCK, &INTERRUPTS, null_mut());
        }
        _ => {}
    }
}

/// The end of a prepared transaction waits inside its statement. The statement's own transaction unblocks the signals.
unsafe extern "C" fn on_utility(plan: Opaque, b: usize, c: usize, d: usize, e: usize, f: usize, g: usize, h: usize) {
    let tag = CStr::from_ptr(GetCommandTagName(CreateCommandTag(plan)));
    if tag == c"COMMIT PREPARED" || tag == c"ROLLBACK PREPARED" {
        begin_commit();
    }
    NEXT(plan, b, c, d, e, f, g, h);
}

#[panic_handler]
fn panic(_: &core::panic::PanicInfo) -> ! {
    // SAFETY: `abort` has no preconditions.
    unsafe { abort() }
}
