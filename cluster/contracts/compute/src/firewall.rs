//! Decides by security groups and routes whether a connection is allowed.
