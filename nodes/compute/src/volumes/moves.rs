//! Copies a volume's image from its previous host, as it is on disk. That host keeps it until the record drops it.

use super::store::{IMAGE, NEW_IMAGE, Store, create_private_directory};
use super::{blocking, image_file, lock};
use crate::host::Host;
use crate::snapshots::image::Image;
use anyhow::{Result, ensure};
use breakwater_compute_contract::volumes::{Volume, VolumeEvent};
use breakwater_meta::records::{from_message, to_stored};
use breakwater_transport::{Inbound, Refusal};
use breakwater_types::{AccountId, NodeName};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The source may have to skip many zeros.
const READ_TIMEOUT: Duration = Duration::from_secs(120);
const WRITE_RETRY_DELAY: Duration = Duration::from_secs(300);

#[derive(Serialize, Deserialize)]
struct Request {
    account: AccountId,
    id: String,
    offset: u64,
}

#[derive(Serialize, Deserialize)]
enum Response {
    /// The image's length, and the first chunk from the offset on that isn't all zeros.
    Image(u64, Option<(u64, Bytes)>),
    Lost,
}

async fn read(host: &Host, caller: &NodeName, request: Request) -> Result<Response> {
    let store = Store::open(host).await?;
    let _lock = lock(host, &request.id).await;
    let volume = host.view.get::<Volume>(&request.account, &request.id);
    let is_moving = volume.is_some_and(|it| it.host == *caller && it.moving_from.as_ref() == Some(&host.name));
    ensure!(is_moving, "the volume isn't moving to {caller}");
    let device = super::Device::read(store, &request.id);
    ensure!(!super::reconcile::is_running_root(host, device.as_ref()), "the volume's instance is still running");
    Ok(match store.directory(host, &request.id).await?.join(IMAGE) {
        path if !path.try_exists()? => Response::Lost,
        path => {
            if store.devices().join(&request.id).exists() {
                // It was detached by force while this host was unreachable.
                super::device::close(host, &request.id).await?;
            }
            let image = Image::open(&path).await?;
            let length = image.length;
            let chunk = blocking(move || image.next_chunk(request.offset)).await?;
            Response::Image(length, chunk.map(|(offset, data)| (offset, data.into())))
        }
    })
}

/// Serves a request of another compute-node.
pub async fn serve(host: &Host, call: Inbound) -> Result<Bytes, (Refusal, String)> {
    let request = from_message(&call.payload).map_err(|error| (Refusal::Malformed, error))?;
    let response = read(host, &call.from.name, request).await.map_err(|error| format!("{error:#}"));
    response.and_then(|response| to_stored(&response)).map(Bytes::from).map_err(|error| (Refusal::Failed, error))
}

/// Returns what to report. After an error, the next attempt starts from the beginning.
pub async fn pull(host: &Host, volume: &Volume, source: &NodeName) -> Result<VolumeEvent> {
    let directory = Store::open(host).await?.directory(host, &volume.id).await?;
    create_private_directory(&directory)?;
    let temporary = directory.join(NEW_IMAGE);
    let mut request = Request { account: volume.account.clone(), id: volume.id.clone(), offset: 0 };
    loop {
        let Response::Image(length, chunk) = host.peers.call(source, &request, READ_TIMEOUT).await? else {
            return Ok(VolumeEvent::Failed("its host's disk was lost".to_owned()));
        };
        if request.offset == 0 {
            image_file::create(&temporary)?.set_len(length)?;
        }
        let Some((offset, data)) = chunk else { break };
        request.offset = offset + data.len() as u64;
        let image = Image::open_for_writing(&temporary).await?;
        if let Err(error) = blocking(move || image.write_chunk(offset, &data)).await {
            // The disk is probably full, and other volumes need the space.
            std::fs::remove_file(&temporary)?;
            tokio::time::sleep(WRITE_RETRY_DELAY).await;
            return Err(error);
        }
    }
    blocking(move || image_file::commit(&temporary, &directory.join(IMAGE))).await?;
    Ok(VolumeEvent::Ready { size_gib: volume.actual_gib })
}
