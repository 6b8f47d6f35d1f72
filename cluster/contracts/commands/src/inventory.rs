//! The packages that are installed on a managed node. Systems Manager stores them, and Inspector reads them.

use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};

/// `ssm/inventory/ACCOUNT/ID` holds an [`Inventory`]. It is written only when it changes.
pub const PREFIX: &str = "ssm/inventory/";
/// `ssm/advisories/ACCOUNT/ID` holds the node's [`Advisories`].
pub const ADVISORIES_PREFIX: &str = "ssm/advisories/";
/// `ssm/wants-advisories/ACCOUNT` exists while Inspector scans the account without an imported feed.
pub const WANTS_ADVISORIES_PREFIX: &str = "ssm/wants-advisories/";

pub fn key(prefix: &str, account: &AccountId, id: &str) -> Vec<u8> {
    format!("{prefix}{account}/{id}").into_bytes()
}

/// The response to each is `()`.
#[derive(Debug, Serialize, Deserialize)]
pub enum InventoryRequest {
    Packages(Vec<Package>),
    Advisories(Advisories),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory {
    pub account: AccountId,
    pub id: String,
    pub captured_unix_ms: i64,
    pub packages: Vec<Package>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Package {
    pub name: String,
    pub version: String,
    pub architecture: String,
    /// Vulnerability data names source packages.
    pub source: String,
    pub source_version: String,
    pub section: String,
    pub priority: String,
    pub maintainer: String,
    pub summary: String,
}

/// What the changelogs of a node's pending security updates name. They apply only to that node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Advisories {
    pub fixes: Vec<Fix>,
    /// Why the package sources couldn't be read, if so.
    pub problem: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fix {
    pub source: String,
    /// The source version whose changelog entry names the vulnerability.
    pub fixed_version: String,
    /// As `CVE-2026-1234`.
    pub vulnerability_id: String,
    /// The entry's urgency, as `high`.
    pub urgency: String,
    pub description: String,
}
