//! Reads every chunk of this node now and then, slowly, so that damage is found while another copy is good.

use crate::blobs::Blobs;
use crate::chunks::Read;
use crate::model::{Blob, CATALOGUE};
use breakwater_meta::RangeRequest;
use std::sync::Weak;
use std::time::Duration;

/// Between two chunks, however many or few there are.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// For ever, as long as there is somebody to do it for. Damage is noted where it is found; the repair follows.
pub(crate) async fn run(blobs: Weak<Blobs>) {
    let whole_catalogue = RangeRequest::prefix(CATALOGUE, 1);
    let (mut range, mut unread) = (whole_catalogue.clone(), Vec::new());
    loop {
        let Some(pause) = blobs.upgrade().map(|blobs| {
            let count = u32::try_from(blobs.chunks.size().0).unwrap_or(u32::MAX).max(1);
            (blobs.settings.scrub_every / count).clamp(PAUSE_MIN, PAUSE_MAX)
        }) else {
            return;
        };
        tokio::time::sleep(pause).await;
        let Some(blobs) = blobs.upgrade() else { return };
        if unread.is_empty() {
            if range.start >= range.end {
                range = whole_catalogue.clone();
            }
            // The sweep reports entries that can't be read.
            let Ok(Some(entries)) = blobs.catalogue.next_page(&mut range).await else { continue };
            for entry in entries {
                let chunks = Blob::from_stored(&entry.value).map(|blob| blob.chunks).unwrap_or_default();
                unread.extend(chunks.into_iter().map(|chunk| (entry.key.clone(), chunk)));
            }
        }
        if let Some((blob, chunk)) = unread.pop()
            && matches!(blobs.chunks.scrub(chunk).await, Read::Missing | Read::Damaged)
        {
            blobs.request_repair(blob, chunk);
        }
    }
}
