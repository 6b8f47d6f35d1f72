//! The rehearsal behaviours `alb-dead-target` and `alb-keep-alive`: which are on, and what they need from the kernel.
//! Their part of HAProxy's configuration is in [`super::config`].

use crate::network::Namespace;
use anyhow::{Context, Result};
use breakwater_rehearsal::{Behaviour, Rehearsals};
use breakwater_types::AccountId;
use std::path::Path;

/// It exists once a node has had a behaviour on, so that the next compute-node restores the kernel's settings.
const MARKER_FILE: &str = "rehearsed";
/// The kernel's default, with which only HAProxy's timeouts end a request to a dead target.
const PATIENT_PARAMETERS: &[(&str, &str)] = &[("ipv4/tcp_retries2", "15")];
/// Deleting a table that doesn't exist would fail.
const DELETE_TABLE: &str = "table ip keep_alive\ndelete table ip keep_alive\n";
/// Drops the FIN of an idle connection for a second, so that it arrives with the sender's third retransmission, after
/// about 1.5 s. A request that is sent meanwhile gets a reset from the target's kernel. A FIN that has data or closely
/// follows some passes, because it may end a response. A packet without data has at most 52 bytes.
const DELAY_FIN_TABLE: &str = "table ip keep_alive {
  set active { type ipv4_addr . inet_service . inet_service; flags dynamic,timeout; timeout 900ms; size 65535; }
  set closing { type ipv4_addr . inet_service . inet_service; flags dynamic,timeout; timeout 30s; size 65535; }
  set delayed { type ipv4_addr . inet_service . inet_service; flags dynamic,timeout; timeout 1s; size 65535; }
  chain input {
    type filter hook input priority 0;
    ip length > 52 update @active { CONNECTION } accept
    tcp flags & fin == 0 accept
    CONNECTION @active accept
    CONNECTION != @closing add @closing { CONNECTION } add @delayed { CONNECTION }
    CONNECTION @delayed drop
  }
}
";
const CONNECTION: &str = "ip saddr . tcp sport . tcp dport";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Mode {
    pub has_dead_target: bool,
    /// With `alb-keep-alive`, the seed from which HAProxy draws the connection pool of each request.
    pub keep_alive_seed: Option<u32>,
}

impl Mode {
    pub fn read(rehearsals: &Rehearsals, account: &AccountId) -> Mode {
        let keep_alive = rehearsals.active(account, Behaviour::AlbKeepAlive);
        Mode {
            has_dead_target: rehearsals.active(account, Behaviour::AlbDeadTarget).is_some(),
            keep_alive_seed: keep_alive.map(|it| it.draw(Behaviour::AlbKeepAlive, "pools", 0).number() as u32),
        }
    }

    pub fn is_on(self) -> bool {
        self != Mode::default()
    }
}

/// The settings of a node's network namespace.
pub struct Kernel {
    pub has_rehearsed: bool,
    /// None if it isn't known.
    applied: Option<Mode>,
}

impl Kernel {
    pub fn new(directory: &Path) -> Kernel {
        let has_rehearsed = directory.join(MARKER_FILE).exists();
        Kernel { has_rehearsed, applied: (!has_rehearsed).then(Mode::default) }
    }

    pub async fn apply(&mut self, mode: Mode, directory: &Path, namespace: &Namespace) -> Result<()> {
        if self.applied == Some(mode) {
            return Ok(());
        }
        self.has_rehearsed = true;
        self.applied = None;
        let marker = directory.join(MARKER_FILE);
        std::fs::write(&marker, "").with_context(|| format!("failed to write {}", marker.display()))?;
        let parameters = if mode.has_dead_target { PATIENT_PARAMETERS } else { super::node::PARAMETERS };
        namespace.set_parameters(parameters).await?;
        let table = if mode.keep_alive_seed.is_some() { DELAY_FIN_TABLE } else { "" };
        namespace.nft(&format!("{DELETE_TABLE}{}", table.replace("CONNECTION", CONNECTION))).await?;
        self.applied = Some(mode);
        Ok(())
    }
}
