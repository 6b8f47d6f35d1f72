//! The caching proxy through which apt and pip reach the machine's own package sources.

use crate::host::*;
use anyhow::Result;
use breakwater_node::Source;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub struct Settings {}

impl Settings {
    pub fn read(_source: &mut Source) -> Settings {
        Settings {}
    }
}

#[derive(Default)]
pub struct State {}

/// Serves HTTP on a connection that an instance made to `PACKAGES_ADDRESS`.
pub async fn serve(_host: Arc<Host>, _stream: tokio::net::TcpStream) {}

/// The configuration of apt and pip in an instance.
pub fn guest_files(_host: &Host) -> Vec<GuestFile> {
    Vec::new()
}
