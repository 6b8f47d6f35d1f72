//! A snapshot's storage, which a host reaches through control nodes.

use super::reader::Reader;
use crate::host::Host;
use anyhow::Result;
use breakwater_compute_contract::ControlRequest;
use breakwater_compute_contract::snapshots::{OpenSnapshot, PackId, SnapshotAction, SnapshotRequest};
use breakwater_snapshot_chunks::Codec;
use breakwater_types::AccountId;
use bytes::Bytes;
use serde::de::DeserializeOwned;
use std::time::Duration;

/// It allows for a pack's writes in two zones.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(30);
/// A short outage shouldn't restart a long transfer.
const ATTEMPTS_MAX: u32 = 6;
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// Tests replace it with storage in memory.
pub trait Remote: Sync {
    fn put_pack(&self, number: u64, data: Bytes) -> impl Future<Output = Result<()>> + Send;
    fn read(&self, pack: &PackId, offset: u32, length: u32) -> impl Future<Output = Result<Bytes>> + Send;
    fn report_progress(&self, percent: u8) -> impl Future<Output = Result<()>> + Send;
}

pub struct ControlRemote<'h> {
    host: &'h Host,
    account: AccountId,
    snapshot_id: String,
}

impl<'h> ControlRemote<'h> {
    pub fn new(host: &'h Host, account: &AccountId, snapshot_id: &str) -> Self {
        ControlRemote { host, account: account.clone(), snapshot_id: snapshot_id.to_owned() }
    }

    pub async fn call<T: DeserializeOwned>(&self, action: SnapshotAction) -> Result<T> {
        let request = SnapshotRequest { account: self.account.clone(), id: self.snapshot_id.clone(), action };
        let (request, mut attempt) = (ControlRequest::Snapshot(request), 1);
        loop {
            match self.host.control.call(&request, TRANSFER_TIMEOUT).await {
                Err(failure) if failure.is_retryable && attempt < ATTEMPTS_MAX => attempt += 1,
                result => return Ok(result?),
            }
            tokio::time::sleep(RETRY_DELAY * attempt * attempt).await;
        }
    }

    pub async fn open(self) -> Result<Reader<Self>> {
        let OpenSnapshot { data_key, manifest } = self.call(SnapshotAction::Open).await?;
        Ok(Reader { remote: self, codec: Codec::new(data_key)?, manifest })
    }
}

impl Remote for ControlRemote<'_> {
    async fn put_pack(&self, number: u64, data: Bytes) -> Result<()> {
        self.call(SnapshotAction::PutPack { number, data }).await
    }

    async fn read(&self, pack: &PackId, offset: u32, length: u32) -> Result<Bytes> {
        self.call(SnapshotAction::Read { pack: pack.clone(), offset, length }).await
    }

    async fn report_progress(&self, percent: u8) -> Result<()> {
        self.call(SnapshotAction::Progress { percent }).await
    }
}
