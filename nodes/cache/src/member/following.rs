//! A replica of the cache's primary.

use super::{Member, Role};
use crate::door::Gate;
use crate::redis::{field, number};
use breakwater_cache_contract::servers::{self, CacheRecord, Report, problem};
use breakwater_cache_contract::shards::server_id;

impl Member {
    pub(super) async fn follow(&mut self, record: &CacheRecord) -> Result<(), String> {
        let (generation, primary) = (record.group.generation, record.group.primary);
        if let Role::Leads { gate, .. } = &self.role {
            // At once: another member leads, or is about to.
            gate.close();
            self.leave = None;
            self.host.leading.lock().remove(&self.key);
            self.let_in(None);
        }
        if record.group.is_promoting && generation > 1 {
            // It can't be followed before it leads. Until then this member stays what it was.
            return Ok(());
        }
        let address = record.member(primary).and_then(|member| self.host.peers.address(&member.host));
        let address = address.ok_or("its primary isn't known")?;
        if self.server.is_none() {
            self.start_redis(record).await?;
        }
        if !matches!(self.role, Role::Follows { generation: known, primary: of, .. } if (known, of) == (generation, primary))
        {
            self.forget_saved();
            match &record.shard {
                None => self.session()?.follow(address, record.replica_port(primary)).await?,
                Some(shard) if self.follow_in_cluster(&server_id(shard, primary)).await? => {}
                Some(_) => return Ok(()),
            }
            self.role = Role::Follows { generation, primary, is_synced: false };
            self.host.given.offer(&self.key, generation);
        }
        self.configure(record).await?;
        self.keep_in_cluster(record).await?;
        let info = self.session()?.info("replication").await?;
        let is_linked = field(&info, "master_link_status") == Some("up");
        if let Role::Follows { is_synced, .. } = &mut self.role {
            *is_synced |= is_linked;
        }
        let is_synced = matches!(self.role, Role::Follows { is_synced: true, .. });
        let has_gate = self.door.as_ref().is_some_and(|(door, _)| door.gate.borrow().is_some());
        if is_synced != has_gate {
            self.let_in(is_synced.then(Gate::open));
        }
        let reaches_primary = is_linked && self.host.given.is_asked_for(&self.key);
        self.report(|report| {
            *report = Report {
                is_running: true,
                // Whoever has no copy yet can't take over.
                role: if is_synced { servers::Role::Replica } else { servers::Role::Unassigned },
                generation,
                is_synced,
                reaches_primary,
                offset: number(&info, "slave_repl_offset"),
                id: report.id.clone(),
                n: report.n,
                problem: if is_linked { self.parameter_problem() } else { Some(problem::NOT_REPLICATING.to_owned()) },
            }
        });
        Ok(())
    }
}
