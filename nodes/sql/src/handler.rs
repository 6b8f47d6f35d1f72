//! Handles requests from control nodes and from the hosts of replicas.

use crate::error::SqlError;
use crate::node::Host;
use crate::postgres::slots;
use crate::server_log::{self, LogFiles};
use crate::{mount, mysql};
use breakwater_meta::records::{from_message, to_stored};
use breakwater_server_logs::Syntax;
use breakwater_sql_contract::{Engine, LogKind, NodeRequest, NodeResponse};
use breakwater_transport::{Handler, Inbound, Refusal};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::sync::Arc;

pub struct EnginesHandler(pub Arc<Host>);

/// The database that a request is about, if its engine determines the response.
fn database_of(request: &NodeRequest) -> Option<&str> {
    match request {
        NodeRequest::Checkpoint { id }
        | NodeRequest::Archive { id }
        | NodeRequest::MarkTime { id }
        | NodeRequest::Verifier { id, .. }
        | NodeRequest::SetVerifier { id, .. }
        | NodeRequest::Logs { id }
        | NodeRequest::LogPortion { id, .. }
        | NodeRequest::LogEntries { id, .. }
        | NodeRequest::ReadCopy { id, .. } => Some(id),
        _ => None,
    }
}

impl EnginesHandler {
    async fn respond(&self, request: NodeRequest) -> Result<NodeResponse, SqlError> {
        let host = &self.0;
        let record = database_of(&request).map(|id| host.region.databases.get(id)).transpose()?.flatten();
        let exists = record.is_some();
        if let Some((_, record)) = record.filter(|(_, record)| record.engine != Engine::Postgres) {
            return mysql::requests::respond(host, &record, request).await;
        }
        Ok(match request {
            NodeRequest::Versions => NodeResponse::Versions(host.engine_versions()),
            NodeRequest::CheckPrograms { engine, version } => {
                let installed = host.installed.clone();
                match &tokio::task::spawn_blocking(move || installed.problems(engine, version.as_deref())).await?[..] {
                    [] => NodeResponse::Done,
                    problems => NodeResponse::Failed(breakwater_requirements::join(problems)),
                }
            }
            NodeRequest::Parameters { version }
            | NodeRequest::EngineParameters { engine: Engine::Postgres, version } => {
                NodeResponse::Parameters(host.parameters(&version).await?)
            }
            NodeRequest::EngineParameters { engine, version } => {
                NodeResponse::Parameters(mysql::requests::parameters(host, engine, &version).await?)
            }
            NodeRequest::Check { version, settings }
            | NodeRequest::EngineCheck { engine: Engine::Postgres, version, settings } => {
                host.check(&version, &settings).await?;
                NodeResponse::Done
            }
            NodeRequest::EngineCheck { engine, version, settings } => {
                mysql::requests::check(host, engine, &version, &settings).await?;
                NodeResponse::Done
            }
            NodeRequest::LogEntries { id, kind: LogKind::Server, from } if exists => {
                let log = server_log::path(&host.storage(&id)?, &id);
                NodeResponse::LogEntries(server_log::entries(log, Syntax::Postgres, from).await?)
            }
            NodeRequest::LogEntries { .. } | NodeRequest::ReadCopy { .. } => return Err(SqlError::DatabaseNotFound),
            NodeRequest::Slots { id } => NodeResponse::Slots(slots::list(&host.storage(&id)?.files())?),
            NodeRequest::ReadSlotFile { id, path, offset } => {
                NodeResponse::Piece(slots::read(&host.storage(&id)?.files(), &path, offset).await?)
            }
            NodeRequest::Lags { ids } => NodeResponse::Lags(host.lags.request(ids)),
            NodeRequest::CheckEncryption => {
                mount::check_support().await?;
                NodeResponse::Done
            }
            NodeRequest::Reports => {
                let reports = host.reports.lock().values().cloned().collect();
                NodeResponse::Reports { reports, versions: host.versions() }
            }
            NodeRequest::Checkpoint { id } => {
                host.checkpoint(&id).await?;
                NodeResponse::Done
            }
            NodeRequest::Archive { id } => NodeResponse::Archived(host.archive(&id).await?),
            NodeRequest::MarkTime { id } => {
                host.mark_snapshot_time(&id).await?.map_or(NodeResponse::Done, NodeResponse::Time)
            }
            NodeRequest::Verifier { id, user } => NodeResponse::Verifier(host.verifier(&id, &user).await?),
            NodeRequest::SetVerifier { id, user, verifier } => {
                host.set_verifier(&id, &user, &verifier).await?;
                NodeResponse::Done
            }
            NodeRequest::Logs { id } => NodeResponse::Logs(LogFiles::postgres(&host.storage(&id)?, &id).list()),
            NodeRequest::LogPortion { id, file, from, lines_max } => {
                let logs = LogFiles::postgres(&host.storage(&id)?, &id);
                let read = move || logs.portion(&file, from, lines_max);
                NodeResponse::LogPortion(tokio::task::spawn_blocking(read).await??)
            }
        })
    }
}

impl Handler for EnginesHandler {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            let request = from_message(&call.payload).map_err(|e| (Refusal::Malformed, e))?;
            let reads_data = matches!(
                request,
                NodeRequest::ReadCopy { .. } | NodeRequest::Slots { .. } | NodeRequest::ReadSlotFile { .. }
            );
            if reads_data && call.from.kind != breakwater_types::NodeKind::Sql {
                return Err((Refusal::Forbidden, "only a sql-node may read a copy".to_owned()));
            }
            let response = self.respond(request).await.unwrap_or_else(|error| NodeResponse::Failed(error.to_string()));
            to_stored(&response).map(Bytes::from).map_err(|e| (Refusal::Failed, e))
        })
    }
}
