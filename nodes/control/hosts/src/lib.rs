//! A control node's part in a region on several machines: it stores the agents' roster, records what operators do, and moves
//! databases and caches off the hosts that are drained.
//!
//! This crate must not: decide which hosts may join. The agents do, also while there is no control store.

mod audit;
mod draining;
mod fault_gate;
mod records;
mod work;

pub use fault_gate::{FaultGate, read_faults_allowed};
pub use work::describe;

use anyhow::Result;
use breakwater_hosts_contract::{COMMAND_PATH, Command};
use breakwater_meta::Mirror;
use breakwater_node::Pages;
use breakwater_resources::Platform;
use breakwater_supervisor::Peers;
use breakwater_types::AccountId;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const STORE_TIMEOUT: Duration = Duration::from_secs(4);

struct Context {
    platform: Arc<Platform>,
    /// Its CloudTrail has the operators' events.
    first_account: AccountId,
    peers: Peers,
    /// The records of databases, caches and DAX clusters.
    engines: Arc<Mirror>,
}

fn deadline() -> Instant {
    Instant::now() + STORE_TIMEOUT
}

async fn handle(ctx: &Context, body: &[u8]) -> Result<Value> {
    let meta = &ctx.platform.meta;
    Ok(match serde_json::from_slice(body)? {
        Command::Read { epoch, known_version } => json!(records::read(meta, epoch, known_version).await?),
        Command::Write { epoch, previous_version, version, changes } => {
            json!(records::write(meta, epoch, previous_version, version, changes).await?)
        }
        Command::Audit(entry) => json!(audit::record(ctx, entry).await?),
        Command::Work(host) => json!(work::of_host(ctx, &host).await?),
        Command::SetDraining(host, is_draining) => json!(records::set_draining(meta, &host, is_draining).await?),
        Command::Deregister(host) => json!(records::deregister(meta, &host).await?),
        Command::Formats { finalizes } => json!(records::formats(meta, finalizes).await?),
    })
}

pub fn start(platform: &Arc<Platform>, first_account: AccountId, pages: &Pages) {
    let peers = Peers { transport: platform.transport.clone(), nodes: platform.nodes.clone() };
    let ctx =
        Arc::new(Context { platform: platform.clone(), first_account, peers, engines: platform.mirror(b"engines/") });
    platform.tasks.spawn(draining::DrainHosts(ctx.clone()));
    pages.action(COMMAND_PATH, move |body| {
        let ctx = ctx.clone();
        async move { handle(&ctx, &body).await.map_err(|error| format!("{error:#}")) }
    });
}
