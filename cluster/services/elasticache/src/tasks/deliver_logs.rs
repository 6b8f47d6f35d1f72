//! Copies caches' slow logs and engine logs from their hosts to CloudWatch Logs.
//!
//! A position is stored after CloudWatch Logs has acknowledged the entries before it, so a crash may repeat a batch.

use super::{STORE_TIMEOUT, read, read_shards, write};
use crate::events::owner_of;
use crate::log_delivery::{DeliveryProgress, LogDelivery, SLOW_LOG, progress_key};
use crate::log_formats::LogFormatter;
use crate::prelude::*;
use breakwater_cache_contract::servers::{self, CACHES, NodeRequest, NodeResponse};
use breakwater_log_delivery::{LogEvent, LogStream};
use breakwater_resources::{Client, Clients, Pass, RoleRequest, Task, TaskError};
use breakwater_types::formats::SERVICE_GROUPS;
use futures::future::join_all;
use std::time::Duration;
use tokio::time::Instant;

const ROLE: &str = "aws-service-role/elasticache.amazonaws.com/AWSServiceRoleForElastiCache";
const NODE_TIMEOUT: Duration = Duration::from_secs(3);
/// Each retry of a failed destination is an audit event, so only one in this many passes retries.
const RETRY_PASSES: u64 = 15;

pub struct DeliverLogs {
    pub context: Arc<Context>,
    pub clients: Clients,
}

#[derive(Default)]
pub struct DeliveryState {
    /// The keys and revisions of the shards that deliver nothing. Modifying a cache also writes its shards.
    idle: BTreeMap<Vec<u8>, u64>,
    passes: u64,
}

impl Task for DeliverLogs {
    const NAME: &'static str = "elasticache.deliver_logs";
    const INTERVAL: Duration = Duration::from_secs(2);
    const RECORDS: &'static [&'static [u8]] = &[CACHES];
    type State = DeliveryState;

    async fn run_once(&self, pass: &Pass, state: &mut DeliveryState) -> Result<(), TaskError> {
        let ctx = &self.context;
        if ctx.formats.active() < SERVICE_GROUPS {
            return Ok(());
        }
        state.passes += 1;
        state.idle.retain(|key, revision| ctx.hosts.caches.get(key).is_some_and(|now| now.mod_revision == *revision));
        let mut entries = ctx.hosts.caches.scan_prefix(CACHES);
        entries.retain(|entry| !state.idle.contains_key(&entry.key[..]));
        let mut caches = BTreeMap::<_, Vec<_>>::new();
        for shard in pass.decode_all::<CacheRecord>(&entries) {
            caches.entry(shard.record.owner).or_default().push((shard.key, shard.revision));
        }
        for (owner, shards) in caches {
            let entry = ctx.meta.get(&owner, Instant::now() + STORE_TIMEOUT).await?;
            let Some(config) = entry.and_then(|entry| pass.decode::<CacheConfig>(&entry)) else { continue };
            let cache = CacheDelivery {
                ctx: ctx.clone(),
                clients: self.clients.clone(),
                config: config.record,
                retries: state.passes.is_multiple_of(RETRY_PASSES),
            };
            match cache.has_work(pass) {
                true => pass.spawn_worker("task.cache_logs", (&owner, config.revision), cache.run()),
                false => state.idle.extend(shards),
            }
        }
        Ok(())
    }
}

struct CacheDelivery {
    ctx: Arc<Context>,
    clients: Clients,
    config: CacheConfig,
    retries: bool,
}

impl CacheDelivery {
    /// The valid deliveries, each with its log group.
    fn deliveries(&self) -> Vec<(&LogDelivery, &str)> {
        let all = self.config.log_deliveries.iter();
        all.filter_map(|delivery| Some((delivery, delivery.destination(&self.config).ok()?))).collect()
    }

    /// A disabled delivery's outcome must be removed, or it would be the status when the delivery is enabled again.
    fn has_work(&self, pass: &Pass) -> bool {
        let stored = |id: String| pass.decode::<DeliveryProgress>(&*self.ctx.log_progress.get(&progress_key(&id))?);
        !self.deliveries().is_empty()
            || self.config.server_ids().into_iter().filter_map(stored).any(|shard| !shard.record.outcomes.is_empty())
    }

    async fn run(self) -> Result<(), TaskError> {
        let shards = read_shards(&self.ctx, &self.config).await?.unwrap_or_default();
        join_all(shards.iter().map(|shard| self.deliver_shard(&shard.record))).await.into_iter().collect()
    }

    async fn deliver_shard(&self, shard: &CacheRecord) -> Result<(), TaskError> {
        let key = progress_key(&shard.id);
        let before = read::<DeliveryProgress>(&self.ctx, &key).await?.map(|stored| stored.record).unwrap_or_default();
        let mut progress = DeliveryProgress { outcomes: Vec::new(), ..before.clone() };
        let mut result = Ok(());
        for (delivery, group) in self.deliveries() {
            let mut outcome = before.outcome(delivery).cloned();
            if self.retries || !matches!(outcome, Some(Err(_))) {
                let is_active = matches!(outcome, Some(Ok(())));
                match self.deliver(shard, (delivery, group), is_active, &mut progress).await {
                    Ok(()) => outcome = Some(Ok(())),
                    Err(e) if e.status >= 500 || e.code.contains("Throttling") => result = Err(e.into()),
                    Err(e) => outcome = Some(Err(format!("Failed to write to the log group {group}: {}", e.message))),
                }
            }
            progress.outcomes.extend(outcome.map(|outcome| (delivery.clone(), outcome)));
        }
        if progress != before {
            // A previous leader's late write can only move a position back, which repeats entries.
            write(&self.ctx, vec![Compare::Exists(servers::key(&shard.id))], vec![put(key, &progress)?]).await?;
        }
        result
    }

    /// Delivers one batch of each member. Creating the streams checks a destination even if there are no entries.
    async fn deliver(
        &self,
        shard: &CacheRecord,
        (delivery, group): (&LogDelivery, &str),
        is_active: bool,
        progress: &mut DeliveryProgress,
    ) -> Result<(), AwsError> {
        for &Member { n, ref host, .. } in &shard.members {
            let is_text = delivery.log_format.as_deref() == Some("text");
            let formatter = LogFormatter { cluster: shard.member_name(n), node: shard.node_id(n), is_text };
            let name = format!("elasticache/{}/{}/{}", formatter.cluster, formatter.node, delivery.log_type);
            let stream = LogStream { group, stream: &name, creates_group: false };
            if !is_active {
                stream.create(&self.client(shard).await?).await?;
            }
            let id = shard.id.clone();
            let request = match delivery.log_type.as_str() {
                SLOW_LOG => NodeRequest::SlowLog { id, n, from: progress.slow_logs.entry(n).or_default().clone() },
                _ => NodeRequest::EngineLog { id, n, from: *progress.engine_logs.entry(n).or_default() },
            };
            match self.ctx.hosts.peers.call(host, &request, NODE_TIMEOUT).await {
                Ok(NodeResponse::SlowLog { commands, next }) => {
                    let events = commands.iter().map(|slow| formatter.slow_command(slow)).collect();
                    self.send(shard, stream, events).await?;
                    progress.slow_logs.insert(n, next);
                }
                Ok(NodeResponse::EngineLog(batch)) => {
                    let events = batch.entries.iter().filter_map(|entry| formatter.engine_entry(entry)).collect();
                    self.send(shard, stream, events).await?;
                    progress.engine_logs.insert(n, batch.next);
                }
                // The cache's status and events already report a member that is down.
                response => tracing::debug!(cache = shard.id, n, ?response, "failed to read cache log, will retry"),
            }
        }
        Ok(())
    }

    async fn send(&self, shard: &CacheRecord, stream: LogStream<'_>, events: Vec<LogEvent>) -> Result<(), AwsError> {
        if events.is_empty() { Ok(()) } else { stream.put(&self.client(shard).await?, events).await }
    }

    async fn client(&self, shard: &CacheRecord) -> Result<Client, AwsError> {
        let (scope, kind, name) = owner_of(&shard.owner).ok_or_else(|| AwsError::internal("malformed owner"))?;
        let role_arn = format!("arn:{}:iam::{}:role/{ROLE}", scope.partition, scope.account);
        let source_arn = kind.arn(&scope, name).as_str().to_owned();
        let session_name = "LogDelivery".to_owned();
        self.clients.as_role(RoleRequest { scope, role_arn, session_name, source_arn, is_service_linked: true }).await
    }
}
