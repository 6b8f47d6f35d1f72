//! What a control node gives a service to start with.

use crate::client::{Clients, Gateway};
use crate::task::Tasks;
use crate::vpcs::Vpcs;
use breakwater_aws::{Admission, Authorizer, Recorder, Service};
use breakwater_blobs::Blobs;
use breakwater_faults_contract::hosts::FaultController;
use breakwater_front::{FrontBuilder, Route, WebHandler};
use breakwater_meta::{MetaClient, Mirror};
use breakwater_signatures::SecretKeys;
use breakwater_transport::Transport;
use breakwater_types::{Formats, Region, SharedClock};
use parking_lot::Mutex;
use std::sync::Arc;

type Mount = Box<dyn FnOnce(FrontBuilder) -> FrontBuilder + Send>;

/// The operations and pages of the services that have started. The front door is built from them.
#[derive(Default)]
pub struct Mounts {
    mounts: Vec<Mount>,
    pub service_names: Vec<&'static str>,
}

impl Mounts {
    pub fn add_to(self, builder: FrontBuilder) -> FrontBuilder {
        self.mounts.into_iter().fold(builder, |builder, mount| mount(builder))
    }
}

/// A service's `start` copies what it needs into its own context, spawns its tasks and mounts itself.
pub struct Platform {
    pub region: Region,
    pub clock: SharedClock,
    /// The control store.
    pub meta: MetaClient,
    /// The storage format that all nodes can read.
    pub formats: Arc<Formats>,
    pub transport: Arc<Transport>,
    /// A mirror of the region's nodes.
    pub nodes: Arc<Mirror>,
    pub blobs: Arc<Blobs>,
    /// The secrets of access keys, for verifying signatures outside of requests.
    pub secret_keys: Arc<SecretKeys>,
    pub authorizer: Arc<dyn Authorizer>,
    pub recorder: Arc<dyn Recorder>,
    pub tasks: Tasks,
    pub gateway: Arc<dyn Gateway>,
    pub vpcs: Arc<Vpcs>,
    pub fault_controller: Arc<dyn FaultController>,
    /// A mirror of the injected API faults.
    pub api_faults: Arc<Mirror>,
    pub mounts: Mutex<Mounts>,
}

impl Platform {
    /// Serves a service's operations.
    pub fn mount<C: Send + Sync>(&self, service: &'static Service<C>, context: &Arc<C>) {
        let (mut mounts, context) = (self.mounts.lock(), context.clone());
        mounts.service_names.push(service.name);
        mounts.mounts.push(Box::new(move |builder| builder.mount(service, context)));
    }

    /// Serves pages under a path that begins with `/_`.
    pub fn route(&self, prefix: &'static str, route: Arc<dyn Route>) {
        self.mounts.lock().mounts.push(Box::new(move |builder| builder.route(prefix, route)));
    }

    /// Lets a service see requests before they are authenticated. A node has one such handler.
    pub fn handle_web(&self, handler: Arc<dyn WebHandler>) {
        self.mounts.lock().mounts.push(Box::new(move |builder| builder.web(handler)));
    }

    /// Adds the check that the management calls of all services pass. A node has one.
    pub fn admit_with(&self, admission: Arc<dyn Admission>) {
        self.mounts.lock().mounts.push(Box::new(move |builder| builder.admission(admission)));
    }

    /// Starts a local copy of the control store's keys under a prefix.
    pub fn mirror(&self, prefix: &[u8]) -> Arc<Mirror> {
        Mirror::start(self.meta.clone(), prefix.to_vec())
    }

    /// `caller` is the calling service's principal, as `config.amazonaws.com`.
    pub fn clients(&self, caller: &'static str) -> Clients {
        Clients::new(self.gateway.clone(), caller)
    }
}
