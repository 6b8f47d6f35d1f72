//! The buffers into which the kernel receives: io_uring's "provided buffer ring".
#![allow(unsafe_code)]

use io_uring::IoUring;
use io_uring::types::BufRingEntry;
use rustix::mm::{MapFlags, ProtFlags, mmap_anonymous, munmap};
use std::io;
use std::sync::atomic::{AtomicU16, Ordering};

/// The id by which receives select these buffers.
pub const GROUP: u16 = 0;
/// A power of two. A receive that finds none free fails with ENOBUFS and loses nothing.
const COUNT: u16 = 256;
/// Small, because one connection can fill all buffers before its receive is cancelled.
const BUFFER_BYTES: usize = 1 << 10;
const ENTRIES_BYTES: usize = COUNT as usize * size_of::<BufRingEntry>();
const MAPPING_BYTES: usize = ENTRIES_BYTES + COUNT as usize * BUFFER_BYTES;

pub struct Buffers {
    /// The queue of free buffers, followed by the buffers.
    mapping: *mut u8,
    tail: u16,
}

impl Buffers {
    /// # Safety
    /// The result must not be dropped while `uring` has a receive in progress or can start one.
    pub unsafe fn register(uring: &IoUring) -> io::Result<Self> {
        let access = ProtFlags::READ | ProtFlags::WRITE;
        // SAFETY: a new mapping, at an address that the kernel chooses.
        let mapping = unsafe { mmap_anonymous(std::ptr::null_mut(), MAPPING_BYTES, access, MapFlags::PRIVATE) }?;
        let mut buffers = Buffers { mapping: mapping.cast(), tail: 0 };
        (0..COUNT).for_each(|id| buffers.provide(id));
        // SAFETY: the mapping is page-aligned and begins with COUNT entries. The caller keeps it alive.
        unsafe { uring.submitter().register_buf_ring_with_flags(mapping as u64, COUNT, GROUP, 0) }?;
        Ok(buffers)
    }

    /// Passes received bytes to `read`, and returns their buffer to the kernel.
    ///
    /// # Safety
    /// `id` and `length` must come from a completion, and each completion must be consumed only once.
    pub unsafe fn consume(&mut self, id: u16, length: usize, read: impl FnOnce(&[u8])) {
        assert!(id < COUNT && length <= BUFFER_BYTES);
        // SAFETY: within the mapping. The kernel doesn't write to this buffer until it is provided again.
        read(unsafe { std::slice::from_raw_parts(self.address(id), length) });
        self.provide(id);
    }

    fn address(&self, id: u16) -> *mut u8 {
        self.mapping.wrapping_add(ENTRIES_BYTES + usize::from(id) * BUFFER_BYTES)
    }

    fn provide(&mut self, id: u16) {
        let entries = self.mapping.cast::<BufRingEntry>();
        // SAFETY: within the mapping. There are as many entries as buffers, so the one at the tail is unused.
        let entry = unsafe { &mut *entries.add(usize::from(self.tail % COUNT)) };
        entry.set_addr(self.address(id) as u64);
        entry.set_len(BUFFER_BYTES as u32);
        entry.set_bid(id);
        self.tail = self.tail.wrapping_add(1);
        // SAFETY: the tail is an aligned field of the first entry, which the kernel only reads.
        unsafe { AtomicU16::from_ptr(BufRingEntry::tail(entries).cast_mut()) }.store(self.tail, Ordering::Release);
    }
}

impl Drop for Buffers {
    fn drop(&mut self) {
        // SAFETY: our own mapping, which is unused by the contract of `register`.
        let _ = unsafe { munmap(self.mapping.cast(), MAPPING_BYTES) };
    }
}
