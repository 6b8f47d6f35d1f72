//! What a joined host stores about itself and its region.

use super::settings::Settings;
use super::{RETRY_DELAY, enrolment, node_files};
use anyhow::{Context, Result, ensure};
use breakwater_backup_contract::Restore;
use breakwater_hosts_contract::Port;
use breakwater_identity::joined::update_file;
use breakwater_membership::{Certificate, Connection, Location, Member, Tls, View, resolve};
use breakwater_types::{NodeKind, NodeName};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::os::unix::fs::DirBuilderExt;
use std::sync::Arc;
use tokio::sync::watch;

/// It is written last when the host joins.
const FILE: &str = "member.json";

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Mark {
    /// The control store has no roster yet, and only this host changes it.
    OwnsRoster,
    /// This host is copying its roster to the control store, and no longer changes it.
    StoresRoster,
    NeedsRootKey,
    NeedsRestoreOrder,
    /// The volumes of its predecessor have yet to be reported as lost.
    IsSuccessor,
    Revoked,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Stored {
    pub certificate: Certificate,
    pub view: View,
    pub marks: BTreeSet<Mark>,
}

impl Stored {
    pub fn save(&self, settings: &Settings) -> Result<()> {
        Ok(update_file(&settings.identity_dir().join(FILE), &serde_json::to_vec(self)?)?)
    }
}

pub struct Host {
    pub settings: Settings,
    pub me: Member,
    pub location: Location,
    pub tls: Tls,
    stored: Mutex<Stored>,
    /// A tag that changes with the view. The node's files already reflect it.
    pub published: watch::Sender<(u64, Arc<View>)>,
    _lock: File,
}

/// Connecting a UDP socket sends nothing. Debian resolves a machine's own name to a loopback address.
async fn own_address(settings: &Settings, known: Option<&View>) -> Option<IpAddr> {
    let mut controls = resolve(&settings.control_hosts).await;
    controls.extend(
        known.iter().flat_map(|view| view.addresses(NodeKind::Control, Port::Agent)).map(|(_, address)| address),
    );
    controls.into_iter().find_map(|control| {
        let socket = UdpSocket::bind("0.0.0.0:0").ok()?;
        Some(socket.connect(control).and_then(|()| socket.local_addr()).ok()?.ip()).filter(|own| !own.is_loopback())
    })
}

impl Host {
    /// Waits until the host has joined.
    pub async fn open(settings: Settings) -> Result<Host> {
        let dir = &settings.dir;
        for (name, mode) in [("data", 0o755), ("log", 0o755), ("run", 0o755), ("identity", 0o700)] {
            let created = fs::DirBuilder::new().recursive(true).mode(mode).create(dir.join(name));
            created.with_context(|| format!("failed to create a folder in {}", dir.display()))?;
        }
        let lock = File::create(settings.run_dir().join("agent.lock"))?;
        ensure!(lock.try_lock().is_ok(), "another agent is using {}", dir.display());
        breakwater_identity::repair_folder(&settings.identity_dir());
        let path = settings.identity_dir().join(FILE);
        let read = || serde_json::from_slice::<Stored>(&fs::read(&path)?).ok().context("it is damaged");
        let stored =
            path.try_exists()?.then(read).transpose().with_context(|| format!("failed to read {}", path.display()))?;
        let address = loop {
            if let Some(address) = settings.address {
                break address;
            }
            if let Some(address) = own_address(&settings, stored.as_ref().map(|it| &it.view)).await {
                break address;
            }
            eprintln!("waiting for a route to a control host, or for the setting `address`");
            tokio::time::sleep(3 * RETRY_DELAY).await;
        };
        UdpSocket::bind((address, 0)).with_context(|| format!("{address} isn't an address of this machine"))?;
        let mut stored = match stored {
            Some(stored) => stored,
            None => enrolment::run(&settings, address).await?,
        };
        let me = stored.certificate.member()?;
        ensure!(me.kind == settings.kind, "{} belongs to {}, which is of another kind", dir.display(), me.name);
        let previous = stored.view.locations.get(&me.name).filter(|it| it.generation == me.generation);
        let moves = previous.map_or(0, |it| it.moves + u64::from(it.address != address));
        let location = Location { generation: me.generation, moves, address };
        stored.view.locations.insert(me.name.clone(), location);
        let host = Host {
            tls: Tls::of_member(&stored.certificate)?,
            published: watch::Sender::new((u64::from(rand::random::<u32>()) << 16, Arc::new(stored.view.clone()))),
            stored: Mutex::new(stored.clone()),
            settings,
            me,
            location,
            _lock: lock,
        };
        stored.save(&host.settings)?;
        node_files::write(&host, &stored.view)?;
        Ok(host)
    }

    pub fn view(&self) -> Arc<View> {
        self.published.borrow().1.clone()
    }

    pub fn has(&self, mark: Mark) -> bool {
        self.stored.lock().marks.contains(&mark)
    }

    pub fn clear(&self, mark: Mark) -> Result<()> {
        self.update(|stored| _ = stored.marks.remove(&mark))
    }

    /// Changes nothing in memory unless the result is durable.
    pub fn update(&self, change: impl FnOnce(&mut Stored)) -> Result<()> {
        let mut current = self.stored.lock();
        let mut next = current.clone();
        change(&mut next);
        if next.view.roster.has_revoked(&self.me) {
            // With this view, a control node would sign itself a certificate of its successor's generation.
            next.view = current.view.clone();
            next.marks.insert(Mark::Revoked);
        }
        if next.view == current.view && next.marks == current.marks {
            return Ok(());
        }
        next.save(&self.settings)?;
        if next.view != current.view {
            node_files::write(self, &next.view)?;
            self.published.send_modify(|published| *published = (published.0 + 1, Arc::new(next.view.clone())));
        }
        *current = next;
        Ok(())
    }

    pub fn restore(&self) -> Restore {
        Restore::new(&self.settings.dir.join("data"), &self.settings.run_dir())
    }

    /// Fails unless a current member of the expected sort is at that address.
    pub async fn connect(&self, address: SocketAddr, is_expected: impl Fn(&Member) -> bool) -> Result<Connection> {
        let connection = Connection::open(address, &self.tls).await?;
        ensure!(
            connection.peer.as_ref().is_some_and(|peer| self.trusts(peer) && is_expected(peer)),
            "another host is at {address}"
        );
        Ok(connection)
    }

    pub async fn connect_to(&self, name: &NodeName) -> Result<Connection> {
        let address = self.view().address(name, Port::Agent).with_context(|| format!("{name} has no address"))?;
        let connection = self.connect(address, |peer| peer.name == *name && peer.kind != NodeKind::Operator).await;
        connection.with_context(|| format!("{name} is unreachable"))
    }

    pub fn trusts(&self, peer: &Member) -> bool {
        peer.epoch == self.me.epoch && !self.view().roster.has_revoked(peer)
    }
}
