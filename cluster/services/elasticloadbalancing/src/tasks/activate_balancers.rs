//! Marks a new load balancer as active once one of its nodes serves.

use super::{scan, transact};
use crate::Context;
use crate::balancers::STARTING_MS;
use crate::nodes::Wait;
use crate::records::Balancer;
use breakwater_meta::Mirror;
use breakwater_resources::{Pass, Task, TaskError};
use std::sync::Arc;
use std::time::Duration;

const STARTING_INTERVAL: Duration = Duration::from_millis(50);

pub struct ActivateBalancers(pub Arc<Context>);

async fn activate(ctx: &Context, balancer: &Balancer) -> Result<(), TaskError> {
    let responses = ctx.nodes.query(balancer, Wait::Briefly).await;
    let has_served = responses.iter().any(|response| matches!(response, Ok(Some(_))));
    // A problem counts only if no other host is starting a node.
    let is_starting = responses.iter().any(Result::is_ok);
    let problem = responses.into_iter().filter_map(Result::err).find(|failure| !failure.is_retryable && !is_starting);
    let host_problem = problem.map(|failure| failure.message);
    if !has_served && (host_problem.is_none() || balancer.host_problem.is_some()) {
        return Ok(());
    }
    transact(ctx, &balancer.account, &|store| {
        let current = store.find::<Balancer>(&balancer.id)?.filter(|current| !current.has_served);
        current.map_or(Ok(()), |current| {
            store.put(&Balancer { has_served, host_problem: host_problem.clone(), ..current })
        })
    })
    .await
}

impl Task for ActivateBalancers {
    const NAME: &'static str = "elasticloadbalancing.activate_balancers";
    const INTERVAL: Duration = Duration::from_secs(2);
    type State = ();

    fn wakes_on(&self) -> Option<&Mirror> {
        Some(&self.0.view.mirror)
    }

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let mut balancers = scan::<Balancer>(&self.0, pass);
        balancers.retain(|balancer| !balancer.record.has_served);
        if balancers.iter().any(|one| self.0.platform.clock.unix_ms() < one.record.created_unix_ms + STARTING_MS) {
            pass.run_again_in(STARTING_INTERVAL);
        }
        let work =
            balancers.iter().map(|one| pass.process("task.load_balancer", one.id(), activate(&self.0, &one.record)));
        futures::future::join_all(work).await;
        Ok(())
    }
}
