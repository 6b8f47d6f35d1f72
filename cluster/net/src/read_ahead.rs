//! Fewer system calls for a reader that takes a few kilobytes at a time, as rustls does.

use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

const BUFFER_BYTES: usize = 64 << 10;

/// It has a buffer only while data is waiting, so that idle connections take no memory.
#[derive(Debug)]
pub struct ReadAhead<T> {
    pub inner: T,
    buffer: Vec<u8>,
    position: usize,
    /// Whether the last read filled its buffer.
    expects_more: bool,
}

impl<T> ReadAhead<T> {
    pub fn new(inner: T) -> Self {
        ReadAhead { inner, buffer: Vec::new(), position: 0, expects_more: false }
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for ReadAhead<T> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.position == this.buffer.len() {
            let mut buffer = std::mem::take(&mut this.buffer);
            this.position = 0;
            if !std::mem::take(&mut this.expects_more) {
                ready!(Pin::new(&mut this.inner).poll_read(context, out))?;
                this.expects_more = out.remaining() == 0;
                return Poll::Ready(Ok(()));
            }
            buffer.clear();
            buffer.reserve_exact(BUFFER_BYTES);
            ready!(pin!(this.inner.read_buf(&mut buffer)).poll(context))?;
            this.expects_more = buffer.len() >= BUFFER_BYTES;
            this.buffer = buffer;
        }
        let count = out.remaining().min(this.buffer.len() - this.position);
        out.put_slice(&this.buffer[this.position..][..count]);
        this.position += count;
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for ReadAhead<T> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::{BUFFER_BYTES, ReadAhead};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    #[tokio::test]
    async fn all_bytes_arrive_in_order_and_the_buffer_is_released() {
        let sent = Vec::from_iter((0..300_000).map(|n| (n % 251) as u8));
        for pipe_bytes in [100, 4_096, BUFFER_BYTES, 1 << 20] {
            let (mut writer, reader) = tokio::io::duplex(pipe_bytes);
            let copy = sent.clone();
            tokio::spawn(async move { writer.write_all(&copy).await });
            let mut reader = ReadAhead::new(reader);
            let mut received = Vec::new();
            let mut part = [0; 4_096];
            while let count @ 1.. = reader.read(&mut part).await.unwrap() {
                received.extend_from_slice(&part[..count]);
            }
            assert!(received == sent);
            assert_eq!(reader.read(&mut part).await.unwrap(), 0);
            assert_eq!(reader.buffer.capacity(), 0);
        }
    }
}
