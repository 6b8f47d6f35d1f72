//! What libFuzzer expects from a sanitizer, which the stable compiler lacks. Without it, `-malloc_limit_mb` has no
//! effect, and the input that overflows the stack isn't saved.
#![allow(unsafe_code)]

use std::alloc::{GlobalAlloc, Layout, System};
use std::ffi::{c_int, c_void};
use std::sync::OnceLock;

type MallocHook = extern "C" fn(*const c_void, usize);

const SIGNAL_STACK_BYTES: usize = 1 << 20;

static MALLOC_HOOK: OnceLock<MallocHook> = OnceLock::new();

/// libFuzzer calls this at its start. The second hook only serves the search for leaks.
#[unsafe(no_mangle)]
extern "C" fn __sanitizer_install_malloc_and_free_hooks(on_malloc: MallocHook, _on_free: *const c_void) -> c_int {
    MALLOC_HOOK.set(on_malloc).is_ok().into()
}

fn report(bytes: usize) {
    if let Some(hook) = MALLOC_HOOK.get() {
        hook(std::ptr::null(), bytes);
    }
}

struct ReportingAllocator;

#[global_allocator]
static ALLOCATOR: ReportingAllocator = ReportingAllocator;

// SAFETY: Each call is passed on to the system's allocator unchanged.
unsafe impl GlobalAlloc for ReportingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        report(layout.size());
        unsafe { System.alloc(layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        report(bytes);
        unsafe { System.realloc(pointer, layout, bytes) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        unsafe { System.dealloc(pointer, layout) }
    }
}

/// Gives libFuzzer's signal handler a stack of its own.
pub fn report_stack_overflows() {
    let memory = vec![0_u8; SIGNAL_STACK_BYTES].leak();
    let stack = libc::stack_t { ss_sp: memory.as_mut_ptr().cast(), ss_flags: 0, ss_size: memory.len() };
    // SAFETY: The memory has this size, and is never freed or used for anything else.
    assert_eq!(unsafe { libc::sigaltstack(&raw const stack, std::ptr::null_mut()) }, 0);
    // libFuzzer's handler takes this flag from the action that it replaces.
    // SAFETY: All zeros are the default action, with an empty mask.
    let action = libc::sigaction { sa_flags: libc::SA_ONSTACK, ..unsafe { std::mem::zeroed() } };
    // SAFETY: The action is valid, and installs no handler.
    assert_eq!(unsafe { libc::sigaction(libc::SIGSEGV, &raw const action, std::ptr::null_mut()) }, 0);
}
