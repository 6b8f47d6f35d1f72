//! A region on several machines, as an operator's workstation reaches it: through the agent of any control host.

mod driver;
pub mod founding;
mod keys;

pub use driver::Agents;

use crate::Host;
use crate::region::write_private;
use anyhow::{Context, Result, anyhow, ensure};
use breakwater_hosts_contract::{KINDS, Port};
use breakwater_membership::{
    Certificate, Change, Connection, Description, Failure, HostRequest, Request, Tls, View, resolve,
};
use breakwater_runtime::load;
use breakwater_types::{NodeKind, NodeName};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::runtime::Runtime;

pub const ADMIN_CREDENTIALS: &str = "admin-credentials.json";
pub const CERTIFICATE: &str = "certificate.json";
const CONTACT: &str = "remote.json";
const CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// For the control host's record of a request, and its connection to the target.
const RELAY_DELAY: Duration = Duration::from_secs(6);

pub fn exists(root: &Path) -> bool {
    root.join(CONTACT).exists()
}

fn read_json<T: DeserializeOwned>(path: &Path) -> Result<T> {
    let text = fs::read(path).with_context(|| format!("failed to read {}", path.display()))?;
    // The parser's message may quote a secret.
    serde_json::from_slice(&text).ok().with_context(|| format!("{} is damaged", path.display()))
}

/// How this workstation finds the control hosts.
#[derive(Default, Serialize, Deserialize)]
pub struct Contact {
    pub control_hosts: Vec<String>,
    /// The last one that it has seen, with the control hosts' own addresses, and with those that were revoked.
    view: Option<View>,
}

impl Contact {
    pub fn load(root: &Path) -> Result<Contact> {
        read_json(&root.join(CONTACT))
    }

    pub fn save(&self, root: &Path) -> Result<()> {
        write_private(&root.join(CONTACT), &serde_json::to_vec(self)?)
    }
}

pub struct Remote {
    root: PathBuf,
    runtime: Runtime,
    certificate: Certificate,
    tls: Tls,
    contact: Contact,
    addresses: Vec<SocketAddr>,
    /// The index of the address that has worked last.
    preferred: AtomicUsize,
}

impl Remote {
    /// It calls no host yet.
    pub fn open(root: &Path) -> Result<Arc<Remote>> {
        let contact = Contact::load(root)?;
        ensure!(
            !contact.control_hosts.is_empty(),
            "the region hasn't been founded: start its hosts, and run `breakwater region init`"
        );
        let certificate: Certificate =
            read_json(&root.join(CERTIFICATE)).context("this command needs an operator's certificate")?;
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let mut addresses = runtime.block_on(resolve(&contact.control_hosts));
        for (_, known) in contact.view.iter().flat_map(|view| view.addresses(NodeKind::Control, Port::Agent)) {
            if !addresses.contains(&known) {
                addresses.push(known);
            }
        }
        let tls = Tls::of_member(&certificate)?;
        Ok(Arc::new(Remote {
            root: root.to_owned(),
            runtime,
            certificate,
            tls,
            contact,
            addresses,
            preferred: AtomicUsize::new(0),
        }))
    }

    fn connect_to(&self, address: SocketAddr) -> Result<Connection> {
        let connection = self.runtime.block_on(Connection::open(address, &self.tls))?;
        let peer =
            connection.peer.as_ref().filter(|peer| peer.kind == NodeKind::Control).context("it is no control host")?;
        ensure!(peer.epoch == self.certificate.member()?.epoch, "it belongs to another region");
        ensure!(!self.contact.view.as_ref().is_some_and(|view| view.roster.has_revoked(peer)), "it was revoked");
        Ok(connection)
    }

    /// Tries each address until one succeeds or refuses. A load balancer may lead to another host at the next attempt.
    fn with_any<T>(&self, attempt: impl Fn(Connection) -> Result<T>) -> Result<T> {
        let count = self.addresses.len();
        let first = self.preferred.load(Ordering::Relaxed);
        let repeats = if self.contact.control_hosts.len() == 1 { 4 } else { 1 };
        let indexes = (first..first + count).map(|index| index % count);
        let mut errors = Vec::new();
        for index in indexes.flat_map(|index| std::iter::repeat_n(index, if index == 0 { repeats } else { 1 })) {
            match self.connect_to(self.addresses[index]).and_then(&attempt) {
                Err(error) if !Failure::is_final(&error) => {
                    errors.push(format!("{}: {error:#}", self.addresses[index]))
                }
                result => {
                    self.preferred.store(index, Ordering::Relaxed);
                    return result;
                }
            }
        }
        errors.dedup();
        ensure!(count > 0, "{} has no address", self.contact.control_hosts.join(", "));
        Err(anyhow!("no control host could serve the request ({})", errors.join("; ")))
    }

    /// The request may reach several control hosts, so it must be idempotent.
    pub fn call<T: DeserializeOwned>(&self, request: &Request) -> Result<T> {
        self.with_any(|mut connection| self.runtime.block_on(connection.call(request, CALL_TIMEOUT)))
    }

    pub fn change(&self, change: Change) -> Result<Value> {
        self.call(&Request::Change(change))
    }

    pub fn describe(&self) -> Result<Description> {
        self.call(&Request::Describe)
    }

    pub fn hosts(&self) -> Result<Vec<Host>> {
        let mut view = self.describe()?.view;
        self.contact.view.iter().for_each(|known| view.merge(known.clone()));
        let mut hosts = Vec::new();
        for (name, host) in KINDS.into_iter().flat_map(|kind| view.roster.of_kind(kind)) {
            let address = view.address(name, Port::Agent).map_or(Ipv4Addr::UNSPECIFIED.into(), |address| address.ip());
            hosts.push(Host { name: name.clone(), kind: host.kind, zone: Some(host.zone.clone()), address });
        }
        if self.contact.view.as_ref() != Some(&view) {
            // The folder may be read-only.
            let _ = Contact { control_hosts: self.contact.control_hosts.clone(), view: Some(view) }.save(&self.root);
        }
        Ok(hosts)
    }

    /// It is sent only once.
    fn send_to_host<T: DeserializeOwned>(
        &self,
        host: &NodeName,
        request: HostRequest,
        timeout: Duration,
    ) -> Result<(T, Connection)> {
        let mut connection = self.with_any(Ok)?;
        let request = Request::Host(host.clone(), request);
        Ok((self.runtime.block_on(connection.call(&request, load::stretch(timeout) + RELAY_DELAY))?, connection))
    }

    pub fn call_host<T: DeserializeOwned>(&self, host: &NodeName, request: HostRequest) -> Result<T> {
        Ok(self.send_to_host(host, request, CALL_TIMEOUT)?.0)
    }

    pub fn http(
        &self,
        host: &NodeName,
        to_agent: bool,
        path: &str,
        body: Option<&str>,
        timeout: Duration,
    ) -> Result<(u16, String)> {
        let request = HostRequest::Http { to_agent, path: path.to_owned(), body: body.map(str::to_owned) };
        Ok(self.send_to_host(host, request, timeout)?.0)
    }

    /// Returns a blocking socket that stands for the connection.
    fn as_socket(&self, mut connection: Connection) -> Result<UnixStream> {
        let (blocking, other) = UnixStream::pair()?;
        other.set_nonblocking(true)?;
        self.runtime.spawn(async move {
            tokio::io::copy_bidirectional(&mut connection.stream, &mut tokio::net::UnixStream::from_std(other)?).await
        });
        Ok(blocking)
    }

    pub fn open_backup(&self, host: &NodeName) -> Result<UnixStream> {
        self.as_socket(self.send_to_host::<()>(host, HostRequest::OpenBackup, CALL_TIMEOUT)?.1)
    }

    /// None unless the host's node asks for restored data within a moment.
    pub fn accept_import(&self, host: &NodeName) -> Result<Option<UnixStream>> {
        let (is_accepted, connection) = self.send_to_host::<bool>(host, HostRequest::AcceptImport, CALL_TIMEOUT)?;
        is_accepted.then(|| self.as_socket(connection)).transpose()
    }
}
