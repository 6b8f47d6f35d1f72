//! EC2's part in the reset and the deletion of an account.
//!
//! Instances are killed before any record is deleted, because only a host's report shows that their processes are gone.
//! Hosts remove the files of instances and volumes when they find no record.

use crate::context::Context;
use crate::store::{Store, VERSION_KEY};
use crate::volumes::unreachable_hosts::reachable;
use breakwater_aws::AwsError;
use breakwater_compute_contract::instances::{Instance, InstanceState};
use breakwater_compute_contract::{PREFIX, prefix};
use breakwater_meta::{Op, RangeRequest, prefix_end};
use breakwater_resources::TaskError;
use breakwater_resources::account_cleanup::{AccountCleanup, Purge};
use breakwater_types::formats;
use futures::future::BoxFuture;
use std::sync::Arc;

/// These keep a transaction within the control store's limits.
const KILLS_MAX: usize = 50;
const DELETIONS_MAX: usize = 500;

pub struct Ec2Cleanup(pub Arc<Context>);

fn is_being_killed(instance: &Instance) -> bool {
    instance.state == InstanceState::ShuttingDown && instance.is_forced
}

/// The instances that may have processes. An unreadable record is skipped: its host kills the instance once it is gone.
fn live_instances(store: &Store<'_>) -> Vec<Instance> {
    let instances = store.starting_at::<Instance>("").flatten();
    instances.filter(|instance| !matches!(instance.state, InstanceState::Stopped | InstanceState::Terminated)).collect()
}

/// Protection against termination doesn't apply.
fn kill_some(store: &mut Store<'_>, purge: &Purge) -> Result<(), AwsError> {
    store.compares.push(purge.guard());
    for instance in live_instances(store).into_iter().filter(|instance| !is_being_killed(instance)).take(KILLS_MAX) {
        let generation = instance.generation + 1;
        store.put(&Instance { state: InstanceState::ShuttingDown, is_forced: true, generation, ..instance })?;
    }
    Ok(())
}

/// Returns when no reachable host has a process of the account's instances.
async fn kill_instances(ctx: &Context, purge: &Purge) -> Result<(), TaskError> {
    loop {
        let live = live_instances(&ctx.read(purge.account(), purge.deadline()).await?);
        if !live.iter().all(is_being_killed) {
            ctx.transact(purge.account(), purge.deadline(), |store| kill_some(store, purge)).await?;
            continue;
        }
        let hosts = live.into_iter().map(|instance| instance.host).collect();
        if reachable(ctx, hosts).await.is_empty() || !purge.wait().await {
            return Ok(());
        }
    }
}

/// Returns the account's keys of every kind of record, including the kinds that other services store here.
async fn keys(purge: &Purge) -> Result<Vec<Vec<u8>>, TaskError> {
    let (mut next, mut keys) = (RangeRequest::prefix(PREFIX, 1), Vec::new());
    while let Some(first) = purge.replica()?.range(next.clone()).await.map_err(TaskError::other)?.entries.pop() {
        let path = String::from_utf8_lossy(&first.key[PREFIX.len()..]);
        next.start = match path.split_once('/') {
            Some((kind, _)) => {
                purge.scan(&prefix(kind, Some(purge.account())), &mut |entry| keys.push(entry.key.to_vec())).await?;
                prefix_end(&prefix(kind, None))
            }
            None => Vec::new(),
        };
        next.start = next.start.max([&first.key[..], &[0]].concat());
    }
    Ok(keys)
}

impl AccountCleanup for Ec2Cleanup {
    fn own_prefixes(&self) -> Vec<Vec<u8>> {
        vec![PREFIX.into()]
    }

    fn clean<'a>(&'a self, purge: &'a Purge) -> BoxFuture<'a, Result<(), TaskError>> {
        Box::pin(async move {
            if self.0.platform.formats.active() >= formats::RECOVERY {
                kill_instances(&self.0, purge).await?;
            }
            for batch in keys(purge).await?.chunks(DELETIONS_MAX) {
                let deletions = batch.iter().map(|key| Op::Delete { key: key.clone() });
                // Without a new version, a concurrent transaction could store a deleted record again.
                purge.write(Vec::new(), deletions.chain([Op::put(VERSION_KEY, Vec::new())]).collect()).await?;
            }
            Ok(())
        })
    }
}
