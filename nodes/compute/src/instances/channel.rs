//! The conversation between the node and an instance's first process, from its creation until it runs `/sbin/init`.
//!
//! The process exits if the channel closes early, so a boot never continues without the node that began it.

use crate::host::{GuestContent, GuestFile};
use anyhow::{Context, Result, bail, ensure};
use breakwater_meta::records::{from_message, to_stored};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io::{ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// A message from the process. After the last one, the channel closes when `/sbin/init` starts.
#[derive(Debug, Serialize, Deserialize)]
pub enum Progress {
    /// The namespaces exist, and the process waits for a [`Setup`]. The ids are those of the node's `/proc`.
    Created {
        monitor_pid: u32,
        init_pid: u32,
    },
    /// The process has its own root directory, and waits for [`Start`].
    Prepared,
    Failed(String),
}

/// The node sends this when the ids are mapped and the root volume is mounted.
#[derive(Serialize, Deserialize)]
pub struct Setup {
    pub memory_mib: u64,
    /// Whether the process's working directory holds the agent of Systems Manager.
    pub has_agent: bool,
    /// Each with its absolute path.
    pub files: Vec<(String, Content)>,
}

#[derive(Serialize, Deserialize)]
pub enum Content {
    File { mode: u32, bytes: Vec<u8> },
    Symlink(String),
}

impl Setup {
    pub fn new(memory_mib: u64, has_agent: bool, files: impl Iterator<Item = GuestFile>) -> Setup {
        let convert = |file: GuestFile| match file.content {
            GuestContent::File { mode, bytes } => (file.path, Content::File { mode, bytes }),
            GuestContent::Symlink(target) => (file.path, Content::Symlink(target)),
        };
        Setup { memory_mib, has_agent, files: files.map(convert).collect() }
    }
}

#[derive(Serialize, Deserialize)]
pub struct Start;

/// Each message is preceded by its length. Calls block.
pub struct Channel(pub UnixStream);

impl Channel {
    pub fn with_timeout(stream: UnixStream, timeout: Duration) -> Result<Channel> {
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        Ok(Channel(stream))
    }

    pub fn send(&self, message: &impl Serialize) -> Result<()> {
        let bytes = to_stored(message).map_err(anyhow::Error::msg)?;
        let length = u32::try_from(bytes.len())?.to_le_bytes();
        (&self.0).write_all(&[&length[..], &bytes].concat()).context("failed to write to the boot channel")
    }

    /// Returns None if the other side has closed the channel.
    pub fn receive<T: DeserializeOwned>(&self) -> Result<Option<T>> {
        let mut length = [0; 4];
        match (&self.0).read_exact(&mut length) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(None),
            Err(error) if error.kind() == ErrorKind::WouldBlock => bail!("the boot timed out"),
            result => result?,
        }
        let length = u32::from_le_bytes(length) as usize;
        ensure!(length <= MESSAGE_BYTES_MAX, "a message of the boot channel is too long");
        let mut bytes = vec![0; length];
        (&self.0).read_exact(&mut bytes)?;
        from_message(&bytes).map(Some).map_err(anyhow::Error::msg)
    }
}
