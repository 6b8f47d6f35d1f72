//! The contract between the launcher and the nodes for backups, restores and recoveries.
//!
//! For a backup, the launcher reads each [`Item`] from a node's socket. For a restore, a node finds its items in a
//! [`Restore`] and reads them from the launcher's socket. Plaintext is thus never staged on a disk.
//!
//! This crate must not: know what is in an item, or how a backup is stored.

mod messages;
mod restore;
mod socket;

pub use messages::{
    Export, ForcedGroup, Inventory, Item, NodeReplicas, RECOVERY_ORDER, Replica, Request, Resource, Table, Voters,
};
pub use restore::{Pending, RESTORE_SOCKET, Restore};
pub use socket::{BACKUP_SOCKET, Client, Handler, bind, serve, serve_connection};
