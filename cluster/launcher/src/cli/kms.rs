//! `breakwater kms`.

use super::Which;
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
    /// Seals the root key of the kms-nodes: they start only when it has been unsealed.
    Seal {
        /// Prints so many shares of the key that unseals it, each for another operator.
        #[arg(long, default_value_t = 5, conflicts_with = "token")]
        shares: u8,
        /// How many of the shares unseal it.
        #[arg(long, default_value_t = 3, conflicts_with = "token")]
        threshold: u8,
        /// By the PKCS#11 tokens that the settings of the kms-nodes name, without operators.
        #[arg(long)]
        token: bool,
    },
    /// Unseals the root key with operators' shares, one a line of the standard input.
    Unseal,
}

impl Kms {
    pub fn run(self, which: &Which) -> Result<()> {
        let region = which.existing()?;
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
    // What was not printed can't unseal anything: until here the root key opens as before.
    delete_unseal_key(&region.root)?;
    say(&format!(
        "\nThese shares are shown only now. Kms-nodes that are started while no other one runs wait for {threshold} of them: {}",
        region.hints.command("kms unseal")
    ));
    Ok(())
}

fn unseal(region: &Region) -> Result<()> {
    let ask = |host: &Host, share: Option<&str>| region.ask(host, "/unseal", &json!({ "share": share }).to_string());
    let waits = kms_hosts(region).find_map(|host| Some((host, ask(host, None).ok()?)));
    let Some((host, mut state)) = waits else {
        bail!("no kms-node waits to be unsealed: {} shows how they are", region.hints.command("status"));
    };
    while state["needed"] != 0 {
        say(&format!("{} more of {} shares are needed. The next one:", state["needed"], state["of"]));
        let Some(line) = hidden_line()? else { bail!("the root key stays sealed: {} more shares", state["needed"]) };
        if line.trim().is_empty() {
            continue;
        }
        state = match ask(host, Some(&line)) {
            Ok(state) => state,
            Err(e) if isatty(io::stdin()) => {
                say(&format!("{e:#}"));
                ask(host, None)?
            }
            Err(e) => return Err(e),
        };
    }
    say("The root key is unsealed: the kms-nodes start.");
    Ok(())
}
