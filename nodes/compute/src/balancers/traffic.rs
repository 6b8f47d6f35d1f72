//! Reads the live counters of this host's nodes from HAProxy, on request.

use super::config::backend_name;
use super::metrics::{self, GroupCounter, STATUS_CLASSES};
use super::plan::{NodePlan, target_address};
use super::runtime::{Runtime, Server, Statistics};
use crate::host::Host;
use breakwater_balancer_contract::targets::{Target, TargetGroup};
use breakwater_balancer_contract::traffic::{Counters, NodeTraffic, TargetTraffic, TrafficRequest};
use breakwater_compute_contract::{Failure, Response};
use breakwater_meta::records::to_stored;
use std::collections::BTreeMap;
use std::sync::Arc;

pub async fn report_traffic(host: &Host, request: &TrafficRequest) -> Response {
    let nodes: Vec<_> = {
        let serving = host.balancers.serving.lock();
        let requested = serving.values().filter(|node| request.account.as_ref().is_none_or(|id| *id == node.account));
        requested.map(|node| (node.plan.clone(), node.runtime.clone())).collect()
    };
    let readings = futures::future::join_all(nodes.into_iter().map(|(plan, runtime)| read(plan, runtime))).await;
    let readings: Vec<NodeTraffic> = readings.into_iter().flatten().collect();
    to_stored(&readings).map(Into::into).map_err(Failure::permanent)
}

/// None if HAProxy doesn't respond, as while it is being replaced.
async fn read(plan: Arc<NodePlan>, runtime: Runtime) -> Option<NodeTraffic> {
    let statistics = runtime.statistics().await.ok()?;
    let variables = runtime.variables(&metrics::variables(&plan)).await.ok()?;
    Some(describe(&plan, &statistics, &variables))
}

fn describe(plan: &NodePlan, statistics: &Statistics, variables: &BTreeMap<String, u64>) -> NodeTraffic {
    let value = |name: String| variables.get(&name).copied().unwrap_or(0);
    let of_groups = |counter| plan.groups.keys().map(|id| value(metrics::group_variable(id, counter))).sum::<u64>();
    let describe_target = |group: &TargetGroup, target: &Target| {
        let server = statistics.servers.get(&(backend_name(&group.id), target_address(target)));
        TargetTraffic {
            group_id: group.id.clone(),
            target_id: target.id.clone(),
            port: target.port,
            is_in_service: server.is_some_and(|server| server.is_enabled),
            counters: server.map(|server| server.counters).unwrap_or_default(),
        }
    };
    let targets = plan.groups.values().flat_map(|group| group.targets.iter().map(move |target| (group, target)));
    let weighted = |server: &Server| server.counters.requests.saturating_mul(server.counters.latency_ms.into());
    let weighted_ms = statistics.servers.values().map(weighted).fold(0, u64::saturating_add);
    let forwarded: u64 = statistics.servers.values().map(|server| server.counters.requests).sum();
    NodeTraffic {
        account: plan.balancer.account.clone(),
        load_balancer_id: plan.balancer.id.clone(),
        total: Counters {
            requests: statistics.requests,
            target_5xx: of_groups(GroupCounter::Responses(5)),
            balancer_5xx: value(metrics::balancer_variable("HTTPCode_ELB_5XX_Count")),
            latency_ms: u32::try_from(weighted_ms / forwarded.max(1)).unwrap_or(u32::MAX),
        },
        responses: STATUS_CLASSES.into_iter().map(|class| of_groups(GroupCounter::Responses(class))).sum(),
        response_time_us: of_groups(GroupCounter::ResponseTimeUs),
        targets: targets.map(|(group, target)| describe_target(group, target)).collect(),
    }
}
