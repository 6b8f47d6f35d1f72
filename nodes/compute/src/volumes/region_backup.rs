//! Exports volumes for a backup of the region, and imports them in a restore.
//!
//! Backups store an image as it is on disk, so an encrypted one needs no key: `length (8)`, and then
//! `offset (8) | length (8) | data` for each chunk that isn't all zeros.

use super::store::{IMAGE, NEW_IMAGE, Store, create_private_directory};
use super::{blocking, copies, image_file, reconcile};
use crate::host::Host;
use crate::snapshots::image::Image;
use anyhow::{Context, Result, bail};
use breakwater_backup_contract::{Export, Item, Request, Restore};
use breakwater_compute_contract::volumes::{Volume, VolumeEvent, VolumeState};
use breakwater_node::Pages;
use serde_json::Value;
use std::io::{BufRead, Read, Write};
use std::path::Path;
use std::sync::Arc;
use tokio::runtime::Handle;

pub fn serve(host: &Arc<Host>, pages: &Pages) -> Result<()> {
    pages.action("/volumes/report-lost", {
        let host = host.clone();
        move |_| {
            let host = host.clone();
            async move { report_lost(&host).await.map(|()| Value::Null).map_err(|error| format!("{error:#}")) }
        }
    });
    let shared = host.clone();
    breakwater_backup_contract::serve(&host.settings.common.run_dir, move || {
        let host = shared.clone();
        Box::new(move |request, output| {
            let Request::Read(Item::Volume(id)) = request else { bail!("unsupported request") };
            Ok(serde_json::to_value(Handle::current().block_on(export(&host, &id, output))?)?)
        })
    })
}

fn own_volumes(host: &Host) -> Vec<Volume> {
    host.view.all::<Volume>().into_iter().filter(|volume| volume.host == host.name).collect()
}

async fn has_image(host: &Host, id: &str) -> Result<bool> {
    Ok(Store::open(host).await?.directory(host, id).await?.join(IMAGE).try_exists()?)
}

/// Only a replacement or a restore of the host shows that a missing image won't return.
async fn report_lost(host: &Host) -> Result<()> {
    for volume in own_volumes(host) {
        if volume.state == VolumeState::Ready && !has_image(host, &volume.id).await? {
            reconcile::report(host, &volume, VolumeEvent::Failed("its host's disk was lost".to_owned())).await?;
        }
    }
    Ok(())
}

async fn export(host: &Arc<Host>, id: &str, output: &mut dyn Write) -> Result<Export> {
    let volume = own_volumes(host).into_iter().find(|volume| volume.id == id && volume.state != VolumeState::Deleting);
    let Some(volume) = volume else { return Ok(Export::Deleted) };
    if !has_image(host, id).await? {
        return Ok(Export::Lost);
    }
    let copy = copies::copy_stored(host, &volume).await?;
    let image = Image::open(&copy.stored).await?;
    output.write_all(&image.length.to_be_bytes())?;
    let mut next = 0;
    while let Some((offset, chunk)) = image.next_chunk(next)? {
        next = offset + chunk.len() as u64;
        output.write_all(&[offset, chunk.len() as u64].map(u64::to_be_bytes).concat())?;
        output.write_all(&chunk)?;
    }
    Ok(Export::sent(""))
}

fn read_number(input: &mut impl Read) -> Result<u64> {
    let mut bytes = [0; 8];
    input.read_exact(&mut bytes)?;
    Ok(u64::from_be_bytes(bytes))
}

fn write_image(directory: &Path, mut input: impl BufRead) -> Result<()> {
    create_private_directory(directory)?;
    let temporary = directory.join(NEW_IMAGE);
    image_file::create(&temporary)?.set_len(read_number(&mut input)?)?;
    let image = Handle::current().block_on(Image::open_for_writing(&temporary))?;
    while !input.fill_buf()?.is_empty() {
        let offset = read_number(&mut input)?;
        let mut chunk = vec![0; read_number(&mut input)?.try_into()?];
        input.read_exact(&mut chunk)?;
        image.write_chunk(offset, &chunk)?;
    }
    image_file::commit(&temporary, &directory.join(IMAGE))
}

/// If the region is being restored, imports this host's volumes, and waits until all that instances may use is restored.
pub async fn import(host: &Host, pages: &Pages) -> Result<()> {
    let restore = Restore::new(&host.settings.common.data_dir, &host.settings.common.run_dir);
    if !restore.is_running() {
        return Ok(());
    }
    pages.not_ready("restoring its volumes");
    for pending in restore.all()? {
        let Item::Volume(id) = &pending.item else { continue };
        let directory = Store::open(host).await?.directory(host, id).await?;
        let input = restore.open(&pending.item)?;
        blocking(move || write_image(&directory, input)).await.with_context(|| format!("failed to restore {id}"))?;
        restore.complete(&pending.item)?;
    }
    pages.not_ready("waiting for the end of the restore");
    restore.finished().await;
    Ok(())
}
