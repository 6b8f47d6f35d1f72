//! Stores and removes the errors and delays of calls, for this API and for `breakwater chaos`.

use crate::{Context, conflict, invalid, wait_deadline};
use breakwater_aws::{AwsError, Call};
use breakwater_build::boxed;
use breakwater_faults_contract::api::{self, ApiFault, Effect, FAULTS_MAX};
use breakwater_faults_contract::hosts::Order;
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Op, RangeRequest, Txn};
use breakwater_types::formats::{INTEGRITY, RECOVERY};
use std::time::Duration;
use tokio::time::Instant;

/// After this time, a listing uses this node's mirror, so that it works without a quorum.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// CloudWatch's requests are signed for another name than the prefix of its actions.
fn action_prefix(service: &'static str) -> &'static str {
    if service == "monitoring" { "cloudwatch" } else { service }
}

fn is_named(pattern: &str, service: &'static str) -> bool {
    api::matches(pattern, service) || api::matches(pattern, action_prefix(service))
}

fn is_selected(patterns: &[String], service: &'static str) -> bool {
    !api::EXEMPT_SERVICES.contains(&service)
        && (patterns.is_empty() || patterns.iter().any(|pattern| is_named(pattern, service)))
}

fn delete(fault: &ApiFault) -> Op {
    Op::Delete { key: api::key(&fault.id) }
}

impl Context {
    /// The names of the services that the patterns select. No pattern selects all.
    pub(crate) fn service_names(&self, patterns: &[String]) -> Vec<&'static str> {
        let names = self.parts.services.iter().map(|service| service.name());
        let mut names: Vec<&str> = names.filter(|name| is_selected(patterns, name)).map(action_prefix).collect();
        names.sort_unstable();
        names.dedup();
        names
    }

    /// A misspelt name would silently match no call.
    pub(crate) fn check_services(&self, patterns: &[String]) -> Result<(), AwsError> {
        if let Some(unknown) = patterns.iter().find(|it| self.service_names(std::slice::from_ref(it)).is_empty()) {
            let all = self.service_names(&[]).join(", ");
            return Err(invalid(format!("no service {unknown:?}: the services are {all}")));
        }
        Ok(())
    }

    pub(crate) fn check_names(&self, fault: &ApiFault) -> Result<(), AwsError> {
        self.check_services(&fault.services)?;
        if let Some(url) = fault.resources.iter().find(|resource| resource.contains("://")) {
            return Err(invalid(format!("{url:?} is a URL: name a resource by its name or ARN")));
        }
        let selected = self.parts.services.iter().filter(|service| is_selected(&fault.services, service.name()));
        let operations: Vec<&str> = selected.flat_map(|service| service.operation_names()).collect();
        match fault.operations.iter().find(|it| !operations.iter().any(|name| api::matches(it, name))) {
            Some(unknown) => {
                Err(invalid(format!("no operation {unknown:?} in these services: write it as in their API references")))
            }
            None => Ok(()),
        }
    }

    async fn stored_api_faults(&self, deadline: Instant) -> Result<Vec<ApiFault>, AwsError> {
        let range = RangeRequest::prefix(api::PREFIX.as_bytes(), 10 * FAULTS_MAX);
        let response = self.platform.meta.range(range, deadline).await.map_err(AwsError::unavailable)?;
        Ok(response.entries.iter().filter_map(|entry| from_stored(&entry.value).ok()).collect())
    }

    /// Includes those whose time is over and whose records haven't been deleted yet.
    pub(crate) async fn list_api_faults(&self) -> Vec<ApiFault> {
        self.stored_api_faults(Instant::now() + READ_TIMEOUT).await.unwrap_or_else(|_| {
            let entries = self.platform.api_faults.scan_prefix(api::PREFIX.as_bytes());
            entries.iter().filter_map(|entry| from_stored(&entry.value).ok()).collect()
        })
    }

    async fn commit(&self, success: Vec<Op>, deadline: Instant) -> Result<(), AwsError> {
        let txn = Txn { success, ..Txn::default() };
        self.platform.meta.txn(txn, deadline).await.map(drop).map_err(AwsError::unavailable)
    }

    /// Starts the fault now, with the duration that it has. If a fault with its id is stored, returns that one instead.
    #[boxed]
    pub async fn add_api_fault(&self, mut fault: ApiFault, deadline: Instant) -> Result<ApiFault, AwsError> {
        let format = if matches!(fault.effect, Effect::Outage { .. }) { INTEGRITY } else { RECOVERY };
        if self.platform.formats.active() < format {
            return Err(conflict("faults of the API need all nodes on this release: finish the upgrade first"));
        }
        self.check_names(&fault)?;
        let stored = self.stored_api_faults(deadline).await?;
        if let Some(existing) = stored.iter().find(|other| other.id == fault.id) {
            return Ok(existing.clone());
        }
        // The region's clock may have an offset from the caller's.
        let now = self.platform.clock.unix_ms();
        fault.ends_unix_ms =
            fault.ends_unix_ms.map(|end| now.saturating_add(end.saturating_sub(fault.started_unix_ms)));
        fault.started_unix_ms = now;
        let (active, ended): (Vec<_>, Vec<_>) = stored.into_iter().partition(|fault| fault.is_active(now));
        if active.len() >= FAULTS_MAX {
            return Err(conflict(format!("the region already has {FAULTS_MAX} faults of the API")));
        }
        let put = Op::put(api::key(&fault.id), to_stored(&fault).map_err(AwsError::internal)?);
        self.commit(ended.iter().map(delete).chain([put]).collect(), deadline).await?;
        Ok(fault)
    }

    /// Removes the selected faults. Returns those of them that were active.
    #[boxed]
    pub async fn remove_api_faults(
        &self,
        is_selected: &(dyn Fn(&ApiFault) -> bool + Sync),
        deadline: Instant,
    ) -> Result<Vec<ApiFault>, AwsError> {
        let mut faults = self.stored_api_faults(deadline).await?;
        faults.retain(is_selected);
        if !faults.is_empty() {
            self.commit(faults.iter().map(delete).collect(), deadline).await?;
        }
        faults.retain(|fault| fault.is_active(self.platform.clock.unix_ms()));
        Ok(faults)
    }

    /// Waits until the caller's next request sees that faults have begun or ended, whichever front door serves it.
    pub(crate) async fn await_front_doors(&self, call: &Call, present: Vec<String>, absent: Vec<String>) {
        let deadline = wait_deadline(call);
        let mirror = &self.platform.api_faults;
        let has = |id: &String| mirror.get(&api::key(id)).is_some();
        let is_mirrored = mirror.until(deadline, || (present.iter().all(has) && !absent.iter().any(has)).then_some(()));
        let is_mirrored = is_mirrored.await.is_some();
        let order = self.parts.controller.send(Order::AwaitFrontDoors { present, absent });
        if !is_mirrored || !tokio::time::timeout_at(deadline, order).await.is_ok_and(|result| result.is_ok()) {
            tracing::warn!("failed to confirm a fault at all front doors; they apply it once they receive it");
        }
        // The timeline would miss a fault that ends before its next periodic update.
        let _ = tokio::time::timeout_at(deadline, self.parts.topology.observe()).await;
    }
}
