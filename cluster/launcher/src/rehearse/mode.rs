//! Switches rehearsal mode on for an account, and restores the previous setting.

use super::api::Api;
use anyhow::{Context, Error, Result};
use breakwater_rehearsal::{Behaviour, Behaviours};
use breakwater_types::AccountId;
use serde::Deserialize;
use serde_json::json;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Switch {
    /// It is `*` if the region's switch applies.
    account: String,
    behaviours: Vec<String>,
    scale: f64,
    seed: u64,
}

pub struct Mode {
    account: AccountId,
    previous: Option<Switch>,
    previous_behaviours: Behaviours,
    pub scale: f64,
    pub seed: u64,
}

impl Mode {
    /// Changes nothing yet. Without `scale` and `seed`, those of a mode that is on apply.
    pub fn read(admin: &Api, account: &AccountId, scale: Option<f64>, seed: Option<u64>) -> Result<Mode> {
        let response = admin.region("GetRehearsal", &json!({"Account": account}))?;
        let previous: Option<Switch> = serde_json::from_str(&response["Rehearsal"].to_string())
            .context("GetRehearsal returned an invalid switch")?;
        let names = previous.as_ref().map_or(&[][..], |switch| &switch.behaviours);
        Ok(Mode {
            account: account.clone(),
            previous_behaviours: Behaviours::parse(names).map_err(Error::msg)?,
            scale: scale.or(previous.as_ref().map(|switch| switch.scale)).unwrap_or(1.0),
            // A short seed is easy to type again.
            seed: seed
                .or(previous.as_ref().map(|switch| switch.seed))
                .unwrap_or_else(|| rand::random_range(1..1_000_000)),
            previous,
        })
    }

    pub fn behaviours(&self) -> Behaviours {
        self.previous_behaviours.with(Behaviours::DEFAULT)
    }

    /// Setting the seed restarts the draws, so that a rehearsal can be repeated.
    pub fn switch_on(&self, admin: &Api) -> Result<()> {
        admin
            .region("EnableRehearsal", &json!({"Account": self.account, "Scale": self.scale, "Seed": self.seed}))
            .map(drop)
    }

    /// It is also correct if the mode wasn't switched on.
    pub fn restore(&self, admin: &Api) -> Result<()> {
        let account = &self.account;
        let Some(own) = self.previous.as_ref().filter(|switch| switch.account == account.as_str()) else {
            return admin
                .region("DisableRehearsal", &json!({"Account": account, "Inherit": self.previous.is_some()}))
                .map(drop);
        };
        let added = Vec::from_iter(Behaviours::DEFAULT.without(self.previous_behaviours).iter().map(Behaviour::name));
        if !added.is_empty() {
            admin.region("DisableRehearsal", &json!({"Account": account, "Behaviours": added}))?;
        }
        let request = json!({"Account": account, "Behaviours": own.behaviours, "Scale": own.scale, "Seed": own.seed});
        admin.region("EnableRehearsal", &request).map(drop)
    }
}
