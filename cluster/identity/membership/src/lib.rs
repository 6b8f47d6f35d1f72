//! Which hosts belong to a region on several machines, and how agents and operators reach each other.
//!
//! None of it needs a node. Control nodes can't open their stores without kms-nodes, so hosts must be able to find each
//! other, and the first ones to join, before there is a control store.
//!
//! This crate must not: store the roster, or start a process.
//!
//! Invariants:
//! - A host sends its token only to a control host of the CA that the token pins.
//! - A name has one holder. Its successor has a higher generation, which revokes all earlier certificates.
//! - An empty host never founds a region. Only an operator can make one do that.
//!
//! Start reading at [`Roster::admit`].

mod connection;
mod joining;
mod messages;
mod roster;
#[cfg(test)]
mod tests;
mod tls;
mod token;
mod view;

pub use connection::{Connection, Failure, resolve};
pub use joining::{Admission, Applicant, Observed};
pub use messages::{
    Change, Description, Fault, Founding, Grant, Hello, HostRequest, Interruption, JoinRequest, Presence, Request,
};
pub use roster::{Candidate, HostRecord, HostState, Roster, Site, TokenRecord, ZONES, is_one_per_zone};
pub use tls::{Certificate, Member, Tls, ca_fingerprint};
pub use token::Token;
pub use view::{Location, View};

fn sha256_hex(bytes: &[u8]) -> String {
    hex::encode(<sha2::Sha256 as sha2::Digest>::digest(bytes))
}
