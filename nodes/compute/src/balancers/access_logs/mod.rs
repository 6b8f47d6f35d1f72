//! Access logs. HAProxy appends a [`record`] of each request to the node's [`spool`], also while the compute-node is
//! down. A task turns them into AWS's [`entries`], and has a control node write each batch to the bucket.

mod entries;
mod record;
mod spool;

pub use record::{fuzz_record, http_directives, note_group, note_rule, note_trace, tcp_directives};
pub use spool::{SPOOL_FILES, open_spool};

use super::certificates;
use super::plan::NodePlan;
use crate::flushes::LogSource;
use crate::host::Host;
use anyhow::{Context, Result};
use breakwater_balancer_contract::access_logs::{ACCESS_LOG_GROUP, LogFile};
use breakwater_balancer_contract::balancers::{BalancerKind, LoadBalancer};
use breakwater_compute_contract::networks::NetworkInterface;
use entries::Formatter;
use flate2::Compression;
use flate2::write::GzEncoder;
use record::Record;
use spool::{Batch, Spool};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_blocking};

const DELIVERY_INTERVAL: Duration = Duration::from_secs(10);
const CALL_TIMEOUT: Duration = Duration::from_secs(15);

/// It delivers until it is dropped.
pub struct Delivery {
    pub plan: watch::Sender<Arc<NodePlan>>,
    _task: JoinSet<()>,
}

impl Delivery {
    pub fn start(host: Arc<Host>, plan: Arc<NodePlan>, directory: PathBuf) -> Delivery {
        let mut flushes = host.flushes.subscribe(LogSource::Balancer(plan.balancer.id.clone()));
        let (plan, plans) = watch::channel(plan);
        let mut task = JoinSet::new();
        task.spawn(async move {
            loop {
                deliver_backlog(&host, &plans, &directory).await;
                tokio::select! {
                    () = tokio::time::sleep(DELIVERY_INTERVAL) => {}
                    Some(request) = flushes.recv() => {
                        // The first round may only repeat a batch that has failed, or end before a partial one.
                        deliver_backlog(&host, &plans, &directory).await;
                        deliver_backlog(&host, &plans, &directory).await;
                        drop(request);
                    }
                }
            }
        });
        Delivery { plan, _task: task }
    }
}

/// Delivers batches until one fails, or no full one is waiting.
async fn deliver_backlog(host: &Arc<Host>, plans: &watch::Receiver<Arc<NodePlan>>, directory: &Path) {
    let mut has_more = true;
    while has_more {
        let plan = plans.borrow().clone();
        has_more = deliver(host, &plan, directory).await.unwrap_or_else(|error| {
            let error = format!("{error:#}");
            tracing::warn!(balancer = plan.balancer.id, error, "failed to deliver access log, will retry");
            false
        });
    }
}

/// Returns the contents of a batch's file. They are empty if it has no entry, or if the logs have been switched off.
fn encode(host: &Host, balancer: &LoadBalancer, directory: &Path, records: &[u8]) -> io::Result<Vec<u8>> {
    let Some(logs) = &balancer.access_logs else { return Ok(Vec::new()) };
    let by_fingerprint = |(id, arn): (&String, &String)| Some((certificates::fingerprint(directory, id)?, arn.clone()));
    let certificate_arns = logs.certificate_arns.iter().filter_map(by_fingerprint).collect();
    let formatter = Formatter { balancer, logs, region: &host.settings.common.region, certificate_arns };
    let mut text = String::new();
    for record in String::from_utf8_lossy(records).lines().filter_map(Record::parse) {
        text.push_str(&formatter.entry(&record));
        text.push('\n');
    }
    if text.is_empty() || balancer.kind == BalancerKind::Classic {
        return Ok(text.into_bytes());
    }
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(text.as_bytes())?;
    encoder.finish()
}

/// Delivers one batch, and returns whether more records are waiting.
async fn deliver(host: &Arc<Host>, plan: &Arc<NodePlan>, directory: &Path) -> Result<bool> {
    let read = {
        let (host, plan, directory) = (host.clone(), plan.clone(), directory.to_owned());
        move || -> io::Result<Option<(Spool, Batch, Vec<u8>)>> {
            let mut spool = Spool::open(&directory)?;
            let Some((batch, records)) = spool.next_batch(host.clock.unix_s())? else { return Ok(None) };
            Ok(Some((spool, batch, encode(&host, &plan.balancer, &directory, &records)?)))
        }
    };
    let Some((mut spool, batch, contents)) = spawn_blocking(read).await?? else { return Ok(false) };
    if !contents.is_empty() {
        let balancer = &plan.balancer;
        let interface = host.view.get::<NetworkInterface>(&balancer.account, &plan.interface_id);
        let file = LogFile {
            account: balancer.account.clone(),
            load_balancer_id: balancer.id.clone(),
            node_address: interface.context("the node's interface has no record")?.private_address,
            closed_unix_s: batch.closed_unix_s,
            nonce: batch.nonce,
            contents,
        };
        match host.control.call_group::<()>(ACCESS_LOG_GROUP, &file, CALL_TIMEOUT).await {
            Err(error) if error.is_retryable => return Err(error.into()),
            Err(error) => tracing::warn!(balancer = balancer.id, %error, "failed to deliver access log, discarding it"),
            Ok(()) => {}
        }
    }
    Ok(spawn_blocking(move || spool.remove(batch)).await??)
}
