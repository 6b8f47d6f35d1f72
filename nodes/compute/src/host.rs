//! What the parts of a compute-node share.

use crate::flushes::Flushes;
use crate::sandbox::Sandbox;
use crate::settings::Settings;
use crate::{agent, balancers, images, instances, metadata, network, packages, volumes};
use breakwater_compute_contract::{ControlRequest, Failure, Response, View};
use breakwater_meta::records::{from_message, to_stored};
use breakwater_metrics::Minute;
use breakwater_rehearsal::Rehearsals;
use breakwater_supervisor::Peers;
use breakwater_transport::{Kind, Transport};
use breakwater_types::{AccountId, Formats, NodeName, SharedClock};
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

pub const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// An instance whose namespaces exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunningInstance {
    pub id: String,
    pub account: AccountId,
    /// Its first process, as the node's `/proc` shows it. Each boot has another.
    pub pid: u32,
}

/// A file that is written into an instance at each boot, before systemd starts.
pub struct GuestFile {
    /// An absolute path in the instance. Missing directories are created.
    pub path: String,
    pub content: GuestContent,
}

pub enum GuestContent {
    File { mode: u32, bytes: Vec<u8> },
    Symlink(String),
}

/// The client for control nodes.
pub struct Control {
    pub transport: Arc<Transport>,
    /// The node of this zone is the first.
    pub nodes: Vec<NodeName>,
}

impl Control {
    /// Tries each control node in turn, for up to `timeout` each. So a request must be idempotent.
    pub async fn call<T: DeserializeOwned>(&self, request: &ControlRequest, timeout: Duration) -> Result<T, Failure> {
        self.call_group(0, request, timeout).await
    }

    /// Like [`Control::call`]. The group selects the handler on the control node.
    pub async fn call_group<T: DeserializeOwned>(
        &self,
        group: u64,
        request: &(impl Serialize + Sync),
        timeout: Duration,
    ) -> Result<T, Failure> {
        self.call_handler(Kind::Engines, group, request, timeout).await
    }

    /// Like [`Control::call_group`], for any kind of call.
    pub async fn call_handler<T: DeserializeOwned>(
        &self,
        kind: Kind,
        group: u64,
        request: &(impl Serialize + Sync),
        timeout: Duration,
    ) -> Result<T, Failure> {
        let payload = Bytes::from(to_stored(request).map_err(Failure::permanent)?);
        let mut last_failure = Failure::retryable("there is no control node");
        for node in &self.nodes {
            let response = match self.transport.call(node, kind, group, payload.clone(), Instant::now() + timeout).await
            {
                Ok(response) => from_message::<Response>(&response).map_err(Failure::permanent)?,
                Err(error) => Err(Failure::retryable(format!("{node}: {error}"))),
            };
            match response {
                Ok(value) => return from_message(&value).map_err(Failure::permanent),
                Err(failure) if failure.is_retryable => last_failure = failure,
                Err(failure) => return Err(failure),
            }
        }
        Err(last_failure)
    }
}

pub struct Host {
    pub name: NodeName,
    pub settings: Settings,
    pub clock: SharedClock,
    pub sandbox: Sandbox,
    /// It is filled before any part starts. Wait for changes with `view.mirror.changed()`.
    pub view: View,
    pub control: Control,
    pub peers: Peers,
    pub formats: Arc<Formats>,
    pub rehearsals: Arc<Rehearsals>,
    /// Values for CloudWatch.
    pub metrics: Arc<Minute>,
    pub flushes: Arc<Flushes>,
    /// By id. Only [`instances`] changes it, and fills it before the other parts start.
    pub running: watch::Sender<BTreeMap<String, RunningInstance>>,
    pub instances: instances::State,
    pub network: network::State,
    pub balancers: balancers::State,
    pub volumes: volumes::State,
    pub images: images::State,
    pub packages: packages::State,
    pub metadata: metadata::State,
    pub agent_program: agent::program::State,
}
