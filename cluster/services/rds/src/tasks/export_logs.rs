//! Copies the logs that instances export from their hosts to CloudWatch Logs.
//!
//! A position is stored after CloudWatch Logs has acknowledged the entries before it, so a crash may repeat a pass.
//! Each host has its own files, and so its own position.

use super::{DATABASE_POINT, deadline};
use crate::instances::{is_creating, owner_of};
use crate::prelude::*;
use breakwater_log_delivery::{LogEvent, LogStream};
use breakwater_resources::{Clients, Pass, RoleRequest, Task, TaskError};
use breakwater_server_logs::{Entry, Position};
use breakwater_sql_contract::{LogKind, NodeRequest, NodeResponse, PREFIX, key};
use breakwater_types::NodeName;
use breakwater_types::formats::SERVICE_GROUPS;

pub const LOG_EXPORTS: &[u8] = b"engines/sql-log-exports/";
/// The servers write none of RDS's other log types.
const LOG_TYPES: [(&str, LogKind); 4] = [
    ("postgresql", LogKind::Server),
    ("error", LogKind::Server),
    ("general", LogKind::General),
    ("slowquery", LogKind::SlowQuery),
];
const ROLE: &str = "aws-service-role/rds.amazonaws.com/AWSServiceRoleForRDS";
const NODE_TIMEOUT: Duration = Duration::from_secs(3);
/// Each attempt to create a log group is an audit event, so a refusal isn't retried in every pass.
const REFUSAL_RETRY_DELAY: Duration = Duration::from_secs(15);
/// After this many batches of one log, the instance's other logs get their turn.
const BATCHES_MAX: usize = 32;

/// The key of a database's progress, which is deleted with the database.
pub fn progress_key(id: &str) -> Vec<u8> {
    [LOG_EXPORTS, id.as_bytes()].concat()
}

/// New fields go at the end.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct ExportProgress {
    cursors: BTreeMap<(NodeName, LogKind), LogCursor>,
}

/// It is nested in a stored record, so it can't get new fields.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
struct LogCursor {
    position: Position,
    /// The last generation in which the log was read to its end.
    drained_generation: u64,
}

impl LogCursor {
    /// A standby's log is read once after each failover, for the entries that it wrote as the primary.
    fn is_due(&self, database: &DatabaseRecord, host: &NodeName) -> bool {
        *host == database.group.primary || self.drained_generation.max(1) < database.group.generation
    }
}

pub struct ExportLogs {
    pub ctx: Arc<Context>,
    pub clients: Clients,
}

impl Task for ExportLogs {
    const NAME: &'static str = "rds.export_logs";
    const INTERVAL: Duration = Duration::from_secs(2);
    const RECORDS: &'static [&'static [u8]] = &[PREFIX];
    /// The keys and revisions of the databases that export nothing. Modifying an instance also writes its database.
    type State = BTreeMap<Vec<u8>, u64>;

    async fn run_once(&self, pass: &Pass, idle: &mut Self::State) -> Result<(), TaskError> {
        if self.ctx.formats.active() < SERVICE_GROUPS {
            return Ok(());
        }
        let databases = &self.ctx.hosts.databases;
        idle.retain(|key, revision| databases.get(key).is_some_and(|entry| entry.mod_revision == *revision));
        let mut entries = databases.scan_prefix(PREFIX);
        entries.retain(|entry| !idle.contains_key(&entry.key[..]));
        for Versioned { key, revision, record: database } in pass.decode_all::<DatabaseRecord>(&entries) {
            let owner = self.ctx.meta.get(&database.owner, deadline()).await?;
            let Some(instance) = owner.and_then(|entry| pass.decode::<InstanceRecord>(&entry)) else { continue };
            let logs = exported_logs(&instance.record, &database);
            if logs.is_empty() {
                idle.insert(key, revision);
                continue;
            }
            let export = Export { ctx: self.ctx.clone(), clients: self.clients.clone(), database };
            pass.spawn_worker(DATABASE_POINT, instance.id(), export.run(logs));
        }
        Ok(())
    }
}

fn exported_logs(instance: &InstanceRecord, database: &DatabaseRecord) -> Vec<(&'static str, LogKind)> {
    let is_locked = database.encryption.is_some() && database.is_halted();
    if instance.id != database.id || database.is_deleted || is_creating(database) || is_locked {
        return Vec::new();
    }
    let enabled = instance.log_exports();
    LOG_TYPES.into_iter().filter(|(log_type, _)| enabled.contains(*log_type)).collect()
}

struct Export {
    ctx: Arc<Context>,
    clients: Clients,
    database: DatabaseRecord,
}

impl Export {
    /// A host or a log group that fails doesn't stop the others.
    async fn run(self, logs: Vec<(&'static str, LogKind)>) -> Result<(), TaskError> {
        let id = &self.database.id;
        let before: ExportProgress = self.ctx.read(&progress_key(id)).await?.unwrap_or_default();
        let mut progress = before.clone();
        let mut result = Ok(());
        for host in &self.database.nodes {
            for log in &logs {
                result = result.and(self.copy(&mut progress, host, *log).await);
            }
        }
        if progress != before {
            // A previous leader's late write can only move a position back, which repeats entries.
            self.ctx.write(vec![Compare::Exists(key(id))], vec![put(progress_key(id), &progress)?]).await?;
        }
        if matches!(&result, Err(TaskError::Service(e)) if e.status < 500) {
            tokio::time::sleep(REFUSAL_RETRY_DELAY).await;
        }
        result
    }

    async fn copy(
        &self,
        progress: &mut ExportProgress,
        host: &NodeName,
        (log_type, kind): (&str, LogKind),
    ) -> Result<(), TaskError> {
        let DatabaseRecord { id, group, .. } = &self.database;
        for _ in 0..BATCHES_MAX {
            let cursor = progress.cursors.entry((host.clone(), kind)).or_default();
            if !cursor.is_due(&self.database, host) {
                break;
            }
            let request = NodeRequest::LogEntries { id: id.clone(), kind, from: cursor.position };
            let response = self.ctx.hosts.call(host, &request, NODE_TIMEOUT).await.map_err(TaskError::Other)?;
            let NodeResponse::LogEntries(batch) = response else { return Err(unexpected_response().into()) };
            if !batch.entries.is_empty() {
                self.send(log_type, batch.entries).await?;
            }
            cursor.position = batch.next;
            if !batch.has_more && !group.is_promoting {
                cursor.drained_generation = group.generation;
            }
            if !batch.has_more {
                break;
            }
        }
        Ok(())
    }

    async fn send(&self, log_type: &str, entries: Vec<Entry>) -> Result<(), TaskError> {
        let (scope, name) = owner_of(&self.database).ok_or_else(|| TaskError::other("malformed owner"))?;
        let role = RoleRequest {
            role_arn: format!("arn:{}:iam::{}:role/{ROLE}", scope.partition, scope.account),
            session_name: "LogExport".to_owned(),
            source_arn: INSTANCE.arn(&scope, name).as_str().to_owned(),
            is_service_linked: true,
            scope,
        };
        let client = self.clients.as_role(role).await?;
        let group = format!("/aws/rds/instance/{name}/{log_type}");
        let stream = if self.database.engine == Engine::Postgres { format!("{name}.0") } else { name.to_owned() };
        let events = entries.into_iter().map(|entry| LogEvent { timestamp: entry.unix_ms, message: entry.text });
        Ok(LogStream { group: &group, stream: &stream, creates_group: true }.put(&client, events.collect()).await?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::instances::test_database;

    #[test]
    fn a_standby_is_read_only_until_it_is_drained_after_a_failover() {
        let due = |generation, drained_generation| {
            let mut database = test_database();
            database.group.generation = generation;
            let cursor = LogCursor { drained_generation, ..LogCursor::default() };
            [0, 1].map(|n| cursor.is_due(&database, &database.nodes[n]))
        };
        assert_eq!([due(1, 0), due(2, 2)], [[true, false]; 2]);
        assert_eq!([due(2, 0), due(2, 1), due(4, 2)], [[true, true]; 3]);
    }
}
