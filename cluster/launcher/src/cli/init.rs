//! `breakwater init`.

use super::RegionArgs;
use crate::{Settings, initialise_for_containers};
use anyhow::Result;
use clap::Args;
use std::path::PathBuf;

#[derive(Args)]
pub struct Init {
    /// Folder of a host's files inside its container.
    #[arg(long, value_name = "FOLDER")]
    host_dir: PathBuf,
}

impl Init {
    pub fn run(&self, args: &RegionArgs) -> Result<()> {
        initialise_for_containers(&args.folder()?, &Settings::new(&args.name), &self.host_dir)
    }
}
