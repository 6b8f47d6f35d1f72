//! A FUSE file system that stores the files of an encrypted database or volume in a directory, under AES-256-XTS.
//!
//! Databases and journalling file systems rely on two properties of a disk, which it preserves:
//! - An interrupted write changes no byte outside its range, and leaves each sector old or new. Formats that store a
//!   nonce and a tag with each block, such as gocryptfs's, lose the entire block, with its synced contents.
//! - A read returns every completed write. For that, the kernel must not invalidate cached pages during a write:
//!   such a page can be read back with its old contents, and then stays in the cache.
//!
//! Like a disk's encryption, it doesn't authenticate contents. Names, sizes and holes aren't hidden. A copy of a stored
//! file is valid under any name. Stored files may be added, replaced or removed while mounted, but changes to
//! their contents may not be seen through the mount.
//!
//! This crate must not: fetch keys, or start processes.
//!
//! Start reading at [`file`], which has the format.

mod cipher;
mod file;
mod header;
mod operations;
mod server;
mod tree;

pub use file::read_image;
pub use header::Layout;
pub use server::{Access, READY_MESSAGE, Server};
