//! The statements that `rds_superuser` may run, and those that no user may run.

use crate::postgres::{
    Catalog, ERROR, EVENT_TRIGGERS, MyDatabaseId, Oid, Opaque, PGC_SUSET, PUBLICATIONS, Text, bytes, refuse,
};
use crate::roles::{GetUserId, as_superuser, is_granted, set_owner, superuser};
use core::ffi::{CStr, c_int};

const ROLE: &CStr = c"rds_superuser";
/// A setting of Debian's builds: a folder in which extensions are looked up first.
const EXTENSION_FOLDER: &CStr = c"extension_destdir";
/// The sql-node writes the control files of the allowed extensions there, marked as trusted.
const TRUSTED_COPIES: &CStr = c"rds";

const RENAME: c_int = 265;
const DROP_DATABASE: c_int = 275;
const ALTER_DATABASE: c_int = 294;
const CREATE_EXTENSION: c_int = 334;
const ALTER_EXTENSION: c_int = 335;
const CREATE_EVENT_TRIGGER: c_int = 337;
const CREATE_PUBLICATION: c_int = 346;
const OBJECT_DATABASE: c_int = 9;
const ACL_CREATE: u32 = 1 << 9;
const PGC_S_SESSION: c_int = 13;
const GUC_ACTION_SAVE: c_int = 2;

/// `PlannedStmt`.
#[repr(C)]
struct Plan {
    other_fields: [u64; 14],
    statement: *const Statement,
}

/// All of the statements above begin like this, except for a rename.
#[repr(C)]
struct Statement {
    tag: c_int,
    name: Text,
}

#[repr(C)]
struct Rename {
    tag: c_int,
    object_type: c_int,
    other_fields: [u64; 3],
    name: Text,
}

#[repr(C)]
struct CreatePublication {
    statement: Statement,
    options: Opaque,
    objects: Opaque,
    is_for_all_tables: bool,
}

type Hook = unsafe extern "C" fn(*const Plan, Text, bool, c_int, Opaque, Opaque, Opaque, Opaque);

unsafe extern "C" {
    static mut ProcessUtility_hook: Option<Hook>;
    static CurrentMemoryContext: Opaque;

    fn standard_ProcessUtility(_: *const Plan, _: Text, _: bool, _: c_int, _: Opaque, _: Opaque, _: Opaque, _: Opaque);
    fn pg_database_aclcheck(database: Oid, role: Oid, mode: u32) -> c_int;
    fn get_event_trigger_oid(name: Text, is_optional: bool) -> Oid;
    fn get_publication_oid(name: Text, is_optional: bool) -> Oid;
    fn CommandCounterIncrement();
    fn GetOverrideSearchPath(context: Opaque) -> Opaque;
    fn PushOverrideSearchPath(path: Opaque);
    fn PopOverrideSearchPath();
    fn GetConfigOption(name: Text, is_optional: bool, checks_rights: bool) -> Text;
    fn NewGUCNestLevel() -> c_int;
    fn AtEOXact_GUC(is_commit: bool, level: c_int);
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

static mut NEXT: Hook = standard_ProcessUtility;

pub unsafe fn install() {
    if let Some(next) = ProcessUtility_hook {
        NEXT = next;
    }
    ProcessUtility_hook = Some(on_statement);
}

unsafe extern "C" fn on_statement(
    plan: *const Plan,
    text: Text,
    is_read_only: bool,
    context: c_int,
    parameters: Opaque,
    environment: Opaque,
    destination: Opaque,
    completion: Opaque,
) {
    let run = || NEXT(plan, text, is_read_only, context, parameters, environment, destination, completion);
    let statement = (*plan).statement;
    // The sql-nodes connect to this database.
    if changed_database(statement) == b"postgres" && !superuser() {
        refuse(ERROR, c"database \"postgres\" cannot be dropped or renamed, and its options cannot be changed");
    }
    match (*statement).tag {
        CREATE_EXTENSION | ALTER_EXTENSION if is_granted(ROLE) => with_trusted_extensions(run),
        CREATE_EVENT_TRIGGER if may_create() => create(&EVENT_TRIGGERS, (*statement).name, get_event_trigger_oid, run),
        // Other publications can have row filters, which must not be parsed with a superuser's rights.
        CREATE_PUBLICATION if (*statement.cast::<CreatePublication>()).is_for_all_tables && may_create() => {
            create(&PUBLICATIONS, (*statement).name, get_publication_oid, run);
        }
        _ => run(),
    }
}

unsafe fn changed_database<'s>(statement: *const Statement) -> &'s [u8] {
    let rename = statement.cast::<Rename>();
    match (*statement).tag {
        DROP_DATABASE | ALTER_DATABASE => bytes((*statement).name),
        RENAME if (*rename).object_type == OBJECT_DATABASE => bytes((*rename).name),
        _ => b"",
    }
}

unsafe fn may_create() -> bool {
    is_granted(ROLE) && pg_database_aclcheck(MyDatabaseId, GetUserId(), ACL_CREATE) == 0
}

unsafe fn with_trusted_extensions(run: impl FnOnce()) {
    let (name, value) = (EXTENSION_FOLDER.as_ptr(), TRUSTED_COPIES.as_ptr());
    if GetConfigOption(name, true, false).is_null() {
        return run();
    }
    let level = NewGUCNestLevel();
    set_config_option(name, value, PGC_SUSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
    run();
    AtEOXact_GUC(true, level);
}

/// Creates an object as the superuser, and gives it to the current user, who can then alter and drop it.
unsafe fn create(catalog: &Catalog, name: Text, find: unsafe extern "C" fn(Text, bool) -> Oid, run: impl FnOnce()) {
    // `$user` in the search path must keep its meaning.
    PushOverrideSearchPath(GetOverrideSearchPath(CurrentMemoryContext));
    as_superuser(run);
    PopOverrideSearchPath();
    CommandCounterIncrement();
    set_owner(catalog, find(name, false), GetUserId());
    CommandCounterIncrement();
}
