//! Logical replication for members of `rds_replication`. The attribute REPLICATION would also allow BASE_BACKUP, which
//! returns every file of the server, and would load any library as an output plugin.

use crate::postgres::{
    Datum, ERROR, FATAL, Function, FunctionCall, LOG, Oid, Opaque, PGC_S_SESSION, PGC_SUSET, PROT_READ_WRITE, Text,
    bytes, getpagesize, mprotect, refuse,
};
use crate::roles::{as_superuser, is_granted, superuser};
use crate::version::tags::{ALTER_SLOT, CREATE_SLOT, DROP_SLOT, IDENTIFY_SYSTEM, SHOW, START_REPLICATION};
use core::ffi::{CStr, c_int};
use core::ptr::null_mut;

const ROLE: &CStr = c"rds_replication";
const PLUGINS: [&[u8]; 4] = [b"pgoutput", b"test_decoding", b"wal2json", b"decoderbufs"];
/// Recent minor versions load only the plugins in this setting.
const PLUGINS_SETTING: [&CStr; 2] = [c"output_plugin_libraries", c"pgoutput,test_decoding,wal2json,decoderbufs"];
/// The sql-node's other slots are temporary, so PostgreSQL keeps other sessions from using them.
const ARCHIVE_SLOT: &[u8] = b"archive";
/// The sql-node needs these for its archive and for copies.
const RESERVED_SLOTS: c_int = 3;

const LOGICAL: c_int = 1;
const XACT_EVENT_PRE_COMMIT: c_int = 5;
const PGC_S_ARGV: c_int = 4;
const PGC_S_OVERRIDE: c_int = 10;

/// `pg_create_logical_replication_slot`.
const CREATE_SLOT_FUNCTION: Oid = 3_786;
/// The first argument of each is the slot. After the first one come `pg_drop_replication_slot`, the four
/// `pg_logical_slot_…_changes` and `pg_replication_slot_advance`, which users may call too. The others create
/// physical slots or copy slots.
const SLOT_FUNCTIONS: [Oid; 13] =
    [CREATE_SLOT_FUNCTION, 3_780, 3_782, 3_783, 3_784, 3_785, 3_878, 3_779, 4_220, 4_221, 4_222, 4_223, 4_224];
const ALLOWED_FUNCTIONS: usize = 7;

/// `ErrorData`.
#[repr(C)]
struct LogMessage {
    level: c_int,
    flags: [bool; 4],
    file: Text,
    line: c_int,
    function: Text,
}

/// `CreateReplicationSlotCmd`. The commands that alter and drop a slot have the same first two fields.
#[repr(C)]
struct SlotCommand {
    tag: c_int,
    slot: Text,
    kind: c_int,
    plugin: Text,
}

#[repr(C)]
struct StartCommand {
    tag: c_int,
    kind: c_int,
    slot: Text,
}

/// `FmgrBuiltin`.
#[repr(C)]
struct Builtin {
    oid: Oid,
    other_fields: u32,
    name: Text,
    address: Function,
}

unsafe extern "C" {
    static mut emit_log_hook: Option<unsafe extern "C" fn(*const LogMessage)>;
    static mut am_walsender: bool;
    static am_db_walsender: bool;
    static mut application_name: Text;
    static max_replication_slots: c_int;
    static mut fmgr_builtins: [Builtin; 0];
    static fmgr_nbuiltins: c_int;

    fn RegisterXactCallback(callback: unsafe extern "C" fn(c_int, Opaque), argument: Opaque);
    fn GetConfigOption(name: Text, is_optional: bool, is_restricted: bool) -> Text;
    fn SetConfigOption(name: Text, value: Text, context: c_int, source: c_int);
    fn opendir(path: Text) -> Opaque;
    fn readdir(folder: Opaque) -> Opaque;
    fn closedir(folder: Opaque) -> c_int;
}

/// PostgreSQL's own implementations of [`SLOT_FUNCTIONS`].
static mut ORIGINALS: [Option<Function>; SLOT_FUNCTIONS.len()] = [None; SLOT_FUNCTIONS.len()];

pub unsafe fn install() {
    let [setting, plugins] = PLUGINS_SETTING.map(CStr::as_ptr);
    if !GetConfigOption(setting, true, false).is_null() {
        SetConfigOption(setting, plugins, PGC_SUSET, PGC_S_OVERRIDE);
    }
    // Built-in functions bypass every hook, so their entries in PostgreSQL's table are replaced. The page stays
    // writable, because other data on it may have been.
    let (table, page_bytes) = ((&raw mut fmgr_builtins).cast::<Builtin>(), getpagesize() as usize);
    for builtin in (0..fmgr_nbuiltins as usize).map(|n| table.add(n)) {
        let Some(n) = SLOT_FUNCTIONS.iter().position(|oid| *oid == (*builtin).oid) else { continue };
        let address = &raw mut (*builtin).address;
        if mprotect(address.map_addr(|at| at & !(page_bytes - 1)).cast(), page_bytes, PROT_READ_WRITE) == 0 {
            ORIGINALS[n] = Some(address.replace(call_slot_function));
        }
    }
}

/// PostgreSQL is about to require REPLICATION of a WAL sender, so the session starts as an ordinary one.
pub unsafe fn defer_wal_sender() {
    if am_db_walsender {
        am_walsender = false;
        RegisterXactCallback(on_transaction, null_mut());
    } else if am_walsender {
        RegisterXactCallback(on_physical_transaction, null_mut());
    }
}

/// Only replicas in other accounts and regions log in like this without being the superuser.
unsafe extern "C" fn on_physical_transaction(event: c_int, _: Opaque) {
    if event == XACT_EVENT_PRE_COMMIT && !superuser() {
        pin_application_name();
    }
}

/// A WAL sender with a standby's name, `gGENERATION_HOST`, would acknowledge commits in its place. A reload can't change a
/// name from this source, and a session that streams can't either.
unsafe fn pin_application_name() {
    let is_reserved = match bytes(application_name) {
        [b'g' | b'G', rest @ ..] => {
            let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
            digits > 0 && rest.get(digits) == Some(&b'_')
        }
        _ => false,
    };
    let name = if is_reserved { c"consumer".as_ptr() } else { application_name };
    SetConfigOption(c"application_name".as_ptr(), name, PGC_SUSET, PGC_S_SESSION);
}

/// Makes the session a WAL sender again at the end of its start-up transaction.
unsafe extern "C" fn on_transaction(event: c_int, _: Opaque) {
    if event != XACT_EVENT_PRE_COMMIT || am_walsender {
        return;
    }
    if !superuser() {
        if !is_granted(ROLE) {
            refuse(FATAL, c"must be a member of rds_replication to start walsender");
        }
        // The log message of a replication command is the only hook before it runs. Neither the session nor a reload
        // can change a setting from this source.
        SetConfigOption(c"log_replication_commands".as_ptr(), c"on".as_ptr(), PGC_SUSET, PGC_S_OVERRIDE);
        SetConfigOption(c"log_min_messages".as_ptr(), c"warning".as_ptr(), PGC_SUSET, PGC_S_OVERRIDE);
        emit_log_hook = Some(on_log_message);
        // The server's own timeout is meant for its standby. The client can still choose another one.
        SetConfigOption(c"wal_sender_timeout".as_ptr(), c"30s".as_ptr(), PGC_SUSET, PGC_S_ARGV);
    }
    am_walsender = true;
}

/// The parsed replication command that is about to run.
#[cfg(not(postgresql = "18"))]
unsafe fn current_command() -> *const c_int {
    unsafe extern "C" {
        static replication_parse_result: *const c_int;
    }
    replication_parse_result
}

/// Version 18 stores the parsed command in a local variable, so its text is parsed again.
#[cfg(postgresql = "18")]
unsafe fn current_command() -> *const c_int {
    unsafe extern "C" {
        static debug_query_string: Text;

        fn replication_scanner_init(text: Text, scanner: *mut Opaque);
        fn replication_yyparse(command: *mut *const c_int, scanner: Opaque) -> c_int;
        fn replication_scanner_finish(scanner: Opaque);
    }
    let (mut scanner, mut command) = (null_mut(), core::ptr::null());
    replication_scanner_init(debug_query_string, &raw mut scanner);
    if replication_yyparse(&raw mut command, scanner) != 0 {
        refuse(ERROR, c"could not parse the replication command");
    }
    replication_scanner_finish(scanner);
    command
}

unsafe extern "C" fn on_log_message(message: *const LogMessage) {
    if (*message).level != LOG || bytes((*message).function) != b"exec_replication_command" {
        return;
    }
    let command = current_command();
    let (slot, start) = (command.cast::<SlotCommand>(), command.cast::<StartCommand>());
    match *command {
        IDENTIFY_SYSTEM | SHOW => {}
        CREATE_SLOT if (*slot).kind == LOGICAL => {
            check_slot((*slot).slot);
            check_new_slot((*slot).plugin);
        }
        ALTER_SLOT | DROP_SLOT => check_slot((*slot).slot),
        START_REPLICATION if (*start).kind == LOGICAL => {
            check_slot((*start).slot);
            pin_application_name();
        }
        _ => refuse(ERROR, c"only logical replication is allowed"),
    }
}

unsafe extern "C" fn call_slot_function(call: *mut FunctionCall) -> Datum {
    let oid = (*(*call).info).oid;
    let original = SLOT_FUNCTIONS.iter().position(|other| *other == oid).and_then(|n| ORIGINALS[n]);
    let Some(original) = original else { refuse(ERROR, c"slot functions cannot be called through an alias") };
    let slot = (*call).arguments[0];
    if slot.is_null || superuser() {
        return original(call);
    }
    // PostgreSQL's own check isn't enough: users can switch to the role of a replica in another account or region.
    if !SLOT_FUNCTIONS[..ALLOWED_FUNCTIONS].contains(&oid) {
        refuse(ERROR, c"must be superuser to create physical replication slots or to copy slots");
    }
    if !is_granted(ROLE) {
        refuse(ERROR, c"must be a member of rds_replication to use replication slots");
    }
    check_slot(slot.value as Text);
    if oid == CREATE_SLOT_FUNCTION {
        check_new_slot((*call).arguments[1].value as Text);
    }
    as_superuser(|| original(call))
}

unsafe fn check_slot(name: Text) {
    if bytes(name) == ARCHIVE_SLOT {
        refuse(ERROR, c"replication slot \"archive\" is reserved for automated backups");
    }
}

unsafe fn check_new_slot(plugin: Text) {
    if !PLUGINS.contains(&bytes(plugin)) {
        refuse(ERROR, c"the output plugin must be pgoutput, test_decoding, wal2json or decoderbufs");
    }
    if slot_count() + RESERVED_SLOTS >= max_replication_slots {
        refuse(ERROR, c"the remaining replication slots are reserved: drop a slot, or raise max_replication_slots");
    }
}

/// Each slot has a folder.
unsafe fn slot_count() -> c_int {
    let folder = opendir(c"pg_replslot".as_ptr());
    if folder.is_null() {
        refuse(ERROR, c"could not list the replication slots");
    }
    let mut entries = 0;
    while !readdir(folder).is_null() {
        entries += 1;
    }
    closedir(folder);
    // Two of them are `.` and `..`.
    entries - 2
}
