//! The parts of PostgreSQL 15's binary interface that the module uses, on 64-bit machines. They don't change within a
//! major version. A structure is declared only up to the last field that is used.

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

/// A system catalog whose rows have owners.
pub struct Catalog {
    pub relation: Oid,
    /// The cache that finds a row by its OID.
    pub cache: c_int,
    pub owner_offset: usize,
}

pub const DATABASES: Catalog = Catalog { relation: 1_262, cache: 21, owner_offset: 68 };
pub const EVENT_TRIGGERS: Catalog = Catalog { relation: 3_466, cache: 26, owner_offset: 132 };
pub const FUNCTIONS: Catalog = Catalog { relation: 1_255, cache: 45, owner_offset: 72 };
pub const PUBLICATIONS: Catalog = Catalog { relation: 6_104, cache: 49, owner_offset: 68 };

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

unsafe extern "C" {
    pub static MyDatabaseId: Oid;

    pub fn abort() -> !;
    fn errstart(level: c_int, domain: Text) -> bool;
    fn errcode(code: c_int) -> c_int;
    fn errmsg_internal(format: Text, ...) -> c_int;
    fn errfinish(file: Text, line: c_int, function: Text);
}

/// Raises an error, which leaves this function by `longjmp`.
pub unsafe fn refuse(level: c_int, message: &CStr) -> ! {
    errstart(level, null());
    errcode(INSUFFICIENT_PRIVILEGE);
    errmsg_internal(c"%s".as_ptr(), message.as_ptr());
    errfinish(c"rdsutils".as_ptr(), 0, c"refuse".as_ptr());
    abort()
}

/// A null pointer counts as empty.
pub unsafe fn bytes<'t>(text: Text) -> &'t [u8] {
    if text.is_null() { b"" } else { CStr::from_ptr(text).to_bytes() }
}
