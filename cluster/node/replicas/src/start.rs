//! Changes a node's replicas before any of them runs. Each step can be repeated after a crash.

use anyhow::{Context, Result};
use breakwater_backup_contract::{ForcedGroup, Item, RECOVERY_ORDER, Restore};
use breakwater_build::boxed;
use breakwater_consensus::{Groups, Image, Member};
use breakwater_node::{Common, Pages};
use breakwater_types::GroupId;
use bytes::Bytes;
use std::fs;
use std::path::Path;
use std::sync::Arc;

/// Returns the commands that a group must apply after it may have lost the end of its log.
pub type AfterLoss = fn(&Image) -> Result<Vec<Bytes>>;

/// Call this before the node's stores are opened.
pub fn restore_disk_id(common: &Common) -> Result<()> {
    let restore = Restore::new(&common.data_dir, &common.run_dir);
    let Some(disk) = restore.get(&Item::Disk)? else { return Ok(()) };
    Member::assign_id(&common.data_dir, &common.identity_dir, disk.detail.parse()?)?;
    Ok(restore.complete(&Item::Disk)?)
}

/// Carries out what `breakwater restore` and `breakwater recover` have ordered, if anything.
#[boxed]
pub async fn restore_and_recover(
    common: &Common,
    groups: Arc<Groups>,
    pages: &Pages,
    after_loss: AfterLoss,
) -> Result<()> {
    let restore = Restore::new(&common.data_dir, &common.run_dir);
    let order = common.data_dir.join(RECOVERY_ORDER);
    if restore.is_running() {
        pages.not_ready("restoring its replicas");
    }
    tokio::task::spawn_blocking(move || import(&groups, &restore).and_then(|()| recover(&groups, &order, after_loss)))
        .await?
}

fn import(groups: &Groups, restore: &Restore) -> Result<()> {
    for pending in restore.all()? {
        let Item::Group(group) = pending.item else { continue };
        let imported = groups.import(GroupId(group), pending.detail.parse()?, &mut restore.open(&pending.item)?);
        imported.with_context(|| format!("failed to restore the group {group}"))?;
        restore.complete(&pending.item)?;
    }
    Ok(())
}

fn recover(groups: &Groups, order: &Path, after_loss: AfterLoss) -> Result<()> {
    if !order.exists() {
        return Ok(());
    }
    let forced: Vec<ForcedGroup> = serde_json::from_slice(&fs::read(order)?).context(RECOVERY_ORDER)?;
    for image in groups.images()? {
        if forced.contains(&ForcedGroup { group: image.group.0, voters: image.voters() }) {
            groups.force_sole_voter(&image, after_loss(&image)?)?;
            tracing::warn!(group = %image.group, "this replica is now the only voter, as the operator has ordered");
        }
    }
    Ok(fs::remove_file(order)?)
}
