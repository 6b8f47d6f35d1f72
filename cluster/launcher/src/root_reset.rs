//! Resets the credentials of an account's root user.

use crate::Region;
use crate::region::write_private;
use anyhow::{Context, Result};
use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// Selects the credentials to reset.
#[derive(Serialize)]
pub(crate) struct ResetRequest {
    pub account: AccountId,
    pub password: bool,
    pub mfa: bool,
    pub access_keys: bool,
}

#[derive(Deserialize)]
struct ResetResponse {
    root_password: Option<String>,
    mfa_devices: usize,
    access_keys: usize,
}

pub(crate) struct ResetSummary {
    /// The file with the new password, if one was generated.
    pub password_file: Option<PathBuf>,
    pub deleted_devices: usize,
    pub deleted_keys: usize,
}

impl Region {
    pub(crate) fn reset_root(&self, request: &ResetRequest) -> Result<ResetSummary> {
        let response = self.call_control("/accounts/reset-root", &serde_json::to_value(request)?)?;
        let response: ResetResponse = serde_json::from_value(response)?;
        let mut password_file = None;
        if let Some(password) = &response.root_password {
            let path = match request.account == self.settings.account {
                true => self.root.join("operator/root-password"),
                false => self.root.join(format!("operator/root-password-{}", request.account)),
            };
            write_private(&path, format!("{password}\n").as_bytes())
                .context("failed to store the new password: repeat the reset")?;
            password_file = Some(path);
        }
        Ok(ResetSummary { password_file, deleted_devices: response.mfa_devices, deleted_keys: response.access_keys })
    }
}
