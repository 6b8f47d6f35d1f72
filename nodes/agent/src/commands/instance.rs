//! `host-agent instance-agent`: the agent in an instance, which systemd runs as `amazon-ssm-agent.service`.

use super::link::Link;
use super::{Agent, NodeType, facts};
use anyhow::{Context, Result, ensure};
use std::fs;
use std::path::Path;
use std::time::Duration;
use tokio::sync::watch;

pub const SUBCOMMAND: &str = "instance-agent";
/// The compute-node writes it at each boot.
const IDENTITY_FILE: &str = "/etc/breakwater/instance";
/// Each instance id has its own journal here.
const JOURNALS: &str = "/var/lib/breakwater-ssm";

pub fn run() -> Result<()> {
    // A huge page would double the agent's memory. A kernel that refuses this has none.
    let _ = rustix::thread::disable_transparent_huge_pages(true);
    tracing_subscriber::fmt().with_writer(std::io::stderr).with_ansi(false).without_time().with_target(false).init();
    let identity = fs::read_to_string(IDENTITY_FILE).context(IDENTITY_FILE)?;
    let id = facts::variable(&identity, "INSTANCE_ID");
    ensure!(super::journal::is_valid_id(&id), "{IDENTITY_FILE} names no instance");
    // The other journals are those of the instances that the image was created from.
    for entry in fs::read_dir(JOURNALS).into_iter().flatten().flatten().filter(|entry| entry.file_name() != *id) {
        if let Err(error) = fs::remove_dir_all(entry.path()) {
            tracing::warn!(%error, "failed to remove the journal of another instance, ignoring it");
        }
    }
    let facts = facts::read(facts::variable(&identity, "DNS_NAME"), facts::variable(&identity, "PRIVATE_ADDRESS"));
    let (_sender, accepts_commands) = watch::channel(true);
    let agent = Agent::new(NodeType::Instance, Link::Forwarded, Path::new(JOURNALS).join(id), facts, accepts_commands);
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_all().thread_keep_alive(Duration::from_secs(1)).build()?.block_on(agent.run(true));
    Ok(())
}
