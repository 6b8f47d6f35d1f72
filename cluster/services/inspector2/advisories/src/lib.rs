//! Vulnerability data, and its comparison with installed packages.
//!
//! This crate must not: know AWS's API or the control store.

mod version;

pub use version::compare_versions;
