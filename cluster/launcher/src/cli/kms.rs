//! `breakwater kms`.

use super::RegionArgs;
use super::input::hidden_line;
use super::output::{print, say};
use crate::{Host, Region};
use anyhow::{Result, bail};
use breakwater_identity::{delete_unseal_key, seal_by_shares};
use breakwater_types::NodeKind;
use clap::Subcommand;
use rustix::termios::isatty;
use serde_json::json;
use std::io;

#[derive(Subcommand)]
pub enum Kms {
    /// Seals the root key, so that kms-nodes start only after it has been unsealed.
    Seal {
        /// Number of key shares to print, one for each operator.
        #[arg(long, default_value_t = 5, conflicts_with = "token")]
        shares: u8,
        /// Number of shares needed to unseal.
        #[arg(long, default_value_t = 3, conflicts_with = "token")]
        threshold: u8,
        /// Seal with the PKCS#11 tokens in the kms-nodes' settings instead of shares.
        #[arg(long)]
        token: bool,
    },
    /// Unseals the root key with shares from standard input, one per line.
    Unseal,
}

impl Kms {
    pub fn run(self, args: &RegionArgs) -> Result<()> {
        let region = args.existing()?;
        match self {
            Kms::Seal { token: true, .. } => seal_by_tokens(&region),
            Kms::Seal { shares, threshold, .. } => seal(&region, threshold, shares),
            Kms::Unseal => unseal(&region),
        }
    }
}

fn kms_hosts(region: &Region) -> impl Iterator<Item = &Host> {
    region.hosts.iter().filter(|host| host.kind == NodeKind::Kms)
}

fn seal_by_tokens(region: &Region) -> Result<()> {
    for host in kms_hosts(region) {
        region.ask(host, "/seal-by-token", "")?;
        say(&format!("The root key of {} is sealed by its token.", host.name));
    }
    Ok(())
}

fn seal(region: &Region, threshold: u8, shares: u8) -> Result<()> {
    let texts = seal_by_shares(&region.root, threshold, shares)?;
    for text in &texts {
        print(text)?;
    }
    // Delete the unseal key only after the shares are printed, so that a failure can't lock the root key for good.
    delete_unseal_key(&region.root)?;
    say(&format!(
        "\nThese shares won't be shown again. A kms-node that starts while no other is running needs {threshold} of them: {}",
        region.hints.command("kms unseal")
    ));
    Ok(())
}

fn unseal(region: &Region) -> Result<()> {
    let submit = |host: &Host, share: Option<&str>| region.ask(host, "/unseal", &json!({ "share": share }).to_string());
    let waits = kms_hosts(region).find_map(|host| Some((host, submit(host, None).ok()?)));
    let Some((host, mut state)) = waits else {
        bail!("no kms-node is waiting to be unsealed: {} shows their state", region.hints.command("status"));
    };
    while state["needed"] != 0 {
        say(&format!("{} more of {} shares are needed. Enter the next share:", state["needed"], state["of"]));
        let Some(line) = hidden_line()? else {
            bail!("the root key stays sealed: {} more shares are needed", state["needed"])
        };
        if line.trim().is_empty() {
            continue;
        }
        state = match submit(host, Some(&line)) {
            Ok(state) => state,
            Err(e) if isatty(io::stdin()) => {
                say(&format!("{e:#}"));
                submit(host, None)?
            }
            Err(e) => return Err(e),
        };
    }
    say("The root key is unsealed: the kms-nodes are starting.");
    Ok(())
}
