//! Handles requests from control nodes and from the hosts of replicas.

use crate::node::Host;
use crate::server_log;
use breakwater_meta::records::{from_message, to_stored};
use breakwater_sql_contract::{NodeRequest, NodeResponse};
use breakwater_transport::{Handler, Inbound, Refusal};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::sync::Arc;

pub struct EnginesHandler(pub Arc<Host>);

impl Handler for EnginesHandler {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            let request = from_message(&call.payload).map_err(|e| (Refusal::Malformed, e))?;
            let response = match request {
                NodeRequest::Parameters { version } => match self.0.parameters(&version).await {
                    Ok(parameters) => NodeResponse::Parameters(parameters),
                    Err(error) => NodeResponse::Failed(error),
                },
                NodeRequest::Check { version, settings } => match self.0.check(&version, &settings).await {
                    Ok(()) => NodeResponse::Done,
                    Err(error) => NodeResponse::Failed(error),
                },
                NodeRequest::Reports => {
                    let reports = self.0.reports.lock().values().cloned().collect();
                    NodeResponse::Reports { reports, versions: self.0.versions() }
                }
                NodeRequest::Checkpoint { id } => match self.0.checkpoint(&id).await {
                    Ok(()) => NodeResponse::Done,
                    Err(error) => NodeResponse::Failed(error),
                },
                NodeRequest::Archive { id } => match self.0.archive(&id).await {
                    Ok(archived) => NodeResponse::Archived(archived),
                    Err(error) => NodeResponse::Failed(error),
                },
                NodeRequest::MarkTime { id } => match self.0.mark_snapshot_time(&id).await {
                    Ok(unix_ms) => unix_ms.map_or(NodeResponse::Done, NodeResponse::Time),
                    Err(error) => NodeResponse::Failed(error),
                },
                NodeRequest::Verifier { id, user } => match self.0.verifier(&id, &user).await {
                    Ok(found) => NodeResponse::Verifier(found),
                    Err(error) => NodeResponse::Failed(error),
                },
                NodeRequest::SetVerifier { id, user, verifier } => {
                    match self.0.set_verifier(&id, &user, &verifier).await {
                        Ok(()) => NodeResponse::Done,
                        Err(error) => NodeResponse::Failed(error),
                    }
                }
                NodeRequest::Logs { id } => NodeResponse::Logs(server_log::files(&self.0.log, &id)),
                NodeRequest::LogPortion { id, file, from, lines_max } => {
                    let folder = self.0.log.clone();
                    let read = move || server_log::portion(&folder, &id, &file, from, lines_max);
                    match tokio::task::spawn_blocking(read).await {
                        Ok(Ok(found)) => NodeResponse::LogPortion(found),
                        Ok(Err(e)) => NodeResponse::Failed(e.to_string()),
                        Err(e) => NodeResponse::Failed(e.to_string()),
                    }
                }
            };
            to_stored(&response).map(Bytes::from).map_err(|e| (Refusal::Failed, e))
        })
    }
}
