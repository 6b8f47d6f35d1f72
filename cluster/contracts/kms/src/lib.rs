//! What the users of KMS keys share: the keys' records, their authorization, and the client of kms-nodes.
//!
//! This crate must not: see plaintext key material, or know an AWS operation.
//!
//! Start reading at [`Keys`]. Records are under [`record::PREFIX`] in the control store. [`message`] is the protocol
//! between control nodes and kms-nodes.

mod ciphertext;
mod context;
mod creation;
mod cryptography;
mod envelope;
mod grant;
mod key;
mod keys;
pub mod message;
mod nodes;
pub mod record;
pub mod spec;
mod store_key;

pub use ciphertext::{HEADER_BYTES, Header};
pub use context::EncryptionContext;
pub use creation::{SERVICES, default_policy};
pub use cryptography::unexpected;
pub use key::Key;
pub use keys::Keys;
pub use nodes::KmsNodes;
pub use store_key::{StoreKeyError, remove_legacy_key, store_keys};
