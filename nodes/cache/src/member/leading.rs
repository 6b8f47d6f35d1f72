//! A primary: started, promoted, and followed by a standby.

use super::{Key, Member, Role};
use crate::door::{Gate, now_ms};
use crate::leave::Leave;
use crate::node::Leading;
use crate::redis::number;
use breakwater_cache_contract::servers::{self, CacheRecord, NodeRequest, NodeResponse, Report};
use breakwater_failover::Group;
use futures::future::join_all;
use std::time::Duration;
use tokio::time::Instant;

const ASK: Duration = Duration::from_millis(400);
/// A standby that gives no leave for so long is dropped: the primary goes on without it.
const MISSING_MAX: Duration = Duration::from_millis(500);
/// What a new cache's first replica may need.
const FIRST_REPLICA: Duration = Duration::from_secs(15);
/// How long a primary that has lost its data waits for a standby that doesn't answer.
const STANDBY_WAIT: Duration = Duration::from_secs(10);
/// Until a promoted replica has what its former primary wrote last.
const CATCH_UP: Duration = Duration::from_secs(1);
/// What another member may need to take over from one that stops.
const TAKE_OVER: Duration = Duration::from_secs(3);
const LOOK: Duration = Duration::from_millis(10);

impl Member {
    pub(super) async fn lead(&mut self, revision: u64, record: &CacheRecord) -> Result<(), String> {
        let generation = record.group.generation;
        match &self.role {
            Role::Leads { generation: known, gate } if *known == generation => {
                if gate.is_closed() {
                    // Another member takes over; this host hasn't heard of it yet.
                    return Ok(());
                }
            }
            // Others may have written since.
            Role::Leads { .. } => {
                self.end().await;
                return Ok(());
            }
            Role::Follows { .. } => self.promote(record).await?,
            Role::Unassigned => {
                if !self.may_start(revision, record).await? {
                    return Ok(());
                }
                self.start_redis(record).await?;
                self.await_cluster(record).await;
                self.resume_export(record).await;
                self.leads(generation);
            }
        }
        self.configure(record).await?;
        self.keep_in_cluster(record).await?;
        let offset = number(&self.session()?.info("replication").await?, "master_repl_offset");
        self.report(|report| {
            *report = Report {
                is_running: true,
                role: servers::Role::Primary,
                generation,
                is_synced: true,
                offset,
                id: report.id.clone(),
                n: report.n,
                problem: self.parameter_problem(),
                ..Report::default()
            }
        });
        self.look_after_standby(revision, record).await?;
        self.give_slots().await
    }

    /// Takes writes from now on.
    fn leads(&mut self, generation: u64) {
        self.forget_saved();
        let gate = Gate::open();
        self.leave = None;
        self.role = Role::Leads { generation, gate: gate.clone() };
        let leading = Leading { generation, gate: gate.clone(), folder: self.folder.clone() };
        self.host.leading.lock().insert(self.key.clone(), leading);
        self.let_in(Some(gate));
    }

    async fn write(&mut self, revision: u64, record: &CacheRecord, group: Group<u8>) -> Result<bool, String> {
        let is_settled = record.requested_primary.is_some_and(|wanted| wanted == group.primary);
        let wants = record.requested_primary.filter(|_| !is_settled);
        match self
            .host
            .caches
            .write(&self.key.0, revision, &CacheRecord { group, requested_primary: wants, ..record.clone() })
            .await
        {
            Ok(done) => Ok(done),
            Err(e) => {
                self.is_uncertain = true;
                Err(format!("its record can't be written: {e}"))
            }
        }
    }

    /// What the other members' hosts say of them; nothing where one doesn't answer.
    async fn others(&self, record: &CacheRecord) -> Vec<(u8, Option<Report>)> {
        let others = record.members.iter().filter(|member| member.n != self.key.1);
        let ask = |n: u8, host| async move {
            let answer = self.host.peers.call(host, &NodeRequest::Reports, ASK).await;
            let Ok(NodeResponse::Reports { reports, .. }) = answer else { return (n, None) };
            let report = reports.into_iter().find(|report| report.id == self.key.0 && report.n == n);
            (n, Some(report.unwrap_or_default()))
        };
        join_all(others.map(|member| ask(member.n, &member.host))).await
    }

    /// Those of the other members that follow this generation.
    async fn followers(&self, record: &CacheRecord, generation: u64) -> Vec<(u8, Option<Report>)> {
        let mut others = self.others(record).await;
        others.retain(|(_, report)| report.as_ref().is_some_and(|report| report.generation == generation));
        others
    }

    pub(super) async fn has_copy_elsewhere(&self, record: &CacheRecord) -> bool {
        self.others(record)
            .await
            .into_iter()
            .filter_map(|(_, report)| report)
            .any(|report| report.is_running && report.is_synced)
    }

    /// The replica that has most of what this member wrote.
    fn successor(others: &[(u8, Option<Report>)]) -> Option<u8> {
        let whole = others.iter().filter_map(|(n, report)| Some((*n, report.as_ref()?)));
        let whole =
            whole.filter(|(_, report)| report.is_running && report.is_synced && report.role == servers::Role::Replica);
        whole.max_by_key(|(_, report)| report.offset).map(|(n, _)| n)
    }

    /// Whether this member, which has no data, is to begin anew. Another one that has a copy takes over.
    async fn may_start(&mut self, revision: u64, record: &CacheRecord) -> Result<bool, String> {
        let group = &record.group;
        if group.generation == 1 && group.is_promoting {
            return Ok(true);
        }
        let others = self.others(record).await;
        if let Some(primary) = Self::successor(&others) {
            let group = Group { generation: group.generation + 1, primary, standby: None, is_promoting: true };
            if self.write(revision, record, group).await? {
                tracing::info!(cache = self.key.0, from = self.key.1, to = primary, "another member takes over");
            }
            return Ok(false);
        }
        // A standby that doesn't answer may take over at any moment, until the record has none.
        let is_silent = |n: u8| others.iter().any(|(other, report)| *other == n && report.is_none());
        if group.standby.is_some_and(is_silent) && self.waits.get_or_insert_with(Instant::now).elapsed() < STANDBY_WAIT
        {
            return Err("its data is gone, and the member that has a copy doesn't answer".to_owned());
        }
        self.waits = None;
        if group.standby.is_some() {
            self.write(revision, record, group.without_standby()).await?;
            return Ok(false);
        }
        if !self.has_saved(record) {
            tracing::warn!(cache = self.key.0, "a cache begins empty: no member has kept what was in it");
        }
        Ok(true)
    }

    /// From a replica to the primary of a new generation.
    async fn promote(&mut self, record: &CacheRecord) -> Result<(), String> {
        let Role::Follows { primary: former, .. } = self.role else { return Ok(()) };
        let generation = record.group.generation;
        // From here on the former one gets no more leave.
        self.leave_ends_ms = self.leave_ends_ms.max(self.host.given.end(&self.key));
        let yielded = match record.member(former) {
            Some(member) => {
                let question = NodeRequest::StepDown { id: self.key.0.clone(), n: former, generation: generation - 1 };
                self.host.peers.call(&member.host, &question, ASK).await
            }
            None => Err("it is gone".to_owned()),
        };
        match yielded {
            Ok(NodeResponse::SteppedDown { offset }) => {
                let limit = Instant::now() + CATCH_UP;
                while number(&self.session()?.info("replication").await?, "slave_repl_offset") < offset {
                    if Instant::now() > limit {
                        tracing::warn!(cache = self.key.0, "a new primary lacks what the former one wrote last");
                        break;
                    }
                    tokio::time::sleep(LOOK).await;
                }
            }
            _ => tokio::time::sleep(Duration::from_millis(self.leave_ends_ms.saturating_sub(now_ms()))).await,
        }
        match &record.shard {
            None => self.session()?.lead().await?,
            Some(shard) => {
                // Its readers could write as soon as it has the slots.
                self.let_in(None);
                self.take_over(shard).await?;
                self.resume_export(record).await;
            }
        }
        self.leads(generation);
        tracing::info!(cache = self.key.0, generation, member = self.key.1, "this member leads a cache");
        Ok(())
    }

    async fn look_after_standby(&mut self, revision: u64, record: &CacheRecord) -> Result<(), String> {
        let Role::Leads { generation, gate } = &self.role else { return Ok(()) };
        let (generation, gate, group) = (*generation, gate.clone(), &record.group);
        if let Some(standby) = group.standby {
            let member = record.member(standby);
            if let Some(member) = member.filter(|_| self.leave.as_ref().is_none_or(|leave| leave.of != standby)) {
                let key = (self.key.0.clone(), standby);
                let mut leave = Leave::ask(&self.host, key, member.host.clone(), generation, gate);
                leave.is_granted().await;
                self.leave = Some(leave);
            }
            if record.requested_primary == Some(standby)
                && self.leave.as_ref().is_some_and(|leave| leave.missing() < ASK)
            {
                if let Some(moving) = group.promote_standby() {
                    self.write(revision, record, moving).await?;
                }
                return Ok(());
            }
            let is_other =
                record.requested_primary.is_some_and(|wanted| record.member(wanted).is_some() && wanted != self.key.1);
            if member.is_none() || is_other || self.leave.as_ref().is_none_or(|leave| leave.missing() > MISSING_MAX) {
                // Only then may it go on without it.
                if self.write(revision, record, group.without_standby()).await? {
                    self.leave = None;
                    if let Role::Leads { gate, .. } = &self.role {
                        gate.allow_until(u64::MAX);
                    }
                    tracing::info!(cache = self.key.0, standby, "a cache goes on without its standby");
                }
            }
            return Ok(());
        }
        if let Some(leave) = self.leave.take() {
            // Control nodes have dropped it, or the record was read again.
            drop(leave);
            gate.allow_until(u64::MAX);
        }
        let follows = self.followers(record, generation).await;
        let wanted = record
            .requested_primary
            .filter(|n| follows.iter().any(|(other, r)| other == n && r.as_ref().is_some_and(|r| r.is_synced)));
        let standby = wanted.or_else(|| Self::successor(&follows));
        let Some((standby, member)) = standby.and_then(|n| Some((n, record.member(n)?))) else {
            // A new cache is there when its first replica is, if that doesn't take too long.
            let waits = generation == 1 && record.members.len() > 1 && self.born.elapsed() < FIRST_REPLICA;
            if group.is_promoting && !waits {
                self.write(revision, record, group.finish_promotion()).await?;
            }
            return Ok(());
        };
        // Its leave is needed before the record says so.
        let key: Key = (self.key.0.clone(), standby);
        let mut leave = Leave::ask(&self.host, key, member.host.clone(), generation, gate.clone());
        if !leave.is_granted().await {
            drop(leave);
            gate.allow_until(u64::MAX);
            return Ok(());
        }
        self.leave = Some(leave);
        if self.write(revision, record, group.with_standby(standby).finish_promotion()).await? {
            tracing::info!(cache = self.key.0, standby, "a cache has a standby");
        }
        Ok(())
    }

    /// Of a host that stops: the replica that has most takes over, if there is one.
    pub(super) async fn hand_over(&mut self) -> bool {
        let Ok(Some((revision, record))) = self.known() else { return false };
        // A replica of an earlier generation lacks what was written since.
        let followers = self.followers(&record, record.group.generation).await;
        let Some(primary) = Self::successor(&followers) else { return false };
        let group = Group { generation: record.group.generation + 1, primary, standby: None, is_promoting: true };
        if !self.write(revision, &record, group).await.is_ok_and(|done| done) {
            return false;
        }
        let limit = Instant::now() + TAKE_OVER;
        while Instant::now() < limit
            && self
                .known()
                .ok()
                .flatten()
                .is_some_and(|(_, record)| record.group.is_promoting && record.group.primary == primary)
        {
            tokio::time::sleep(LOOK).await;
        }
        true
    }
}
