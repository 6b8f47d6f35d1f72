//! Interactive sessions in instances.
//!
//! The client and a process in the instance exchange [`Frame`]s. Control nodes and the compute-node between them relay
//! the two streams as bytes, without parsing them. Each request names its offset in the stream, so it can be repeated
//! through any control node.

use crate::Failure;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::io::{self, ErrorKind, Read};
use std::time::Duration;

/// A read or a write that can't proceed returns after this long, with no progress.
pub const POLL_WAIT: Duration = Duration::from_secs(10);
/// A read or a write moves at most this much.
pub const CHUNK_BYTES_MAX: usize = 64 << 10;
/// The data of one frame is at most this long.
pub const DATA_BYTES_MAX: usize = 16 << 10;

/// What a control node sends to a compute-node, over the transport's `Kind::Sessions`.
#[derive(Serialize, Deserialize)]
pub struct SessionRequest {
    pub session_id: String,
    pub action: SessionAction,
}

#[derive(Serialize, Deserialize)]
pub enum SessionAction {
    /// Connects to the instance. The shell starts when [`Frame::Start`] arrives.
    Open {
        instance_id: String,
    },
    /// Acknowledges the output before the offset, and waits for more.
    Read {
        offset: u64,
    },
    Write {
        offset: u64,
        bytes: Bytes,
    },
    /// Fails permanently if the session has ended.
    Check,
    Close,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionReply {
    Done,
    Output(Bytes),
    /// The offset of the first byte of input that the instance hasn't received.
    Written(u64),
}

/// The message of a permanent failure is the reason why the session has ended, or couldn't begin.
pub type SessionResponse = Result<SessionReply, Failure>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WindowSize {
    pub rows: u16,
    pub columns: u16,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Terminal {
    pub size: WindowSize,
    /// The value of `TERM`.
    pub name: String,
}

/// On the wire it is a byte for its kind, the length of its payload in two bytes, and the payload. Numbers are
/// big-endian.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frame {
    /// The client's first frame. Without a terminal, the shell gets pipes.
    Start(Option<Terminal>),
    /// Standard input from the client, or standard output to it.
    Data(Vec<u8>),
    /// Standard error.
    ErrorData(Vec<u8>),
    Resize(WindowSize),
    EndOfInput,
    /// The shell's exit code, or 128 plus the signal that killed it. It is the instance's last frame.
    Exit(u8),
}

impl WindowSize {
    fn encode(self) -> Vec<u8> {
        [self.rows.to_be_bytes(), self.columns.to_be_bytes()].concat()
    }

    fn decode([a, b, c, d]: [u8; 4]) -> WindowSize {
        WindowSize { rows: u16::from_be_bytes([a, b]), columns: u16::from_be_bytes([c, d]) }
    }
}

impl Frame {
    /// Panics if the payload is far longer than [`DATA_BYTES_MAX`].
    pub fn encode(self) -> Vec<u8> {
        let (kind, payload) = match self {
            Frame::Start(None) => (0, Vec::new()),
            Frame::Start(Some(Terminal { size, name })) => (1, [size.encode(), name.into_bytes()].concat()),
            Frame::Data(bytes) => (2, bytes),
            Frame::ErrorData(bytes) => (3, bytes),
            Frame::Resize(size) => (4, size.encode()),
            Frame::EndOfInput => (5, Vec::new()),
            Frame::Exit(code) => (6, vec![code]),
        };
        let length = u16::try_from(payload.len()).expect("senders split their data");
        [&[kind][..], &length.to_be_bytes(), &payload].concat()
    }

    pub fn read(stream: &mut impl Read) -> io::Result<Frame> {
        let mut header = [0; 3];
        stream.read_exact(&mut header)?;
        let mut payload = vec![0; usize::from(u16::from_be_bytes([header[1], header[2]]))];
        stream.read_exact(&mut payload)?;
        Ok(match (header[0], payload.as_slice()) {
            (0, []) => Frame::Start(None),
            (1, &[a, b, c, d, ref name @ ..]) => {
                let name = String::from_utf8_lossy(name).into_owned();
                Frame::Start(Some(Terminal { size: WindowSize::decode([a, b, c, d]), name }))
            }
            (2, _) => Frame::Data(payload),
            (3, _) => Frame::ErrorData(payload),
            (4, &[a, b, c, d]) => Frame::Resize(WindowSize::decode([a, b, c, d])),
            (5, []) => Frame::EndOfInput,
            (6, &[code]) => Frame::Exit(code),
            _ => return Err(io::Error::new(ErrorKind::InvalidData, "the session's stream has an invalid frame")),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_round_trip_and_truncated_ones_are_errors() {
        let size = WindowSize { rows: 24, columns: 300 };
        let frames = [
            Frame::Start(None),
            Frame::Start(Some(Terminal { size, name: "xterm".to_owned() })),
            Frame::Data(vec![0xff; DATA_BYTES_MAX]),
            Frame::ErrorData(Vec::new()),
            Frame::Resize(size),
            Frame::EndOfInput,
            Frame::Exit(130),
        ];
        for frame in frames {
            let bytes = frame.clone().encode();
            assert_eq!(Frame::read(&mut bytes.as_slice()).unwrap(), frame);
            assert!(Frame::read(&mut &bytes[..bytes.len() - 1]).is_err());
        }
    }

    #[test]
    fn every_header_is_rejected_or_encoded_as_it_was_read() {
        for kind in 0..=u8::MAX {
            for length in 0..8 {
                let bytes = [vec![kind, 0, length], vec![b'x'; usize::from(length)]].concat();
                match Frame::read(&mut bytes.as_slice()) {
                    Ok(frame) => assert_eq!(frame.encode(), bytes),
                    Err(error) => assert_eq!(error.kind(), ErrorKind::InvalidData),
                }
            }
        }
    }
}
