//! `breakwater init`.

use super::RegionArgs;
use crate::data_nodes::DataNodeChanges;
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
        let root = args.folder()?;
        let settings = Settings { data_nodes: DataNodeChanges::load(&root)?, ..Settings::new(&args.name) };
        initialise_for_containers(&root, &settings, &self.host_dir)
    }
}
