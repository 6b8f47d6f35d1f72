//! What a control node gives a service to start with.

use crate::account_cleanup::AccountCleanup;
use crate::bus_events::BusEvents;
use crate::client::{Clients, Gateway};
use crate::direct::DirectReads;
use crate::drops::Drops;
use crate::flows::Flows;
use crate::flushes::Flushes;
use crate::functions::Functions;
use crate::internal_queues::InternalQueues;
use crate::queues::Queues;
use crate::service_group::GroupHost;
use crate::task::Tasks;
use crate::vpcs::Vpcs;
use breakwater_aws::mount::{BoundService, Mounts, Route};
use breakwater_aws::{Admission, Authorizer, Recorder, Service};
use breakwater_blobs::Blobs;
use breakwater_meta::{MetaClient, Mirror};
use breakwater_rehearsal::{DelayLog, Rehearsals};
use breakwater_signatures::SecretKeys;
use breakwater_transport::Transport;
use breakwater_types::{Formats, NodeName, Region, SharedClock};
use parking_lot::Mutex;
use std::sync::Arc;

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
    pub control_nodes: Vec<NodeName>,
    pub groups: Arc<dyn GroupHost>,
    pub blobs: Arc<Blobs>,
    /// The secrets of access keys, for verifying signatures outside of requests.
    pub secret_keys: Arc<SecretKeys>,
    pub authorizer: Arc<dyn Authorizer>,
    pub recorder: Arc<dyn Recorder>,
    pub tasks: Tasks,
    pub gateway: Arc<dyn Gateway>,
    pub direct_reads: Arc<DirectReads>,
    pub flows: Arc<Flows>,
    pub vpcs: Arc<Vpcs>,
    pub queues: Arc<Queues>,
    pub internal_queues: Arc<InternalQueues>,
    pub functions: Arc<Functions>,
    pub events: Arc<BusEvents>,
    pub drops: Arc<Drops>,
    /// A mirror of the injected API faults.
    pub api_faults: Arc<Mirror>,
    /// The switches of rehearsal mode, and the delays that it has drawn.
    pub rehearsals: Arc<Rehearsals>,
    pub delays: Arc<DelayLog>,
    /// What the node writes out before it stops.
    pub flushes: Arc<Flushes>,
    pub mounts: Mutex<Mounts>,
    pub account_cleanups: Mutex<Vec<Arc<dyn AccountCleanup>>>,
}

impl Platform {
    /// Serves a service's operations.
    pub fn mount<C: Send + Sync>(&self, service: &'static Service<C>, context: &Arc<C>) {
        self.direct_reads.add(BoundService::new(service, context.clone()));
        self.mounts.lock().services.push(BoundService::new(service, context.clone()));
    }

    /// Serves pages under a path that begins with `/_`.
    pub fn route(&self, prefix: &'static str, route: Arc<dyn Route>) {
        self.mounts.lock().routes.push((prefix, route));
    }

    /// Adds the check that the management calls of all services pass. A node has one.
    pub fn admit_with(&self, admission: Arc<dyn Admission>) {
        self.mounts.lock().admission = Some(admission);
    }

    /// Adds a service's part in the reset and the deletion of accounts.
    pub fn clean_accounts_with(&self, cleanup: impl AccountCleanup) {
        self.account_cleanups.lock().push(Arc::new(cleanup));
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
