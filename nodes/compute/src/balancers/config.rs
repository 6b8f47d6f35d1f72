//! Writes HAProxy's configuration. Users' text enters it only through [`super::escape`].
//!
//! One frontend has all listeners, and distinguishes them by the destination port. Every action is a backend, so the order
//! of the `use_backend` lines is the order of the rules.
//!
//! The edge sends the connections of all listeners to one socket, but HAProxy enables TLS by socket. So a load balancer
//! with an HTTPS listener has a second frontend, which relays each of them to an abstract socket of the first. Those are
//! private to the node's network namespace. Listeners that don't speak HTTP have their own frontends: see [`tcp`].

use super::escape::{self, Backslash};
use super::functions::{self, ERROR_HEADER, ERROR_STATUSES, GROUP_HEADER};
use super::metrics::{self, BALANCER_COUNTERS, GroupCounter};
use super::plan::NodePlan;
use super::{access_logs, certificates};
use breakwater_balancer_contract::balancers::{Action, BalancerKind, Condition, ForwardedFor, Listener, LoadBalancer};
use breakwater_balancer_contract::routes::NodeSockets;
use breakwater_balancer_contract::targets::{Algorithm, ProxyHeader, TargetGroup, TargetKind};
use breakwater_balancer_contract::tls::{Tls, Version};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddrV4};

mod rehearsal;
mod responses;
mod tcp;
#[cfg(test)]
mod tests;

pub const FRONTEND: &str = "listeners";
/// The port follows it in the name of a TCP listener's frontend.
pub const TCP_FRONTEND_PREFIX: &str = "tcp_";
/// The directory that HAProxy confines itself to.
pub const ROOT_DIRECTORY: &str = "root";
const UNAVAILABLE: &str = "unavailable";
/// The abstract socket for the relayed connections of all HTTP listeners.
const PLAIN_SOCKET: &str = "plain";
const CONNECT_TIMEOUT_MS: u32 = 1_500;
const RETRIES: u32 = 3;
/// HAProxy doesn't tell why its attempts to connect failed. It waits at most a second after one that was refused, so
/// those that took longer than this have timed out.
const TIMED_OUT_AFTER_US: u32 = (RETRIES + 1) * 1_000_000;
const STARTED: &str = "{ var(txn.started) -m found }";
const NO_RESPONSE: &str = "!{ var(txn.took) -m found }";
/// Rules match the normalized path, so that another spelling can't evade them. Targets get the URI as it was sent.
const NORMALIZE_PATH: [&str; 6] = [
    "http-request set-var(txn.uri) url",
    "http-request normalize-uri percent-decode-unreserved",
    "http-request normalize-uri path-strip-dot",
    "http-request normalize-uri path-strip-dotdot full",
    "http-request set-var(txn.path) path",
    "http-request set-uri %[var(txn.uri)] unless { url,strcmp(txn.uri) eq 0 }",
];

/// The targets that are in service, by their group's id.
pub type Servers = BTreeMap<String, BTreeSet<SocketAddrV4>>;

#[derive(Clone, Copy)]
pub struct Environment {
    /// The user and group that HAProxy runs as.
    pub user: u32,
    /// The edge's address, if standard input is a TCP listener for it.
    pub edge: Option<IpAddr>,
    /// Whether the node is or has been in rehearsal mode.
    pub has_rehearsed: bool,
}

fn section(header: &str, lines: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let lines: Vec<_> = lines.into_iter().map(|line| format!("  {}\n", line.as_ref())).collect();
    format!("{header}\n{}", lines.concat())
}

pub fn backend_name(group_id: &str) -> String {
    format!("group_{}", escape::name(group_id))
}

/// What follows a server's name. Unless the pool is configured, a server that is added at runtime reuses no connection.
pub fn server_arguments(plan: &NodePlan, group: &TargetGroup, address: SocketAddrV4) -> String {
    if group.kind != TargetKind::Servers {
        return format!("abns@{} pool-max-conn -1 pool-purge-delay 5s", functions::SOCKET);
    }
    let slow_start = if group.slow_start_s > 0 { format!(" slowstart {}s", group.slow_start_s) } else { String::new() };
    let tls = if group.protocol.is_encrypted() { " ssl verify none" } else { "" };
    let header = match group.proxy_header {
        None => "",
        Some(ProxyHeader::Version1) => " send-proxy",
        Some(ProxyHeader::Version2) => " send-proxy-v2",
    };
    if !group.protocol.is_http() {
        return format!("{address}{tls}{header}");
    }
    let pool = match plan.mode.keep_alive_seed {
        Some(_) => rehearsal::pool_arguments(&plan.balancer),
        None => "pool-purge-delay 5s".to_owned(),
    };
    format!("{address} pool-max-conn -1 {pool}{slow_start}{tls}{header}")
}

/// The section that differs for each process.
pub fn render_runtime_socket(file: &str) -> String {
    section("global", [format!("stats socket unix@{file} mode 600 level admin expose-fd listeners")])
}

pub fn render(plan: &NodePlan, environment: Environment, servers: &Servers) -> String {
    let mut sections = vec![global(plan, environment.user), defaults(plan)];
    let mut frontend = before_rules(&plan.balancer);
    let mut backends = vec![section(&format!("backend {UNAVAILABLE}"), ["http-request return status 503"])];
    frontend.extend(access_logs::http_directives(&plan.balancer));
    for listener in http_listeners(&plan.balancer) {
        for (index, rule) in listener.rules.iter().enumerate() {
            let name = format!("rule_{}_{index}", listener.port);
            let mut matches = format!("{{ dst_port {} }}", listener.port);
            for (index, condition) in rule.conditions.iter().enumerate() {
                // The lines of one name are alternatives, and a name needs at least one.
                let tests = Some(tests(condition)).filter(|tests| !tests.is_empty());
                let tests = tests.unwrap_or_else(|| vec!["always_false".to_owned()]);
                frontend.extend(tests.iter().map(|test| format!("acl {name}_{index} {test}")));
                matches.push_str(&format!(" {name}_{index}"));
            }
            frontend.extend(access_logs::note_rule(&plan.balancer, listener.port, index, &rule.action, &matches));
            let lines = match &rule.action {
                Action::Forward(groups) => {
                    frontend.extend(forward(plan, groups, &matches));
                    continue;
                }
                Action::Redirect(to) => responses::redirect(to, listener),
                Action::FixedResponse { status, content_type, body } => {
                    responses::fixed_response(*status, content_type.as_deref(), body)
                }
            };
            frontend.push(format!("use_backend {name} if {matches}"));
            backends.push(section(&format!("backend {name}"), lines));
        }
    }
    frontend.push(format!("default_backend {UNAVAILABLE}"));
    // HAProxy warns of an `http-request` line that follows a `use_backend` line.
    frontend.sort_by_key(|line| line.starts_with("use_backend ") || line.starts_with("default_backend "));
    let mut binds = binds(&plan.balancer, environment.edge);
    if plan.mode.is_on() {
        sections.extend(rehearsal::frontends(&plan.balancer, binds, frontend));
    } else {
        binds.extend(environment.has_rehearsed.then(|| rehearsal::RELAY_BIND.to_owned()));
        sections.push(section(&format!("frontend {FRONTEND}"), binds.into_iter().chain(frontend)));
    }
    sections.extend(backends);
    let http_groups = plan.groups.values().filter(|group| group.protocol.is_http());
    sections.extend(http_groups.map(|group| group_backend(plan, environment, group, servers.get(&group.id))));
    sections.extend(tcp::sections(plan, servers));
    if needs_relay(&plan.balancer) {
        sections.extend(relay(&plan.balancer, environment.edge));
    }
    sections.concat()
}

/// The counters are variables of the process, which are exact only with a single thread.
fn global(plan: &NodePlan, user: u32) -> String {
    let mut lines = vec![
        "nbthread 1".to_owned(),
        "fd-hard-limit 20000".to_owned(),
        // This holds 16 KiB of headers. A request that may be retried is copied with all of its buffer, so AWS's 64 KiB
        // would cost a third of the throughput.
        "tune.bufsize 18432".to_owned(),
        "hard-stop-after 1h".to_owned(),
        // This enables `normalize-uri`.
        "expose-experimental-directives".to_owned(),
        format!("uid {user}"),
        format!("gid {user}"),
        format!("chroot {ROOT_DIRECTORY}"),
    ];
    lines.extend(metrics::variables(plan).iter().map(|variable| format!("set-var {variable} int(0)")));
    section("global", lines)
}

fn defaults(plan: &NodePlan) -> String {
    let is_strict = plan.mode.has_dead_target;
    let retry_on = if plan.mode.is_on() { "retry-on conn-failure" } else { "retry-on conn-failure empty-response" };
    let mut fixed = vec!["mode http", "option redispatch 1", retry_on, "http-reuse always"];
    if !is_strict {
        // Without probes, a request to a zone that died after receiving it would wait for the idle timeout.
        fixed.extend(["option srvtcpka", "srvtcpka-idle 2s", "srvtcpka-intvl 1s", "srvtcpka-cnt 3"]);
    }
    fixed.extend([
        // A process that is being replaced would otherwise close a connection just as its client sends a request.
        "option idle-close-on-response",
        r#"http-error status 503 content-type text/plain string "The load balancer can't connect to a target.\n""#,
    ]);
    let idle = ["client", "server", "tunnel", "http-request", "http-keep-alive"];
    let idle = idle.map(|name| format!("timeout {name} {}s", plan.balancer.idle_timeout_s.max(1)));
    let (timeout_ms, retries) =
        if is_strict { (rehearsal::CONNECT_TIMEOUT_S * 1_000, 0) } else { (CONNECT_TIMEOUT_MS, RETRIES) };
    let connect = [format!("timeout connect {timeout_ms}ms"), format!("retries {retries}")];
    section("defaults", fixed.into_iter().map(str::to_owned).chain(idle).chain(connect))
}

fn increment(variable: &str) -> String {
    format!("set-var({variable}) var({variable}),add(1)")
}

fn http_listeners(balancer: &LoadBalancer) -> impl Iterator<Item = &Listener> {
    balancer.listeners.iter().filter(|listener| balancer.tcp_listener(listener.port).is_none())
}

fn needs_relay(balancer: &LoadBalancer) -> bool {
    !balancer.tcp_listeners.is_empty() || balancer.listeners.iter().any(|listener| listener.tls.is_some())
}

fn tls_socket(port: u16) -> String {
    format!("tls_{port}")
}

/// `alpn` is a list with commas, or empty.
fn tls_arguments(tls: &Tls, alpn: &str) -> String {
    let [min, max] = [tls.policy.version_min, tls.policy.version_max].map(|version| match version {
        Version::Tls10 => "TLSv1.0",
        Version::Tls11 => "TLSv1.1",
        Version::Tls12 => "TLSv1.2",
        Version::Tls13 => "TLSv1.3",
    });
    // OpenSSL 3 negotiates the versions before 1.2 only at its lowest security level.
    let level = (tls.policy.version_min < Version::Tls12).then_some("@SECLEVEL=0");
    let ciphers = tls.policy.ciphers().chain(level).collect::<Vec<_>>().join(":");
    let files: Vec<_> = tls.certificate_ids.iter().map(|id| certificates::file_name(id)).collect();
    let alpn = if alpn.is_empty() { String::new() } else { format!(" alpn {alpn}") };
    format!("ssl crt {}{alpn} ssl-min-ver {min} ssl-max-ver {max} ciphers {ciphers}", files.join(" crt "))
}

fn relay(balancer: &LoadBalancer, edge: Option<IpAddr>) -> Vec<String> {
    // These exceed every idle timeout, because the listeners' frontend enforces that.
    let timeouts = ["connect 5s", "client 2h", "server 2h", "client-fin 30s"].map(|value| format!("timeout {value}"));
    let backend =
        |socket: &str| section(&format!("backend {socket}"), [format!("server relay abns@{socket} send-proxy-v2")]);
    let (mut frontend, mut backends) = (edge_binds(edge), vec![backend(PLAIN_SOCKET)]);
    for Listener { port, tls, .. } in &balancer.listeners {
        let socket = match (balancer.tcp_listener(*port), tls) {
            (Some(_), _) => tcp::socket(*port),
            (None, Some(_)) => tls_socket(*port),
            (None, None) => continue,
        };
        frontend.push(format!("use_backend {socket} if {{ dst_port {port} }}"));
        backends.push(backend(&socket));
    }
    frontend.push(format!("default_backend {PLAIN_SOCKET}"));
    let defaults = section("defaults", ["mode tcp".to_owned()].into_iter().chain(timeouts));
    [defaults, section("frontend edge", frontend)].into_iter().chain(backends).collect()
}

fn edge_binds(edge: Option<IpAddr>) -> Vec<String> {
    let mut lines = vec![format!("bind unix@{} mode 600 accept-proxy", NodeSockets::FILE)];
    if let Some(edge) = edge {
        // This rule runs before the PROXY header is read, so it sees the real peer.
        lines.push("bind fd@0 id 100000 accept-proxy".to_owned());
        lines.push(format!("tcp-request connection reject if {{ so_id 100000 }} !{{ src {edge} }}"));
    } else {
        lines.push(format!("bind unix@{} mode 600", NodeSockets::HANDOVER_FILE));
    }
    lines
}

fn binds(balancer: &LoadBalancer, edge: Option<IpAddr>) -> Vec<String> {
    let mut lines =
        if needs_relay(balancer) { vec![format!("bind abns@{PLAIN_SOCKET} accept-proxy")] } else { edge_binds(edge) };
    for Listener { port, tls, .. } in http_listeners(balancer) {
        match tls.as_ref().map(|tls| tls_arguments(tls, "http/1.1")) {
            None => lines.push(format!("bind 0.0.0.0:{port}")),
            Some(tls) => lines.extend([
                format!("bind 0.0.0.0:{port} {tls}"),
                format!("bind abns@{} accept-proxy {tls}", tls_socket(*port)),
            ]),
        }
    }
    if balancer.kind != BalancerKind::Application {
        // The edge may learn of a TCP listener first. Its client would wait here for the target's greeting.
        let ports = Vec::from_iter(http_listeners(balancer).map(|listener| listener.port.to_string())).join(" ");
        let condition = if ports.is_empty() { String::new() } else { format!(" unless {{ dst_port {ports} }}") };
        lines.push(format!("tcp-request session reject{condition}"));
    }
    lines
}

fn before_rules(balancer: &LoadBalancer) -> Vec<String> {
    let mut lines = Vec::new();
    if balancer.drops_invalid_headers {
        lines.push("option http-restrict-req-hdr-names delete".to_owned());
    }
    let rules = balancer.listeners.iter().flat_map(|listener| &listener.rules);
    if rules.flat_map(|rule| &rule.conditions).any(|condition| matches!(condition, Condition::Path(_))) {
        lines.extend(NORMALIZE_PATH.map(str::to_owned));
    }
    lines.push("http-request set-var(txn.draw) rand".to_owned());
    lines.extend(count_own_responses());
    lines
}

fn count_own_responses() -> Vec<String> {
    let mut lines = Vec::new();
    for (name, (first, last)) in BALANCER_COUNTERS.iter().filter_map(|(name, statuses)| Some((name, (*statuses)?))) {
        let count = increment(&metrics::balancer_variable(name));
        lines.push(format!("http-after-response {count} if {NO_RESPONSE} {{ status {first}:{last} }}"));
    }
    lines
}

/// Returns the alternatives of a condition. Only paths and methods are case-sensitive.
fn tests(condition: &Condition) -> Vec<String> {
    let pattern = |text: &str, any: &str| escape::wildcards(text, any, Backslash::Literal);
    let each = |values: &[String], test: &dyn Fn(&str) -> String| values.iter().map(|value| test(value)).collect();
    match condition {
        Condition::Host(hosts) => {
            each(hosts, &|host| format!("req.fhdr(host) -m reg '(?i)^{}(:[0-9]*)?$'", pattern(host, "[^:]")))
        }
        Condition::Path(paths) => each(paths, &|path| format!("var(txn.path) -m reg '^{}$'", pattern(path, "."))),
        Condition::Method(methods) => each(methods, &|method| format!("method -m reg '^{}$'", escape::literal(method))),
        Condition::Header { name, values } => each(values, &|value| {
            format!(r"req.hdrs -m reg '(?im)^{}: {}\r$'", escape::literal(name), pattern(value, r"[^\r\n]"))
        }),
        Condition::Query(pairs) => {
            let test = |(key, value): &(Option<String>, String)| {
                let key = escape::wildcards(key.as_deref().unwrap_or("*"), "[^&=]", Backslash::Escapes);
                let value = escape::wildcards(value, "[^&]", Backslash::Escapes);
                format!("query -m reg '(?i)(^|&){key}={value}(&|$)'")
            };
            pairs.iter().map(test).collect()
        }
        Condition::Source(blocks) => blocks.iter().map(|block| format!("src {}", block.trunc())).collect(),
    }
}

fn forward(plan: &NodePlan, groups: &[(String, u16)], matches: &str) -> Vec<String> {
    // The weight of a rule's only group doesn't matter.
    let groups: Vec<_> = groups.iter().filter(|(_, weight)| *weight > 0 || groups.len() == 1).collect();
    let backend = |id: &str| if plan.groups.contains_key(id) { backend_name(id) } else { UNAVAILABLE.to_owned() };
    let total: u32 = groups.iter().map(|(_, weight)| u32::from(*weight)).sum();
    let Some(((last, _), others)) = groups.split_last() else {
        return vec![format!("use_backend {UNAVAILABLE} if {matches}")];
    };
    let (mut lines, mut bound) = (Vec::new(), 0);
    for (id, weight) in others {
        bound += u32::from(*weight);
        lines.push(format!("use_backend {} if {matches} {{ var(txn.draw),mod({total}) lt {bound} }}", backend(id)));
    }
    lines.push(format!("use_backend {} if {matches}", backend(last)));
    lines
}

fn request_headers(balancer: &LoadBalancer) -> Vec<String> {
    let mut lines =
        vec!["set-header x-forwarded-proto %[ssl_fc,iif(https,http)]", "set-header x-forwarded-port %[dst_port]"];
    match balancer.forwarded_for {
        ForwardedFor::Append => lines.extend([
            r"replace-header x-forwarded-for (.*) '\1, %[src]' if { req.fhdr_cnt(x-forwarded-for) eq 1 }",
            "add-header x-forwarded-for %[src] unless { req.fhdr_cnt(x-forwarded-for) eq 1 }",
        ]),
        ForwardedFor::Preserve => {}
        ForwardedFor::Remove => lines.push("del-header x-forwarded-for"),
    }
    if !balancer.preserves_host_header {
        lines.extend([
            r"replace-header host '^(.*):80$' '\1' if { dst_port 80 } { req.fhdr(host) -m end :80 }",
            r"replace-header host '^(.*):443$' '\1' if { dst_port 443 } { req.fhdr(host) -m end :443 }",
            r"replace-header host '^([^:]*)$' '\1:%[dst_port]' unless { dst_port 80 443 }",
        ]);
    }
    if balancer.kind == BalancerKind::Classic {
        return lines.into_iter().map(|action| format!("http-request {action}")).collect();
    }
    let random = "%[rand,hex,bytes(8),lower]".repeat(3);
    let trace = format!("set-var-fmt(txn.trace) 1-%[date,hex,bytes(8),lower]-{random}");
    let (has_trace, has_root) =
        ("{ req.fhdr(x-amzn-trace-id) -m found }", "{ req.fhdr(x-amzn-trace-id) -m sub Root= }");
    let traces = [
        trace,
        format!(r"replace-header x-amzn-trace-id '^(Self=[^;]*;)?(.*)$' 'Self=%[var(txn.trace)];\2' if {has_root}"),
        format!(
            "set-header x-amzn-trace-id Root=%[var(txn.trace)];%[req.fhdr(x-amzn-trace-id)] if {has_trace} !{has_root}"
        ),
        format!("set-header x-amzn-trace-id Root=%[var(txn.trace)] unless {has_trace}"),
    ];
    lines.into_iter().map(str::to_owned).chain(traces).map(|action| format!("http-request {action}")).collect()
}

fn function_rules(group: &TargetGroup) -> impl Iterator<Item = String> {
    let errors = ERROR_STATUSES.into_iter().map(u16::from).map(|status| {
        format!(
            "http-response deny deny_status {status} if {{ res.hdr({ERROR_HEADER}) -m found }} {{ status {status} }}"
        )
    });
    errors.chain([format!("http-request set-header {GROUP_HEADER} {}", escape::name(&group.id))])
}

fn balance(group: &TargetGroup) -> Vec<String> {
    let lines: &[&str] = match group.algorithm {
        Algorithm::RoundRobin => &["balance roundrobin"],
        Algorithm::LeastOutstandingRequests => &["balance leastconn"],
        Algorithm::Random => &["balance random(1)"],
        // Servers can be added at runtime only with a consistent hash.
        Algorithm::SourceAddress => &["balance source", "hash-type consistent"],
    };
    // The comments make a change of the servers' arguments a change of the configuration, even without servers.
    let slow_start = format!("# slow start: {} s", group.slow_start_s);
    let header = group.proxy_header.map(|header| format!("# PROXY header: {header:?}"));
    let tls = group.protocol.is_encrypted().then(|| "# TLS".to_owned());
    lines.iter().map(|line| (*line).to_owned()).chain([slow_start]).chain(header).chain(tls).collect()
}

fn server_lines(plan: &NodePlan, group: &TargetGroup, servers: Option<&BTreeSet<SocketAddrV4>>) -> Vec<String> {
    let line = |address: &SocketAddrV4| format!("server {address} {}", server_arguments(plan, group, *address));
    servers.into_iter().flatten().map(line).collect()
}

fn group_backend(
    plan: &NodePlan,
    environment: Environment,
    group: &TargetGroup,
    servers: Option<&BTreeSet<SocketAddrV4>>,
) -> String {
    let balancer = &plan.balancer;
    let name = backend_name(&group.id);
    let variable = |counter| metrics::group_variable(&group.id, counter);
    let mut lines = balance(group);
    if let Some(seconds) = group.stickiness_s {
        // The cookie is a hash of the key and the target's address, so all nodes agree on it.
        let cookie = if balancer.kind == BalancerKind::Classic { "AWSELB" } else { "AWSALB" };
        let expiry = if seconds > 0 { format!(" maxidle {seconds}s attr Max-Age={seconds}") } else { String::new() };
        lines.push(format!("cookie {cookie} insert indirect nocache dynamic{expiry}"));
        lines.push(format!("dynamic-cookie-key {name}"));
    }
    lines.extend(access_logs::note_group(balancer, group));
    // A process that is being replaced counts no servers, but still uses them.
    lines.push("http-request return status 503 if { nbsrv eq 0 } !{ stopping }".to_owned());
    lines.push("http-request disable-l7-retry unless { method GET HEAD OPTIONS }".to_owned());
    lines.extend(request_headers(balancer));
    lines.extend(access_logs::note_trace(balancer));
    if group.kind != TargetKind::Servers {
        lines.extend(function_rules(group));
    }
    lines.extend(rehearsal::forwarded_protocol(balancer).filter(|_| environment.has_rehearsed));
    lines.extend(plan.mode.keep_alive_seed.into_iter().flat_map(|seed| rehearsal::choose_pool(balancer, seed)));
    let response_time = variable(GroupCounter::ResponseTimeUs);
    lines.extend([
        format!("http-request {}", increment(&variable(GroupCounter::Requests))),
        "http-request set-var(txn.started) date(0,us)".to_owned(),
        "http-response set-var(txn.took) date(0,us),sub(txn.started)".to_owned(),
        format!("http-response set-var({response_time}) var({response_time}),add(txn.took)"),
    ]);
    for class in metrics::STATUS_CLASSES {
        let count = increment(&variable(GroupCounter::Responses(class)));
        lines.push(format!("http-response {count} if {{ status {class}00:{class}99 }}"));
    }
    // HAProxy reports a failure to connect as 503, which at AWS means that there is no target.
    let is_unconnected = format!("{NO_RESPONSE} {STARTED} {{ status 503 }}");
    let is_late = format!("{{ date(0,us),sub(txn.started) gt {TIMED_OUT_AFTER_US} }}");
    lines.push(format!("http-after-response set-status 504 if {is_unconnected} {is_late}"));
    lines.push(format!("http-after-response set-status 502 if {is_unconnected}"));
    lines.extend(server_lines(plan, group, servers));
    section(&format!("backend {name}"), lines)
}
