//! `breakwater recover`.

use super::RegionArgs;
use super::output::{print, say, step};
use crate::recovery;
use anyhow::Result;
use clap::Subcommand;
use serde_json::json;

#[derive(Subcommand)]
pub enum Recover {
    /// Shows which hosts count as lost, and what may be lost with them. It changes nothing.
    Plan {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Carries out the last plan: revokes and replaces the lost hosts, and continues from the survivors' data.
    Apply {
        /// Confirms that you give up what the plan lists.
        #[arg(long, required = true)]
        accept_loss: bool,
    },
}

impl Recover {
    pub fn run(self, args: &RegionArgs) -> Result<()> {
        let region = args.existing()?;
        let Recover::Plan { json } = self else {
            recovery::apply(&region, &mut step)?;
            say("The region has three copies of its data again.");
            return Ok(());
        };
        let plan = recovery::save_plan(&region)?;
        let [up, apply] = ["up", "recover apply --accept-loss"].map(|words| region.hints.command(words));
        Ok(print(&match (json, plan.is_empty()) {
            (true, _) => json!({"lost_hosts": plan.lost_hosts, "losses": plan.losses}).to_string(),
            (false, true) if plan.losses.is_empty() => "All hosts respond, and every group has a majority.".to_owned(),
            (false, true) => format!("{plan}\nAll hosts respond, so a recovery can't bring this back."),
            (false, false) => format!(
                "{plan}\nIf the hosts still have their data, {up} starts them and loses nothing.\nOtherwise run {apply}."
            ),
        })?)
    }
}
