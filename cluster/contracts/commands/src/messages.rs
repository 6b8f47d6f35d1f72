//! An agent's requests. Each is idempotent, and concerns only the agent's own node.

use crate::inventory::InventoryRequest;
use crate::orders::{Poll, Report, Upload};
use crate::patches::PatchRequest;
use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};

/// What a control node receives.
#[derive(Debug, Serialize, Deserialize)]
pub struct Envelope {
    /// Set by a compute-node, and accepted only from the instance's host. None from a host's agent.
    pub instance: Option<InstanceRef>,
    pub request: AgentRequest,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct InstanceRef {
    pub account: AccountId,
    pub id: String,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum AgentRequest {
    /// The response is a [`crate::orders::Work`].
    Poll(Poll),
    /// The response is `()`.
    Report(Report),
    /// The response is `()`.
    Upload(Upload),
    Inventory(InventoryRequest),
    Patch(PatchRequest),
}

/// It holds the encoded value whose type the request's documentation names.
pub type Response = Result<bytes::Bytes, Failure>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Failure {
    pub message: String,
    /// Whether the same request may succeed later, or on another node.
    pub is_retryable: bool,
}

impl Failure {
    pub fn retryable(error: impl std::fmt::Display) -> Failure {
        Failure { message: format!("{error:#}"), is_retryable: true }
    }

    pub fn permanent(error: impl std::fmt::Display) -> Failure {
        Failure { message: format!("{error:#}"), is_retryable: false }
    }
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Failure {}
