//! A module that PostgreSQL 15 preloads, so that members of `rds_superuser` and `rds_replication` can do some of what
//! needs a superuser. No role gets the attributes SUPERUSER or REPLICATION, so without the module all of it is refused.
//!
//! - [`statements`] allows extensions, event triggers and publications of all tables.
//! - [`replication`] allows logical slots, and nothing else of the replication protocol.
//! - [`functions`] keeps users' code from running with a superuser's rights.
//! - [`connections`] keeps dblink and postgres_fdw from using the server's files and sockets.
//!
//! PostgreSQL reports errors with `longjmp`, so no value here may have a destructor. Its abort of the transaction
//! restores the user and the settings. A backend has one thread, so the statics need no locks.
#![no_std]
// Almost every line calls PostgreSQL. Each function requires what the hook or the function that it wraps requires.
#![allow(unsafe_op_in_unsafe_fn)]

mod connections;
mod functions;
mod postgres;
mod replication;
mod roles;
mod statements;

use core::ffi::c_int;

/// PostgreSQL refuses to load the module unless these values are its own.
#[repr(C)]
pub struct Magic {
    length: c_int,
    version: c_int,
    function_arguments_max: c_int,
    index_keys_max: c_int,
    name_bytes: c_int,
    is_float8_by_value: c_int,
    abi: [u8; 32],
}

static MAGIC: Magic = Magic {
    length: size_of::<Magic>() as c_int,
    version: 1_500,
    function_arguments_max: 100,
    index_keys_max: 32,
    name_bytes: 64,
    is_float8_by_value: 1,
    abi: *b"PostgreSQL\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0",
};

#[unsafe(no_mangle)]
pub extern "C" fn Pg_magic_func() -> &'static Magic {
    &MAGIC
}

#[unsafe(no_mangle)]
pub unsafe extern "C" fn _PG_init() {
    functions::install();
    statements::install();
    replication::install();
}

#[panic_handler]
fn panic(_: &core::panic::PanicInfo) -> ! {
    // SAFETY: `abort` has no preconditions.
    unsafe { postgres::abort() }
}
