//! How findings are stored.
//!
//! A node may have thousands, so they are stored in 16 compressed pages. A finding's id is a hash of its node followed by
//! a hash of its vulnerability, and its page is named by the id's first 17 digits. Pages are therefore in id order.

use crate::prelude::*;
use crate::store;
use breakwater_advisories::{Cvss, Severity, pack, unpack};
use breakwater_meta::Entry;
use bytes::Bytes;
use sha2::{Digest, Sha256};

pub const NODE_DIGITS: usize = 16;
pub const PAGE_DIGITS: usize = NODE_DIGITS + 1;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    pub details: Details,
    pub first_observed_unix_ms: i64,
    pub updated_unix_ms: i64,
    /// A closed finding was last updated when it closed.
    pub is_closed: bool,
}

/// What a scan determines.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Details {
    pub vulnerability_id: String,
    pub description: String,
    pub urgency: String,
    pub cvss: Option<Cvss>,
    pub is_from_changelog: bool,
    pub packages: Vec<VulnerablePackage>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VulnerablePackage {
    pub name: String,
    pub version: String,
    pub architecture: String,
    pub source: String,
    /// A version of the source package.
    pub fixed_version: Option<String>,
}

impl Details {
    pub fn severity(&self) -> Severity {
        Severity::of(&self.urgency, self.cvss.as_ref())
    }
}

#[derive(Serialize, Deserialize)]
struct Page {
    /// A packed `Vec<Finding>`.
    packed: Bytes,
}

fn digits(text: &str) -> String {
    Sha256::digest(text).iter().take(NODE_DIGITS / 2).map(|byte| format!("{byte:02x}")).collect()
}

/// The start of the ids of a node's findings.
pub fn node_digits(account: &AccountId, node_id: &str) -> String {
    digits(&format!("{account}/{node_id}"))
}

pub fn finding_id(node_digits: &str, vulnerability_id: &str) -> String {
    [node_digits, &digits(vulnerability_id)].concat()
}

/// The key of a page, or the prefix of a node's pages.
pub fn key(account: &AccountId, digits: &str) -> Vec<u8> {
    store::key(store::FINDINGS, account, digits)
}

pub fn decode_page(entry: &Entry) -> Result<Vec<Finding>, AwsError> {
    unpack(&store::decode::<Page>(entry)?.packed).map_err(AwsError::internal)
}

/// Fails if the page is larger than a record may be.
pub fn put_page(key: Vec<u8>, findings: &[Finding]) -> Result<Op, AwsError> {
    put(key, &Page { packed: pack(findings).map_err(AwsError::internal)?.into() })
}
