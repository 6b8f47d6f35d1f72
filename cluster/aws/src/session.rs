//! The session that a token of temporary credentials carries. `breakwater-signatures` seals and opens tokens.

use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};

/// The contents of a token. New fields go only at the end of [`More`], and require a new format.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// `ASIA…`.
    pub access_key_id: String,
    pub secret: String,
    pub account: AccountId,
    /// The user's ARN, or `arn:aws:sts::111122223333:assumed-role/role/session`.
    pub arn: String,
    /// The role's name and ARN, if this is a role session.
    pub role: Option<(String, String)>,
    /// `AROA…:session`, or the user's id.
    pub user_id: String,
    pub issued_unix_s: i64,
    pub expires_unix_s: i64,
    /// When the user authenticated with MFA, if at all.
    pub mfa_unix_s: Option<i64>,
    /// Inline session policies and the ARNs of managed ones. If there are any, they limit the session's permissions.
    pub policies: Vec<String>,
    pub policy_arns: Vec<String>,
    pub tags: Vec<(String, String)>,
    pub source_identity: Option<String>,
    /// Only tokens of the newer format contain these fields.
    #[serde(skip)]
    pub more: More,
}

/// The session fields that were added for federation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct More {
    /// The keys of the tags that are passed on to sessions created from this one.
    pub transitive_tag_keys: Vec<String>,
    /// For a federated user, the ARN and the unique id of the principal whose permissions limit the session.
    pub issuer: Option<(String, String)>,
    /// The ARN of the identity provider that authenticated the user.
    pub provider: Option<String>,
    /// Condition keys with the values that the provider asserted.
    pub keys: Vec<(String, String)>,
}

impl Session {
    /// Whether this is a console session, used for calls that this process makes on the user's behalf. It has no
    /// secret, so it can't sign requests.
    pub fn is_signed_in(&self) -> bool {
        self.secret.is_empty()
    }
}

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Session")
            .field("access_key_id", &self.access_key_id)
            .field("arn", &self.arn)
            .finish_non_exhaustive()
    }
}
