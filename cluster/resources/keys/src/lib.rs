//! How a service encrypts its resources under KMS keys: data keys, grants, and the audit events of both.
//!
//! This crate must not: know a service's records, or let a plaintext key reach a log or an error.
//!
//! Errors have KMS's codes, which each service translates into its own. A status of 500 or more means that KMS is
//! unreachable, and says nothing about the key. Start reading at [`ServiceKeys`].

mod cache;
mod data_key;
mod service_call;
mod service_keys;

pub use breakwater_kms_contract::{EncryptionContext, Key, Keys};
pub use cache::{CachedKey, DataKeyCache};
pub use data_key::DataKey;
pub use service_call::{Authority, ServiceCall};
pub use service_keys::{Actor, ServiceKeys};
