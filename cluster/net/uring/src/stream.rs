//! One connection, as tokio's traits read and write it.

use crate::driver::Driver;
use std::cell::RefCell;
use std::io;
use std::os::fd::OwnedFd;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Works only within [`block_on`](crate::Ring::block_on) of its ring.
///
/// What is written is sent without a flush, as soon as the thread's tasks have yielded. Dropping the stream discards what
/// isn't sent by then; `shutdown` waits for it.
pub struct Stream {
    driver: Rc<RefCell<Driver>>,
    id: usize,
}

impl Stream {
    pub(crate) fn new(driver: &Rc<RefCell<Driver>>, socket: OwnedFd) -> Self {
        Stream { driver: driver.clone(), id: driver.borrow_mut().open(socket) }
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.driver.borrow_mut().close(self.id);
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, to: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.driver.borrow_mut().poll_read(self.id, cx.waker(), to)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, from: &[u8]) -> Poll<io::Result<usize>> {
        self.driver.borrow_mut().poll_write(self.id, cx.waker(), from)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.driver.borrow_mut().poll_shutdown(self.id, cx.waker())
    }
}
