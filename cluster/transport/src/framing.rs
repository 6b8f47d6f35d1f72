//! Frames directly on TLS: each is a length of four bytes, big-endian, and that many bytes.
//!
//! ALPN selects this instead of gRPC if both nodes have it. The server first sends one byte, which admits the client or not.

use crate::batch::{Batches, FRAME_BYTES_MAX};
use breakwater_identity::Verified;
use breakwater_proto::transport::Frame;
use bytes::{BufMut, Bytes};
use futures::StreamExt;
use futures::stream::BoxStream;
use prost::Message;
use std::io::{self, ErrorKind};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// Frames of calls in one direction, and of responses in the other.
pub(crate) const CALLS_PROTOCOL: &[u8] = b"breakwater-calls/1";
/// See [`crate::datagrams`].
pub(crate) const DATAGRAMS_PROTOCOL: &[u8] = b"breakwater-datagrams/1";
pub(crate) const LENGTH_BYTES: usize = size_of::<u32>();
const ADMITTED: u8 = 1;
const REFUSED: u8 = 2;

/// The frames that a peer sends, by either protocol.
pub(crate) type Frames = BoxStream<'static, Result<Frame, String>>;

pub(crate) async fn send(to: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    to.write_all(bytes).await?;
    to.flush().await
}

pub(crate) async fn send_admission(to: &mut Verified, is_admitted: bool) -> io::Result<()> {
    send(to, &[if is_admitted { ADMITTED } else { REFUSED }]).await
}

pub(crate) async fn read_admission(from: &mut Verified) -> io::Result<bool> {
    Ok(from.read_u8().await? == ADMITTED)
}

pub(crate) fn encode(message: &impl Message) -> io::Result<Vec<u8>> {
    let length = message.encoded_len();
    let mut bytes = Vec::with_capacity(LENGTH_BYTES + length);
    bytes.put_u32(u32::try_from(length).map_err(io::Error::other)?);
    message.encode(&mut bytes)?;
    Ok(bytes)
}

pub(crate) async fn read(from: &mut (impl AsyncRead + Unpin), bytes_max: usize) -> io::Result<Bytes> {
    let length = from.read_u32().await? as usize;
    if length > bytes_max {
        return Err(io::Error::new(ErrorKind::InvalidData, format!("a frame of {length} bytes")));
    }
    let mut frame = Vec::with_capacity(length).limit(length);
    while frame.has_remaining_mut() {
        if from.read_buf(&mut frame).await? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(frame.into_inner().into())
}

/// Returns the peer's frames, and the future that sends `outbound`. One task should poll both, because TLS shares its state
/// between them. The connection closes when both are dropped.
pub(crate) fn exchange(connection: Verified, mut outbound: Batches) -> (Frames, impl Future<Output = ()> + Send) {
    let (reader, mut writer) = tokio::io::split(connection);
    let frames = futures::stream::unfold(reader, |mut reader| async move {
        let frame = read(&mut reader, 2 * FRAME_BYTES_MAX).await.and_then(|bytes| Ok(Frame::decode(bytes)?));
        Some((frame.map_err(|error| error.to_string()), reader))
    });
    let sending = async move {
        while let Some(frame) = outbound.next().await {
            if let Err(error) = async { send(&mut writer, &encode(&frame)?).await }.await {
                tracing::debug!(%error, "failed to send a frame, closing the connection");
                return;
            }
        }
    };
    (frames.boxed(), sending)
}

#[cfg(test)]
mod tests {
    use super::read;
    use std::io::ErrorKind;

    #[tokio::test]
    async fn frames_are_read_one_by_one_and_bad_lengths_are_errors() {
        let mut bytes = &b"\0\0\0\x02ab\0\0\0\0\0\0\0\x03cd"[..];
        assert_eq!(read(&mut bytes, 3).await.unwrap(), "ab");
        assert_eq!(read(&mut bytes, 3).await.unwrap(), "");
        assert_eq!(read(&mut bytes, 3).await.unwrap_err().kind(), ErrorKind::UnexpectedEof);
        assert_eq!(read(&mut &[0xff; 8][..], 3).await.unwrap_err().kind(), ErrorKind::InvalidData);
    }
}
