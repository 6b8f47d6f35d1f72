//! Stores backups in a [`Target`]: encrypted, compressed, and with each piece of data once.
//!
//! This crate must not: know what a backup contains.
//!
//! | file | contents |
//! | --- | --- |
//! | `pieces/SERIES/XX/ID` | a part of a stream, cut by its contents and named by their keyed hash |
//! | `backups/TIME.SERIES` | a [`Manifest`], written once all its pieces are durable |
//! | `backups/TIME.SERIES.done` | nothing. It keeps a restore from taking an older backup when the manifest is missing |
//!
//! A series has one [`Writer`] at a time, which deletes only its own series' files. So regions can share a target without
//! locks. Start reading at [`Repository`]; `key.rs` has the format of a file.

mod folder;
mod key;
mod repository;
#[cfg(test)]
mod tests;
mod writer;

pub use folder::Folder;
pub use key::{FORMAT, Key};
pub use repository::{BackupId, Manifest, Repository, Stream, Target};
pub use writer::Writer;
