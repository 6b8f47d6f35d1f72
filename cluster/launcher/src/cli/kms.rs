//! `breakwater kms`.

use super::RegionArgs;
use super::input::hidden_line;
use super::output::{print, say};
use crate::waiting::retry;
use crate::{Host, Region};
use anyhow::{Context, Result, bail, ensure};
use breakwater_identity::{RootKey, SharedRoot, delete_unseal_key, seal_by_shares};
use breakwater_types::NodeKind;
use clap::Subcommand;
use rustix::termios::isatty;
use serde_json::json;
use std::io;
use std::path::Path;
use std::time::Duration;

const START_TIMEOUT: Duration = Duration::from_secs(60);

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
    /// Prints new key shares, given enough of the current ones on standard input. Those then unseal no host.
    Rekey {
        /// Number of key shares to print, one for each operator.
        #[arg(long, default_value_t = 5)]
        shares: u8,
        /// Number of shares needed to unseal.
        #[arg(long, default_value_t = 3)]
        threshold: u8,
    },
}

impl Kms {
    pub fn run(self, args: &RegionArgs) -> Result<()> {
        let region = args.existing()?;
        match self {
            Kms::Seal { token: true, .. } => seal_by_tokens(&region),
            Kms::Seal { shares, threshold, .. } => {
                region.change_root_key(|root| seal(&region, root, threshold, shares))
            }
            Kms::Unseal => unseal(&region),
            Kms::Rekey { shares, threshold } => region.change_root_key(|root| rekey(&region, root, threshold, shares)),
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

fn seal(region: &Region, root: &Path, threshold: u8, shares: u8) -> Result<()> {
    let texts = seal_by_shares(root, threshold, shares)?;
    for text in &texts {
        print(text)?;
    }
    // Delete the unseal key only after the shares are printed, so that a failure can't lock the root key for good.
    delete_unseal_key(root)?;
    say(&format!(
        "\nThese shares won't be shown again. A kms-node that starts while no other is running needs {threshold} of them: {}",
        region.hints.command("kms unseal")
    ));
    Ok(())
}

/// Reads shares until they open one of the hosts' copies, which differ only after an interrupted `rekey`.
fn read_root_key(copies: Vec<SharedRoot>) -> Result<RootKey> {
    let mut attempts = Vec::from_iter(copies.into_iter().map(|copy| (copy, Vec::new())));
    loop {
        eprintln!("Enter one of the current shares:");
        let line = hidden_line()?.context("too few shares were given, so nothing has changed")?;
        for index in (0..attempts.len()).rev().filter(|_| !line.trim().is_empty()) {
            let (copy, given) = &mut attempts[index];
            match copy.add(given, &line) {
                Ok(Some(root)) => return Ok(root),
                Ok(None) => {}
                Err(error) if attempts.len() == 1 => return Err(error.into()),
                Err(_) => drop(attempts.remove(index)),
            }
        }
    }
}

fn rekey(region: &Region, root: &Path, threshold: u8, shares: u8) -> Result<()> {
    let _lock = crate::upgrade::lock(region)?;
    let copies = SharedRoot::all(root)?;
    ensure!(!copies.is_empty(), "the root key has no shares: {} creates them", region.hints.command("kms seal"));
    ensure!((2..=shares).contains(&threshold), "the threshold must be at least 2 and at most the number of shares");
    let (sealed, texts) = SharedRoot::new(&read_root_key(copies)?, threshold, shares)?;
    // The current shares must work until the new ones are printed.
    ensure!(texts.iter().all(|text| print(text).is_ok()), "failed to print the new shares, so nothing has changed");
    sealed.store(root)?;
    eprintln!("\nThese shares won't be shown again. Backups from before now still need the previous ones.");
    Ok(())
}

/// For kms-nodes that have just been started.
pub fn unseal_when_waiting(region: &Region) -> Result<()> {
    retry(START_TIMEOUT, || kms_hosts(region).try_for_each(|host| region.ask(host, "/unseal", "{}").map(drop)))?;
    unseal(region)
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
