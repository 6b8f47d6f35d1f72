//! The errors of this crate, and the retry policy that the nodes' errors share.

use breakwater_meta::MetaError;
use breakwater_transport::CallError;
use breakwater_types::NodeName;
use std::io;

/// Whether to repeat an operation that has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// The failure is transient: the next attempt may succeed.
    Soon,
    /// The failure persists until a user or an operator changes something. Retry rarely, or when the record changes.
    AfterChange,
    /// The operation can never succeed.
    Never,
}

#[derive(Debug, thiserror::Error)]
pub enum SupervisorError {
    #[error(transparent)]
    Store(#[from] MetaError),
    /// The node may not have registered yet.
    #[error("node {0} isn't registered")]
    UnknownNode(NodeName),
    #[error("{node}: {source}")]
    Call { node: NodeName, source: CallError },
    /// The node received the request, and responded with a failure.
    #[error("{node}: {reason}")]
    PeerFailed { node: NodeName, reason: String },
    #[error("{program}: {source}")]
    ProgramIo { program: String, source: io::Error },
    #[error("{0} timed out without making progress")]
    ProgramTimeout(String),
    /// `reason` is the last line of the program's error output, in which most programs give it.
    #[error("{program}: {reason}")]
    ProgramFailed { program: String, reason: String, first_line: String },

    /// A record or message is damaged, or was written by an incompatible version.
    #[error("failed to encode or decode a record or message: {0}")]
    Codec(String),
    #[error("there is no node to call")]
    NoNodes,
    #[error("servers must not run as root, and the user {0} doesn't exist")]
    NoUser(String),
    #[error("failed to read /etc/passwd: {0}")]
    UserLookup(io::Error),
}

impl SupervisorError {
    pub fn program_failed(program: &str, stderr: &str) -> Self {
        let lines = || stderr.lines().filter(|line| !line.trim().is_empty());
        let [first_line, reason] =
            [lines().next(), lines().next_back()].map(|line| line.unwrap_or("no reason given").to_owned());
        SupervisorError::ProgramFailed { program: program.to_owned(), reason, first_line }
    }

    pub fn retry(&self) -> Retry {
        match self {
            Self::Store(MetaError::NotApplied(_) | MetaError::Unknown(_))
            | Self::UnknownNode(_)
            | Self::Call { .. }
            | Self::PeerFailed { .. }
            | Self::ProgramIo { .. }
            | Self::ProgramTimeout(_)
            | Self::ProgramFailed { .. } => Retry::Soon,
            Self::Store(MetaError::Invalid(_))
            | Self::Codec(_)
            | Self::NoNodes
            | Self::NoUser(_)
            | Self::UserLookup(_) => Retry::AfterChange,
        }
    }
}
