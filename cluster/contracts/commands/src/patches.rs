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
pub enum PatchRequest {}
