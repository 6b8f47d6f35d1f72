//! A load balancer that exists only so that `breakwater doctor` can have HAProxy check its configuration.

use super::config::{self, Environment};
use super::plan::NodePlan;
use breakwater_balancer_contract::balancers::{BalancerKind, ForwardedFor, Listener, LoadBalancer};
use breakwater_types::AccountId;

pub const ENVIRONMENT: Environment = Environment { user: 65_534, edge: None, has_rehearsed: false };

/// It has one listener without rules.
pub fn plan() -> NodePlan {
    let balancer = LoadBalancer {
        id: "1".to_owned(),
        account: AccountId::new("111122223333").expect("the id is valid"),
        name: "front".to_owned(),
        vpc_id: "vpc-1".to_owned(),
        is_internal: false,
        interface_ids: Vec::new(),
        listeners: vec![Listener { port: 80, rules: Vec::new(), tls: None }],
        idle_timeout_s: 60,
        preserves_host_header: false,
        drops_invalid_headers: false,
        forwarded_for: ForwardedFor::Append,
        kind: BalancerKind::Application,
        tcp_listeners: Vec::new(),
        access_logs: None,
    };
    NodePlan {
        balancer,
        interface_id: "eni-1".to_owned(),
        groups: Default::default(),
        local_targets: Default::default(),
        mode: Default::default(),
    }
}

pub fn render() -> String {
    config::render(&plan(), ENVIRONMENT, &Default::default())
}
