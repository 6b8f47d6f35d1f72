//! The parts of HAProxy's configuration that rehearsal mode adds.
//!
//! If a target fails, HAProxy often closes the client's connection without a response, so that the client retries.
//! Version 2.6.12 does so unless the request is the first of its client's connection, and later versions if the
//! target's connection was reused. AWS always responds. So one frontend accepts the clients, and relays each request
//! on a new connection to a second one, which has the rules. In either version, one of the two then responds.

use super::{FRONTEND, count_own_responses, section};
use breakwater_balancer_contract::balancers::LoadBalancer;

pub const CONNECT_TIMEOUT_S: u32 = 10;
const RULES_FRONTEND: &str = "rules";
const RELAY_BACKEND: &str = "requests";
/// A node keeps this after the mode is switched off, because the replaced process still relays requests to it.
pub const RELAY_BIND: &str = "bind abns@requests accept-proxy";
const DRAWS_VARIABLE: &str = "proc.pool_draws";
/// The pools besides the main one. The first gets an eighth of the requests, and each further one half as many.
const RARE_POOLS: u32 = 9;

pub fn frontends(balancer: &LoadBalancer, mut binds: Vec<String>, rules: Vec<String>) -> Vec<String> {
    // What the rules' frontend returns has been counted there.
    binds.push("http-response set-var(txn.took) int(0)".to_owned());
    binds.extend(count_own_responses());
    binds.push(format!("default_backend {RELAY_BACKEND}"));
    let relay = [
        "http-reuse never".to_owned(),
        "option http-server-close".to_owned(),
        "retry-on conn-failure".to_owned(),
        "retries 3".to_owned(),
        // The rules' frontend must time out first.
        format!("timeout server {}s", balancer.idle_timeout_s + 2 * CONNECT_TIMEOUT_S),
        "server relay abns@requests send-proxy-v2".to_owned(),
    ];
    vec![
        section(&format!("frontend {FRONTEND}"), binds),
        section(&format!("backend {RELAY_BACKEND}"), relay),
        section(&format!("frontend {RULES_FRONTEND}"), [RELAY_BIND.to_owned()].into_iter().chain(rules)),
    ]
}

/// A relayed request arrives without TLS.
pub fn forwarded_protocol(balancer: &LoadBalancer) -> impl Iterator<Item = String> {
    let ports = balancer.listeners.iter().filter(|listener| listener.tls.is_some()).map(|listener| listener.port);
    ports.map(|port| format!("http-request set-header x-forwarded-proto https if {{ dst_port {port} }}"))
}

/// HAProxy reuses a connection only for requests with the same `sni`, even without TLS. It closes at most half of the
/// idle connections in each `pool-purge-delay`, and `pool-low-conn` makes it retain more than the recent load needs.
pub fn pool_arguments(balancer: &LoadBalancer) -> String {
    format!("pool-low-conn 1000 pool-purge-delay {}s sni var(txn.pool)", balancer.idle_timeout_s.max(1))
}

/// HAProxy uses the connections of a pool in turns, so under steady load none would be idle for long. With pools of
/// very different shares, one is idle for about a target's keep-alive timeout at any load.
///
/// HAProxy has no limit on a connection's idle time. The pools' names change once in each idle timeout, so that no
/// request meets the close of a target that waits longer than that.
pub fn choose_pool(balancer: &LoadBalancer, seed: u32) -> Vec<String> {
    let range = 4_u32 << RARE_POOLS;
    let mut actions = vec![
        format!("set-var({DRAWS_VARIABLE}) var({DRAWS_VARIABLE},0),add(1)"),
        format!("set-var(txn.pool_draw) var({DRAWS_VARIABLE}),add({seed}),crc32(1),mod({range})"),
        "set-var(txn.pool) int(0)".to_owned(),
    ];
    for pool in 1..=RARE_POOLS {
        actions.push(format!(
            "set-var(txn.pool) int({pool}) if {{ var(txn.pool_draw) -m int lt {} }}",
            range >> (pool + 1)
        ));
    }
    actions.push(format!("set-var-fmt(txn.pool) %[var(txn.pool)]-%[date,div({})]", balancer.idle_timeout_s.max(1)));
    actions.into_iter().map(|action| format!("http-request {action}")).collect()
}
