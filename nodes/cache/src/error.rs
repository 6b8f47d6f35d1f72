//! The errors of a cache-node. Their text appears in reports, and from there in ElastiCache's events.

use breakwater_cache_contract::servers::{Engine, problem};
use breakwater_meta::MetaError;
use breakwater_supervisor::{Retry, SupervisorError};
use std::io;
use std::path::PathBuf;

#[derive(Debug, thiserror::Error)]
pub enum CacheError {
    #[error(transparent)]
    Supervisor(#[from] SupervisorError),
    #[error("{action}: {source}")]
    Context { action: &'static str, source: Box<CacheError> },
    /// Control nodes recognize this error by its prefix.
    #[error("{prefix}{0}", prefix = problem::UNRESPONSIVE)]
    Unresponsive(Box<CacheError>),

    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("failed to listen on port {port}: {source}")]
    Listen { port: u16, source: io::Error },
    /// `exit_code` is None if the server didn't exit by itself.
    #[error("{program} doesn't start: see {}", log.display())]
    StartFailed { program: String, exit_code: Option<i32>, log: PathBuf },
    #[error("the server isn't running")]
    NotRunning,
    #[error("the connection to the server is lost")]
    ConnectionLost,
    #[error("timed out waiting for {0}")]
    Timeout(&'static str),
    /// Redis replied with `ERR`. Cluster commands also fail in this way while a server's view of its peers is stale.
    #[error("{0}")]
    CommandRejected(String),
    /// Redis replied with another error code, such as `LOADING` or `BUSY`.
    #[error("{0}")]
    ServerUnavailable(String),
    #[error("this member is not the primary, or its lease has expired")]
    Fenced,
    /// Another member or host has to make progress first.
    #[error("{0}")]
    NotReady(&'static str),
    #[error("the target shard refused to import slots: {0}")]
    ImportRefused(String),
    #[error("unexpected response: expected {0}")]
    UnexpectedResponse(&'static str),

    /// Control nodes recognize this error by its prefix.
    #[error("{prefix}{0}", prefix = problem::PARAMETERS)]
    IncompatibleParameters(String),
    #[error("{0:?} isn't installed on this host")]
    NotInstalled(Engine),
    #[error(
        "the installed server can't load data that another version of Redis or Valkey has saved: install that one again, \
         or reboot the node to discard the data"
    )]
    ForeignData,
    #[error("the cache doesn't exist")]
    CacheNotFound,
    #[error("piece {0} is missing from the snapshot")]
    MissingPiece(String),
    #[error("the KMS key can't be used: {0}")]
    KeyUnusable(String),

    #[error("the cache isn't in cluster mode")]
    NotSharded,
}

impl CacheError {
    pub fn retry(&self) -> Retry {
        match self {
            Self::Supervisor(error) => error.retry(),
            Self::Context { source, .. } => source.retry(),
            Self::Unresponsive(_)
            | Self::Io(_)
            | Self::Listen { .. }
            | Self::StartFailed { .. }
            | Self::NotRunning
            | Self::ConnectionLost
            | Self::Timeout(_)
            | Self::CommandRejected(_)
            | Self::ServerUnavailable(_)
            | Self::Fenced
            | Self::NotReady(_)
            | Self::ImportRefused(_)
            | Self::UnexpectedResponse(_) => Retry::Soon,
            Self::IncompatibleParameters(_)
            | Self::NotInstalled(_)
            | Self::ForeignData
            | Self::CacheNotFound
            | Self::MissingPiece(_)
            | Self::KeyUnusable(_) => Retry::AfterChange,
            Self::NotSharded => Retry::Never,
        }
    }

    /// Prefixes the error with the action that failed. The retry policy stays that of `error`.
    pub fn context(action: &'static str, error: impl Into<CacheError>) -> Self {
        CacheError::Context { action, source: Box::new(error.into()) }
    }

    /// Classifies an error reply of Redis by its code, which is its first word.
    pub fn from_reply(text: &str) -> Self {
        match text.split(' ').next() {
            Some("ERR") => CacheError::CommandRejected(text.to_owned()),
            _ => CacheError::ServerUnavailable(text.to_owned()),
        }
    }
}

impl From<MetaError> for CacheError {
    fn from(error: MetaError) -> Self {
        CacheError::Supervisor(error.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problems_keep_the_prefixes_that_control_nodes_recognize() {
        let rejected = CacheError::IncompatibleParameters("x".to_owned());
        assert_eq!(rejected.to_string(), "the server rejects its parameters: x");
        let unresponsive = CacheError::Unresponsive(Box::new(CacheError::from_reply("BUSY script")));
        assert_eq!(unresponsive.to_string(), "the server doesn't respond: BUSY script");
        assert_eq!((rejected.retry(), unresponsive.retry()), (Retry::AfterChange, Retry::Soon));
    }
}
