//! One call of a function, and its result.

use crate::Setup;
use breakwater_types::AccountId;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// AWS allows 100 bytes more than 6 MiB.
pub const RESPONSE_BYTES_MAX: usize = (6 << 20) + 100;
pub const LOG_TAIL_BYTES: usize = 4_096;
/// A node responds to an invocation within this time plus the function's timeout.
pub const START_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Serialize, Deserialize)]
pub struct Invocation {
    pub account: AccountId,
    /// The function's name.
    pub function: String,
    /// `$LATEST` or a number.
    pub version: String,
    /// Only environments of the same revision are reused. It must change with the code or the configuration, and
    /// differ for a new function of the same name.
    pub revision: String,
    pub request_id: String,
    /// It has the qualifier that the caller used.
    pub invoked_arn: String,
    /// The value of `X-Amzn-Trace-Id`.
    pub trace: String,
    /// How many invocations led to this one. It only selects [`Output::trace`](crate::Output::trace).
    pub depth: u32,
    /// JSON, already decoded from Base64.
    pub client_context: Option<String>,
    pub payload: Bytes,
    /// How many calls of all versions of the function may run on this node at once.
    pub concurrency_max: Option<u32>,
    /// How much of the end of this call's output to return.
    pub log_tail_bytes: u32,
    /// With a setup, the outcome is never [`Outcome::NeedsSetup`].
    pub setup: Option<Box<Setup>>,
}

/// The handler has received the event only if the outcome is `Completed`. A [`Failure`](crate::Failure) also means
/// that it hasn't: if that is retryable, another node may succeed.
#[derive(Debug, Serialize, Deserialize)]
pub enum Outcome {
    Completed(Completion),
    /// No environment is idle.
    NeedsSetup,
    /// [`Invocation::concurrency_max`] is reached.
    Throttled,
    /// The host has no room for another environment of this account, or too many others are initializing.
    HostFull,
    /// The runtime is still being installed. The text describes the current step.
    Installing(String),
    /// The code or a layer can't be unpacked, for this reason.
    InvalidCode(String),
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Completion {
    /// The response, or the error in AWS's format.
    pub payload: Bytes,
    /// The handler failed, timed out or crashed, which AWS reports as `X-Amz-Function-Error: Unhandled`.
    pub is_error: bool,
    pub log_tail: Bytes,
    /// It excludes the initialization.
    pub duration: Duration,
    /// The calls of the function that were running on this node when this one began, including itself.
    pub concurrency: u32,
}
