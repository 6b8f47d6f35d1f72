//! An account's packs and manifests. Both are blobs named `ebs/ACCOUNT/SNAPSHOT/NUMBER`.

use super::{Content, SnapshotData};
use crate::errors::invalid_value;
use breakwater_aws::AwsError;
use breakwater_blobs::{Also, BlobError, Blobs};
use breakwater_compute_contract::snapshots::{Manifest, PackId};
use breakwater_meta::records::from_stored;
use breakwater_types::AccountId;
use bytes::{Bytes, BytesMut};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;
use tokio::time::Instant;

const PREFIX: &str = "ebs/";
const BLOB_TIMEOUT: Duration = Duration::from_secs(25);
const PAGE_SIZE: usize = 1_000;

fn deadline() -> Instant {
    Instant::now() + BLOB_TIMEOUT
}

/// Hosts retry server errors, and give up after client errors.
fn blob_error(error: BlobError) -> AwsError {
    match error {
        BlobError::CompareFailed | BlobError::NotApplied(_) | BlobError::Unknown(_) => AwsError::unavailable(error),
        BlobError::Invalid(_) | BlobError::Exists | BlobError::NoSpace(_) | BlobError::Damaged(_) => {
            invalid_value(format!("failed to access snapshot storage: {error}"))
        }
    }
}

/// Returns the accounts that have blobs, deleted ones included.
pub async fn accounts(blobs: &Blobs) -> Result<BTreeSet<AccountId>, AwsError> {
    let (mut accounts, mut after) = (BTreeSet::new(), None::<String>);
    loop {
        let next = blobs.list(PREFIX, after.as_deref(), 1, deadline()).await.map_err(blob_error)?;
        let Some(account) = next.first().and_then(|info| info.key.split('/').nth(1)) else { return Ok(accounts) };
        // `0` sorts right after `/`.
        after = Some(format!("{PREFIX}{account}0"));
        accounts.extend(AccountId::new(account).ok());
    }
}

pub struct Storage<'a> {
    pub blobs: &'a Blobs,
    pub account: &'a AccountId,
}

impl Storage<'_> {
    fn key(&self, pack: &PackId) -> String {
        format!("{PREFIX}{}/{}/{:016x}", self.account, pack.snapshot_id, pack.number)
    }

    pub async fn put(&self, pack: &PackId, data: Bytes) -> Result<(), AwsError> {
        let key = self.key(pack);
        self.blobs.put(&key, data, BTreeMap::new(), Also::default(), deadline()).await.map(drop).map_err(blob_error)
    }

    pub async fn read(&self, pack: &PackId, range: Range<u64>) -> Result<Bytes, AwsError> {
        let blob = self.blobs.open(&self.key(pack), deadline()).await.map_err(blob_error)?;
        let blob = blob.ok_or_else(|| invalid_value("a pack of the snapshot is missing".to_owned()))?;
        let (mut data, mut start) = (BytesMut::new(), range.start);
        while start < range.end {
            let part = self.blobs.read(&blob, start..range.end, deadline()).await.map_err(blob_error)?;
            if part.is_empty() {
                return Err(invalid_value("the range exceeds the pack".to_owned()));
            }
            start += part.len() as u64;
            data.extend_from_slice(&part);
        }
        Ok(data.freeze())
    }

    pub async fn manifest(&self, data: &SnapshotData) -> Result<Manifest, AwsError> {
        let missing = || invalid_value(format!("{} has no manifest", data.id));
        let key = self.key(&data.manifest_blob().ok_or_else(missing)?);
        let (_, bytes) = self.blobs.get(&key, deadline()).await.map_err(blob_error)?.ok_or_else(missing)?;
        from_stored(&bytes).map_err(AwsError::internal)
    }

    /// Lists the blobs that one snapshot has uploaded, or all.
    pub async fn list(&self, snapshot_id: Option<&str>) -> Result<BTreeSet<PackId>, AwsError> {
        let folder = snapshot_id.map_or(String::new(), |id| format!("{id}/"));
        let (prefix, mut after, mut all) = (format!("{PREFIX}{}/{folder}", self.account), None, BTreeSet::new());
        loop {
            let mut page =
                self.blobs.list(&prefix, after.as_deref(), PAGE_SIZE, deadline()).await.map_err(blob_error)?;
            all.extend(page.iter().filter_map(|info| {
                let mut parts = info.key.rsplit('/');
                let number = u64::from_str_radix(parts.next()?, 16).ok()?;
                Some(PackId { snapshot_id: parts.next()?.to_owned(), number })
            }));
            if page.len() < PAGE_SIZE {
                return Ok(all);
            }
            after = page.pop().map(|last| last.key);
        }
    }

    pub async fn delete(&self, pack: &PackId) -> Result<(), AwsError> {
        self.blobs.delete(&self.key(pack), deadline()).await.map(drop).map_err(blob_error)
    }
}

impl SnapshotData {
    pub fn manifest_blob(&self) -> Option<PackId> {
        match self.content {
            Content::Stored { manifest_number: number, .. } => Some(PackId { snapshot_id: self.id.clone(), number }),
            Content::Uploading { .. } => None,
        }
    }
}
