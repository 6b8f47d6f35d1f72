//! The event loop of one thread: it polls a future, then submits all that the future's streams have queued.

use crate::driver::Driver;
use crate::stream::Stream;
use rustix::net::SendFlags;
use std::cell::RefCell;
use std::io;
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker, ready};
use tokio::io::{AsyncRead, ReadBuf};

const RUNNING: u8 = 0;
/// The future has to be polled again.
const NOTIFIED: u8 = 1;
/// In the kernel, or on the way there.
const WAITING: u8 = 2;

/// Wakes the loop from any thread. That takes a system call only while the loop waits.
struct Notifier {
    state: AtomicU8,
    /// The loop receives from the other end.
    socket: UnixStream,
}

impl Wake for Notifier {
    fn wake(self: Arc<Self>) {
        if self.state.swap(NOTIFIED, Ordering::AcqRel) == WAITING {
            // A full socket wakes the loop too, and a closed one means that the loop has ended.
            let _ = rustix::net::send(&self.socket, &[0], SendFlags::DONTWAIT | SendFlags::NOSIGNAL);
        }
    }
}

/// An io_uring instance, bound to the thread that created it.
pub struct Ring {
    driver: Rc<RefCell<Driver>>,
    notifier: Arc<Notifier>,
    notifications: RefCell<Stream>,
}

impl Ring {
    /// Fails where the kernel lacks io_uring or this process may not use it.
    pub fn new() -> io::Result<Self> {
        let driver = Rc::new(RefCell::new(Driver::new()?));
        let (socket, other_end) = UnixStream::pair()?;
        let notifications = RefCell::new(Stream::new(&driver, other_end.into()));
        Ok(Ring { driver, notifier: Arc::new(Notifier { state: AtomicU8::new(RUNNING), socket }), notifications })
    }

    pub fn stream(&self, connection: TcpStream) -> io::Result<Stream> {
        // Some kernels fail operations on a non-blocking socket instead of waiting until it is ready.
        connection.set_nonblocking(false)?;
        Ok(Stream::new(&self.driver, connection.into()))
    }

    /// Runs a future to its end. Besides this ring's streams it may await anything that another thread wakes.
    pub fn block_on<F: Future>(&self, future: F) -> io::Result<F::Output> {
        let (state, waker) = (&self.notifier.state, Waker::from(self.notifier.clone()));
        let mut future = pin!(future);
        state.store(NOTIFIED, Ordering::Release);
        loop {
            if state.swap(RUNNING, Ordering::AcqRel) == NOTIFIED
                && let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker))
            {
                return Ok(output);
            }
            if let Poll::Ready(e) = self.discard_notifications() {
                return Err(e);
            }
            let mut driver = self.driver.borrow_mut();
            driver.submit(state.compare_exchange(RUNNING, WAITING, Ordering::AcqRel, Ordering::Acquire).is_ok())?;
            let _ = state.compare_exchange(WAITING, RUNNING, Ordering::AcqRel, Ordering::Acquire);
            driver.complete();
        }
    }

    /// Leaves a receive in progress, which the next notification completes.
    fn discard_notifications(&self) -> Poll<io::Error> {
        let (mut stream, mut bytes) = (self.notifications.borrow_mut(), [0; 16]);
        loop {
            let mut read = ReadBuf::new(&mut bytes);
            match ready!(Pin::new(&mut *stream).poll_read(&mut Context::from_waker(Waker::noop()), &mut read)) {
                Ok(()) if read.filled().is_empty() => return Poll::Ready(io::ErrorKind::UnexpectedEof.into()),
                Ok(()) => {}
                Err(e) => return Poll::Ready(e),
            }
        }
    }
}
