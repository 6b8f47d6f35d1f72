//! A region on this machine.

use crate::admin_key::AdminKey;
use crate::browser_ports::is_restricted;
use crate::chaos::Action;
use crate::data_nodes::{DataNodeChanges, write_prometheus_targets};
use crate::hints::Hints;
use crate::host_calls::ACTION_TIMEOUT;
use crate::hosts::{DYNAMODB_PORT, FRONT_PORT, Host, METRICS_PORT, NETWORKS, Place, Settings, hosts};
use crate::pages::AdminError;
use crate::processes::Processes;
use crate::profile::Endpoints;
use crate::remote::{self, Remote};
use crate::{Containers, instances, profile};
use anyhow::{Context, Result, bail};
use breakwater_identity::{HostPlan, add_hosts, identity_dir, init};
use breakwater_types::{AccountId, NodeKind, SystemClock};
use rand::Rng;
use serde::{Deserialize, Serialize};
use std::fs;
use std::io::Write;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// How hosts are run: as processes or as containers.
pub trait Driver: Send + Sync {
    fn start(&self, host: &Host) -> Result<()>;
    /// An error where somebody else has a port that the host would publish. Of one that runs, nothing is asked.
    fn ports_must_be_free(&self, _host: &Host) -> Result<()> {
        Ok(())
    }
    /// Where this machine's clients reach a port of the host, if it isn't where the settings say.
    fn published(&self, _host: &Host, _port: u16) -> Option<u16> {
        None
    }
    /// In order, within a bound; then by force.
    fn stop(&self, host: &Host) -> Result<()>;
    /// Like [`Driver::stop`], which leaves a host's instances running, but kills those too.
    fn power_off(&self, host: &Host) -> Result<()> {
        self.stop(host)
    }
    /// Whether instances of the host may be running, even if its node and agent aren't.
    fn has_sandbox(&self, _host: &Host) -> bool {
        false
    }
    fn kill(&self, host: &Host) -> Result<()>;
    /// All of them in one moment, as a loss of power does.
    fn kill_at_once(&self, hosts: &[&Host]) -> Result<()>;
    /// The node alone; its agent starts it again.
    fn kill_node(&self, host: &Host) -> Result<()>;
    /// The agent alone where that is possible; the next one ends the node that it finds.
    fn kill_agent(&self, host: &Host) -> Result<()>;
    fn pause(&self, host: &Host) -> Result<()>;
    fn resume(&self, host: &Host) -> Result<()>;
    /// Off the network, but for the hosts that are cut off together with it.
    fn cut(&self, host: &Host, together: &[&Host]) -> Result<()>;
    /// Off the network of the hosts, but clients on this machine, and the edge, still reach it.
    fn isolate(&self, host: &Host, edge: Option<&Host>) -> Result<()>;
    fn heal(&self, host: &Host) -> Result<()>;
    /// Gives the node's process a fault plan, see `breakwater_types::faults`.
    fn arm(&self, host: &Host, plan: &str) -> Result<()>;
    /// Removes all that a host stores, which must not be running. Its identity and its settings stay.
    fn wipe(&self, host: &Host) -> Result<()>;
    /// Ends what is left of a host that has been removed from the region. Its folder stays.
    fn delete(&self, host: &Host) -> Result<()> {
        self.kill(host)
    }
    fn is_up(&self, host: &Host) -> bool;
    /// Whether the host runs with the programs and settings that a start would give it now.
    fn is_current(&self, host: &Host) -> Result<bool> {
        Ok(self.is_up(host))
    }
    /// Whether the host can't start before an upgrade, because control nodes are running that don't know its kind.
    fn awaits_upgrade(&self, _host: &Host) -> bool {
        false
    }
    /// Whether nothing of the host runs.
    fn is_down(&self, host: &Host) -> bool;
    /// The last error in the log of what has ended.
    fn last_error(&self, host: &Host) -> Option<String>;
    /// Whether the action does something to a host of which nothing runs.
    fn bears_down(&self, action: Action) -> bool;
    /// What was done to a host that it can't tell itself.
    fn condition(&self, host: &Host) -> Option<Condition>;
    /// Whether there is such a region at all.
    fn exists(&self) -> Result<bool>;
    /// Where a host's page is reached from this machine.
    fn page(&self, host: &Host, port: u16) -> Option<SocketAddr>;
}

/// As the table of status shows it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Condition {
    pub state: String,
    pub why: String,
}

impl Condition {
    pub fn new(state: &str, why: impl Into<String>) -> Self {
        Condition { state: state.to_owned(), why: why.into() }
    }
}

pub struct Console {
    pub url: String,
    /// The AWS endpoint's port, where browsers open no page.
    pub blocked: Option<u16>,
    /// Whether they open the console's.
    pub opens: bool,
}

pub struct Region {
    pub root: PathBuf,
    pub settings: Settings,
    pub hosts: Vec<Host>,
    pub driver: Box<dyn Driver>,
    pub hints: Hints,
    pub(crate) place: Place,
    /// Set for a region on several machines, of which this one has only the operator's files.
    pub(crate) remote: Option<Arc<Remote>>,
    pub(crate) binaries: PathBuf,
    /// The temporary settings that the region was opened with.
    extra: String,
}

/// The administrator's access key as control nodes load it at their first start.
#[derive(Serialize, Deserialize)]
pub struct AdminCredentials {
    pub access_key_id: String,
    pub secret_access_key: String,
    pub account_id: String,
    /// With which its root user signs in at the console, in emergencies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub root_password: Option<String>,
}

pub(crate) fn create_folder(path: &Path) -> Result<()> {
    fs::create_dir_all(path).with_context(|| format!("can't create the folder {}", path.display()))
}

/// By a rename, so that readers never find a part of it.
pub(crate) fn write_private(path: &Path, bytes: &[u8]) -> Result<()> {
    // Two commands may write the same file at once.
    let part = path.with_extension(format!("part-{}", std::process::id()));
    let write = || {
        let mut file = fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&part)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        fs::rename(&part, path)
    };
    write().with_context(|| format!("can't write {}", path.display()))
}

/// As the aws CLI reads it.
fn credentials_file(profile: &str, admin: &AdminCredentials) -> String {
    let (id, secret) = (&admin.access_key_id, &admin.secret_access_key);
    format!("[{profile}]\naws_access_key_id = {id}\naws_secret_access_key = {secret}\n")
}

/// `key = value;…` as lines. A semicolon in a quoted value is the value's own.
fn lines(settings: &str) -> String {
    let mut quoted = false;
    let line_ends = |c: char| {
        quoted ^= c == '"';
        if c == ';' && !quoted { '\n' } else { c }
    };
    settings.chars().map(line_ends).chain(['\n']).collect()
}

fn random_text(signs: &[u8], length: usize) -> String {
    let mut rng = rand::rng();
    (0..length).map(|_| char::from(signs[rng.random_range(0..signs.len())])).collect()
}

fn random_key() -> AdminKey {
    AdminKey {
        id: format!("AKIA{}", random_text(b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567", 16)),
        secret: random_text(b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/", 40),
    }
}

pub(crate) fn host_plans(hosts: &[Host]) -> Vec<HostPlan> {
    hosts
        .iter()
        .map(|h| HostPlan { name: h.name.clone(), kind: h.kind, zone: h.zone.clone(), address: h.address })
        .collect()
}

/// A file that all control hosts have, on the first one that hasn't lost it.
fn control_file(root: &Path, hosts: &[Host], name: &str) -> Result<PathBuf> {
    let mut paths =
        hosts.iter().filter(|h| h.kind == NodeKind::Control).map(|h| identity_dir(root, &h.name).join(name));
    paths.clone().find(|path| path.exists()).or_else(|| paths.next()).context("no control node")
}

/// Makes what a region needs before its first start, the administrator's access key too where none is chosen. Harmless
/// where it was done.
pub fn initialise(root: &Path, settings: &Settings, hosts: &[Host], chosen: Option<AdminKey>) -> Result<()> {
    let plans = host_plans(hosts);
    if root.join("initialised").exists() {
        add_hosts(root, &plans)?;
        return publish_ca(root, hosts);
    }
    create_folder(root)?;
    let key = chosen.unwrap_or_else(random_key);
    let admin = AdminCredentials {
        access_key_id: key.id,
        secret_access_key: key.secret,
        account_id: settings.account.to_string(),
        root_password: Some(random_text(b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/", 32)),
    };
    let operator = root.join("operator");
    create_folder(&operator)?;
    if let Some(password) = &admin.root_password {
        write_private(&operator.join("root-password"), format!("{password}\n").as_bytes())?;
    }
    write_private(&operator.join("credentials"), credentials_file("breakwater", &admin).as_bytes())?;
    for host in hosts.iter().filter(|h| h.kind == NodeKind::Control) {
        let dir = identity_dir(root, &host.name);
        create_folder(&dir)?;
        write_private(&dir.join("admin-credentials.json"), &serde_json::to_vec(&admin)?)?;
    }
    init(root, &settings.region, &plans, SystemClock::shared())?;
    // The edge's host gets the key for its agent only here.
    add_hosts(root, &plans)?;
    publish_ca(root, hosts)
}

/// Puts the CA's certificate where the region's users find it.
pub(crate) fn publish_ca(root: &Path, hosts: &[Host]) -> Result<()> {
    let (from, to) = (control_file(root, hosts, "ca.pem")?, root.join("operator/ca.pem"));
    let certificate = fs::read(&from).with_context(|| from.display().to_string())?;
    // Clients read it at any time.
    let part = to.with_extension(format!("part-{}", std::process::id()));
    if fs::read(&to).is_ok_and(|published| published == certificate) {
        return Ok(());
    }
    fs::write(&part, certificate).and_then(|()| fs::rename(&part, &to)).with_context(|| to.display().to_string())
}

/// This network, or the next one where no other region of this machine has its hosts: the other's would answer for
/// ours. Names of two regions may come to the same one.
fn free_network(preferred: u8) -> u8 {
    let is_free = |network: &u8| {
        // Any host may be all that runs of a region.
        let all = hosts(&Settings { network: *network, ..Settings::new("") }, Place::Processes).unwrap_or_default();
        all.iter().all(|host| TcpListener::bind((host.address, METRICS_PORT)).is_ok())
    };
    let others = (NETWORKS..=249).filter(|n| *n > preferred).chain(NETWORKS..preferred);
    std::iter::once(preferred).chain(others).find(is_free).unwrap_or(preferred)
}

impl Region {
    /// The settings of the first start stay: `settings` counts only where there are none.
    pub fn open(root: PathBuf, settings: Settings, binaries: PathBuf, docker: bool) -> Result<Self> {
        let extra = std::env::var("BREAKWATER_NODE_SETTINGS").unwrap_or_default();
        Self::open_with(root, settings, binaries, docker, &extra)
    }

    /// `extra` are settings for nodes that store, `key = value;…`, from their next start on; `control-node: key = value` is for
    /// one kind of them.
    pub fn open_with(root: PathBuf, settings: Settings, binaries: PathBuf, docker: bool, extra: &str) -> Result<Self> {
        let file = root.join("region.json");
        let settings = match fs::read(&file) {
            Ok(text) => serde_json::from_slice(&text).with_context(|| file.display().to_string())?,
            Err(_) if docker => settings,
            Err(_) => Settings { network: free_network(settings.network), ..settings },
        };
        let settings = Settings { data_nodes: DataNodeChanges::load(&root)?, ..settings };
        let place = if docker { Place::Containers } else { Place::Processes };
        let remote = remote::exists(&root).then(|| Remote::open(&root)).transpose()?;
        let hosts = remote.as_ref().map_or_else(|| hosts(&settings, place), |remote| remote.hosts())?;
        let hints = Hints::new(&root, &settings.name, docker);
        let driver: Box<dyn Driver> = if let Some(remote) = &remote {
            Box::new(remote::Agents::new(remote.clone()))
        } else if docker {
            Box::new(Containers::new(&settings))
        } else {
            Box::new(Processes {
                root: root.clone(),
                binaries: binaries.clone(),
                settings: settings.clone(),
                hosts: hosts.clone(),
                hints: hints.clone(),
                extra: lines(extra),
            })
        };
        Ok(Region { root, settings, hosts, driver, hints, place, remote, binaries, extra: extra.to_owned() })
    }

    /// Returns the region with the hosts that it has now.
    pub fn reopen(&self) -> Result<Self> {
        let docker = self.place == Place::Containers;
        Self::open_with(self.root.clone(), self.settings.clone(), self.binaries.clone(), docker, &self.extra)
    }

    /// An error where nothing was ever started under this name.
    pub fn must_exist(&self) -> Result<()> {
        if !self.driver.exists()? {
            let folder = self.root.parent().unwrap_or(&self.root).display();
            bail!("there is no region {:?} in {folder}: {} starts one", self.settings.name, self.hints.command("up"));
        }
        Ok(())
    }

    /// Whether it was ever started.
    pub fn is_kept(&self) -> bool {
        self.root.join("region.json").exists()
    }

    pub fn ports_must_be_free(&self) -> Result<()> {
        self.hosts.iter().try_for_each(|host| self.driver.ports_must_be_free(host))
    }

    pub fn initialise(&self, chosen: Option<AdminKey>) -> Result<()> {
        initialise(&self.root, &self.settings, &self.hosts, chosen)?;
        write_private(&self.root.join("region.json"), &serde_json::to_vec_pretty(&self.settings)?)
    }

    pub fn endpoint(&self) -> String {
        self.url(self.published(FRONT_PORT))
    }

    /// Where browsers find the console: at the AWS endpoint, or at a port of its own where they block that one.
    pub fn console(&self) -> Console {
        let front = self.published(FRONT_PORT);
        let own = self.settings.console_port().filter(|_| front == FRONT_PORT + self.settings.port_offset);
        let port = own.unwrap_or(front);
        let url = format!("{}/_console", self.url(port));
        Console { url, blocked: is_restricted(front).then_some(front), opens: !is_restricted(port) }
    }

    pub fn dynamodb_endpoint(&self) -> String {
        self.url(self.published(DYNAMODB_PORT))
    }

    fn url(&self, port: u16) -> String {
        format!("http://{}:{port}", self.settings.client_address())
    }

    /// Where one of the edge's ports is reached on this machine.
    pub(crate) fn published(&self, port: u16) -> u16 {
        let edge = self.hosts.iter().find(|h| h.kind == NodeKind::Edge);
        edge.and_then(|edge| self.driver.published(edge, port)).unwrap_or(port + self.settings.port_offset)
    }

    /// Starts what isn't running. Says what it does through `tell`.
    pub fn start(&self, tell: &mut dyn FnMut(&str)) -> Result<()> {
        for host in &self.hosts {
            if self.driver.awaits_upgrade(host) {
                tell(&format!("{} needs newer control nodes: {} starts it", host.name, self.hints.command("upgrade")));
            } else if !self.driver.is_up(host) {
                tell(&format!("starting {}", host.name));
                self.driver.start(host)?;
            }
        }
        Ok(())
    }

    pub fn stop(&self, tell: &mut dyn FnMut(&str)) -> Result<()> {
        tell("stopping");
        // Instances may need the region's services while they shut down.
        instances::shut_down(self)?;
        self.flush_logs()?;
        // While the control store works, a cache's primary that stops just before its standby would fail over to it.
        let (caches, others): (Vec<_>, Vec<_>) = self.hosts.iter().partition(|host| host.kind == NodeKind::Cache);
        let stopped = self.each(&others, |host| self.driver.power_off(host));
        self.each(&caches, |host| self.driver.power_off(host)).and(stopped)
    }

    /// Has nodes deliver their buffered logs while the control nodes still have a quorum.
    fn flush_logs(&self) -> Result<()> {
        let is_running = |host: &Host| !self.driver.is_down(host) && self.driver.condition(host).is_none();
        let buffering = self.hosts.iter().filter(|host| matches!(host.kind, NodeKind::Control | NodeKind::Compute));
        let hosts: Vec<&Host> = buffering.filter(|host| is_running(host)).collect();
        self.each(&hosts, |host| {
            // A node that is starting, or is of an earlier release, doesn't have the action.
            let _ = self.post_action(host, "/logs/flush", "{}", FLUSH_TIMEOUT);
            Ok(())
        })
    }

    /// Does something with several hosts at once; the first failure is the answer.
    pub fn each(&self, hosts: &[&Host], act: impl Fn(&Host) -> Result<()> + Sync) -> Result<()> {
        std::thread::scope(|scope| {
            let running: Vec<_> = hosts.iter().map(|host| scope.spawn(|| act(host))).collect();
            running.into_iter().try_for_each(|thread| match thread.join() {
                Ok(done) => done,
                Err(panic) => std::panic::resume_unwind(panic),
            })
        })
    }

    pub fn admin(&self) -> Result<AdminCredentials> {
        let path = match self.remote {
            Some(_) => self.root.join("operator").join(remote::ADMIN_CREDENTIALS),
            None => control_file(&self.root, &self.hosts, remote::ADMIN_CREDENTIALS)?,
        };
        let text = fs::read(&path).with_context(|| path.display().to_string())?;
        Ok(serde_json::from_slice(&text)?)
    }

    /// Asks a host's node, by its admin socket.
    pub(crate) fn ask(&self, host: &Host, path: &str, body: &str) -> Result<serde_json::Value> {
        match self.post_action(host, path, body, ACTION_TIMEOUT) {
            Ok(answer) => Ok(serde_json::from_str(&answer)?),
            Err(AdminError::Refused(why)) => bail!("{}: {why}", host.name),
            Err(AdminError::NoAnswer(_)) => {
                bail!("the node of {} doesn't answer: {} shows why", host.name, self.hints.command("status"))
            }
        }
    }

    /// Asks whichever control node answers first, by its admin socket.
    pub(crate) fn ask_control(&self, path: &str, body: &str) -> Result<serde_json::Value> {
        for host in self.hosts.iter().filter(|h| h.kind == NodeKind::Control) {
            match self.post_action(host, path, body, ACTION_TIMEOUT) {
                Ok(answer) => return Ok(serde_json::from_str(&answer)?),
                // What one says of the account all say.
                Err(AdminError::Refused(why)) => bail!(why),
                Err(AdminError::NoAnswer(_)) => {}
            }
        }
        let (status, up) = (self.hints.command("status"), self.hints.command("up"));
        bail!("no control node answers: {status} shows why, {up} starts those that are down")
    }

    /// Makes an account with an administrator, whose access key is in an AWS profile from now on. Returns its number, which is a
    /// new one if none is named, and the profile's name.
    pub fn create_account(
        &self,
        account: Option<&AccountId>,
        profile: Option<String>,
        temporary: bool,
    ) -> Result<(String, String)> {
        let mut asked = serde_json::json!({ "account": account });
        if temporary {
            asked["temporary"] = true.into();
        }
        let admin: AdminCredentials =
            serde_json::from_value(self.ask_control("/accounts/create", &asked.to_string())?)?;
        let account = &admin.account_id;
        let name = profile.unwrap_or_else(|| format!("{}-{account}", self.settings.name));
        let path = self.account_file("credentials", account);
        write_private(&path, credentials_file(&name, &admin).as_bytes())?;
        if let Some(password) = &admin.root_password {
            write_private(&self.account_file("root-password", account), format!("{password}\n").as_bytes())?;
        }
        self.write_profile_of(&name, &admin)?;
        Ok((account.clone(), name))
    }

    fn account_file(&self, what: &str, account: &str) -> PathBuf {
        self.root.join(format!("operator/{what}-{account}"))
    }

    /// Deletes an account, by its number or its AWS profile, with all that it holds. Returns its number.
    pub fn delete_account(&self, named: &str) -> Result<String> {
        let account = self.account_named(named)?;
        let profile = self.profile_of(&account);
        self.empty_account("/accounts/delete", &account)?;
        if let Some(profile) = profile {
            profile::remove(&profile)?;
        }
        for what in ["credentials", "root-password"] {
            let _ = fs::remove_file(self.account_file(what, &account));
        }
        Ok(account)
    }

    /// The AWS profile that was written for an account.
    pub(crate) fn profile_of(&self, account: &str) -> Option<String> {
        let text = fs::read_to_string(self.account_file("credentials", account)).ok()?;
        Some(text.lines().next()?.trim_matches(['[', ']']).to_owned())
    }

    /// The AWS profiles that were written: the region's, and those of accounts that were made.
    pub fn profiles(&self) -> Vec<String> {
        let files = fs::read_dir(self.root.join("operator")).into_iter().flatten().flatten();
        let accounts = files.filter(|file| file.file_name().to_string_lossy().starts_with("credentials-"));
        let named = |text: String| Some(text.lines().next()?.trim_matches(['[', ']']).to_owned());
        let mut profiles: Vec<String> =
            accounts.filter_map(|file| named(fs::read_to_string(file.path()).ok()?)).collect();
        profiles.push(self.settings.name.clone());
        profiles.sort_unstable();
        profiles.dedup();
        profiles
    }

    pub fn accounts(&self) -> Result<Vec<String>> {
        Ok(serde_json::from_value(self.ask_control("/accounts/list", "")?["accounts"].take())?)
    }

    /// The instance profile that a host has from now on; only told where `profile` is none and nothing is taken away.
    pub fn host_profile(
        &self,
        host: &str,
        account: &AccountId,
        profile: Option<&str>,
        none: bool,
    ) -> Result<serde_json::Value> {
        let asked = serde_json::json!({"host": host, "account": account, "profile": profile, "none": none});
        self.ask_control("/hosts/profile", &asked.to_string())
    }

    /// The CA's certificate, with which clients check the front doors when they speak HTTPS.
    pub fn ca_pem(&self) -> PathBuf {
        self.root.join("operator/ca.pem")
    }

    pub fn write_profile(&self) -> Result<()> {
        self.write_profile_of(&self.settings.name, &self.admin()?)
    }

    pub(crate) fn write_profile_of(&self, name: &str, admin: &AdminCredentials) -> Result<()> {
        profile::write(
            name,
            &Endpoints { all: self.endpoint(), dynamodb: self.dynamodb_endpoint() },
            self.settings.region.as_str(),
            &self.ca_pem(),
            &admin.access_key_id,
            &admin.secret_access_key,
        )
    }
}

/// For containers: everything of [`initialise`], and each host's settings as they are inside its container.
pub fn initialise_for_containers(root: &Path, settings: &Settings, host_dir: &Path) -> Result<()> {
    let hosts = hosts(settings, Place::Containers)?;
    initialise(root, settings, &hosts, None)?;
    hosts.iter().try_for_each(|host| write_container_settings(root, settings, &hosts, host, host_dir))?;
    write_prometheus_targets(root, &hosts)?;
    write_private(&root.join("region.json"), &serde_json::to_vec_pretty(settings)?)
}

pub(crate) fn write_container_settings(
    root: &Path,
    settings: &Settings,
    hosts: &[Host],
    host: &Host,
    host_dir: &Path,
) -> Result<()> {
    let dir = host.dir(root);
    for sub in ["log", "run", "data", "identity"] {
        create_folder(&dir.join(sub))?;
    }
    let binaries = Path::new("/usr/local/bin");
    let layout = crate::hosts::Layout { dir: host_dir, place: Place::Containers, binaries, extra: "" };
    fs::write(dir.join("node.toml"), crate::hosts::node_toml(settings, hosts, host, &layout)?)?;
    Ok(fs::write(dir.join("agent.toml"), crate::hosts::agent_toml(settings, hosts, host, &layout)?)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_regions_never_share_their_addresses() {
        let free = free_network(150);
        let _taken = TcpListener::bind((std::net::Ipv4Addr::new(127, free, 0, 1), METRICS_PORT)).unwrap();
        let other = free_network(free);
        assert_ne!(other, free);
        assert!(other >= NETWORKS);
    }

    #[test]
    fn a_fault_plan_among_the_settings_keeps_its_semicolons() {
        let text = lines("hold_back_unsynced = true; faults = \"seed=7;log.before_sync=crash@0.001\"");
        let read: toml::Table = text.parse().unwrap();
        assert_eq!(read["faults"].as_str(), Some("seed=7;log.before_sync=crash@0.001"));
        assert_eq!(read["hold_back_unsynced"].as_bool(), Some(true));
        assert_eq!(lines(""), "\n");
    }
}
