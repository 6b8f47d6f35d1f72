//! The parts of PostgreSQL's binary interface that the module uses, on 64-bit machines. They are the same in all supported
//! versions, except for those that use [`select`]. A structure is declared only up to the last field that is used.

use crate::version::select;
use core::ffi::{CStr, c_char, c_int, c_void};
use core::ptr::null;

pub type Oid = u32;
pub type Datum = usize;
pub type Text = *const c_char;
pub type Opaque = *mut c_void;

pub const LOG: c_int = 15;
pub const ERROR: c_int = 21;
pub const FATAL: c_int = 22;
/// SQLSTATE 42501.
const INSUFFICIENT_PRIVILEGE: c_int = 16_797_828;
pub const PGC_SUSET: c_int = 5;
pub const PROT_READ_WRITE: c_int = 3;
pub const PGC_S_SESSION: c_int = 13;
const GUC_ACTION_SAVE: c_int = 2;

/// A system catalog whose rows have owners.
pub struct Catalog {
    pub relation: Oid,
    /// The cache that finds a row by its OID.
    pub cache: c_int,
    pub owner_offset: usize,
}

pub const DATABASES: Catalog = Catalog { relation: 1_262, cache: 21, owner_offset: 68 };
pub const EVENT_TRIGGERS: Catalog = Catalog { relation: 3_466, cache: 26, owner_offset: 132 };
pub const FUNCTIONS: Catalog = Catalog { relation: 1_255, cache: select([45, 45, 45, 47]), owner_offset: 72 };
pub const PUBLICATIONS: Catalog = Catalog { relation: 6_104, cache: select([49, 49, 49, 51]), owner_offset: 68 };

#[repr(C)]
pub struct HeapTuple {
    length: u32,
    pub location: [u16; 3],
    table: Oid,
    pub header: *mut u8,
}

pub type Function = unsafe extern "C" fn(*mut FunctionCall) -> Datum;

/// `FmgrInfo`.
#[repr(C)]
pub struct FunctionInfo {
    pub address: Function,
    pub oid: Oid,
}

/// `FunctionCallInfoBaseData`. The call has only `count` arguments.
#[repr(C)]
pub struct FunctionCall {
    pub info: *mut FunctionInfo,
    context: Opaque,
    result_info: Opaque,
    collation: Oid,
    is_null: bool,
    count: i16,
    pub arguments: [Argument; 2],
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct Argument {
    pub value: Datum,
    pub is_null: bool,
}

/// `StringInfoData`.
#[repr(C)]
pub struct StringInfo {
    pub text: Text,
    other_fields: [c_int; 3],
}

impl StringInfo {
    /// It must be passed to `initStringInfo` first.
    pub const EMPTY: StringInfo = StringInfo { text: null(), other_fields: [0; 3] };
}

unsafe extern "C" {
    pub static MyDatabaseId: Oid;

    pub fn abort() -> !;
    pub fn getpagesize() -> c_int;
    pub fn mprotect(address: Opaque, length: usize, access: c_int) -> c_int;
    pub fn initStringInfo(text: *mut StringInfo);
    fn errstart(level: c_int, domain: Text) -> bool;
    fn errcode(code: c_int) -> c_int;
    fn errmsg_internal(format: Text, ...) -> c_int;
    fn errfinish(file: Text, line: c_int, function: Text);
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

/// Raises an error, which leaves this function by `longjmp`. The format has one `%s`.
pub unsafe fn raise(level: c_int, code: c_int, format: &CStr, argument: Text) -> ! {
    errstart(level, null());
    errcode(code);
    errmsg_internal(format.as_ptr(), argument);
    errfinish(c"rdsutils".as_ptr(), 0, c"refuse".as_ptr());
    abort()
}

pub unsafe fn refuse(level: c_int, message: &CStr) -> ! {
    raise(level, INSUFFICIENT_PRIVILEGE, c"%s", message.as_ptr())
}

/// Changes a setting for the duration of `work`, as a function's `SET` clause does.
pub unsafe fn with_setting<T>(name: &CStr, value: Text, work: impl FnOnce() -> T) -> T {
    let level = NewGUCNestLevel();
    set_config_option(name.as_ptr(), value, PGC_SUSET, PGC_S_SESSION, GUC_ACTION_SAVE, true, 0, false);
    let result = work();
    AtEOXact_GUC(true, level);
    result
}

/// A null pointer counts as empty.
pub unsafe fn bytes<'t>(text: Text) -> &'t [u8] {
    if text.is_null() { b"" } else { CStr::from_ptr(text).to_bytes() }
}
