use super::*;
use crate::balancers::rehearsal::Mode;
use crate::balancers::sample::{self, ENVIRONMENT};
use breakwater_balancer_contract::balancers::{Redirect, Rule, TcpListener};
use breakwater_balancer_contract::targets::{HealthCheck, Protocol};
use breakwater_balancer_contract::tls::{CipherMode, Policy};
use breakwater_types::AccountId;

fn plan(rules: Vec<Rule>) -> NodePlan {
    let account = AccountId::new("111122223333").unwrap();
    let group = |id: &str| TargetGroup {
        id: id.to_owned(),
        account: account.clone(),
        name: "web".to_owned(),
        targets: Vec::new(),
        check: HealthCheck {
            path: "/".to_owned(),
            port: None,
            interval_s: 30,
            timeout_s: 5,
            healthy_threshold: 5,
            unhealthy_threshold: 2,
            statuses: vec![(200, 200)],
        },
        algorithm: Algorithm::RoundRobin,
        stickiness_s: None,
        slow_start_s: 0,
        is_cross_zone: true,
        kind: TargetKind::Servers,
        protocol: Protocol::Http,
        check_protocol: Protocol::Http,
        proxy_header: None,
        closes_deregistered: false,
        closes_unhealthy: false,
    };
    let groups = ["a", "b", "c"].map(|id| (id.to_owned(), group(id))).into();
    let mut plan = NodePlan { groups, ..sample::plan() };
    plan.balancer.listeners[0].rules = rules;
    plan
}

fn lines_with(config: &str, start: &str) -> Vec<String> {
    config.lines().map(str::trim).filter(|line| line.starts_with(start)).map(str::to_owned).collect()
}

/// Every string of the rules is `text`.
fn render_with(text: &str) -> String {
    let (one, many) = (|| text.to_owned(), || vec![text.to_owned()]);
    let conditions = vec![
        Condition::Host(many()),
        Condition::Path(many()),
        Condition::Method(many()),
        Condition::Header { name: one(), values: many() },
        Condition::Query(vec![(Some(one()), one())]),
    ];
    let redirect = Redirect { status: 301, protocol: one(), host: one(), port: one(), path: one(), query: one() };
    let actions = [
        Action::Redirect(redirect),
        Action::FixedResponse { status: 200, content_type: Some(one()), body: one() },
        Action::Forward(vec![(one(), 1)]),
    ];
    let rules = actions.map(|action| Rule { conditions: conditions.clone(), action });
    render(&plan(rules.into()), ENVIRONMENT, &Servers::new())
}

#[test]
fn no_text_adds_a_line_a_word_or_a_special_character() {
    let special = |config: String| config.chars().filter(|c| " \t\r\n'\"$%#{}(),".contains(*c)).collect::<String>();
    let expected = special(render_with("x"));
    for text in ["a b", "\n  bind :1", "'", "\"", "${HOME}", "%[src]", "#", "\\", "(a|b)+", "\r\nx: y", "é\t", "#{x}"]
    {
        assert_eq!(special(render_with(text)), expected, "{text:?}");
    }
}

#[test]
fn rules_keep_their_order_and_weights_divide_a_draw() {
    let weights =
        |weights: [u16; 3]| Action::Forward(["a", "b", "c"].map(str::to_owned).into_iter().zip(weights).collect());
    let path = |path: &str| vec![Condition::Path(vec![path.to_owned()])];
    let rules = vec![
        Rule { conditions: path("x"), action: weights([0, 0, 0]) },
        Rule {
            conditions: path("y"),
            action: Action::FixedResponse { status: 404, content_type: None, body: "".into() },
        },
        Rule { conditions: Vec::new(), action: weights([1, 0, 3]) },
    ];
    let expected = [
        "use_backend unavailable if { dst_port 80 } rule_80_0_0",
        "use_backend rule_80_1 if { dst_port 80 } rule_80_1_0",
        "use_backend group_a if { dst_port 80 } { var(txn.draw),mod(4) lt 1 }",
        "use_backend group_c if { dst_port 80 }",
    ];
    assert_eq!(lines_with(&render(&plan(rules), ENVIRONMENT, &Servers::new()), "use_backend"), expected);
}

#[test]
fn each_behaviour_changes_only_its_own_settings() {
    let render = |has_dead_target, keep_alive_seed| {
        let plan = NodePlan { mode: Mode { has_dead_target, keep_alive_seed }, ..plan(Vec::new()) };
        let config = render(&plan, Environment { has_rehearsed: true, ..ENVIRONMENT }, &Servers::new());
        // A process that is being replaced relays its last requests, whatever the new mode is.
        assert_eq!(lines_with(&config, rehearsal::RELAY_BIND).len(), 1);
        ["empty-response", "retries 0", "srvtcpka", "txn.pool", "frontend rules"].map(|text| config.contains(text))
    };
    assert_eq!(render(false, None), [true, false, true, false, false]);
    assert_eq!(render(true, None), [false, true, false, false, true]);
    assert_eq!(render(false, Some(7)), [false, false, true, true, true]);
}

#[test]
fn placeholders_of_a_redirect_become_expressions() {
    let expected = r"http\x3a\x2f\x2f%[req.fhdr(host),field(1,:)]\x3a81\x2fa\x25\x25%[path,bytes(1)]";
    let listener = Listener { port: 81, rules: Vec::new(), tls: None };
    assert_eq!(responses::url_format("#{protocol}://#{host}:#{port}/a%#{path}", &listener), expected);
}

#[test]
fn a_tcp_listener_with_the_proxy_protocol_admits_only_the_edge() {
    let render = |edge| render(&plan(Vec::new()), Environment { edge, ..ENVIRONMENT }, &Servers::new());
    assert_eq!(
        lines_with(&render(None), "bind"),
        ["bind unix@edge.sock mode 600 accept-proxy", "bind unix@handover.sock mode 600", "bind 0.0.0.0:80"]
    );
    let config = render(Some([172, 29, 0, 10].into()));
    assert_eq!(lines_with(&config, "bind fd"), ["bind fd@0 id 100000 accept-proxy"]);
    let expected = ["tcp-request connection reject if { so_id 100000 } !{ src 172.29.0.10 }"];
    assert_eq!(lines_with(&config, "tcp-request"), expected);
}

#[test]
fn the_edge_reaches_an_https_listener_only_through_tls() {
    let (version_min, version_max) = (Version::Tls12, Version::Tls13);
    let policy = Policy { version_min, version_max, requires_forward_secrecy: true, weakest_mode: CipherMode::Gcm };
    let tls = Tls { certificate_ids: vec!["a".to_owned(), "b".to_owned()], policy };
    let mut plan = plan(Vec::new());
    plan.balancer.listeners.push(Listener { port: 443, rules: Vec::new(), tls: Some(tls) });
    let config = render(&plan, Environment { edge: Some([172, 29, 0, 10].into()), ..ENVIRONMENT }, &Servers::new());
    let (listeners, relay) = config.split_once("frontend edge").unwrap();
    let arguments = "ssl crt a.pem crt b.pem alpn http/1.1 ssl-min-ver TLSv1.2 ssl-max-ver TLSv1.3 ciphers \
        ECDHE-ECDSA-AES128-GCM-SHA256:ECDHE-RSA-AES128-GCM-SHA256:ECDHE-ECDSA-AES256-GCM-SHA384:ECDHE-RSA-AES256-GCM-SHA384";
    let expected = [
        "bind abns@plain accept-proxy".to_owned(),
        "bind 0.0.0.0:80".to_owned(),
        format!("bind 0.0.0.0:443 {arguments}"),
        format!("bind abns@tls_443 accept-proxy {arguments}"),
    ];
    assert_eq!(lines_with(listeners, "bind"), expected);
    assert_eq!(lines_with(relay, "use_backend"), ["use_backend tls_443 if { dst_port 443 }"]);
    assert_eq!(lines_with(relay, "tcp-request connection reject").len(), 1);
}

#[test]
fn a_tcp_listener_has_its_own_frontend_and_no_http_rules() {
    let mut plan = plan(vec![Rule { conditions: Vec::new(), action: Action::Forward(vec![("a".to_owned(), 1)]) }]);
    plan.balancer.tcp_listeners.push(TcpListener { port: 80, idle_timeout_s: 350, alpn: Vec::new() });
    plan.groups.retain(|id, _| id == "a");
    for group in plan.groups.values_mut() {
        (group.protocol, group.proxy_header) = (Protocol::Tcp, Some(ProxyHeader::Version2));
    }
    let servers = [("a".to_owned(), ["10.0.0.4:22".parse().unwrap()].into())].into();
    let config = render(&plan, ENVIRONMENT, &servers);
    let (http, tcp) = config.split_once("frontend tcp_80").unwrap();
    assert_eq!(lines_with(http, "bind"), ["bind abns@plain accept-proxy"]);
    assert_eq!(lines_with(tcp, "use_backend"), ["use_backend stream_80 if { dst_port 80 }"]);
    assert_eq!(lines_with(tcp, "server 10"), ["server 10.0.0.4:22 10.0.0.4:22 send-proxy-v2"]);
    assert!(!http.contains("group_a\n") && !tcp.contains("http-request"));
}
