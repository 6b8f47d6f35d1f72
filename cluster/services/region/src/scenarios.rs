//! Stores and ends impairments, for this API and for `breakwater chaos scenario`.

use crate::accounts::AccountState;
use crate::fault::Fault;
use crate::plan::Members;
use crate::{Context, conflict, decode, not_found};
use breakwater_aws::AwsError;
use breakwater_build::boxed;
use breakwater_compute_contract::volumes::Volume;
use breakwater_compute_contract::{Resource, prefix};
use breakwater_faults_contract::impairments::{
    IMPAIRMENTS_MAX, Impairment, ImpairmentRecord, POWER_OFF_DELAY_MS, PREFIX, exceeded_limit,
};
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Compare, Op, RangeRequest, Txn};
use breakwater_resources::{Pass, Platform, Task, TaskError};
use breakwater_types::AccountId;
use breakwater_types::formats::INTEGRITY;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// After this time, a listing uses this node's mirror, so that it works without a quorum.
const READ_TIMEOUT: Duration = Duration::from_secs(1);
const MIRROR_TIMEOUT: Duration = Duration::from_secs(3);
/// GetFault finds a scenario for this long after its end.
const RETENTION_MS: i64 = 600_000;
const VOLUMES_MAX: usize = 5_000;
const SOURCE: &str = "chaos";

impl Context {
    /// With their revisions.
    async fn stored_impairments(&self, deadline: Instant) -> Result<Vec<(u64, ImpairmentRecord)>, AwsError> {
        let range = RangeRequest::prefix(PREFIX.as_bytes(), 10 * IMPAIRMENTS_MAX);
        let entries = self.platform.meta.range(range, deadline).await.map_err(AwsError::unavailable)?.entries;
        Ok(entries.iter().filter_map(|entry| Some((entry.mod_revision, from_stored(&entry.value).ok()?))).collect())
    }

    /// Includes those that have ended and whose records haven't been deleted yet.
    #[boxed]
    pub async fn list_impairments(&self) -> Vec<ImpairmentRecord> {
        match self.stored_impairments(Instant::now() + READ_TIMEOUT).await {
            Ok(stored) => stored.into_iter().map(|(_, record)| record).collect(),
            Err(_) => self.platform.rehearsals.records(PREFIX),
        }
    }

    /// Returns whether the comparisons held.
    async fn write_impairments(
        &self,
        compares: Vec<Compare>,
        success: Vec<Op>,
        deadline: Instant,
    ) -> Result<bool, AwsError> {
        let txn = Txn { compares, success, failure: Vec::new() };
        Ok(self.platform.meta.txn(txn, deadline).await.map_err(AwsError::unavailable)?.succeeded)
    }

    /// Without a volume to pause, a power interruption has no recovery.
    async fn choose_volume(&self, record: &mut ImpairmentRecord, deadline: Instant) -> Result<(), AwsError> {
        let Impairment::PowerInterruption { zone, outage_ms, volume_ids, .. } = &mut record.impairment else {
            return Ok(());
        };
        let outage_end = Some(record.started_unix_ms.saturating_add_unsigned(*outage_ms));
        if record.ends_unix_ms > outage_end {
            let range = RangeRequest::prefix(&prefix(Volume::KIND, record.account.as_ref()), VOLUMES_MAX);
            let entries = self.platform.meta.range(range, deadline).await.map_err(AwsError::unavailable)?.entries;
            let mut volumes = entries.iter().filter_map(|entry| from_stored::<Volume>(&entry.value).ok());
            volume_ids.extend(volumes.find(|volume| volume.outlives_instance_in(zone)).map(|volume| volume.id));
        }
        if volume_ids.is_empty() {
            record.ends_unix_ms = outage_end;
        }
        Ok(())
    }

    /// Starts a planned impairment now. If one with its id is stored, returns that one instead.
    pub(crate) async fn add_impairment(
        &self,
        mut record: ImpairmentRecord,
        deadline: Instant,
    ) -> Result<ImpairmentRecord, AwsError> {
        if self.platform.formats.active() < INTEGRITY {
            return Err(conflict("scenarios need all nodes on this release: finish the upgrade first"));
        }
        self.choose_volume(&mut record, deadline).await?;
        loop {
            let stored = self.stored_impairments(deadline).await?;
            if let Some((_, existing)) = stored.iter().find(|(_, other)| other.id == record.id) {
                return Ok(existing.clone());
            }
            let now = self.platform.clock.unix_ms();
            let (active, ended): (Vec<_>, Vec<_>) = stored.iter().partition(|(_, other)| other.is_active(now));
            if let Some(message) = exceeded_limit(active.iter().map(|(_, other)| other), record.account.as_ref()) {
                return Err(conflict(message));
            }
            let ends_unix_ms = record.ends_unix_ms.map(|duration_ms| now.saturating_add(duration_ms));
            let started = ImpairmentRecord { started_unix_ms: now, ends_unix_ms, ..record.clone() };
            let evicted = ended.iter().filter(|_| ended.len() >= IMPAIRMENTS_MAX);
            let mut ops: Vec<Op> = evicted.map(|(_, other)| Op::Delete { key: other.key() }).collect();
            ops.push(Op::put(started.key(), to_stored(&started).map_err(AwsError::internal)?));
            if self.write_impairments(vec![Compare::Absent(started.key())], ops, deadline).await? {
                self.await_impairment(&started, deadline).await;
                if matches!(started.impairment, Impairment::PowerInterruption { .. }) {
                    tokio::time::sleep(Duration::from_millis(POWER_OFF_DELAY_MS.unsigned_abs())).await;
                }
                return Ok(started);
            }
        }
    }

    /// Ends the selected impairments that are active, and returns them.
    #[boxed]
    pub async fn end_impairments(
        &self,
        is_selected: &(dyn Fn(&ImpairmentRecord) -> bool + Sync),
        deadline: Instant,
    ) -> Result<Vec<ImpairmentRecord>, AwsError> {
        loop {
            let stored = self.stored_impairments(deadline).await?;
            let now = self.platform.clock.unix_ms();
            let (mut compares, mut ops, mut ended) = (Vec::new(), Vec::new(), Vec::new());
            for (revision, record) in stored.into_iter().filter(|(_, it)| it.is_active(now) && is_selected(it)) {
                let record = ImpairmentRecord { ends_unix_ms: Some(now), ..record };
                compares.push(Compare::ModRevision(record.key(), revision));
                ops.push(Op::put(record.key(), to_stored(&record).map_err(AwsError::internal)?));
                ended.push(record);
            }
            let Some(last) = ended.last() else { return Ok(ended) };
            if self.write_impairments(compares, ops, deadline).await? {
                self.await_impairment(last, deadline).await;
                return Ok(ended);
            }
        }
    }

    /// Waits until this node and its timeline have the record. If they take too long, the record still applies.
    async fn await_impairment(&self, record: &ImpairmentRecord, deadline: Instant) {
        let rehearsals = &self.platform.rehearsals;
        let mut changed = rehearsals.changed();
        let received = async {
            while !rehearsals.records::<ImpairmentRecord>(PREFIX).contains(record) && changed.changed().await.is_ok() {}
            self.parts.topology.observe().await;
        };
        let _ = timeout_at(deadline.min(Instant::now() + MIRROR_TIMEOUT), received).await;
    }

    /// Starts a scenario for the operator. `request` is that of InjectFault, and the default is the first account.
    #[boxed]
    pub async fn start_scenario(&self, request: &[u8], deadline: Instant) -> Result<Value, AwsError> {
        let planned = decode::<Members>(request)?.plan_scenario(self, &self.parts.first_account, SOURCE)?;
        if let Some(account) = planned.account().filter(|account| **account != self.parts.first_account)
            && !matches!(self.parts.accounts.state(account.clone(), deadline).await?, AccountState::Active)
        {
            return Err(not_found(format!("There is no account {account}.")));
        }
        Ok(match planned {
            Fault::Api(fault) => json!({"api": self.add_api_fault(fault, deadline).await?}),
            Fault::Impairment(record) => json!({"impairment": self.add_impairment(record, deadline).await?}),
            Fault::Ordered(_) => return Err(AwsError::internal("a scenario isn't an order")),
        })
    }

    pub(crate) async fn end_impairments_of(&self, account: &AccountId, deadline: Instant) -> Result<(), AwsError> {
        self.end_impairments(&|record| record.account.as_ref() == Some(account), deadline).await.map(drop)
    }
}

/// Deletes the records of impairments that have ended.
pub struct ExpireImpairments(pub Arc<Platform>);

impl Task for ExpireImpairments {
    const NAME: &'static str = "region.expire_impairments";
    const INTERVAL: Duration = Duration::from_secs(300);
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let records: Vec<ImpairmentRecord> = self.0.rehearsals.records(PREFIX);
        let before_unix_ms = self.0.clock.unix_ms() - RETENTION_MS;
        let expired = records.iter().filter(|record| !record.is_active(before_unix_ms));
        let ops: Vec<Op> = expired.map(|record| Op::Delete { key: record.key() }).collect();
        if !ops.is_empty() {
            pass.write(Vec::new(), ops).await?;
        }
        Ok(())
    }
}
