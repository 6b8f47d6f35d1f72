//! A module that PostgreSQL preloads, so that members of `rds_superuser` and `rds_replication` can do some of what
//! needs a superuser. No role gets the attributes SUPERUSER or REPLICATION, so without the module all of it is refused.
//!
//! - [`statements`] allows extensions, event triggers and publications of all tables.
//! - [`replication`] allows logical slots, and nothing else of the replication protocol.
//! - [`functions`] keeps users' code from running with a superuser's rights.
//! - [`connections`] keeps dblink and postgres_fdw from using the server's files and sockets.
//! - [`login`] distinguishes the members of `rds_iam` from its administrators.
//! - [`version`] has the differences between PostgreSQL 15 to 18.
//!
//! PostgreSQL reports errors with `longjmp`, so no value here may have a destructor. Its abort of the transaction
//! restores the user and the settings. A backend has one thread, so the statics need no locks.
#![no_std]
// Almost every line calls PostgreSQL. Each function requires what the hook or the function that it wraps requires.
#![allow(unsafe_op_in_unsafe_fn)]

mod connections;
#[cfg(postgresql = "18")]
mod control_path;
#[cfg(not(postgresql = "18"))]
mod extensions;
mod functions;
#[cfg(not(postgresql = "15"))]
mod login;
mod postgres;
mod replication;
mod roles;
#[cfg(not(postgresql = "18"))]
mod share_path;
mod statements;
#[cfg(not(postgresql = "15"))]
mod tokens;
mod version;

#[cfg(postgresql = "18")]
use control_path as extensions;
use core::ffi::c_int;
use postgres::Opaque;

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
    #[cfg(postgresql = "18")]
    name_and_version: [usize; 2],
}

static MAGIC: Magic = Magic {
    length: size_of::<Magic>() as c_int,
    version: 100 * version::MAJOR,
    function_arguments_max: 100,
    index_keys_max: 32,
    name_bytes: 64,
    is_float8_by_value: 1,
    abi: *b"PostgreSQL\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0",
    #[cfg(postgresql = "18")]
    name_and_version: [0; 2],
};

unsafe extern "C" {
    static mut ClientAuthentication_hook: Option<unsafe extern "C" fn(Opaque, c_int)>;
}

#[unsafe(no_mangle)]
pub extern "C" fn Pg_magic_func() -> &'static Magic {
    &MAGIC
}

#[unsafe(no_mangle)]
pub unsafe extern "C" fn _PG_init() {
    #[cfg(not(postgresql = "18"))]
    extensions::install();
    functions::install();
    statements::install();
    replication::install();
    // None of the libraries that users can preload has this hook.
    ClientAuthentication_hook = Some(on_authentication);
}

#[cfg_attr(postgresql = "15", expect(unused_variables))]
unsafe extern "C" fn on_authentication(port: Opaque, status: c_int) {
    #[cfg(not(postgresql = "15"))]
    login::authenticate(port, status);
    replication::defer_wal_sender();
}

#[panic_handler]
fn panic(_: &core::panic::PanicInfo) -> ! {
    // SAFETY: `abort` has no preconditions.
    unsafe { postgres::abort() }
}
