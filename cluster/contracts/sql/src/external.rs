//! Replication between a database and an *external* read replica, which is in another account or region.
//!
//! Such a replica connects to its source's endpoint as a role of its own. The role can only copy that one database and
//! stream its WAL. Records contain these types, so they can't get new fields.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::net::SocketAddr;

/// The number of replication roles that a database has.
pub const REPLICATION_ROLES: u8 = 15;
/// PostgreSQL reserves this prefix, so users can't create such a role, rename it or change its password.
pub const REPLICATION_ROLE_PREFIX: &str = "pg_replica_";

pub fn replication_role(number: u8) -> String {
    format!("{REPLICATION_ROLE_PREFIX}{number}")
}

/// A secret, which `Debug` doesn't show.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

/// The source of an external replica, as of its last response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExternalSource {
    pub arn: String,
    /// The source's endpoint, which follows its failovers.
    pub address: SocketAddr,
    /// The CA of the source's region. None for this region's own.
    pub ca_pem: Option<String>,
    /// The number of the replica's role. None until the source has accepted the replica, and after it has refused it.
    pub role: Option<u8>,
    pub password: Secret,
    /// The source's `max_…` settings, of which some must be at least as high on a replica.
    pub limits: Vec<(String, String)>,
    /// Why the source refuses the replica, as a clause for users.
    pub termination: Option<String>,
}

/// An external replica, in the record of its source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExternalReplica {
    pub arn: String,
    /// The id of the replica's database.
    pub database: String,
    /// The number of its role.
    pub role: u8,
    /// The SCRAM-SHA-256 verifier of the role's password. Only the replica has the password itself.
    pub verifier: String,
}
