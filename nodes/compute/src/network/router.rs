//! The network namespace that routes one VPC's traffic on this host.

use super::commands::Namespace;
use super::egress::Egress;
use super::exposure::Exposure;
use super::guest::{self, MTU, Redirects};
use super::plan::{HostPlan, Member, Owner, VpcKey, VpcPlan, ipv4};
use super::services::{PROXY, SERVICE_ADDRESSES};
use super::splice::Connections;
use super::tun_device::{DEVICE, Tunnel};
use super::{flow_logs, public, ruleset, services};
use crate::host::Host;
use crate::sandbox::NetNamespace;
use anyhow::{Context, Result};
use ipnet::Ipv4Net;
use parking_lot::RwLock;
use rustix::mount::{UnmountFlags, unmount};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// A new namespace inherits the machine's parameters. Links inherit the defaults, so these are set first.
const PARAMETERS: &[(&str, &str)] = &[
    ("ipv4/ip_forward", "1"),
    ("ipv4/conf/all/rp_filter", "0"),
    ("ipv4/conf/default/rp_filter", "0"),
    ("ipv4/conf/all/route_localnet", "0"),
    ("ipv4/conf/default/route_localnet", "0"),
    ("ipv4/conf/all/arp_ignore", "0"),
    ("ipv4/conf/default/arp_ignore", "0"),
    ("ipv4/conf/all/proxy_arp", "1"),
    ("ipv6/conf/all/disable_ipv6", "1"),
];

/// What the tasks that carry a router's traffic share.
pub struct RouterHandle {
    pub key: VpcKey,
    pub plan: watch::Sender<Arc<VpcPlan>>,
    pub tunnel: Tunnel,
    pub egress: Egress,
    /// The connections that instances have opened to the VPC's load balancers on this host.
    pub balancer_exposure: Arc<Exposure>,
    namespace: Namespace,
    /// By the name of the member's link.
    connections: RwLock<BTreeMap<String, Arc<Connections>>>,
}

/// An instance or a gateway of functions, with the plan that was current when it was looked up.
pub struct Attached {
    pub plan: Arc<VpcPlan>,
    pub member: Member,
    pub connections: Arc<Connections>,
}

impl RouterHandle {
    /// The ruleset drops packets with a forged source, so an address identifies a member. Load balancers get no service.
    pub fn caller_at(&self, address: Ipv4Addr) -> Option<Attached> {
        let plan = self.plan.borrow().clone();
        let member = plan.members.get(&address).filter(|member| !matches!(member.owner, Owner::Balancer(_)))?.clone();
        let connections = self.connections.read().get(&member.link_name())?.clone();
        Some(Attached { plan, member, connections })
    }

    pub fn instance_at(&self, address: Ipv4Addr) -> Option<Attached> {
        self.caller_at(address).filter(|caller| caller.member.owner.instance().is_some())
    }

    /// Connects to an instance from its gateway's address. No security group applies, so the caller checks them.
    pub async fn connect(&self, address: Ipv4Addr, port: u16) -> io::Result<TcpStream> {
        self.namespace.run(TcpSocket::new_v4).await?.connect(SocketAddr::from((address, port))).await
    }
}

pub struct Router {
    pub handle: Arc<RouterHandle>,
    path: PathBuf,
    /// None until this process has applied them.
    ruleset: Option<String>,
    blocks: Option<Vec<Ipv4Net>>,
    /// By the name of the member's link.
    links: BTreeMap<String, Link>,
    /// The names of the links that were complete when the node started, and aren't in `links` yet.
    recovered: BTreeSet<String>,
    /// None until a member has a flow log.
    flow_collector: Option<JoinSet<()>>,
    _tasks: JoinSet<()>,
}

struct Link {
    guest: Namespace,
    redirects: Redirects,
    connections: Arc<Connections>,
    _public_listeners: JoinSet<()>,
}

impl Drop for Link {
    fn drop(&mut self) {
        self.connections.close();
    }
}

fn directory(host: &Host) -> PathBuf {
    host.settings.common.run_dir.join("routers")
}

fn path(host: &Host, key: &VpcKey) -> PathBuf {
    directory(host).join(format!("{}-{}", key.account, key.vpc_id))
}

/// The kernel removes a namespace's links and rules with it.
pub async fn remove_unused(host: &Host, used: impl Iterator<Item = &VpcKey>) -> Result<()> {
    let (directory, used) = (directory(host), used.map(|key| path(host, key)).collect::<BTreeSet<_>>());
    let remove = move || {
        let entries = match fs::read_dir(directory) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            entries => entries?,
        };
        for entry in entries {
            let path = entry?.path();
            if !used.contains(&path) {
                // If it stays mounted, removing it fails.
                let _ = unmount(&path, UnmountFlags::DETACH);
                fs::remove_file(&path).with_context(|| path.display().to_string())?;
            }
        }
        Ok(())
    };
    tokio::task::spawn_blocking(remove).await?
}

pub fn fail_all(plan: &VpcPlan, error: &anyhow::Error) -> Vec<(String, Result<(), String>)> {
    plan.members.values().map(|member| (member.link_name(), Err(format!("{error:#}")))).collect()
}

impl Router {
    /// Creates the router, or takes over the one that an earlier process of the node left.
    pub async fn open(host: &Arc<Host>, key: &VpcKey, plan: Arc<VpcPlan>) -> Result<Router> {
        let path = path(host, key);
        let namespace = Namespace::open_or_create(path.clone()).await?;
        namespace.set_parameters(PARAMETERS).await?;
        let tunnel = Tunnel::create(&namespace).await?;
        let mut lines = vec![format!("link set lo up\nlink set {DEVICE} mtu {MTU} txqueuelen 2000 up\n")];
        lines.extend(SERVICE_ADDRESSES.iter().chain([PROXY.ip()]).map(|own| format!("address replace {own} dev lo\n")));
        lines.push("route replace blackhole default\n".to_owned());
        let mut recovered = BTreeSet::new();
        for link in namespace.interfaces().await?.into_iter().filter(|link| link.name.starts_with('v')) {
            let is_used = plan.members.values().any(|member| member.link_name() == link.name);
            if is_used && link.flags.iter().any(|flag| flag == "UP") {
                recovered.insert(link.name);
            } else {
                delete_link(&namespace, &link.name).await;
            }
        }
        namespace.ip_batch(&lines.concat()).await?;
        let handle = Arc::new(RouterHandle {
            key: key.clone(),
            plan: watch::Sender::new(plan),
            tunnel,
            egress: Egress::default(),
            balancer_exposure: Arc::default(),
            namespace,
            connections: RwLock::default(),
        });
        let mut tasks = services::start(host, &handle, &handle.namespace).await?;
        tasks.spawn(super::tunnel::forward(host.clone(), handle.clone()));
        Ok(Router {
            handle,
            path,
            ruleset: None,
            blocks: None,
            links: BTreeMap::new(),
            recovered,
            flow_collector: None,
            _tasks: tasks,
        })
    }

    /// Returns a result for each member, by the name of its link.
    pub async fn apply(
        &mut self,
        host: &Arc<Host>,
        plan: &Arc<VpcPlan>,
        host_plan: &HostPlan,
    ) -> Vec<(String, Result<(), String>)> {
        // A link goes first, so that its instance can't pass for the next owner of its address.
        self.remove_unused_links(plan).await;
        if *self.handle.plan.borrow() != *plan {
            self.handle.plan.send_replace(plan.clone());
        }
        self.handle.egress.prepare(&plan.faults);
        if let Err(error) = self.apply_rules(host, plan).await {
            return fail_all(plan, &error);
        }
        self.handle.egress.apply(&plan.faults);
        let redirects = redirects(host, plan, host_plan);
        let mut results = Vec::new();
        for member in plan.members.values() {
            let own = match &member.owner {
                Owner::Instance(_) => redirects.clone(),
                Owner::Balancer(_) => Redirects::default(),
                Owner::Functions(gateway) => {
                    let mut all = redirects.clone();
                    all.endpoints.extend(host_plan.public_endpoints.keys().filter(|to| to.ip().is_loopback()));
                    gateway.publish(all)
                }
            };
            let result = self.attach(member, &own).await;
            results.push((member.link_name(), result.map_err(|error| format!("{error:#}"))));
        }
        results
    }

    async fn remove_unused_links(&mut self, plan: &VpcPlan) {
        let used: BTreeSet<_> = plan.members.values().map(Member::link_name).collect();
        let links = self.links.keys();
        let unused: Vec<_> = links.chain(&self.recovered).filter(|name| !used.contains(*name)).cloned().collect();
        for name in unused {
            delete_link(&self.handle.namespace, &name).await;
        }
        self.recovered.retain(|name| used.contains(name));
        self.links.retain(|name, _| used.contains(name));
        self.handle.connections.write().retain(|name, _| used.contains(name));
    }

    async fn apply_with_flow_logs(&mut self, host: &Arc<Host>, script: &str) -> Result<()> {
        let RouterHandle { namespace, plan, .. } = &*self.handle;
        if self.flow_collector.is_none() {
            self.flow_collector = Some(flow_logs::start(host, namespace, plan.subscribe()).await?);
        }
        namespace.nft(script).await
    }

    async fn apply_rules(&mut self, host: &Arc<Host>, plan: &VpcPlan) -> Result<()> {
        let namespace = self.handle.namespace.clone();
        let firewall = ruleset::render(plan, host.settings.network.api_reported.as_ref().and_then(ipv4));
        let with_flow_logs = flow_logs::rules(plan).map(|rules| format!("{firewall}{rules}"));
        if self.ruleset.as_ref() != with_flow_logs.as_ref().or(Some(&firewall)) {
            self.ruleset = None;
            if let Some(script) = with_flow_logs {
                match self.apply_with_flow_logs(host, &script).await {
                    Ok(()) => self.ruleset = Some(script),
                    Err(error) => tracing::warn!(
                        vpc = self.handle.key.vpc_id,
                        error = format!("{error:#}"),
                        "failed to start flow logs, will retry at the next change"
                    ),
                }
            }
        }
        // A kernel that can't log packets must still enforce the security groups.
        if self.ruleset.is_none() {
            namespace.nft(&firewall).await?;
            self.ruleset = Some(firewall);
        }
        let blocks = plan.routed_blocks();
        if self.blocks.as_ref() != Some(&blocks) {
            self.blocks = None;
            let routes: Vec<_> = blocks.iter().map(|block| format!("route replace {block} dev {DEVICE}\n")).collect();
            namespace.ip_batch(&format!("route flush dev {DEVICE}\n{}", routes.concat())).await?;
            self.blocks = Some(blocks);
        }
        Ok(())
    }

    async fn attach(&mut self, member: &Member, redirects: &Redirects) -> Result<()> {
        let name = member.link_name();
        if let Some(link) = self.links.get_mut(&name) {
            if link.redirects != *redirects {
                update_redirects(&link.guest, member, redirects).await;
                link.redirects = redirects.clone();
            }
            return Ok(());
        }
        let guest = match &member.owner {
            Owner::Instance(instance) => guest::open_namespace(instance.pid)?,
            Owner::Balancer(balancer) => Namespace::Other(Arc::new(NetNamespace::open(&balancer.namespace)?)),
            Owner::Functions(gateway) => gateway.namespace.clone(),
        };
        if self.recovered.remove(&name) {
            update_redirects(&guest, member, redirects).await;
        } else if let Err(error) = self.create_link(&guest, member, redirects).await {
            delete_link(&self.handle.namespace, &name).await;
            return Err(error);
        }
        let connections =
            Arc::new(if member.owner.is_functions() { Connections::shared() } else { Connections::default() });
        self.handle.connections.write().insert(name.clone(), connections.clone());
        let mut listeners = JoinSet::new();
        let address = member.interface.private_address;
        if member.owner.instance().is_some() {
            let exposure = connections.exposure.clone();
            listeners.spawn(public::reconcile(self.handle.clone(), address, guest.clone(), exposure));
        }
        let redirects = redirects.clone();
        self.links.insert(name, Link { guest, redirects, connections, _public_listeners: listeners });
        Ok(())
    }

    async fn create_link(&self, guest: &Namespace, member: &Member, redirects: &Redirects) -> Result<()> {
        guest::create_interface(guest, member, &self.path).await?;
        guest::set_redirects(guest, redirects).await?;
        let (name, gateway, address) = (member.link_name(), member.gateway(), member.interface.private_address);
        // The router answers ARP for the whole subnet, by default only after a random delay.
        let lines = format!(
            "ntable change name arp_cache dev {name} proxy_delay 0
             address add {gateway} dev {name}
             link set {name} up
             route replace {address} dev {name} src {gateway}\n"
        );
        self.handle.namespace.ip_batch(&lines).await
    }
}

/// A failure usually means that the link has vanished with its instance. One that stays has no rules that pass traffic.
async fn delete_link(router: &Namespace, name: &str) {
    if let Err(error) = router.ip_batch(&format!("link delete {name}\n")).await {
        tracing::debug!(link = name, %error, "failed to delete link");
    }
}

/// The user may have changed the instance's routing, so a failure isn't retried until the redirects change again.
async fn update_redirects(guest: &Namespace, member: &Member, redirects: &Redirects) {
    if let Err(error) = guest::set_redirects(guest, redirects).await {
        let instance = member.interface.instance_id.as_deref();
        tracing::warn!(instance, %error, "failed to update the routes to endpoints, skipping them");
    }
}

fn redirects(host: &Host, plan: &VpcPlan, host_plan: &HostPlan) -> Redirects {
    let public = host_plan.public_hosts.keys().chain(host_plan.names.keys());
    let endpoints = plan.endpoint_addresses().chain(host.settings.network.api_reported.as_ref().and_then(ipv4));
    // Whole blocks change less often than addresses do. The instance's own programs use 127.0.0.0/16.
    let block =
        |address: &Ipv4Addr| Ipv4Net::new_assert(*address, if address.octets()[1] == 0 { 32 } else { 16 }).trunc();
    Redirects {
        endpoints: endpoints.filter(|address| address.ip().is_loopback()).collect(),
        public_blocks: public.filter(|address| address.is_loopback()).map(block).collect(),
    }
}
