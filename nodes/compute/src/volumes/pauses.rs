//! Pauses the I/O of volumes, for experiments and for the recovery from a power interruption.
//!
//! A pause suspends a mounted volume as a copy does, and holds the volume's lock meanwhile. A process that waits for the
//! volume can't be killed, so the pause ends as soon as the instance is to stop.

use super::device::Device;
use super::store::Store;
use super::{copies, lock};
use crate::host::Host;
use crate::instances;
use anyhow::Result;
use breakwater_compute_contract::volumes::{AttachmentState, Volume};
use breakwater_faults_contract::impairments::{ImpairmentRecord, PREFIX};
use breakwater_types::AccountId;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// This host's volumes that are paused now or later, with their accounts.
fn scheduled(host: &Host) -> BTreeSet<(AccountId, String)> {
    let mut volumes = BTreeSet::new();
    for record in host.rehearsals.records::<ImpairmentRecord>(PREFIX) {
        let Some(account) = record.account.as_ref().filter(|_| record.is_active(host.clock.unix_ms())) else {
            continue;
        };
        volumes.extend(record.impairment.volume_ids().iter().map(|id| (account.clone(), id.clone())));
    }
    volumes.retain(|(account, id)| host.view.get::<Volume>(account, id).is_some_and(|it| it.host == host.name));
    volumes
}

/// Follows the records until the node stops.
pub async fn run(host: Arc<Host>) -> Result<()> {
    let mut changed = host.rehearsals.changed();
    let mut followed = BTreeSet::new();
    let mut tasks = JoinSet::new();
    loop {
        for volume in scheduled(&host) {
            if followed.insert(volume.clone()) {
                tasks.spawn(follow(host.clone(), volume));
            }
        }
        tokio::select! {
            changed = changed.changed() => changed?,
            Some(volume) = tasks.join_next() => drop(followed.remove(&volume?)),
        }
    }
}

/// Returns the volume once no pause of it is left.
async fn follow(host: Arc<Host>, volume: (AccountId, String)) -> (AccountId, String) {
    let (account, id) = &volume;
    while scheduled(&host).contains(&volume) {
        if let Err(error) = pause_if_due(&host, account, id).await {
            tracing::warn!(volume = id, error = format!("{error:#}"), "failed to pause volume, will retry");
            tokio::time::sleep(RETRY_DELAY).await;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    volume
}

fn is_due(host: &Host, account: &AccountId, id: &str) -> bool {
    let records: Vec<ImpairmentRecord> = host.rehearsals.records(PREFIX);
    let attachment = host.view.get::<Volume>(account, id).and_then(|volume| volume.attachment);
    records.iter().any(|record| record.pauses_volume(account, id, host.clock.unix_ms()))
        && attachment.is_some_and(|attachment| {
            attachment.state == AttachmentState::Attached && instances::is_up(host, &attachment.instance_id)
        })
}

/// Returns when the volume runs again.
async fn pause_if_due(host: &Host, account: &AccountId, id: &str) -> Result<()> {
    if !is_due(host, account, id) {
        return Ok(());
    }
    let store = Store::open(host).await?;
    let _lock = lock(host, id).await;
    let Some(device) = Device::read(store, id).filter(|device| device.is_busy(store)) else { return Ok(()) };
    let suspension = copies::suspend(store, &device).await?;
    tracing::info!(volume = id, "paused the volume's I/O");
    while is_due(host, account, id) && device.is_busy(store) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    copies::resume(store, &device, suspension).await?;
    tracing::info!(volume = id, "resumed the volume's I/O");
    Ok(())
}
