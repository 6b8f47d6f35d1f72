//! The data keys of caches and snapshots that are encrypted at rest.

use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};
use zeroize::ZeroizeOnDrop;

/// A data key, encrypted with a KMS key. It is nested in stored records, so it can't get new fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrappedKey {
    pub key_arn: String,
    pub wrapped: Vec<u8>,
    /// The account and the ARN of the resource that the data key was generated for.
    pub account: AccountId,
    pub resource_arn: String,
    /// A request named the KMS key, so descriptions show it.
    pub is_chosen: bool,
    /// Otherwise it is the service's own key, which needs neither permissions nor a grant.
    pub is_customer_managed: bool,
}

/// A data key in plaintext, which must stay in memory.
#[derive(Serialize, Deserialize, ZeroizeOnDrop)]
pub struct PlainKey(pub Vec<u8>);

impl std::fmt::Debug for PlainKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("PlainKey")
    }
}
