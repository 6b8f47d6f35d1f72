//! `breakwater image`.

use crate::{find_programs, programs};
use anyhow::{Context, Result, ensure};
use breakwater_types::NodeKind;
use clap::Subcommand;
use std::os::unix::process::CommandExt;
use std::process::Command;

#[derive(Subcommand)]
pub enum Image {
    /// Builds the base image now instead of at the first launch. All regions of this user share it.
    Build {
        /// Also builds the image of this platform of Elastic Beanstalk.
        #[arg(value_parser = ["python", "nodejs"])]
        platform: Option<String>,
    },
}

impl Image {
    pub fn run(&self, docker: bool) -> Result<()> {
        let Image::Build { platform } = self;
        ensure!(
            !docker,
            "containers have a cache of their own: `docker compose exec compute-node-a1 compute-node image build` fills it"
        );
        let folder = find_programs()?;
        programs::must_be_there(&folder)?;
        let program = folder.join(NodeKind::Compute.binary());
        let error = Command::new(&program).args(["image", "build"]).args(platform).exec();
        Err(error).with_context(|| format!("failed to run {}", program.display()))
    }
}
