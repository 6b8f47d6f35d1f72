//! Systems Manager's background tasks.

mod expire_parameters;

pub use expire_parameters::ExpireParameters;
