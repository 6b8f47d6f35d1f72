//! Load balancers with their targets, and the requests that they serve.

use crate::model::{Access, Category, Member, Resource, Role, Target};
use breakwater_balancer_contract::balancers::{Action, LoadBalancer};
use breakwater_balancer_contract::routes::read_interfaces;
use breakwater_balancer_contract::targets::TargetGroup;
use breakwater_balancer_contract::traffic::{Counters, NodeTraffic};
use breakwater_compute_contract::View;
use breakwater_compute_contract::instances::Instance;
use breakwater_meta::records::NodeRecord;
use breakwater_types::{NodeName, Region};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

pub(crate) fn resource(view: &View, region: &Region, nodes: &[NodeRecord], balancer: &LoadBalancer) -> Resource {
    let LoadBalancer { id, account, name, .. } = balancer;
    let interfaces = read_interfaces(view, balancer);
    let nodes = NodeRecord::zonal_hosts_among(nodes.to_vec());
    let has_node = |node: &&NodeRecord| interfaces.iter().any(|interface| node.zone.as_ref() == Some(&interface.zone));
    let member = |node: &NodeRecord| Member { host: node.name.clone(), role: Role::Node, number: 0 };
    let rules = balancer.listeners.iter().flat_map(|listener| &listener.rules);
    let forwarded =
        rules.filter_map(|rule| if let Action::Forward(groups) = &rule.action { Some(groups) } else { None });
    let group_ids: BTreeSet<&str> = forwarded.flatten().map(|(id, _)| id.as_str()).collect();
    let groups = group_ids.into_iter().filter_map(|id| view.get::<TargetGroup>(account, id));
    let ids: BTreeSet<(String, u16)> = groups.flat_map(|group| group.targets).map(|it| (it.id, it.port)).collect();
    let target = |(id, port): (String, u16)| Target {
        host: view.get::<Instance>(account, &id).map(|instance| instance.host),
        id,
        port,
    };
    let access = Access {
        account: account.clone(),
        // It has no resource types.
        action: "elasticloadbalancing:DescribeLoadBalancers",
        arn: "*".to_owned(),
        condition_keys: Vec::new(),
        name: balancer.arn(region),
    };
    Resource {
        members: nodes.iter().filter(has_node).map(member).collect(),
        targets: ids.into_iter().map(target).collect(),
        ..Resource::new(id.clone(), Category::Balancer, name.clone(), Some(access))
    }
}

/// Errors are the responses with a status from 500 up, of targets and of the load balancer itself.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Rates {
    pub requests_per_s: f64,
    pub errors_per_s: f64,
    pub latency_ms: Option<f64>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct TargetRates {
    /// Whether any node sends it new requests.
    pub is_in_service: bool,
    #[serde(flatten)]
    pub rates: Rates,
}

/// One load balancer's requests at all its nodes.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct BalancerRates {
    #[serde(flatten)]
    pub rates: Rates,
    /// By `ID:PORT`.
    pub targets: BTreeMap<String, TargetRates>,
}

impl Rates {
    /// A count that has decreased began again with a new HAProxy.
    fn add(&mut self, before: &Counters, after: &Counters, elapsed: Duration) {
        let errors = |counters: &Counters| counters.target_5xx + counters.balancer_5xx;
        let before = if after.requests < before.requests { &Counters::default() } else { before };
        let seconds = elapsed.as_secs_f64().max(0.001);
        self.requests_per_s += (after.requests - before.requests) as f64 / seconds;
        self.errors_per_s += errors(after).saturating_sub(errors(before)) as f64 / seconds;
    }
}

/// Sums what each node has served between two rounds, by the load balancer's id.
pub(crate) fn rates(
    before: &HashMap<NodeName, Vec<NodeTraffic>>,
    after: &HashMap<NodeName, Vec<NodeTraffic>>,
    elapsed: Duration,
) -> HashMap<String, BalancerRates> {
    let mut all = HashMap::<String, BalancerRates>::new();
    let mut responses = HashMap::<&str, (u64, u64)>::new();
    for (host, nodes) in after {
        let earlier = before.get(host).into_iter().flatten().map(|node| (&node.load_balancer_id, node));
        let earlier: HashMap<_, _> = earlier.collect();
        for node in nodes {
            // A node that has just appeared has no rate yet.
            let previous = earlier.get(&node.load_balancer_id).copied().unwrap_or(node);
            let sum = all.entry(node.load_balancer_id.clone()).or_default();
            sum.rates.add(&previous.total, &node.total, elapsed);
            let (count, time_us) = responses.entry(&node.load_balancer_id).or_default();
            *count += node.responses.saturating_sub(previous.responses);
            *time_us += node.response_time_us.saturating_sub(previous.response_time_us);
            sum.rates.latency_ms = (*count > 0).then(|| *time_us as f64 / *count as f64 / 1e3);
            let counters = previous.targets.iter().map(|it| ((&it.group_id, &it.target_id, it.port), &it.counters));
            let counters: HashMap<_, _> = counters.collect();
            for target in &node.targets {
                let own = sum.targets.entry(format!("{}:{}", target.target_id, target.port)).or_default();
                let earlier = counters.get(&(&target.group_id, &target.target_id, target.port));
                own.is_in_service |= target.is_in_service;
                own.rates.add(earlier.copied().unwrap_or(&target.counters), &target.counters, elapsed);
                let latency_ms = (target.counters.requests > 0).then_some(f64::from(target.counters.latency_ms));
                own.rates.latency_ms = own.rates.latency_ms.into_iter().chain(latency_ms).reduce(f64::max);
            }
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_balancer_contract::traffic::TargetTraffic;

    /// Each host with its requests and its errors. A response takes 5 ms.
    fn round(hosts: &[(&str, u64, u64)]) -> HashMap<NodeName, Vec<NodeTraffic>> {
        let node = |(host, requests, errors): &(&str, u64, u64)| {
            let counters = Counters { requests: *requests, balancer_5xx: *errors, ..Counters::default() };
            let target = TargetTraffic {
                group_id: "g".into(),
                target_id: "i-1".into(),
                port: 80,
                is_in_service: true,
                counters,
            };
            let traffic = NodeTraffic {
                account: "111122223333".parse().unwrap(),
                load_balancer_id: "shop".to_owned(),
                total: counters,
                responses: requests - errors,
                response_time_us: 5_000 * (requests - errors),
                targets: vec![target],
            };
            (host.parse().unwrap(), vec![traffic])
        };
        hosts.iter().map(node).collect()
    }

    #[test]
    fn rates_are_summed_over_nodes_that_restart_leave_and_join() {
        let before = round(&[("a", 100, 0), ("restarted", 900, 9), ("gone", 50, 0)]);
        let after = round(&[("a", 140, 20), ("restarted", 40, 0), ("new", 7_000, 0)]);
        let shop = &rates(&before, &after, Duration::from_secs(2))["shop"];
        assert_eq!(shop.rates, Rates { requests_per_s: 40.0, errors_per_s: 10.0, latency_ms: Some(5.0) });
        assert_eq!(shop.targets["i-1:80"].rates.errors_per_s, 10.0);
    }
}
