//! Background tasks. They read the mirror of EC2's records, so a region without load balancers costs them no calls.

mod activate_balancers;
mod finish_draining;
mod publish_host_counts;
mod reconcile_interfaces;
mod reconcile_targets;

pub use activate_balancers::ActivateBalancers;
pub use finish_draining::FinishDraining;
pub use publish_host_counts::PublishHostCounts;
pub use reconcile_interfaces::ReconcileInterfaces;
pub use reconcile_targets::ReconcileTargets;

use crate::{Context, publishing};
use breakwater_aws::AwsError;
use breakwater_compute_contract::{Resource, prefix};
use breakwater_ec2::Store;
use breakwater_resources::{Pass, TaskError, Versioned};
use breakwater_types::AccountId;
use std::time::Duration;
use tokio::time::Instant;

const STORE_TIMEOUT: Duration = Duration::from_secs(10);

/// The records of all accounts.
fn scan<R: Resource>(ctx: &Context, pass: &Pass) -> Vec<Versioned<R>> {
    pass.decode_all(&ctx.view.mirror.scan_prefix(&prefix(R::KIND, None)))
}

async fn read<'c>(ctx: &'c Context, account: &AccountId) -> Result<Store<'c>, AwsError> {
    ctx.ec2.read(account, Instant::now() + STORE_TIMEOUT).await
}

/// Commits what `change` writes, with the records for hosts. If nothing differs, nothing is written.
async fn transact(
    ctx: &Context,
    account: &AccountId,
    change: &(dyn Fn(&mut Store<'_>) -> Result<(), AwsError> + Sync),
) -> Result<(), TaskError> {
    let deadline = Instant::now() + STORE_TIMEOUT;
    Ok(ctx.ec2.transact(account, deadline, |store| change(store).and_then(|()| publishing::publish(store))).await?)
}
