//! Whether this node's storage works, and what its status page reports about services.

use crate::services::Endpoints;
use breakwater_balancer_contract::routes::Routes;
use breakwater_consensus::Member;
use breakwater_rehearsal::Behaviour;
use breakwater_resources::{Pass, Platform, Task, TaskError, crash_guard};
use breakwater_storage::StorageError;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The fields are set while the node starts.
#[derive(Default)]
pub struct Health {
    pub member: OnceLock<Member>,
    /// The failed read that stopped this node's replica of the control store.
    pub replica_failure: OnceLock<StorageError>,
    services: OnceLock<(Arc<Platform>, Endpoints)>,
    degraded: Arc<Mutex<Vec<String>>>,
}

impl Health {
    /// The error after which the node has to restart.
    pub fn storage_failure(&self) -> Option<StorageError> {
        let failure = self.member.get()?.failure().or_else(|| self.replica_failure.get().cloned());
        failure.or_else(|| self.services.get()?.0.blobs.failure())
    }

    pub fn platform(&self) -> Option<&Arc<Platform>> {
        self.services.get().map(|(platform, _)| platform)
    }

    pub fn watch(&self, platform: &Arc<Platform>, endpoints: Endpoints) {
        platform.tasks.spawn(FindDegraded { endpoints: endpoints.clone(), degraded: self.degraded.clone() });
        tokio::spawn(crate::names::start_when_needed(platform.clone(), endpoints.clone()));
        self.services.get_or_init(|| (platform.clone(), endpoints));
    }

    /// Adds `problems`, which are this host's, `region_problems`, which several nodes may report, `tasks`, and routes.
    pub fn describe(&self, status: &mut Value) {
        let Some((platform, _)) = self.services.get() else {
            (status["problems"], status["region_problems"]) = (json!([]), crash_guard::problems().into());
            return;
        };
        let degraded = self.degraded.lock().clone();
        status["problems"] = platform.blobs.problems().into();
        status["region_problems"] = [degraded, crash_guard::problems(), platform.tasks.problems()].concat().into();
        status["tasks"] = json!(platform.tasks.statuses());
        self.describe_routes(status);
    }

    /// Adds the routes to databases, caches and DNS names, for the edge.
    pub fn describe_routes(&self, status: &mut Value) {
        let Some((platform, endpoints @ (rds, dax, caches, names))) = self.services.get() else { return };
        // The routes are at least as new as these switches.
        status["switches"] = json!(platform.rehearsals.switches());
        let mut routes = rds.hosts.routes(&rds.addresses);
        routes.extend(dax.hosts.routes(dax.endpoint.1));
        routes.extend(caches.hosts.routes(&caches.published));
        status["zones"] = json!(breakwater_route53::Version::read(&names.mirror));
        let goes_silent = |account: &_| platform.rehearsals.active(account, Behaviour::AlbDeadTarget).is_some();
        let mut names = Routes::read(names, &platform.nodes, &goes_silent, platform.clock.unix_ms());
        if let Some(names) = &mut names {
            crate::names::extend_routes(platform, endpoints, &mut routes, names);
        }
        status["databases"] = routes.into();
        status["names"] = json!(names);
    }
}

/// Lists the databases and caches that have too few copies. On a follower, it empties the list.
struct FindDegraded {
    endpoints: Endpoints,
    degraded: Arc<Mutex<Vec<String>>>,
}

impl Task for FindDegraded {
    const NAME: &'static str = "cluster.find_degraded";
    const INTERVAL: Duration = Duration::from_millis(500);
    const LEADER_ONLY: bool = false;
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let ((rds, dax, caches, _), mut degraded) = (&self.endpoints, Vec::new());
        if pass.leadership().is_leader() {
            degraded.extend(breakwater_rds::degraded(rds));
            degraded.extend(breakwater_elasticache::degraded(caches).await);
            degraded.extend(breakwater_dax::degraded(dax));
        }
        *self.degraded.lock() = degraded;
        Ok(())
    }
}
