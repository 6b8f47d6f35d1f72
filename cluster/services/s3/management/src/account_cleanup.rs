//! S3's part in the reset and the deletion of an account: its buckets, whose names belong to the region, and their queued
//! events. The keys of objects and of their blobs have the account's id.

use breakwater_resources::account_cleanup::{AccountCleanup, Purge};
use breakwater_resources::{TaskError, Versioned};
use breakwater_s3::notifications::{QUEUES, QueuedEvent};
use breakwater_s3::record::{BUCKETS, Bucket};
use futures::future::BoxFuture;

pub struct S3Cleanup;

impl AccountCleanup for S3Cleanup {
    fn own_prefixes(&self) -> Vec<Vec<u8>> {
        vec![BUCKETS.into(), QUEUES.into()]
    }

    fn clean<'a>(&'a self, purge: &'a Purge) -> BoxFuture<'a, Result<(), TaskError>> {
        Box::pin(async move {
            let account = purge.account();
            let events = purge.find(QUEUES.as_bytes(), |event: &QueuedEvent| event.account == *account).await?;
            purge.write_all(events.iter().map(Versioned::delete).collect()).await?;
            for bucket in purge.find(BUCKETS.as_bytes(), |bucket: &Bucket| bucket.account == *account).await? {
                // An earlier attempt may have released the name, and another account may have taken it.
                purge.write(vec![bucket.unchanged()], vec![bucket.delete()]).await?;
            }
            Ok(())
        })
    }
}
