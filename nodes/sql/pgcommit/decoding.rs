//! Holds the output of logical decoding until the standby has flushed the WAL that it comes from.
//!
//! Otherwise a consumer could store a position that a failover discards. It would keep rows that no longer exist, and
//! PostgreSQL would let it resume there, past the new primary's first commits.
//!
//! The structures are declared up to the last field that is used, and are the same that far in versions 13 to 18.

use crate::{InterruptPending, Opaque, ProcessInterrupts, Text};
use core::ffi::{c_char, c_int, c_long};
use core::ptr::null_mut;

type Lsn = u64;
type PutMessage = unsafe extern "C" fn(c_char, *const u8, usize);
type Function = unsafe extern "C" fn(*mut FunctionCall) -> usize;

/// `pg_logical_slot_get_changes`. Its three variants have the next OIDs.
const FIRST_FUNCTION: u32 = 3_782;
const WRAPPERS: [Function; 4] = [read_changes::<0>, read_changes::<1>, read_changes::<2>, read_changes::<3>];

const KEEPALIVE_INTERVAL_US: i64 = 1_000_000;
const POLL_INTERVAL_MS_MAX: c_long = 20;
const WAL_PAGE_BYTES: u64 = 8_192;

const COPY_DATA: c_char = b'd' as c_char;
const PGC_SIGHUP: c_int = 2;
const PG_WAIT_EXTENSION: u32 = 0x0700_0000;
const PROT_READ_WRITE: c_int = 3;
const WL_TIMEOUT: c_int = 8;
const WL_EXIT_ON_PM_DEATH: c_int = 32;

/// `WalSndCtlData`.
#[repr(C)]
struct Senders {
    queues: [[Opaque; 2]; 3],
    standby_written: Lsn,
    standby_flushed: Lsn,
}

/// `PQcommMethods`.
#[repr(C)]
struct Methods {
    reset_and_flush: [Opaque; 2],
    flush_if_writable: unsafe extern "C" fn() -> c_int,
    other_methods: [Opaque; 2],
    put_without_blocking: PutMessage,
}

/// `ErrorContextCallback`.
#[repr(C)]
struct ErrorContext {
    previous: *const ErrorContext,
    callback: Opaque,
    argument: Opaque,
}

/// `LogicalDecodingContext`.
#[repr(C)]
struct Decoder {
    memory: Opaque,
    slot: Opaque,
    reader: *const Reader,
}

/// `XLogReaderState`.
#[repr(C)]
struct Reader {
    other_fields: [u64; 6],
    record_end: Lsn,
}

/// `FmgrBuiltin`.
#[repr(C)]
struct Builtin {
    oid: u32,
    other_fields: u32,
    name: Text,
    address: Function,
}

/// `FunctionCallInfoBaseData`, with the second argument of the wrapped functions.
#[repr(C)]
struct FunctionCall {
    other_fields: [u64; 6],
    limit: Lsn,
    is_limit_null: bool,
}

unsafe extern "C" {
    static mut ConfigReloadPending: c_int;
    static mut MyReplicationSlot: Opaque;
    static mut PqCommMethods: *mut Methods;
    static mut SyncRepStandbyNames: Text;
    static mut WalSndCtl: *const Senders;
    static mut am_db_walsender: bool;
    static mut error_context_stack: *const ErrorContext;
    static mut fmgr_builtins: [Builtin; 0];
    static fmgr_nbuiltins: c_int;

    fn getpagesize() -> c_int;
    fn mprotect(address: Opaque, length: usize, access: c_int) -> c_int;
    fn perror(prefix: Text);
    fn proc_exit(status: c_int) -> !;
    fn GetCurrentTimestamp() -> i64;
    /// Before version 15 it ignores the argument.
    fn GetFlushRecPtr(timeline: Opaque) -> Lsn;
    fn ProcessConfigFile(context: c_int);
    fn RecoveryInProgress() -> bool;
    fn WaitLatch(latch: Opaque, events: c_int, timeout_ms: c_long, wait_event: u32) -> c_int;
}

static mut PUT_MESSAGE: Option<PutMessage> = None;
static mut FUNCTIONS: [Option<Function>; WRAPPERS.len()] = [None; WRAPPERS.len()];

pub unsafe fn install() {
    PUT_MESSAGE = Some(replace(&raw mut (*PqCommMethods).put_without_blocking, put_message));
    let table = (&raw mut fmgr_builtins).cast::<Builtin>();
    for builtin in (0..fmgr_nbuiltins as usize).map(|n| table.add(n)) {
        let n = (*builtin).oid.wrapping_sub(FIRST_FUNCTION) as usize;
        if n < WRAPPERS.len() {
            FUNCTIONS[n] = Some(replace(&raw mut (*builtin).address, WRAPPERS[n]));
        }
    }
}

/// Replaces an entry of a constant table. The page stays writable, because other data on it may have been.
unsafe fn replace<T>(entry: *mut T, value: T) -> T {
    let page_bytes = getpagesize() as usize;
    if mprotect(entry.map_addr(|at| at & !(page_bytes - 1)).cast(), page_bytes, PROT_READ_WRITE) != 0 {
        perror(c"pgcommit: failed to wrap logical decoding".as_ptr());
        proc_exit(1);
    }
    entry.replace(value)
}

/// Whether the standby has flushed the WAL up to `position`, or the server has no standby.
unsafe fn is_replicated(position: Lsn) -> bool {
    // An aligned word is read atomically, so this needs no lock.
    let flushed = (&raw const (*WalSndCtl).standby_flushed).read_volatile();
    if position <= flushed || RecoveryInProgress() {
        return true;
    }
    // A reload adds or removes the standby.
    if (&raw const ConfigReloadPending).read_volatile() != 0 {
        (&raw mut ConfigReloadPending).write_volatile(0);
        ProcessConfigFile(PGC_SIGHUP);
    }
    // A consumer can move its slot past the end of the WAL.
    SyncRepStandbyNames.is_null() || *SyncRepStandbyNames == 0 || GetFlushRecPtr(null_mut()) <= flushed
}

/// It polls, because PostgreSQL's own wait would send no keepalives, and would return normally when it is cancelled.
unsafe fn wait_for_standby(position: Lsn, mut on_poll: impl FnMut()) {
    let mut polls = 0;
    while !is_replicated(position) {
        on_poll();
        if (&raw const InterruptPending).read_volatile() != 0 {
            ProcessInterrupts();
        }
        let interval_ms = (polls / 10).clamp(1, POLL_INTERVAL_MS_MAX);
        WaitLatch(null_mut(), WL_TIMEOUT | WL_EXIT_ON_PM_DEATH, interval_ms, PG_WAIT_EXTENSION);
        polls += 1;
    }
}

/// Only WAL senders use this method, for their changes and keepalives. Consumers store the positions of both.
unsafe extern "C" fn put_message(kind: c_char, message: *const u8, length: usize) {
    let Some(put) = PUT_MESSAGE else { return };
    if am_db_walsender && kind == COPY_DATA {
        let position = match *core::slice::from_raw_parts(message, length) {
            [b'k', a, b, c, d, e, f, g, h, ..] => Lsn::from_be_bytes([a, b, c, d, e, f, g, h]),
            _ => decoded_position(),
        };
        let mut sent_at = None;
        wait_for_standby(position, || {
            let now = GetCurrentTimestamp();
            if (now - *sent_at.get_or_insert(now)).abs() >= KEEPALIVE_INTERVAL_US {
                sent_at = Some(now);
                put_keepalive(put, now);
            }
            // If the consumer has disconnected, this leaves an interrupt that ends the process.
            ((*PqCommMethods).flush_if_writable)();
        });
    }
    put(kind, message, length);
}

/// The keepalive has no position. It requests a reply, which the WAL sender reads before it next checks its own timeout.
unsafe fn put_keepalive(put: PutMessage, now: i64) {
    let mut message = [0; 18];
    (message[0], message[17]) = (b'k', 1);
    message[9..17].copy_from_slice(&now.to_be_bytes());
    put(COPY_DATA, message.as_ptr(), message.len());
}

/// The end of the record that is being decoded, usually a commit. A change's message has only its own, earlier position.
///
/// Each callback of an output plugin runs in an error context whose argument starts with a pointer to the decoder. In a
/// WAL sender that context is the outermost one.
unsafe fn decoded_position() -> Lsn {
    let mut context = error_context_stack;
    while !context.is_null() && !(*context).previous.is_null() {
        context = (*context).previous;
    }
    let decoder = context.as_ref().and_then(|context| (*context.argument.cast::<*const Decoder>()).as_ref());
    match decoder {
        Some(decoder) if decoder.slot == MyReplicationSlot => (*decoder.reader).record_end,
        _ => GetFlushRecPtr(null_mut()),
    }
}

/// The wait comes before the call, because a cancellation after it would lose the changes that the call has consumed.
unsafe extern "C" fn read_changes<const N: usize>(call: *mut FunctionCall) -> usize {
    let Some(original) = FUNCTIONS[N] else { crate::abort() };
    if RecoveryInProgress() {
        return original(call);
    }
    let end = GetFlushRecPtr(null_mut());
    wait_for_standby(end, || {});
    if (*call).is_limit_null || !(1..end).contains(&(*call).limit) {
        ((*call).limit, (*call).is_limit_null) = (end, false);
    }
    let result = original(call);
    // Only at the end of a page can a flush stop inside a record, which the call has then read completely.
    if end.is_multiple_of(WAL_PAGE_BYTES) {
        wait_for_standby(GetFlushRecPtr(null_mut()), || {});
    }
    result
}
