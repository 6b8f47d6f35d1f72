//! Scanning for patches and installing them. The agent lists the updates, and a control node applies the baseline.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PatchStep {
    /// Otherwise it only scans.
    pub installs: bool,
    pub reboots_if_needed: bool,
    pub snapshot_id: String,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum PatchRequest {
    /// Lists the packages that have an update. The response is a [`Selection`].
    Select(Vec<ScannedPackage>),
    /// The response is a line of text for the command's output.
    Report(PatchReport),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScannedPackage {
    pub name: String,
    pub architecture: String,
    pub installed: PackageVersion,
    pub installed_unix_ms: i64,
    /// The version that the package manager would upgrade to.
    pub update: Option<PackageVersion>,
    pub condition: Condition,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PackageVersion {
    pub version: String,
    pub section: String,
    pub priority: String,
    /// Whether a security source offers it.
    pub is_security: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    Installed,
    /// A patch step installed it, and the node hasn't rebooted since.
    PendingReboot,
    /// This step failed to install its update, or it isn't configured.
    Failed,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Selection {
    /// The packages of the request whose update is approved.
    pub approved: Vec<ScannedPackage>,
    /// The names of packages that must not be installed, even as dependencies.
    pub blocked: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PatchReport {
    pub command_id: String,
    pub step: PatchStep,
    /// The control node's clock gives the time of the end.
    pub duration_ms: u32,
    /// Every installed package.
    pub packages: Vec<ScannedPackage>,
}
