//! The agent of Systems Manager in instances: the node provides its [`program`], and forwards its [`requests`].

pub mod program;
mod requests;

pub use requests::run;
