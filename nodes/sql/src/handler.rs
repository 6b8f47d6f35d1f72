//! Handles requests from control nodes and from the hosts of replicas.

use crate::error::SqlError;
use crate::node::Host;
use crate::{mount, server_log};
use breakwater_meta::records::{from_message, to_stored};
use breakwater_sql_contract::{NodeRequest, NodeResponse};
use breakwater_transport::{Handler, Inbound, Refusal};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::sync::Arc;

pub struct EnginesHandler(pub Arc<Host>);

impl EnginesHandler {
    async fn respond(&self, request: NodeRequest) -> Result<NodeResponse, SqlError> {
        let host = &self.0;
        Ok(match request {
            NodeRequest::Parameters { version } => NodeResponse::Parameters(host.parameters(&version).await?),
            NodeRequest::Check { version, settings } => {
                host.check(&version, &settings).await?;
                NodeResponse::Done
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
            NodeRequest::Logs { id } => NodeResponse::Logs(server_log::files(&host.storage(&id)?.log_folder, &id)),
            NodeRequest::LogPortion { id, file, from, lines_max } => {
                let folder = host.storage(&id)?.log_folder;
                let read = move || server_log::portion(&folder, &id, &file, from, lines_max);
                NodeResponse::LogPortion(tokio::task::spawn_blocking(read).await??)
            }
        })
    }
}

impl Handler for EnginesHandler {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            let request = from_message(&call.payload).map_err(|e| (Refusal::Malformed, e))?;
            let response = self.respond(request).await.unwrap_or_else(|error| NodeResponse::Failed(error.to_string()));
            to_stored(&response).map(Bytes::from).map_err(|e| (Refusal::Failed, e))
        })
    }
}
