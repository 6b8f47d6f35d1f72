//! Submits the operations of one thread's connections, and handles their completions.
#![allow(unsafe_code)]

use crate::buffers::{self, Buffers};
use bytes::{Buf, BytesMut};
use io_uring::types::Fd;
use io_uring::{EnterFlags, IoUring, cqueue, opcode, squeue};
use rustix::io::Errno;
use rustix::net::{SendFlags, Shutdown};
use slab::Slab;
use std::collections::VecDeque;
use std::io;
use std::mem::ManuallyDrop;
use std::os::fd::{AsRawFd, OwnedFd};
use std::task::{Poll, Waker};
use tokio::io::ReadBuf;

const QUEUE_ENTRIES: u32 = 256;
/// A connection stops receiving when this much is unread. What is in [`Buffers`] by then, up to 256 KiB, is added.
const UNREAD_BYTES_MAX: usize = 64 << 10;
/// Writers wait when this much is queued behind the send in progress.
const QUEUED_BYTES_MAX: usize = 64 << 10;
/// An empty buffer of this capacity is freed, so that an idle connection doesn't keep the memory of its largest message.
const LARGE_BYTES: usize = 16 << 10;

// An operation's user data: its kind in the low bits, its connection's id above them.
const KIND_BITS: u32 = 2;
const RECEIVE: u64 = 0;
const SEND: u64 = 1;
const CANCEL: u64 = 2;

fn user_data(id: usize, kind: u64) -> u64 {
    (id as u64) << KIND_BITS | kind
}

fn release_if_large(empty: &mut BytesMut) {
    if empty.try_reclaim(LARGE_BYTES) {
        *empty = BytesMut::new();
    }
}

#[derive(Default)]
struct Input {
    unread: BytesMut,
    in_progress: bool,
    /// The end of the stream or an error, reported after what is unread.
    end: Option<Result<(), Errno>>,
    waker: Option<Waker>,
}

#[derive(Default)]
struct Output {
    /// Not empty exactly while a send is in progress, which refers to these bytes.
    sending: BytesMut,
    queued: BytesMut,
    error: Option<Errno>,
    waker: Option<Waker>,
}

struct Connection {
    id: usize,
    socket: OwnedFd,
    input: Input,
    output: Output,
    /// It is removed when its last operation has completed.
    is_closed: bool,
}

/// Operations that are not submitted yet, in order.
type Backlog = VecDeque<squeue::Entry>;

impl Connection {
    fn start_receive(&mut self, backlog: &mut Backlog) {
        let receive = opcode::RecvMulti::new(Fd(self.socket.as_raw_fd()), buffers::GROUP);
        backlog.push_back(receive.build().user_data(user_data(self.id, RECEIVE)));
        self.input.in_progress = true;
    }

    /// Sends what is left, if anything. No send may be in progress.
    fn start_send(&mut self, backlog: &mut Backlog) {
        let Output { sending, queued, .. } = &mut self.output;
        if sending.is_empty() && !queued.is_empty() {
            std::mem::swap(sending, queued);
        }
        if !sending.is_empty() {
            let send = opcode::Send::new(Fd(self.socket.as_raw_fd()), sending.as_ptr(), sending.len() as u32);
            let send = send.flags(SendFlags::NOSIGNAL.bits().cast_signed());
            backlog.push_back(send.build().user_data(user_data(self.id, SEND)));
        }
    }

    fn cancel_receive(&self, backlog: &mut Backlog) {
        backlog.push_back(opcode::AsyncCancel::new(user_data(self.id, RECEIVE)).build().user_data(CANCEL));
    }

    fn received(&mut self, result: Result<usize, Errno>, continues: bool, backlog: &mut Backlog) {
        self.input.in_progress = continues;
        match result {
            Ok(0) => self.input.end = Some(Ok(())),
            // Where the receive has ended, the next read starts another one.
            Ok(_) | Err(Errno::NOBUFS | Errno::CANCELED | Errno::INTR | Errno::AGAIN) => {}
            Err(e) => self.input.end = Some(Err(e)),
        }
        if continues && self.input.unread.len() >= UNREAD_BYTES_MAX {
            self.cancel_receive(backlog);
        }
        if let Some(waker) = self.input.waker.take() {
            waker.wake();
        }
    }

    fn sent(&mut self, result: Result<usize, Errno>, backlog: &mut Backlog) {
        match result {
            // Unlike `advance`, this keeps the capacity.
            Ok(bytes) if bytes == self.output.sending.len() => self.output.sending.clear(),
            Ok(bytes) => self.output.sending.advance(bytes),
            Err(Errno::INTR | Errno::AGAIN) => {}
            Err(e) => {
                self.output.error = Some(e);
                self.output.sending.clear();
                self.output.queued.clear();
            }
        }
        self.start_send(backlog);
        if self.output.sending.is_empty() {
            release_if_large(&mut self.output.sending);
            release_if_large(&mut self.output.queued);
        }
        if let Some(waker) = self.output.waker.take() {
            waker.wake();
        }
    }

    fn is_finished(&self) -> bool {
        self.is_closed && !self.input.in_progress && self.output.sending.is_empty()
    }
}

pub struct Driver {
    uring: IoUring,
    buffers: ManuallyDrop<Buffers>,
    connections: Slab<Connection>,
    backlog: Backlog,
}

impl Driver {
    pub fn new() -> io::Result<Self> {
        // With deferred work the kernel completes operations only within `submit`, in batches.
        let uring = IoUring::builder().setup_single_issuer().setup_defer_taskrun().build(QUEUE_ENTRIES)?;
        // SAFETY: `drop` frees them only after the last operation has completed.
        let buffers = ManuallyDrop::new(unsafe { Buffers::register(&uring) }?);
        Ok(Driver { uring, buffers, connections: Slab::new(), backlog: Backlog::new() })
    }

    /// Takes a connected stream socket. The id is valid until [`close`](Self::close).
    pub fn open(&mut self, socket: OwnedFd) -> usize {
        let (id, input, output) = (self.connections.vacant_key(), Input::default(), Output::default());
        self.connections.insert(Connection { id, socket, input, output, is_closed: false })
    }

    /// Discards what isn't sent yet.
    pub fn close(&mut self, id: usize) {
        let connection = &mut self.connections[id];
        connection.is_closed = true;
        // This completes its operations. It fails only where the connection has ended, which does the same.
        let _ = rustix::net::shutdown(&connection.socket, Shutdown::Both);
        // Some kernels don't end a multishot receive when data and the shutdown arrive together.
        if connection.input.in_progress {
            connection.cancel_receive(&mut self.backlog);
        }
        if connection.is_finished() {
            self.connections.remove(id);
        }
    }

    pub fn poll_read(&mut self, id: usize, waker: &Waker, to: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let connection = &mut self.connections[id];
        let Input { unread, end, .. } = &mut connection.input;
        if !unread.is_empty() {
            let bytes = unread.len().min(to.remaining());
            to.put_slice(&unread[..bytes]);
            unread.advance(bytes);
            return Poll::Ready(Ok(()));
        }
        if let Some(end) = *end {
            return Poll::Ready(end.map_err(Into::into));
        }
        release_if_large(unread);
        if !connection.input.in_progress {
            connection.start_receive(&mut self.backlog);
        }
        connection.input.waker = Some(waker.clone());
        Poll::Pending
    }

    pub fn poll_write(&mut self, id: usize, waker: &Waker, from: &[u8]) -> Poll<io::Result<usize>> {
        let connection = &mut self.connections[id];
        let output = &mut connection.output;
        if let Some(e) = output.error {
            return Poll::Ready(Err(e.into()));
        }
        let room = QUEUED_BYTES_MAX - output.queued.len();
        if room == 0 {
            output.waker = Some(waker.clone());
            return Poll::Pending;
        }
        let accepted = &from[..from.len().min(room)];
        if output.sending.is_empty() {
            output.sending.extend_from_slice(accepted);
            connection.start_send(&mut self.backlog);
        } else {
            output.queued.extend_from_slice(accepted);
        }
        Poll::Ready(Ok(accepted.len()))
    }

    /// Ends the output after all of it is sent.
    pub fn poll_shutdown(&mut self, id: usize, waker: &Waker) -> Poll<io::Result<()>> {
        let Connection { socket, output, .. } = &mut self.connections[id];
        if !output.sending.is_empty() {
            output.waker = Some(waker.clone());
            return Poll::Pending;
        }
        let result = output.error.map_or_else(|| rustix::net::shutdown(socket, Shutdown::Write), Err);
        Poll::Ready(result.map_err(Into::into))
    }

    /// Submits the backlog in one system call, which waits for a completion if `may_wait`.
    pub fn submit(&mut self, may_wait: bool) -> io::Result<()> {
        let mut queue = self.uring.submission();
        // SAFETY: entries refer to a connection's socket and its `sending`. Both stay as they are until the completion.
        while self.backlog.front().is_some_and(|entry| unsafe { queue.push(entry) }.is_ok()) {
            self.backlog.pop_front();
        }
        let entries = queue.len() as u32;
        drop(queue);
        let mut flags = EnterFlags::GETEVENTS;
        // Otherwise an idle thread counts as waiting for a disk.
        flags.set(EnterFlags::NO_IOWAIT, self.uring.params().is_feature_no_iowait());
        let completions_min = u32::from(may_wait && self.backlog.is_empty());
        // SAFETY: the queue has this many entries, and none of the flags takes an argument.
        match unsafe { self.uring.submitter().enter::<()>(entries, completions_min, flags.bits(), None) } {
            Err(e) if !matches!(Errno::from_io_error(&e), Some(Errno::INTR | Errno::AGAIN | Errno::BUSY)) => Err(e),
            _ => Ok(()),
        }
    }

    /// Handles the completions that have arrived, and wakes the tasks that wait for them.
    pub fn complete(&mut self) {
        for completion in self.uring.completion() {
            let data = completion.user_data();
            if data == CANCEL {
                continue;
            }
            let id = (data >> KIND_BITS) as usize;
            let connection = &mut self.connections[id];
            let (code, flags) = (completion.result(), completion.flags());
            let result = usize::try_from(code).map_err(|_| Errno::from_raw_os_error(-code));
            if let Some(buffer) = cqueue::buffer_select(flags) {
                let keep = |bytes: &[u8]| connection.input.unread.extend_from_slice(bytes);
                // SAFETY: both values are this completion's.
                unsafe { self.buffers.consume(buffer, result.unwrap_or(0), keep) };
            }
            if data == user_data(id, SEND) {
                connection.sent(result, &mut self.backlog);
            } else {
                connection.received(result, cqueue::more(flags), &mut self.backlog);
            }
            if connection.is_finished() {
                self.connections.remove(id);
            }
        }
    }
}

impl Drop for Driver {
    // Every stream keeps the driver alive, so all connections are closed by now.
    fn drop(&mut self) {
        while !self.connections.is_empty() {
            if self.submit(true).is_err() {
                // Operations may still refer to this memory.
                std::mem::forget(std::mem::take(&mut self.connections));
                return;
            }
            self.complete();
        }
        // SAFETY: no operation is left, and the field isn't used again.
        unsafe { ManuallyDrop::drop(&mut self.buffers) };
    }
}
