//! KMS keys as everything but a kms-node knows them: their records, who may use them, and how a kms-node is asked to.
//!
//! This crate must not: see key material that isn't sealed, or know an AWS operation.
//!
//! Start reading at [`Keys`]. Records are under [`record::PREFIX`] in the control store; [`message`] is what control nodes
//! and kms-nodes send to each other.

mod ciphertext;
mod context;
mod envelope;
mod keys;
mod making;
pub mod message;
mod nodes;
pub mod record;
pub mod spec;
mod store_key;

pub use ciphertext::{HEADER_BYTES, Header};
pub use context::EncryptionContext;
pub use keys::{Key, Keys};
pub use making::{SERVICES, default_policy};
pub use nodes::KmsNodes;
pub use store_key::{StoreKeyError, remove_legacy_key, store_keys};
