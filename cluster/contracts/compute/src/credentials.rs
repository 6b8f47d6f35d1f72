//! The credentials that the instance metadata service hands out.

use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};

/// In rehearsal mode, credentials are replaced when they have less time left. No scale shortens it: botocore extends
/// credentials that are close to their expiry, so it needs ten minutes.
pub const REHEARSAL_VALIDITY_S_MIN: i64 = 610;

/// The response is a [`RoleCredentials`], or None if the instance has no profile with a role.
#[derive(Debug, Serialize, Deserialize)]
pub struct CredentialsRequest {
    pub account: AccountId,
    pub instance_id: String,
    /// The [`RoleCredentials::role_id`] of the credentials that the caller holds, unless they need renewing.
    pub held_role_id: Option<String>,
    /// Whether the instance asked with an IMDSv2 token, which policies can test with `ec2:RoleDelivery`.
    pub has_token: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct RoleCredentials {
    pub role_name: String,
    pub role_id: String,
    pub outcome: Outcome,
}

#[derive(Clone, Serialize, Deserialize)]
pub enum Outcome {
    Issued(Session),
    /// The caller's credentials are still those of the instance's role.
    Unchanged,
    /// The role doesn't trust EC2.
    Untrusted,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Session {
    pub access_key_id: String,
    pub secret: String,
    pub token: String,
    pub issued_unix_s: i64,
    pub expires_unix_s: i64,
}
