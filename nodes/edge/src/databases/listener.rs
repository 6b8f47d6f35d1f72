//! The listener of one endpoint. During an outage it is closed or muted.

use super::connection::forward;
use super::probes::Probes;
use super::route::Route;
use super::{POLL_INTERVAL, RETRY_DELAY};
use crate::silence::MutableListener;
use breakwater_outages::Admission;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::sync::{Semaphore, watch};

pub struct Endpoint {
    pub address: SocketAddr,
    pub route: watch::Receiver<Route>,
    /// Has a permit for each connection that may be open, across all endpoints.
    pub connections: Arc<Semaphore>,
    pub probes: Arc<Probes>,
}

impl Endpoint {
    /// Accepts connections until the endpoint is removed.
    pub async fn serve(self) {
        let mut route = self.route.clone();
        let mut listener: Option<MutableListener> = None;
        let mut has_warned = false;
        loop {
            let admission = route.borrow().admission();
            match &listener {
                _ if admission == Admission::Refuse => listener = None,
                Some(listener) => listener.mute(admission == Admission::Drop),
                None => match MutableListener::bind(self.address, admission == Admission::Drop).await {
                    Ok(bound) => listener = Some(bound),
                    Err(error) if !std::mem::replace(&mut has_warned, true) => {
                        tracing::warn!(port = self.address.port(), %error, "failed to listen on database endpoint, will retry");
                    }
                    Err(_) => {}
                },
            }
            let exists = async { route.wait_for(|route| route.admission() != admission).await.is_ok() };
            let accepting = async {
                match &listener {
                    Some(listener) => self.accept(listener).await,
                    None => tokio::time::sleep(POLL_INTERVAL).await,
                }
            };
            tokio::select! {
                exists = exists => if !exists { return },
                () = accepting => {}
            }
        }
    }

    async fn accept(&self, listener: &MutableListener) {
        loop {
            // At the limit, further clients wait in the kernel's backlog. The semaphore is never closed.
            let Ok(permit) = self.connections.clone().acquire_owned().await else { return };
            match listener.accept().await {
                Ok((client, _)) => {
                    let route = self.route.clone();
                    let probes = self.probes.clone();
                    tokio::spawn(async move { forward(client, permit, route, &probes).await });
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to accept connection, will retry");
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
        }
    }
}
