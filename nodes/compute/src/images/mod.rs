//! The base image, and the files that make any image an EC2 instance.

use crate::host::*;
use anyhow::Result;
use breakwater_compute_contract::instances::Instance;
use breakwater_node::Source;
use std::path::PathBuf;
use std::sync::Arc;

/// The first argument of the program when it runs [`run_step`].
pub const STEP: &str = "image";

pub fn run_step(_arguments: &[String]) -> Result<()> {
    todo!()
}

#[derive(Clone, Debug)]
pub struct Settings {}

impl Settings {
    pub fn read(_source: &mut Source) -> Settings {
        Settings {}
    }
}

#[derive(Default)]
pub struct State {}

/// Fails with what the machine lacks. It must be quick and leave nothing behind.
pub fn check(_settings: &crate::settings::Settings, _sandbox: &crate::sandbox::Sandbox) -> Result<()> {
    Ok(())
}

/// Reconciles until the node stops. If it returns, the node restarts.
pub async fn run(_host: Arc<Host>) -> Result<()> {
    std::future::pending().await
}

/// Returns the base image, and builds it first if the machine's cache lacks it. It is a sparse, read-only file of
/// `BASE_IMAGE_GIB` with an ext4 file system, whose files have the owners that an instance sees. Another build has
/// another file name.
pub async fn base_disk(_host: &Arc<Host>) -> Result<PathBuf> {
    todo!()
}

/// The current step of building the base image, while [`base_disk`] waits for that.
pub fn progress(_host: &Host) -> Option<String> {
    None
}

/// The host name, resolver, environment, package sources, ssh key and user data of an instance.
pub fn guest_files(_host: &Host, _instance: &Instance) -> Result<Vec<GuestFile>> {
    Ok(Vec::new())
}
