//! A library that is preloaded into MariaDB and MySQL servers, and overrides functions of the C library.
//!
//! - [`relay_log`] syncs a standby's relay log once before each acknowledgement.
//! - [`responses`] delays responses to clients until the standby has what they may report.
//! - [`replicas`] keeps all replicas but the standby from acknowledging commits.
//! - [`standby`] keeps a standby from receiving a statement that would give it other data than its primary has.
//! - [`signals`] keeps a termination signal from acknowledging commits that the standby lacks.
//! - [`commit_times`] records when MariaDB commits each transaction.
//! - [`tablespaces`] keeps a full disk from leaving a redo log that MariaDB can't recover.
//! - [`files`] has the overrides for descriptors, which call the other modules.
//!
//! Each override calls the next definition of its function, so other preloaded libraries may come before or after this
//! one. For files that aren't logs, the overrides neither allocate nor lock, because signal handlers call some of them.
#![no_std]

#[macro_use]
mod libc;
mod commit_times;
mod files;
mod handshake;
mod relay_log;
mod replicas;
mod responses;
mod signals;
mod standby;
mod statements;
mod tablespaces;

#[used]
#[unsafe(link_section = ".init_array")]
static INITIALIZE: extern "C" fn() = initialize;

extern "C" fn initialize() {
    relay_log::initialize();
    replicas::initialize();
    responses::initialize();
}

#[panic_handler]
fn panic(_: &core::panic::PanicInfo) -> ! {
    libc::abort()
}
