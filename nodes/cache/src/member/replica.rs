//! Reconciles a replica.

use super::{Member, Role};
use crate::error::CacheError;
use crate::proxy::Fence;
use crate::redis::{field, number};
use breakwater_cache_contract::servers::{self, CacheRecord, Report, problem};
use breakwater_cache_contract::shards::server_id;

impl Member {
    pub(super) async fn reconcile_replica(&mut self, record: &CacheRecord) -> Result<(), CacheError> {
        let (generation, primary) = (record.group.generation, record.group.primary);
        if matches!(self.role, Role::Primary { .. }) && self.steps_down_in_place().await {
            self.lease = None;
        } else if let Role::Primary { fence, .. } = &self.role {
            // Another member is the primary or about to be, so this one is fenced immediately.
            fence.close();
            self.lease = None;
            self.host.primaries.lock().remove(&self.key);
            self.set_fence(None);
        }
        if record.group.is_promoting && generation > 1 {
            // The new primary can't be replicated until its promotion is complete, so this member stays as it is.
            return Ok(());
        }
        let address = record.member(primary).and_then(|member| self.host.peers.address(&member.host));
        let address = address.ok_or(CacheError::NotReady("the primary's address is unknown"))?;
        if self.server.is_none() {
            self.start_redis(record).await?;
        }
        if !matches!(self.role, Role::Replica { generation: current, primary: source, .. } if (current, source) == (generation, primary))
        {
            self.invalidate_saved_data();
            match &record.shard {
                None => self.session()?.replicate(address, record.replica_port(primary)).await?,
                Some(shard) if self.replicate_in_cluster(&server_id(shard, primary)).await? => {}
                Some(_) => return Ok(()),
            }
            self.resume_connections(record).await?;
            self.lagging.uses_relay = false;
            self.role = Role::Replica { generation, primary, is_synced: false };
            self.host.granted_leases.offer(&self.key, generation);
        }
        self.configure(record).await?;
        self.reconcile_cluster(record).await?;
        let info = self.session()?.info("replication").await?;
        let is_linked = field(&info, "master_link_status") == Some("up");
        if !is_linked && record.shard.is_none() && field(&info, "master_host") != Some(&address.to_string()) {
            // The primary's host has another address now.
            self.session()?.replicate(address, record.replica_port(primary)).await?;
            self.lagging.uses_relay = false;
        }
        if let Role::Replica { is_synced, .. } = &mut self.role {
            *is_synced |= is_linked;
        }
        let is_synced = matches!(self.role, Role::Replica { is_synced: true, .. });
        let has_fence = self.proxy.as_ref().is_some_and(|(proxy, _)| proxy.fence.borrow().is_some());
        if is_synced != has_fence && !self.has_kept_connections() {
            self.set_fence(is_synced.then(Fence::open));
        }
        let reaches_primary = is_linked && self.host.granted_leases.is_active(&self.key);
        self.report(|report| {
            *report = Report {
                is_running: true,
                // A replica without a complete copy can't be promoted.
                role: if is_synced { servers::Role::Replica } else { servers::Role::Unassigned },
                generation,
                is_synced,
                reaches_primary,
                offset: number(&info, "slave_repl_offset"),
                id: report.id.clone(),
                n: report.n,
                problem: if is_linked {
                    self.parameter_error().map(|error| error.to_string())
                } else {
                    Some(problem::NOT_REPLICATING.to_owned())
                },
            }
        });
        self.choose_source(record, address, is_linked).await
    }
}
