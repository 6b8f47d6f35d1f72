//! What a node needs to write access logs, and how it hands their files to a control node.

use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::Ipv4Addr;

/// The group of a [`LogFile`] among the calls to a control node.
pub const ACCESS_LOG_GROUP: u64 = 9;
/// The group of a call to a compute-node that delivers the waiting entries of a load balancer. The request is its id.
pub const FLUSH_GROUP: u64 = 10;

/// The parts of an entry that a node can't derive from a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessLogs {
    /// By port.
    pub listeners: BTreeMap<u16, LoggedListener>,
    /// By the certificate's id.
    pub certificate_arns: BTreeMap<String, String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoggedListener {
    /// The hexadecimal digits that end its ARN.
    pub id: String,
    /// The priority of each of its rules, in their order. That of the default rule is 0.
    pub priorities: Vec<u32>,
}

/// Asks a control node to write a file to the load balancer's bucket. A repeated request writes the same object. The
/// response is `()`, in the compute contract's `Response`. After a permanent failure, the node discards the file.
#[derive(Debug, Serialize, Deserialize)]
pub struct LogFile {
    pub account: AccountId,
    pub load_balancer_id: String,
    pub node_address: Ipv4Addr,
    /// When the node closed the file.
    pub closed_unix_s: i64,
    /// It distinguishes the files of one interval.
    pub nonce: u32,
    /// Compressed with gzip, unless the load balancer is a classic one.
    pub contents: Vec<u8>,
}
