//! A sql-node's view of its region: the current records of databases and backups, and the other sql-nodes.

use crate::error::SqlError;
use breakwater_meta::records::from_stored;
use breakwater_meta::{MetaClient, Mirror, formats};
use breakwater_rehearsal::Rehearsals;
use breakwater_sql_contract::{
    BACKUPS, BackupRecord, BackupState, DatabaseRecord, NodeRequest, NodeResponse, PREFIX, Report, backup_key,
};
use breakwater_supervisor::{Peers, Records, SupervisorError};
use breakwater_transport::Transport;
use breakwater_types::{Formats, NodeName};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

pub struct Region {
    pub me: NodeName,
    pub meta: MetaClient,
    /// The control nodes.
    pub control: Vec<NodeName>,
    pub databases: Records<DatabaseRecord>,
    pub backups: Arc<Mirror>,
    pub peers: Peers,
    pub formats: Arc<Formats>,
    pub rehearsals: Arc<Rehearsals>,
}

impl Region {
    pub fn new(transport: Arc<Transport>, meta: MetaClient, control: Vec<NodeName>) -> Self {
        let active = Arc::new(Formats::default());
        formats::follow(Mirror::start(meta.clone(), formats::FORMATS.to_vec()), active.clone());
        Region {
            formats: active,
            rehearsals: Rehearsals::follow(meta.clone()),
            me: transport.name().clone(),
            control,
            databases: Records::new(meta.clone(), PREFIX),
            backups: Mirror::start(meta.clone(), BACKUPS.to_vec()),
            peers: Peers::new(transport, &meta),
            meta,
        }
    }

    pub fn backup(&self, id: &str) -> Result<Option<BackupRecord>, SqlError> {
        self.backups.get(&backup_key(id)).map(|entry| from_stored(&entry.value).map_err(SqlError::codec)).transpose()
    }

    /// A database's backups, with their revisions.
    pub fn backups_of(&self, database: &str) -> Vec<(u64, BackupRecord)> {
        let all = self.backups.scan_prefix(BACKUPS);
        let records =
            all.iter().filter_map(|entry| Some((entry.mod_revision, from_stored::<BackupRecord>(&entry.value).ok()?)));
        records.filter(|(_, backup)| backup.database == database).collect()
    }

    /// The ids of a database's pending backups, oldest request first.
    pub fn requested_backups(&self, database: &str) -> Vec<String> {
        let mut all = self.backups_of(database);
        all.retain(|(_, backup)| backup.state == BackupState::Requested);
        all.sort_by_key(|(revision, _)| *revision);
        all.into_iter().map(|(_, backup)| backup.id).collect()
    }

    /// The ids of the databases that have a server on this host.
    pub fn local_databases(&self) -> BTreeSet<String> {
        let all = self.databases.all().into_iter();
        all.filter(|record| record.nodes.contains(&self.me) && !record.is_deleted).map(|record| record.id).collect()
    }

    pub async fn call(
        &self,
        node: &NodeName,
        request: &NodeRequest,
        timeout: Duration,
    ) -> Result<NodeResponse, SqlError> {
        match self.peers.call(node, request, timeout).await? {
            NodeResponse::Failed(reason) => Err(SupervisorError::PeerFailed { node: node.clone(), reason }.into()),
            response => Ok(response),
        }
    }

    /// Fetches another host's report for a database.
    pub async fn report_of(&self, node: &NodeName, id: &str) -> Result<Report, SqlError> {
        match self.call(node, &NodeRequest::Reports, Duration::from_secs(1)).await? {
            NodeResponse::Reports { reports, .. } => reports
                .into_iter()
                .find(|report| report.id == id)
                .ok_or_else(|| SqlError::NotReady(format!("{node} has no server for the database yet"))),
            _ => Err(SqlError::UnexpectedResponse("reports")),
        }
    }
}
