//! The requests that agents serve. They are JSON, and builds differ during an upgrade, so new fields need defaults.
//!
//! Several contain secrets, and so have no `Debug`.

use crate::{Applicant, HostState, Location, Roster, TokenRecord, View};
use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, UnparsedPublicKey};
use breakwater_backup_contract::Pending;
use breakwater_identity::joined::Files;
use breakwater_types::NodeName;
use breakwater_types::node_faults::NodeFaults;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;

#[derive(Serialize, Deserialize)]
pub enum Request {
    /// From an operator to an empty control host. Returns [`Hello`].
    Hello,
    /// Follows [`Request::Hello`] on the same connection.
    Found(Box<Founding>),
    /// From a host without a certificate. Returns a [`Grant`].
    Join(JoinRequest),
    /// From any host. Returns the control host's tag and view once the tag differs, or nothing after a few seconds.
    Sync {
        location: Location,
        presence: Presence,
        tag: u64,
    },
    /// From an operator, or from the host itself. Returns its `Work`.
    Work(NodeName),
    /// Returns a [`Description`]. This and the next two are from operators.
    Describe,
    Change(Change),
    /// Returns the region's `Formats`.
    Formats {
        finalizes: bool,
    },
    /// From an operator to a control host, which passes it on. It is the last request of its connection.
    Host(NodeName, HostRequest),
}

#[derive(Serialize, Deserialize)]
pub struct Hello {
    /// Identifies the host's disk.
    pub key: String,
    pub token_proof: String,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Founding {
    pub roster: Roster,
    pub control_files: Files,
}

#[derive(Serialize, Deserialize)]
pub struct JoinRequest {
    pub applicant: Applicant,
    pub request_pem: String,
    signature: Vec<u8>,
}

impl JoinRequest {
    /// The enrolment key also signs renewals and PROXY headers, which begin differently.
    fn signed_text(request_pem: &str) -> Vec<u8> {
        [b"join\0", request_pem.as_bytes()].concat()
    }

    pub fn new(applicant: Applicant, request_pem: String, key: &Ed25519KeyPair) -> JoinRequest {
        JoinRequest { applicant, signature: key.sign(&Self::signed_text(&request_pem)).as_ref().to_vec(), request_pem }
    }

    pub fn is_signed(&self) -> bool {
        let verify =
            |key| UnparsedPublicKey::new(&ED25519, key).verify(&Self::signed_text(&self.request_pem), &self.signature);
        hex::decode(&self.applicant.key).is_ok_and(|key| verify(key).is_ok())
    }
}

#[derive(Serialize, Deserialize)]
pub struct Grant {
    pub certificate_pem: String,
    pub files: Files,
    pub view: View,
}

/// What a host reports of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Presence {
    pub version: String,
    /// Why another host of its kind must not stop yet.
    pub unsettled: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub struct Description {
    pub view: View,
    /// The hosts that have recently reported.
    pub present: BTreeMap<NodeName, Presence>,
}

#[derive(Serialize, Deserialize)]
pub enum Change {
    CreateToken(String, TokenRecord),
    RevokeToken(String),
    ApproveHost(String),
    DismissHost(String),
    SetState(NodeName, HostState),
    SetFaults(Option<u32>),
    EndRestore,
    /// Returns the certificate. The other changes return nothing.
    AddOperator {
        name: NodeName,
        request_pem: String,
    },
    RevokeOperator(NodeName),
}

#[derive(Serialize, Deserialize)]
pub enum HostRequest {
    /// A page of the node or its agent, or with a body an admin action. Returns the HTTP status and the body.
    Http {
        to_agent: bool,
        path: String,
        body: Option<String>,
    },
    /// Returns an optional [`Interruption`].
    Interruption,
    Fault(Fault),
    /// Returns the key files of a control or kms host. A kms host also serves it to its peers.
    ReadKeys,
    /// Unless it `replaces`, a kms host that has the root key ignores it.
    WriteRootKey {
        files: Files,
        replaces: bool,
    },
    /// After the response, the connection is one to the node's backup socket.
    OpenBackup,
    /// Only the first one has an effect. Returns the items that the host still lacks.
    Restore(Vec<Pending>),
    /// Returns whether the node has asked for data within a second. If so, the connection is then the node's.
    AcceptImport,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Interruption {
    Down,
    Paused,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Fault {
    Kill,
    KillNode,
    Stop,
    Start,
    Pause,
    Resume,
    Cut { except: Vec<IpAddr> },
    Heal,
    Set(NodeFaults),
}

impl Fault {
    pub fn is_undo(&self) -> bool {
        matches!(self, Fault::Start | Fault::Resume | Fault::Heal)
            || matches!(self, Fault::Set(it) if *it == NodeFaults::default())
    }
}
