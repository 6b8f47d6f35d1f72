//! Creates, resets and deletes accounts, for the region's API and for the admin socket.
//!
//! A reset or a deletion is a request in the control store, which the leader carries out:
//!
//! 1. Every front door refuses the account's calls, and finishes those that are running.
//! 2. Rounds of a sweep and of the services' cleanups run, until a round has nothing to do.
//! 3. A reset begins a new epoch and reopens the account. A deletion replaces it by a tombstone, for a last sweep.
//!
//! This crate must not: know a service's records. Services add an `AccountCleanup` of the kit.
//!
//! Invariants:
//! - Every write of a purge compares its request, so a deposed leader deletes nothing once the request is complete.
//! - A request is removed only after every reachable front door acts on its result.
//!
//! Start reading at `tasks/purge_accounts.rs`.

mod admin;
mod api;
mod audit;
mod faults;
mod front_doors;
mod purge;
mod requests;
mod sweep;
mod tasks;
#[cfg(test)]
mod tests;

pub use admin::serve_admin;
pub use api::RegionAccounts;

use breakwater_faults_contract::hosts::FaultController;
use breakwater_meta::Mirror;
use breakwater_resources::Platform;
use breakwater_types::AccountId;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const STORE_TIMEOUT: Duration = Duration::from_secs(10);

fn deadline() -> Instant {
    Instant::now() + STORE_TIMEOUT
}

/// What the crate needs beyond the platform.
pub struct Parts {
    /// It can't be deleted, and its event history shows what was done to the other accounts.
    pub first_account: AccountId,
    /// A mirror of IAM's records.
    pub identities: Arc<Mirror>,
    pub fault_controller: Arc<dyn FaultController>,
}

pub struct Context {
    platform: Arc<Platform>,
    first_account: AccountId,
    identities: Arc<Mirror>,
}

/// Call it after all services have started, or a purge could run without their cleanups.
pub fn start(platform: &Arc<Platform>, parts: Parts) -> Arc<Context> {
    let Parts { first_account, identities, fault_controller } = parts;
    let ctx = Arc::new(Context { platform: platform.clone(), first_account, identities });
    platform.clean_accounts_with(faults::FaultCleanup(fault_controller));
    platform.tasks.spawn(tasks::PurgeAccounts(ctx.clone()));
    platform.tasks.spawn(tasks::ExpireTombstones(ctx.clone()));
    ctx
}
