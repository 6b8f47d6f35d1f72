//! Says what this host's servers are, to control nodes and to the hosts of their replicas.

use crate::node::Host;
use crate::server_log;
use breakwater_meta::records::{from_message, to_stored};
use breakwater_sql_contract::{Answer, Question};
use breakwater_transport::{Handler, Inbound, Refusal};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::sync::Arc;

pub struct EnginesHandler(pub Arc<Host>);

impl Handler for EnginesHandler {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            let question = from_message(&call.payload).map_err(|e| (Refusal::Malformed, e))?;
            let answer = match question {
                Question::Parameters { version } => match self.0.parameters(&version).await {
                    Ok(parameters) => Answer::Parameters(parameters),
                    Err(why) => Answer::Failed(why),
                },
                Question::Check { version, settings } => match self.0.check(&version, &settings).await {
                    Ok(()) => Answer::Done,
                    Err(why) => Answer::Failed(why),
                },
                Question::Reports => {
                    let reports = self.0.reports.lock().values().cloned().collect();
                    Answer::Reports { reports, versions: self.0.versions() }
                }
                Question::Checkpoint { id } => match self.0.checkpoint(&id).await {
                    Ok(()) => Answer::Done,
                    Err(why) => Answer::Failed(why),
                },
                Question::Archive { id } => match self.0.archive(&id).await {
                    Ok(kept) => Answer::Archived(kept),
                    Err(why) => Answer::Failed(why),
                },
                Question::MarkTime { id } => match self.0.mark_snapshot_time(&id).await {
                    Ok(unix_ms) => unix_ms.map_or(Answer::Done, Answer::Time),
                    Err(error) => Answer::Failed(error),
                },
                Question::Verifier { id, user } => match self.0.verifier(&id, &user).await {
                    Ok(found) => Answer::Verifier(found),
                    Err(why) => Answer::Failed(why),
                },
                Question::SetVerifier { id, user, verifier } => {
                    match self.0.set_verifier(&id, &user, &verifier).await {
                        Ok(()) => Answer::Done,
                        Err(why) => Answer::Failed(why),
                    }
                }
                Question::Logs { id } => Answer::Logs(server_log::files(&self.0.log, &id)),
                Question::LogPortion { id, file, from, lines_max } => {
                    let folder = self.0.log.clone();
                    let read = move || server_log::portion(&folder, &id, &file, from, lines_max);
                    match tokio::task::spawn_blocking(read).await {
                        Ok(Ok(found)) => Answer::LogPortion(found),
                        Ok(Err(e)) => Answer::Failed(e.to_string()),
                        Err(e) => Answer::Failed(e.to_string()),
                    }
                }
            };
            to_stored(&answer).map(Bytes::from).map_err(|e| (Refusal::Failed, e))
        })
    }
}
