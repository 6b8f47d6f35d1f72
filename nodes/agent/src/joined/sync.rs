//! Reports this host to every control host, and follows their views. It needs no quorum, so hosts find each other again
//! after all of their addresses have changed.

use super::host::Mark;
use super::{Agent, CALL_TIMEOUT, RETRY_DELAY};
use anyhow::{Context, Result, ensure};
use breakwater_hosts_contract::Port;
use breakwater_membership::{Failure, Request, View, resolve};
use breakwater_types::NodeKind;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// Changes within this time arrive together.
const BATCH_DELAY: Duration = Duration::from_millis(200);

/// The control hosts that respond, each with whether its roster has this host.
#[derive(Default)]
pub struct Links(Mutex<BTreeMap<SocketAddr, bool>>);

impl Links {
    /// A control node that doesn't know the host yet would refuse its node a certificate.
    pub fn is_known(&self) -> bool {
        let links = self.0.lock();
        !links.is_empty() && links.values().all(|is_known| *is_known)
    }
}

/// Calls the control hosts in turn, until one succeeds.
pub async fn call_control<T: DeserializeOwned>(agent: &Agent, request: &Request) -> Result<T> {
    let mut result = None;
    let addresses = Vec::from_iter(agent.links.0.lock().keys().copied());
    for address in addresses {
        let call = async {
            agent.host.connect(address, |peer| peer.kind == NodeKind::Control).await?.call(request, CALL_TIMEOUT).await
        };
        if result.insert(call.await).is_ok() {
            break;
        }
    }
    result.context("no control host responds")?
}

async fn follow(agent: &Agent, address: SocketAddr) -> Result<()> {
    let host = &agent.host;
    let mut connection = host.connect(address, |peer| peer.kind == NodeKind::Control).await?;
    let mut tag = 0;
    loop {
        let request = Request::Sync { location: host.location, presence: agent.presence.borrow().clone(), tag };
        let response = connection.call::<Option<(u64, View)>>(&request, CALL_TIMEOUT).await;
        ensure!(connection.peer.as_ref().is_some_and(|peer| host.trusts(peer)), "it was revoked");
        match response {
            Err(error) if error.downcast_ref() == Some(&Failure::Revoked) => {
                return host.update(|stored| _ = stored.marks.insert(Mark::Revoked));
            }
            Err(error) => return Err(error),
            Ok(None) => {}
            Ok(Some((current, view))) => {
                let is_known = view.roster.host(&host.me.name).is_ok_and(|it| it.generation == host.me.generation);
                host.update(|stored| stored.view.merge(view))?;
                agent.links.0.lock().insert(address, is_known);
                tag = current;
                tokio::time::sleep(BATCH_DELAY).await;
            }
        }
    }
}

pub async fn run(agent: Arc<Agent>) {
    let mut tasks = JoinSet::new();
    let mut open = BTreeSet::new();
    while !agent.host.has(Mark::Revoked) {
        while let Some(Ok(address)) = tasks.try_join_next() {
            open.remove(&address);
        }
        let view = agent.host.view();
        let mut addresses = Vec::from_iter(view.addresses(NodeKind::Control, Port::Agent).map(|(_, address)| address));
        // While DNS is slow, the known addresses are tried first.
        let needs_lookup =
            addresses.is_empty() || addresses.iter().any(|address| !agent.links.0.lock().contains_key(address));
        for is_lookup in [false, true] {
            if is_lookup && needs_lookup {
                addresses = resolve(&agent.host.settings.control_hosts).await;
            }
            for address in addresses.iter().copied().filter(|address| open.insert(*address)) {
                let agent = agent.clone();
                tasks.spawn(async move {
                    let result = follow(&agent, address).await;
                    match (result, agent.links.0.lock().remove(&address)) {
                        (Err(error), Some(_)) => tracing::warn!(%address, %error, "lost a control host, will retry"),
                        (Err(error), None) => {
                            tracing::debug!(%address, %error, "failed to follow a control host, will retry")
                        }
                        (Ok(()), _) => {}
                    }
                    address
                });
            }
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}
