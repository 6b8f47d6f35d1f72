//! Hosts as processes of this machine: an agent each, and the node that it starts.

use crate::chaos::Action;
use crate::data_folder::ROOT;
use crate::hints::{Hints, SCRIPTS};
use crate::host_commands;
use crate::hosts::{Host, Layout, Place, Settings, agent_toml, node_toml};
use crate::last_error::last_error;
use crate::node_settings::NodeSettings;
use crate::pages::{self, AdminError};
use crate::pid_file::{running, started, stat};
use crate::region::{Condition, Driver, create_folder, write_private};
use crate::{admin_key, pid_file, programs, sandbox};
use anyhow::{Context, Result, bail};
use breakwater_types::NodeKind;
use rustix::process::{Pid, Signal};
use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

pub const AGENT_PID: &str = "agent.pid";
const NODE_PID: &str = "node.pid";
/// How the host was ended from here.
const NOTE: &str = "ended";
/// Identifies the agent's process and the program files that it was started with.
const BUILD: &str = "build";

/// A killed process needs a processor to exit, and first completes a sync that it has begun. The kernel writes back the
/// instances' file systems before a sandbox's holder is gone.
const KILL_TIMEOUT: Duration = Duration::from_secs(60);
const ANNOUNCEMENT_TIMEOUT: Duration = Duration::from_secs(2);

/// The launcher's variables, which nodes would read as settings of theirs.
pub(crate) const OWN_VARIABLES: [&str; 4] = ["BREAKWATER_NAME", ROOT, "BREAKWATER_NODE_SETTINGS", SCRIPTS];

pub struct Processes {
    pub root: PathBuf,
    pub binaries: PathBuf,
    pub settings: Settings,
    pub hosts: Vec<Host>,
    pub hints: Hints,
    /// Settings for all nodes, beyond the usual: `key = value` lines.
    pub extra: String,
}

fn group_of(pid: u32) -> Option<u32> {
    stat(pid)?.get(2)?.parse().ok()
}

/// The processes of these groups that still run.
fn group_members(groups: &[u32]) -> Vec<u32> {
    let all = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = all.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    pids.filter(|pid| group_of(*pid).is_some_and(|group| groups.contains(&group))).collect()
}

/// What runs on a host beside the programs of ours: all that they have started, parents first.
fn descendants(of: &[u32]) -> Vec<u32> {
    let all = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = all.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let parents: Vec<(u32, u32)> = pids.filter_map(|pid| Some((pid, stat(pid)?.get(1)?.parse().ok()?))).collect();
    let (mut found, mut next) = (Vec::new(), of.to_vec());
    while !next.is_empty() {
        next = parents.iter().filter(|(_, parent)| next.contains(parent)).map(|(pid, _)| *pid).collect();
        next.retain(|pid| !of.contains(pid) && !found.contains(pid));
        found.extend(&next);
    }
    found
}

fn send(pid: u32, signal: Signal) -> Result<()> {
    let raw = i32::try_from(pid).ok().and_then(Pid::from_raw).context("not a pid")?;
    match rustix::process::kill_process(raw, signal) {
        Ok(()) | Err(rustix::io::Errno::SRCH) => Ok(()),
        Err(e) => Err(e).with_context(|| format!("signal to {pid}")),
    }
}

fn wait_gone(pids: &[u32], limit: Duration) -> bool {
    let deadline = Instant::now() + limit;
    loop {
        if pids.iter().all(|pid| started(*pid).is_none()) {
            return true;
        }
        if Instant::now() > deadline {
            return false;
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

impl Processes {
    fn run_dir(&self, host: &Host) -> PathBuf {
        host.dir(&self.root).join("run")
    }

    /// For people, as status shows it; a host that is down already keeps its note, and none is worth an error.
    fn note(&self, host: &Host, what: &str) {
        if !self.pids(host).is_empty() {
            let _ = fs::write(self.run_dir(host).join(NOTE), what);
        }
    }

    /// Agent first: it would start the node again.
    pub fn pids(&self, host: &Host) -> Vec<u32> {
        [AGENT_PID, NODE_PID].iter().filter_map(|f| running(&self.run_dir(host).join(f))).collect()
    }

    /// The engines that a host runs, as PostgreSQL and Redis, each with the processes that it has: sessions leave its process group.
    fn engines(&self, host: &Host) -> Vec<u32> {
        match host.kind {
            NodeKind::Sql | NodeKind::Cache => descendants(&self.pids(host)),
            // A compute-node's children end with it or its sandbox. One may first have to thaw a frozen file system.
            _ => Vec::new(),
        }
    }

    /// The holder of the host's sandbox, its instances and their helper programs, parents first.
    fn sandboxed(&self, host: &Host) -> Vec<u32> {
        let Some(holder) = sandbox::holder(&self.run_dir(host)) else { return Vec::new() };
        [holder].into_iter().chain(descendants(&[holder])).collect()
    }

    /// Kills the scripts that Systems Manager runs on the hosts.
    fn kill_commands(&self, hosts: &[&Host]) -> Result<()> {
        let runners: Vec<u32> = hosts.iter().flat_map(|host| host_commands::runners(&host.dir(&self.root))).collect();
        if runners.is_empty() {
            return Ok(());
        }
        let all = || runners.iter().copied().chain(descendants(&runners));
        // A stopped process neither starts another nor records how its script ended.
        all().try_for_each(|pid| send(pid, Signal::STOP))?;
        all().try_for_each(|pid| send(pid, Signal::KILL))
    }

    /// In rehearsal mode, a compute-node silences its sockets, for which the machine's kernel would go on responding.
    fn announce_loss(&self, host: &Host) {
        if host.kind == NodeKind::Compute && self.condition(host).is_none() {
            let socket = self.run_dir(host).join(format!("{}.sock", host.kind.binary()));
            // The fault must also work on a node that is starting or stuck.
            let _ = pages::admin_within(&socket, "/instances/host-loss", "{}", ANNOUNCEMENT_TIMEOUT);
        }
    }

    /// Kills the hosts with their instances, as a loss of power does.
    fn kill_hosts(&self, hosts: &[&Host]) -> Result<()> {
        hosts.iter().for_each(|host| self.announce_loss(host));
        let holders = || hosts.iter().filter_map(|host| sandbox::holder(&self.run_dir(host))).collect::<Vec<_>>();
        // A node must not see its instances die, or it would report them as stopped.
        let with_sandbox = hosts.iter().filter(|host| self.has_sandbox(host));
        with_sandbox.flat_map(|host| self.pids(host)).try_for_each(|pid| send(pid, Signal::STOP))?;
        holders().into_iter().try_for_each(|pid| send(pid, Signal::KILL))?;
        let killed = self.kill_pids(hosts, &[AGENT_PID, NODE_PID]).and(self.kill_commands(hosts));
        // A node that was starting may have created its sandbox meanwhile.
        let holders = holders();
        holders.iter().try_for_each(|pid| send(*pid, Signal::KILL))?;
        killed?;
        if !wait_gone(&holders, KILL_TIMEOUT) {
            let names = hosts.iter().filter(|host| self.has_sandbox(host)).map(|host| host.name.as_str());
            bail!("the instances of {} could not be killed", names.collect::<Vec<_>>().join(", "));
        }
        hosts.iter().try_for_each(|host| sandbox::remove_cgroups(&self.run_dir(host)))
    }

    /// Leaves sandboxes running. Agents first, all signals before any waiting.
    fn kill_pids(&self, hosts: &[&Host], files: &[&str]) -> Result<()> {
        let named = || -> Vec<u32> {
            let of = |file: &&str| -> Vec<u32> {
                hosts.iter().filter_map(|host| running(&self.run_dir(host).join(file))).collect()
            };
            files.iter().flat_map(of).collect()
        };
        let pids = named();
        // An agent that dies alone leaves its node running.
        let whole_hosts = files.contains(&AGENT_PID) && files.contains(&NODE_PID);
        let groups: Vec<u32> = match whole_hosts {
            true => hosts.iter().filter_map(|host| self.group(host, &self.pids(host))).collect(),
            false => Vec::new(),
        };
        let engines = || hosts.iter().filter(|_| whole_hosts).flat_map(|host| self.engines(host));
        // A stopped one starts no further processes.
        engines().try_for_each(|pid| send(pid, Signal::STOP))?;
        // The node dies before its servers, so that the edge can tell their closes from those of a living host.
        for pid in pids.iter().copied().chain(engines()).collect::<Vec<_>>() {
            send(pid, Signal::KILL)?;
        }
        // An agent may have started a node just before it died, whose pid nobody has noted yet.
        let deadline = Instant::now() + KILL_TIMEOUT;
        let mut all_gone = true;
        while !groups.is_empty() {
            // Listing processes is slow on a busy machine. Only a list that begins after the deadline shows a survivor.
            let is_last_attempt = Instant::now() > deadline;
            let mut members = group_members(&groups);
            if members.is_empty() {
                break;
            }
            // A sandbox is in the process group of the agent whose node created it.
            let spared: Vec<u32> = hosts.iter().flat_map(|host| self.sandboxed(host)).collect();
            members.retain(|pid| !spared.contains(pid));
            if members.is_empty() {
                break;
            }
            members.into_iter().try_for_each(|pid| send(pid, Signal::KILL))?;
            if is_last_attempt {
                all_gone = false;
                break;
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        if !all_gone || !wait_gone(&pids, KILL_TIMEOUT) {
            let names: Vec<&str> = hosts.iter().map(|h| h.name.as_str()).collect();
            bail!("{} could not be killed", names.join(", "));
        }
        Ok(())
    }

    fn admin(&self, host: &Host, path: &str, body: &str) -> Result<()> {
        let socket = self.run_dir(host).join(format!("{}.sock", host.kind.binary()));
        match pages::admin(&socket, path, body) {
            Ok(_) => Ok(()),
            Err(AdminError::Refused(why)) => bail!("{}: {why}", host.name),
            Err(AdminError::NoAnswer(_)) => {
                bail!("the node of {} doesn't answer: {} shows why", host.name, self.hints.command("status"))
            }
        }
    }

    /// What is done to the network of a host its agent has to bear too. One that doesn't run needs nothing.
    fn admin_of_agent(&self, host: &Host, path: &str, body: &str) -> Result<()> {
        let socket = self.run_dir(host).join(format!("{}.sock", NodeKind::Agent.binary()));
        match pages::admin(&socket, path, body) {
            Err(AdminError::Refused(why)) => bail!("the agent of {}: {why}", host.name),
            Ok(_) | Err(AdminError::NoAnswer(_)) => Ok(()),
        }
    }

    /// The process group that the host's agent was started with, as long as one of `pids`, which are ours, is in it:
    /// a number alone may be somebody else's by now.
    fn group(&self, host: &Host, pids: &[u32]) -> Option<u32> {
        let noted = fs::read_to_string(self.run_dir(host).join("agent.pid")).ok()?;
        let group: u32 = noted.split_whitespace().next()?.parse().ok()?;
        pids.iter().any(|pid| group_of(*pid) == Some(group)).then_some(group)
    }

    /// A region that was started once keeps its ports.
    fn offset_hint(&self) -> String {
        match self.root.join("region.json").exists() {
            true => format!(" (after {})", self.hints.command("down --wipe")),
            false => String::new(),
        }
    }

    fn write_settings(&self, host: &Host) -> Result<()> {
        let dir = host.dir(&self.root);
        for sub in ["log", "run", "data", "identity"] {
            create_folder(&dir.join(sub))?;
        }
        // Settings may contain secrets.
        write_private(&dir.join("node.toml"), self.node_config(host)?.as_bytes())?;
        fs::write(dir.join("agent.toml"), agent_toml(&self.settings, &self.hosts, host, &self.layout(&dir))?)?;
        Ok(())
    }

    fn layout<'a>(&'a self, dir: &'a Path) -> Layout<'a> {
        Layout { dir, place: Place::Processes, binaries: &self.binaries, extra: "" }
    }

    /// The text of the host's `node.toml`.
    fn node_config(&self, host: &Host) -> Result<String> {
        let generated = node_toml(&self.settings, &self.hosts, host, &self.layout(&host.dir(&self.root)))?;
        let temporary = match host.kind {
            NodeKind::Edge => String::new(),
            kind => settings_of(&self.extra, kind),
        };
        Ok(NodeSettings::load(&self.root)?.merge(host.kind, &generated, &temporary))
    }

    /// Changes when a program of the host is replaced. The executable of a running process can't be used for that: kms-nodes
    /// hide theirs from other processes.
    fn build(&self, host: &Host) -> String {
        let identify = |program: &str| {
            let file = fs::metadata(self.binaries.join(program)).ok();
            format!("{program} {:?}\n", file.map(|file| (file.ino(), file.len(), file.mtime(), file.mtime_nsec())))
        };
        format!("{}\n{}{}", self.binaries.display(), identify(programs::AGENT), identify(host.kind.binary()))
    }

    /// The content of the file [`BUILD`]. With the agent's pid in it, a start by a release that doesn't write the file
    /// invalidates it.
    fn build_record(&self, host: &Host, build: &str) -> String {
        fs::read_to_string(self.run_dir(host).join(AGENT_PID)).unwrap_or_default() + build
    }
}

/// Without those of another kind: `control-node: key = value` is for control nodes alone. Of those for all other
/// kinds get what they have too: their stores aren't the region's, but their certificates must suit the others' clocks.
fn settings_of(lines: &str, kind: NodeKind) -> String {
    let kinds = [
        NodeKind::Control,
        NodeKind::Dynamo,
        NodeKind::Kms,
        NodeKind::Sql,
        NodeKind::Dax,
        NodeKind::Cache,
        NodeKind::Compute,
    ];
    let named = |line: &str| {
        let setting = |of: NodeKind| line.trim().strip_prefix(of.binary())?.strip_prefix(": ").map(str::to_owned);
        kinds.iter().find_map(|of| Some((*of, setting(*of)?)))
    };
    let mine = |line: &str| match named(line) {
        Some((of, setting)) => (of == kind).then(|| format!("{setting}\n")),
        None if !matches!(kind, NodeKind::Control | NodeKind::Dynamo) && !is_common(line) => None,
        None => Some(format!("{line}\n")),
    };
    lines.lines().filter_map(mine).collect()
}

fn is_common(line: &str) -> bool {
    ["clock_offset_s", "log"].contains(&line.split('=').next().unwrap_or_default().trim())
}

impl Driver for Processes {
    fn start(&self, host: &Host) -> Result<()> {
        if running(&self.run_dir(host).join(AGENT_PID)).is_some() {
            return Ok(());
        }
        if host.kind == NodeKind::Edge && crate::backup::restore::is_unfinished(&self.root) {
            bail!("the region's restore hasn't finished, and repeating it would discard what clients write");
        }
        programs::must_be_there(&self.binaries)?;
        create_folder(&self.run_dir(host))?;
        // The fault controller may be starting the host too, and the pid file can track only one agent.
        let Some(_lock) = pid_file::lock_unless_running(&self.run_dir(host).join(AGENT_PID))? else { return Ok(()) };
        self.write_settings(host)?;
        let dir = host.dir(&self.root);
        let log = fs::OpenOptions::new().create(true).append(true).open(dir.join("log/agent.log"))?;
        let binary = self.binaries.join(programs::AGENT);
        let mut command = pid_file::command(binary.as_os_str());
        OWN_VARIABLES.into_iter().chain(admin_key::VARIABLES).for_each(|name| {
            command.env_remove(name);
        });
        command.arg("--config").arg(dir.join("agent.toml")).stdout(log.try_clone()?).stderr(log);
        let build = self.build(host);
        let other_agent = self.hosts.iter().find_map(|other| running(&self.run_dir(other).join(AGENT_PID)));
        pid_file::start(command, &self.run_dir(host).join(AGENT_PID), other_agent)
            .with_context(|| format!("starting the agent of {}", host.name))?;
        let file = self.run_dir(host).join(BUILD);
        fs::write(&file, self.build_record(host, &build)).with_context(|| file.display().to_string())
    }

    fn is_current(&self, host: &Host) -> Result<bool> {
        let has = |file: PathBuf, text: String| fs::read_to_string(file).is_ok_and(|stored| stored == text);
        Ok(running(&self.run_dir(host).join(AGENT_PID)).is_some()
            && has(self.run_dir(host).join(BUILD), self.build_record(host, &self.build(host)))
            && has(host.dir(&self.root).join("node.toml"), self.node_config(host)?))
    }

    fn awaits_upgrade(&self, host: &Host) -> bool {
        // The settings of a running host were written by the launcher of its own release.
        let predates_ec2 = |control: &Host| {
            let config = fs::read_to_string(control.dir(&self.root).join("node.toml"));
            !self.is_down(control) && config.is_ok_and(|config| !config.contains("\npublic_addresses = "))
        };
        host.kind == NodeKind::Compute
            && self.is_down(host)
            && self.hosts.iter().filter(|other| other.kind == NodeKind::Control).any(predates_ec2)
    }

    fn ports_must_be_free(&self, host: &Host) -> Result<()> {
        // The agent alone will start its node again, and a node that is left alone has the ports itself.
        if host.kind != NodeKind::Edge || !self.pids(host).is_empty() {
            return Ok(());
        }
        for port in self.settings.published_ports() {
            // With SO_REUSEADDR, as the edge does it: connections of a region before this one don't count.
            if let Err(e) = TcpListener::bind((self.settings.listen, port)) {
                let why = if e.kind() == std::io::ErrorKind::AddrInUse {
                    format!("is in use by another process: choose --port-offset{}", self.offset_hint())
                } else {
                    format!("can't be listened on: {e}")
                };
                bail!("port {port} {why}");
            }
        }
        Ok(())
    }

    fn stop(&self, host: &Host) -> Result<()> {
        self.sandboxed(host).into_iter().try_for_each(|pid| send(pid, Signal::CONT))?;
        let Some(agent) = running(&self.run_dir(host).join(AGENT_PID)) else {
            self.note(host, "killed");
            return self.kill_pids(&[host], &[AGENT_PID, NODE_PID]);
        };
        self.note(host, "stopped");
        let pids = self.pids(host);
        for pid in &pids {
            // A stopped process can't end.
            send(*pid, Signal::CONT)?;
        }
        send(agent, Signal::TERM)?;
        if wait_gone(&pids, Duration::from_secs(12)) { Ok(()) } else { self.kill_pids(&[host], &[AGENT_PID, NODE_PID]) }
    }

    fn power_off(&self, host: &Host) -> Result<()> {
        self.stop(host).and(self.kill_hosts(&[host]))
    }

    fn has_sandbox(&self, host: &Host) -> bool {
        sandbox::holder(&self.run_dir(host)).is_some()
    }

    /// The whole group that the agent leads: the node that it started just now too, whose pid nobody has noted yet.
    fn kill(&self, host: &Host) -> Result<()> {
        self.note(host, "killed");
        self.kill_hosts(&[host])
    }

    fn kill_at_once(&self, hosts: &[&Host]) -> Result<()> {
        hosts.iter().for_each(|host| self.note(host, "killed"));
        self.kill_hosts(hosts)
    }

    fn kill_node(&self, host: &Host) -> Result<()> {
        self.kill_pids(&[host], &[NODE_PID])
    }

    fn kill_agent(&self, host: &Host) -> Result<()> {
        self.kill_pids(&[host], &[AGENT_PID])
    }

    fn wipe(&self, host: &Host) -> Result<()> {
        if !self.pids(host).is_empty() {
            bail!("{} is running", host.name);
        }
        sandbox::remove_all(&host.dir(&self.root).join("data"))?;
        let _ = fs::write(self.run_dir(host).join(NOTE), "killed, and its disk wiped,");
        Ok(())
    }

    fn pause(&self, host: &Host) -> Result<()> {
        self.announce_loss(host);
        // First our own programs, which would notice.
        self.pids(host).into_iter().try_for_each(|pid| send(pid, Signal::STOP))?;
        // Twice: an engine may have started a process meanwhile.
        (0..2)
            .flat_map(|_| [self.engines(host), self.sandboxed(host)].concat())
            .try_for_each(|pid| send(pid, Signal::STOP))
    }

    fn resume(&self, host: &Host) -> Result<()> {
        let all = self.sandboxed(host).into_iter().chain(self.engines(host)).chain(self.pids(host));
        all.collect::<Vec<_>>().into_iter().try_for_each(|pid| send(pid, Signal::CONT))
    }

    fn cut(&self, host: &Host, together: &[&Host]) -> Result<()> {
        let except: Vec<String> = together.iter().map(|h| h.address.to_string()).collect();
        let body = serde_json::json!({ "except": except }).to_string();
        self.admin_of_agent(host, "/faults/cut", &body)?;
        self.admin(host, "/faults/cut", &body)
    }

    fn isolate(&self, host: &Host, edge: Option<&Host>) -> Result<()> {
        // Clients come from the machine's own address, and so do the edge's connections.
        let mut except = vec![Ipv4Addr::LOCALHOST.to_string(), host.address.to_string()];
        except.extend(edge.map(|edge| edge.address.to_string()));
        let body = serde_json::json!({ "except": except }).to_string();
        self.admin_of_agent(host, "/faults/cut", &body)?;
        self.admin(host, "/faults/cut", &body)
    }

    fn heal(&self, host: &Host) -> Result<()> {
        self.admin_of_agent(host, "/faults/heal", "")?;
        self.admin(host, "/faults/heal", "")
    }

    fn arm(&self, host: &Host, plan: &str) -> Result<()> {
        self.admin(host, "/faults/arm", plan)
    }

    fn is_up(&self, host: &Host) -> bool {
        self.pids(host).len() == 2
    }

    fn is_down(&self, host: &Host) -> bool {
        self.pids(host).is_empty()
    }

    fn last_error(&self, host: &Host) -> Option<String> {
        let log = host.dir(&self.root).join("log");
        let of = |program: &str, file: &str| {
            last_error(&String::from_utf8_lossy(&fs::read(log.join(file)).unwrap_or_default()), program)
        };
        let node = host.kind.binary();
        // The log of a node that is down is that of an earlier start.
        match self.is_down(host) {
            true => of(NodeKind::Agent.binary(), "agent.log")
                .or_else(|| Some("its agent ended without an error".to_owned())),
            false => of(node, &format!("{node}.log")),
        }
    }

    fn bears_down(&self, action: Action) -> bool {
        matches!(action, Action::Start | Action::Restart | Action::Wipe | Action::Replace)
    }

    fn condition(&self, host: &Host) -> Option<Condition> {
        let pids = self.pids(host);
        if pids.iter().any(|pid| stat(*pid).is_some_and(|fields| fields[0] == "T")) {
            return Some(Condition::new("paused", "stopped by a signal"));
        }
        if !pids.is_empty() {
            return None;
        }
        let file = self.run_dir(host).join(NOTE);
        let (what, when) = (fs::read_to_string(&file).ok()?, fs::metadata(&file).ok()?.modified().ok()?);
        let seconds = when.elapsed().unwrap_or_default().as_secs();
        Some(Condition::new("down", format!("{} {seconds} s ago", what.trim())))
    }

    fn exists(&self) -> Result<bool> {
        Ok(self.root.join("region.json").exists())
    }

    fn page(&self, host: &Host, port: u16) -> Option<SocketAddr> {
        Some(SocketAddr::new(host.address, port))
    }
}
