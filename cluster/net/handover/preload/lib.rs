//! A library for servers that accept connections: see `interpose`.
#![no_std]

mod interpose;

#[panic_handler]
fn panic(_: &core::panic::PanicInfo) -> ! {
    // SAFETY: `abort` has no preconditions.
    unsafe { interpose::abort() }
}
