//! Instances, and the hosts that run them.

use crate::resource;
use breakwater_types::{AccountId, NodeName, Zone};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instance {
    pub id: String,
    pub account: AccountId,
    pub reservation_id: String,
    pub launch_index: u32,
    pub host: NodeName,
    pub zone: Zone,
    /// As the request named it. The root volume determines what boots.
    pub image_id: String,
    pub instance_type: String,
    pub vcpus: u32,
    pub memory_mib: u64,
    pub state: InstanceState,
    /// Increases with each start, stop, reboot and termination. A report of an older generation is ignored. If it
    /// increases while the state stays `Running`, the host reboots the instance.
    pub generation: u64,
    /// Whether the host kills the instance instead of asking it to shut down.
    pub is_forced: bool,
    /// What a pending instance is waiting for, or why the instance stopped.
    pub reason: Option<StateReason>,
    pub interface_id: String,
    /// The volume that is attached under this name is the root file system.
    pub root_device: String,
    pub user_data: Vec<u8>,
    pub key: Option<PublicKey>,
    pub profile: Option<ProfileAssociation>,
    pub metadata: MetadataOptions,
    pub launched_unix_ms: i64,
    pub state_changed_unix_ms: i64,
}

resource!(Instance, "instance");

/// The code of the reason of an instance that a power interruption has stopped, and that starts again after it.
pub const POWER_LOSS: &str = "Server.PowerInterruption";

impl Instance {
    pub fn has_lost_power(&self) -> bool {
        matches!(self.state, InstanceState::Stopping | InstanceState::Stopped)
            && self.reason.as_ref().is_some_and(|reason| reason.code == POWER_LOSS)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum InstanceState {
    /// The host boots the instance once all its volumes are ready, and reports `Started` or `Failed`.
    Pending,
    /// The host boots the instance again if it isn't running, as after a loss of power.
    Running,
    /// The host shuts the instance down, releases its volumes, and reports `Stopped`.
    Stopping,
    Stopped,
    /// The same as `Stopping`, but it leads to `Terminated`.
    ShuttingDown,
    Terminated,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateReason {
    /// As `Client.UserInitiatedShutdown`.
    pub code: String,
    pub message: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublicKey {
    pub name: String,
    /// One line of `authorized_keys`.
    pub openssh: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProfileAssociation {
    pub association_id: String,
    pub name: String,
    pub arn: String,
    /// The profile's unique id. A later profile of the same name gives no credentials.
    pub profile_id: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetadataOptions {
    pub is_enabled: bool,
    pub requires_token: bool,
    pub hop_limit: u8,
    pub shows_tags: bool,
}

/// The tags of any resource, stored under that resource's id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tags {
    pub id: String,
    pub account: AccountId,
    pub tags: BTreeMap<String, String>,
}

resource!(Tags, "tags");

/// `ec2/host/NAME` holds a host's last [`HostReport`].
pub const HOSTS: &[u8] = b"ec2/host/";

/// A compute-node sends this when it starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostReport {
    /// The memory and virtual CPUs that the instances of this host may have together.
    pub memory_mib: u64,
    pub vcpus: u32,
    /// What the machine lacks, if it can't run instances.
    pub problem: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct InstanceReport {
    pub account: AccountId,
    pub id: String,
    pub generation: u64,
    pub event: InstanceEvent,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum InstanceEvent {
    /// A pending instance is waiting, as for the base image.
    Progress(String),
    Started,
    /// The instance can't start. A new instance is terminated, and one that has run before is stopped.
    Failed(String),
    /// No process of the instance is left, and its volumes are released.
    Stopped,
    /// The same, but the instance powered off by itself.
    PoweredOff,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum InstanceQuery {
    /// The response is a `Vec<u8>` with the last 64 KiB.
    ConsoleOutput { id: String },
    /// The response is a `BTreeMap<String, bool>`: whether each running instance passes its status check.
    Health,
}
