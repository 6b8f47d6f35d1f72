//! What every host says of itself, as a table.

mod group_rows;
mod partitions;
mod problems;

pub use partitions::{format_bytes, format_partitions};

use crate::hosts::{AGENT_PORT, METRICS_PORT};
use crate::{Condition, Region};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt::Write as _;
use std::time::Duration;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HostStatus {
    pub name: String,
    pub zone: Option<String>,
    pub up: bool,
    pub ready: bool,
    /// Why it isn't well.
    pub reason: Option<String>,
    /// What was done to it that it can't tell itself: killed, paused, cut.
    #[serde(default)]
    pub condition: Option<Condition>,
    pub pid: Option<u64>,
    #[serde(default)]
    pub agent_pid: Option<u64>,
    /// Of the node, as it says.
    pub groups: Vec<Value>,
    /// By the host's agent: unexpected ends of the node, how the last one was, and the node's memory.
    pub restarts: Option<u64>,
    #[serde(default)]
    pub last_exit: Option<String>,
    #[serde(default)]
    pub resident_bytes: Option<u64>,
    /// Of a node that stores: another one after its disk was lost.
    #[serde(default)]
    pub raft_id: Option<u64>,
    /// Of a data node: what it knows of the control store, and how old that is.
    #[serde(default)]
    pub control_store: Option<Value>,
    /// Of a data node: the cluster's active format as it knows it.
    #[serde(default)]
    pub format: Option<u64>,
    /// Its store was damaged, and it is still copying from its peers: another host must not be stopped now.
    #[serde(default)]
    pub rebuilding: bool,
    /// The ids of the EC2 instances that run on a compute-node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub instances: Vec<String>,
    /// The current step of building the base image of instances.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// Why a compute-node can't run instances. The rest of the region works, so this isn't a problem.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unavailable: Option<String>,
    /// The same for the load balancers of its zone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub balancers_unavailable: Option<String>,
    /// What the node and its agent report of this host. [`Status::problems`] includes them.
    #[serde(skip)]
    problems: Vec<String>,
    /// What a control node reports of the whole region.
    #[serde(skip)]
    region_problems: Vec<String>,
    /// The delays by which the node has stretched its timeouts.
    #[serde(default)]
    pub slowdown: Slowdown,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Slowdown {
    /// How late its timers fire.
    pub scheduling_ms: u64,
    /// To its slowest peer.
    pub round_trip_ms: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Status {
    pub hosts: Vec<HostStatus>,
    /// One sentence for everything that has too few copies or needs an operator. Meaningful only when all hosts were queried.
    #[serde(default)]
    pub problems: Vec<String>,
    /// The injected faults. Only the command `status` lists them.
    #[serde(default)]
    pub faults: Vec<String>,
    /// Why the region is slow. It works all the same, so these aren't problems.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// The switches of rehearsal mode. Only the command `status` lists them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rehearsals: Vec<String>,
}

const ROWS_MAX: usize = 40;
const INSTANCES_LISTED_MAX: usize = 8;
const TIMEOUT: Duration = Duration::from_millis(700);

impl Status {
    pub fn gather(region: &Region) -> Status {
        Self::gather_from(region, &region.hosts.iter().collect::<Vec<_>>())
    }

    /// Of these hosts alone: one that is paused costs its question's whole time.
    pub fn gather_from(region: &Region, hosts: &[&crate::Host]) -> Status {
        let hosts = std::thread::scope(|scope| {
            let asked: Vec<_> = hosts.iter().map(|host| scope.spawn(move || ask(region, host))).collect();
            asked
                .into_iter()
                .map(|thread| match thread.join() {
                    Ok(status) => status,
                    Err(panic) => std::panic::resume_unwind(panic),
                })
                .collect()
        });
        let mut status = Status::of(hosts);
        status.warnings.extend(breakwater_runtime::load::Load::read().and_then(|load| load.warning()));
        status
    }

    /// `(host, group)` of all leaders of groups whose description begins so.
    pub fn leaders(&self, what: &str) -> Vec<(String, Value)> {
        let mut found = self
            .hosts
            .iter()
            .flat_map(|host| host.groups.iter().map(move |group| (host, group)))
            .filter(|(host, group)| {
                let named = group["what"].as_str().is_some_and(|w| {
                    // A table's leader is that of a partition that serves requests.
                    let is_serving = problems::Stage::of(w) == problems::Stage::Serving;
                    w.strip_prefix(what).is_some_and(|rest| rest.is_empty() || (rest.starts_with(' ') && is_serving))
                });
                named && group["leader"].as_str() == Some(&host.name)
            })
            .map(|(host, group)| (host.name.clone(), group.clone()))
            .collect::<Vec<_>>();
        // A deposed leader may not know it yet: the newest term knows best.
        found.sort_by_key(|(_, group)| std::cmp::Reverse(group["term"].as_u64()));
        found
    }

    pub fn table(&self) -> String {
        let mut out = format!(
            "{:<18} {:<6} {:<9} {:>8} {:>8} {:>9} {:>6}  {:<17} WHY\n",
            "HOST", "ZONE", "STATE", "PID", "AGENT", "RESTARTS", "MB", "LEADS / FOLLOWS"
        );
        for host in &self.hosts {
            let state = host.state();
            let leads = host.groups.iter().filter(|g| g["leader"].as_str() == Some(&host.name)).count();
            let stopped = host.groups.iter().filter(|g| g["role"] == "stopped").count();
            let mut roles =
                if host.groups.is_empty() { String::new() } else { format!("{leads} / {}", host.groups.len() - leads) };
            if stopped > 0 {
                let _ = write!(roles, " ({stopped} stopped)");
            }
            let reason = host.why();
            let pid = host.pid.map(|p| p.to_string()).unwrap_or_default();
            let agent = host.agent_pid.map(|p| p.to_string()).unwrap_or_default();
            let _ = writeln!(
                out,
                "{:<18} {:<6} {:<9} {:>8} {:>8} {:>9} {:>6}  {:<17} {}",
                host.name,
                host.zone.as_deref().unwrap_or("-"),
                state,
                pid,
                agent,
                host.restarts.map(|n| n.to_string()).unwrap_or_default(),
                host.resident_bytes.map(|bytes| (bytes >> 20).to_string()).unwrap_or_default(),
                roles,
                reason.as_deref().unwrap_or("")
            );
        }
        out.push_str(&group_rows::format(&problems::groups(&self.hosts)));
        let instances: String = self.hosts.iter().filter_map(HostStatus::instances_row).collect();
        if !instances.is_empty() {
            let _ = write!(out, "\nINSTANCES\n{instances}");
        }
        if !self.rehearsals.is_empty() {
            let _ = writeln!(out, "\nREHEARSAL (`chaos rehearsal off` ends it)\n- {}", self.rehearsals.join("\n- "));
        }
        if !self.faults.is_empty() {
            let _ = writeln!(out, "\nFAULTS (`chaos clear` ends them)\n- {}", self.faults.join("\n- "));
        }
        if !self.warnings.is_empty() {
            let _ = writeln!(out, "\nSLOW (timeouts are longer meanwhile)\n- {}", self.warnings.join("\n- "));
        }
        if !self.problems.is_empty() {
            let _ = writeln!(out, "\nPROBLEMS");
            for problem in self.problems.iter().take(ROWS_MAX) {
                let _ = writeln!(out, "- {problem}");
            }
            if self.problems.len() > ROWS_MAX {
                let _ = writeln!(out, "… and {} more", self.problems.len() - ROWS_MAX);
            }
        }
        out
    }
}

impl HostStatus {
    /// Whether its node answers, and is on the network.
    fn is_reached(&self) -> bool {
        self.pid.is_some() && self.condition.is_none()
    }

    pub fn is_well(&self) -> bool {
        self.ready && self.condition.is_none() && !self.rebuilding
    }

    fn instances_row(&self) -> Option<String> {
        let (listed, others) = self.instances.split_at(self.instances.len().min(INSTANCES_LISTED_MAX));
        let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
        let parts = [
            (!listed.is_empty()).then(|| listed.join(", ") + &more),
            self.image.as_ref().map(|step| format!("building the base image: {step}")),
            self.unavailable.as_ref().map(|reason| format!("can't run instances: {reason}")),
            self.balancers_unavailable.as_ref().map(|reason| format!("can't run load balancers: {reason}")),
        ];
        let parts: Vec<String> = parts.into_iter().flatten().collect();
        (!parts.is_empty()).then(|| format!("- {}: {}\n", self.name, parts.join("; ")))
    }

    pub(crate) fn state(&self) -> &str {
        match &self.condition {
            Some(condition) => &condition.state,
            None if self.ready && self.rebuilding => "rebuilding",
            None if self.ready => "ready",
            None if self.up || self.pid.is_some() => "not ready",
            None => "down",
        }
    }

    fn why(&self) -> Option<String> {
        let node_ended = || {
            let count = self.restarts.filter(|restarts| *restarts > 0)?;
            let times = if count == 1 { String::new() } else { format!(" ({count} times)") };
            Some(format!("its node was started again{times}: {}", self.last_exit.as_ref()?))
        };
        let condition = self.condition.as_ref().map(|condition| condition.why.clone());
        let alone = || self.control_store.as_ref().and_then(alone);
        let damage = || self.rebuilding.then(|| "its store was damaged, and is being copied from its peers".to_owned());
        condition.or_else(|| self.reason.clone()).or_else(alone).or_else(damage).or_else(node_ended)
    }
}

/// More than a watch takes that has nothing to tell.
const OLD_MS: u64 = 15_000;

/// What a data node says of itself where it goes on without the control store.
fn alone(control_store: &Value) -> Option<String> {
    // One that starts has heard nothing since the process before it ended, which is no news.
    control_store["silent_ms"].as_u64().filter(|silent| *silent > OLD_MS)?;
    let age_ms = control_store["age_ms"].as_u64()?;
    Some(format!("control store last heard {} s ago", age_ms / 1_000))
}

fn ask(region: &Region, host: &crate::Host) -> HostStatus {
    let mut status = HostStatus {
        name: host.name.to_string(),
        zone: host.zone.as_ref().map(ToString::to_string),
        up: region.driver.is_up(host),
        ready: false,
        reason: None,
        condition: region.driver.condition(host),
        pid: None,
        agent_pid: None,
        groups: Vec::new(),
        restarts: None,
        last_exit: None,
        resident_bytes: None,
        raft_id: None,
        control_store: None,
        format: None,
        rebuilding: false,
        instances: Vec::new(),
        image: None,
        unavailable: None,
        balancers_unavailable: None,
        problems: Vec::new(),
        region_problems: Vec::new(),
        slowdown: Slowdown::default(),
    };
    let texts = |list: &Value| Vec::<String>::deserialize(list).unwrap_or_default();
    let page = |port, path: &str| {
        let (_, body) = region.get_page(host, port, path, TIMEOUT).ok()?;
        serde_json::from_str::<Value>(&body).ok()
    };
    match page(METRICS_PORT, "/status") {
        Some(node) => {
            status.ready = node["ready"].as_bool().unwrap_or(false);
            status.reason = node["reason"].as_str().map(str::to_owned);
            status.pid = node["pid"].as_u64();
            if node["cut"] == true {
                status.condition = Some(Condition::new("cut", "cut off from the network; chaos heal"));
            }
            status.raft_id = node["raft_id"].as_u64();
            status.control_store = node.get("control_store").cloned();
            status.format = node["format"].as_u64();
            status.rebuilding = node["rebuilding"] == true;
            status.instances = texts(&node["instances"]);
            status.image = node["image"].as_str().map(str::to_owned);
            status.unavailable = node["unavailable"].as_str().map(str::to_owned);
            status.balancers_unavailable = node["balancers"]["unavailable"].as_str().map(str::to_owned);
            status.problems = [texts(&node["stuck_work"]), texts(&node["problems"])].concat();
            status.slowdown = Slowdown::deserialize(&node["slowdown"]).unwrap_or_default();
            status.region_problems = texts(&node["region_problems"]);
            status.groups = node["groups"].as_array().cloned().unwrap_or_default();
        }
        None if status.up => status.reason = Some("no answer".to_owned()),
        None => status.reason = Some("not running".to_owned()),
    }
    match page(AGENT_PORT, "/status") {
        Some(agent) => {
            status.problems.extend(texts(&agent["problems"]));
            status.agent_pid = agent["pid"].as_u64();
            status.restarts = agent["restarts"].as_u64();
            status.last_exit = agent["last_exit"].as_str().map(str::to_owned);
            status.resident_bytes = agent["resident_bytes"].as_u64();
            if status.pid.is_none()
                && agent["service_pid"].is_null()
                && let Some(exit) = &status.last_exit
            {
                status.reason = Some(format!("its node has ended: {exit}"));
            }
        }
        None if status.ready => status.reason = status.reason.or(Some("its agent doesn't answer".to_owned())),
        None => {}
    }
    status
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn host(name: &str, leader: &str) -> HostStatus {
        let member = |node: &str| json!({"node": node, "voter": true, "healthy": true});
        let group = json!({"what": "meta", "role": "follower", "leader": leader, "term": 7,
                           "members": [member("a"), member("b"), member("c")]});
        HostStatus {
            name: name.to_owned(),
            zone: None,
            up: true,
            ready: true,
            reason: None,
            condition: None,
            pid: Some(1),
            agent_pid: Some(2),
            groups: vec![group],
            restarts: Some(0),
            last_exit: None,
            resident_bytes: None,
            raft_id: None,
            control_store: None,
            format: None,
            rebuilding: false,
            instances: Vec::new(),
            image: None,
            unavailable: None,
            balancers_unavailable: None,
            problems: Vec::new(),
            region_problems: Vec::new(),
            slowdown: Slowdown::default(),
        }
    }

    fn row<'a>(table: &'a str, first: &str) -> &'a str {
        table.lines().find(|line| line.split_whitespace().next() == Some(first)).unwrap()
    }

    #[test]
    fn who_is_gone_neither_leads_nor_counts_as_healthy() {
        let mut status = Status::of(["a", "b", "c"].map(|name| host(name, "a")).into());
        assert!(row(&status.table(), "meta").contains("3/3"));
        status.hosts[1].condition = Some(Condition::new("cut", "cut off"));
        assert!(row(&status.table(), "meta").contains("2/3"));
        assert!(row(&status.table(), "b").contains("cut"));
        status.hosts[0] = HostStatus { up: false, ready: false, pid: None, groups: Vec::new(), ..host("a", "a") };
        assert!(row(&status.table(), "meta").contains("nobody"));
        assert!(row(&status.table(), "a").contains("down"));
    }

    #[test]
    fn a_resting_group_counts_only_replicas_that_run_with_their_data() {
        let resting = |name: &str| {
            let mut host = host(name, "a");
            host.groups[0]["role"] = "resting".into();
            for member in host.groups[0]["members"].as_array_mut().unwrap() {
                member["healthy"] = Value::Null;
            }
            host
        };
        let with = |c: HostStatus| Status::of(vec![resting("a"), resting("b"), c]);
        let healthy = with(resting("c"));
        assert!(row(&healthy.table(), "meta").contains("3, at rest") && healthy.problems.is_empty());
        let mut stopped = resting("c");
        stopped.groups[0]["role"] = "stopped".into();
        let down = HostStatus { pid: None, groups: Vec::new(), ..resting("c") };
        let wiped = HostStatus { raft_id: Some(9), ..resting("c") };
        for c in [stopped, down, wiped] {
            let status = with(c);
            assert!(row(&status.table(), "meta").contains("2/3"));
            assert_eq!(status.problems, ["meta has 2 of 3 replicas; down or behind: c"]);
        }
    }

    /// Four hosts that report the same groups, each given as its description, its leader and its members.
    fn with_groups(groups: &[(&str, Option<&str>, Value)]) -> Status {
        let group = |(id, (what, leader, members)): (usize, &(&str, Option<&str>, Value))| json!({"group": id, "what": what, "role": "follower", "leader": leader, "term": id, "members": members});
        let groups: Vec<Value> = groups.iter().enumerate().map(group).collect();
        Status::of(["a", "b", "c", "d"].map(|name| HostStatus { groups: groups.clone(), ..host(name, "a") }).into())
    }

    /// Healthy voters on a, b and c, and `others`.
    fn members(others: &[Value]) -> Value {
        let voters = ["a", "b", "c"].map(|node| json!({"node": node, "voter": true, "healthy": true}));
        voters.iter().chain(others).cloned().collect()
    }

    #[test]
    fn splits_and_moves_are_shown_and_are_no_problems() {
        let status = with_groups(&[
            ("table t partition 0", Some("a"), members(&[json!({"node": "d", "voter": false, "healthy": false})])),
            ("table t partition 1", Some("a"), members(&[json!({"node": "d", "voter": true, "healthy": false})])),
            ("table t new group 2", None, members(&[])),
            ("table t new group 3", Some("b"), members(&[])),
            ("table t retired group 4", Some("c"), members(&[])),
            ("group 5", None, members(&[])),
        ]);
        assert_eq!(status.problems, [""; 0]);
        let expected = "… and 1 retired by splits\n\nIN PROGRESS\n- table t: 1 split\n\
                        - table t partition 0: moving a replica to d\n- table t partition 1: moving a replica\n";
        assert!(status.table().ends_with(expected), "{}", status.table());
        assert_eq!(status.leaders("table t")[0].1["what"], "table t partition 1");
    }

    #[test]
    fn a_group_is_one_row_even_if_its_replicas_name_it_differently() {
        let mut status = with_groups(&[("table t partition 0", Some("a"), members(&[]))]);
        status.hosts[1].groups[0]["what"] = "table t partition 1".into();
        status.hosts[3].groups[0] = json!({"group": 0, "what": "group 0", "term": 0, "members": []});
        let status = Status::of(status.hosts);
        assert_eq!(status.table().matches("3/3").count(), 1);
        assert_eq!(status.problems, [""; 0]);
    }

    #[test]
    fn an_unhealthy_group_is_among_the_rows_of_a_large_table() {
        let names: Vec<String> = (0..300).map(|n| format!("table t partition {n}")).collect();
        let groups: Vec<_> =
            names.iter().map(|name| (name.as_str(), (!name.ends_with(" 299")).then_some("a"), members(&[]))).collect();
        let table = with_groups(&groups).table();
        let rows: Vec<&str> = table.lines().filter(|line| line.starts_with("table t ")).collect();
        assert_eq!(rows.len(), ROWS_MAX);
        assert!(rows[2].starts_with("table t partition 2 ") && rows[ROWS_MAX - 1].contains("nobody"), "{table}");
        assert!(table.contains("… and 260 more"));
    }

    #[test]
    fn instances_are_listed_and_a_host_that_cannot_run_them_is_healthy() {
        let [mut a, mut b, mut c] = ["a", "b", "c"].map(|name| host(name, "a"));
        assert!(!Status::of(vec![a.clone()]).table().contains("INSTANCES"));
        a.instances = (0..10).map(|n| format!("i-{n}")).collect();
        b.image = Some("unpacking".to_owned());
        c.unavailable = Some("nft is missing".to_owned());
        let status = Status::of(vec![a, b, c]);
        let rows =
            "i-7 and 2 more\n- b: building the base image: unpacking\n- c: can't run instances: nft is missing\n";
        assert!(status.table().ends_with(rows), "{}", status.table());
        assert!(status.problems.is_empty() && status.hosts.iter().all(HostStatus::is_well));
    }

    #[test]
    fn a_restart_is_told_and_silence_counts_from_the_nodes_start() {
        let mut node = host("a", "a");
        assert_eq!(node.why(), None);
        node.restarts = Some(1);
        node.last_exit = Some("signal: 9 (SIGKILL)".to_owned());
        assert_eq!(node.why().as_deref(), Some("its node was started again: signal: 9 (SIGKILL)"));
        node.control_store = Some(json!({"age_ms": 90_000, "silent_ms": 3}));
        assert!(node.why().unwrap().contains("started again"));
        node.rebuilding = true;
        assert!(node.why().unwrap().contains("its store was damaged"));
        node.control_store = Some(json!({"age_ms": 90_000, "silent_ms": 20_000}));
        assert_eq!(node.why().as_deref(), Some("control store last heard 90 s ago"));
    }
}
