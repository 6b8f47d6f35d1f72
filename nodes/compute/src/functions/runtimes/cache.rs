//! The runtimes in the cache that all regions of a user share.
//!
//! It has one root directory, which is made from the base image, and for each runtime the directories `lang` and
//! `runtime`. They are built for their paths in an environment, so the cache can be copied to another machine.
//! A runtime's interpreter is a download, or else the [`system`]'s.

use super::recipes::Recipe;
use super::system;
use crate::images;
use crate::sandbox::find_program;
use anyhow::{Context, Result, bail, ensure};
use aws_lc_rs::digest::{SHA256, digest};
use breakwater_lambda_contract::{RUNTIMES, Runtime};
use breakwater_supervisor::downloads::{self, Installation, MICROMAMBA, PROGRESS_TIMEOUT, TOTAL_TIMEOUT, is_complete};
use breakwater_supervisor::run_command;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::path::{Path, PathBuf, absolute};

const ROOT_SCRIPT: &str = include_str!("../../../guest/functions/root.sh");

const MICROMAMBA_URL: &str =
    "https://github.com/mamba-org/micromamba-releases/releases/latest/download/micromamba-linux-";

/// Where a runtime's interpreter comes from.
enum Source {
    /// With the first arguments of its script.
    System(Vec<PathBuf>),
    /// With the path of micromamba.
    Download(PathBuf),
}

type Progress<'a> = &'a (dyn Fn(&str) + Sync);

/// A runtime's directory for each source of its interpreter.
struct Directories {
    downloaded: PathBuf,
    system: PathBuf,
}

pub struct Cache {
    pub root: PathBuf,
    runtimes: BTreeMap<Runtime, Directories>,
    base_image: PathBuf,
    cache_dir: PathBuf,
    downloads: bool,
}

impl Cache {
    pub fn new(settings: &images::Settings, downloads: bool) -> Result<Cache> {
        let cache_dir = absolute(&settings.cache_dir)?;
        let base_image = absolute(settings.base_image())?;
        // Another recipe has another directory.
        let entry = |name: &str, recipe: &[&str]| {
            let hash = digest(&SHA256, (recipe.concat() + std::env::consts::ARCH).as_bytes());
            cache_dir.join("runtimes").join(format!("{name}-{}", hex::encode(&hash.as_ref()[..6])))
        };
        let root = entry("root", &[ROOT_SCRIPT, &base_image.file_name().unwrap_or_default().to_string_lossy()]);
        let locate = |runtime: Runtime| {
            let recipe = Recipe::of(runtime)?;
            let arguments = recipe.arguments.concat();
            let downloaded = entry(runtime.name, &[recipe.script, &recipe.conda_packages.concat(), &arguments]);
            let system = entry(&format!("{}-system", runtime.name), &[recipe.system_script, &arguments]);
            Some((runtime, Directories { downloaded, system }))
        };
        let runtimes = RUNTIMES.into_iter().filter_map(locate).collect();
        Ok(Cache { root, runtimes, base_image, cache_dir, downloads })
    }

    /// Returns None for a runtime that needs only the root, or isn't installed.
    pub fn directory(&self, runtime: Runtime) -> Option<&Path> {
        let Directories { downloaded, system } = self.runtimes.get(&runtime)?;
        let has_system = || is_complete(system) && system::interpreter(runtime).is_some();
        if is_complete(downloaded) { Some(downloaded) } else { has_system().then_some(system) }
    }

    /// What an environment of an installed runtime mounts in the root, and where.
    pub fn mounts(&self, runtime: Runtime) -> Vec<(PathBuf, String)> {
        let Some(directory) = self.directory(runtime) else { return Vec::new() };
        let mut mounts = Vec::from(["lang", "runtime"].map(|name| (directory.join(name), format!("/var/{name}"))));
        if self.uses_system(runtime) {
            mounts.extend(system::mounts(&self.root));
        }
        mounts
    }

    pub fn uses_system(&self, runtime: Runtime) -> bool {
        self.directory(runtime).is_some_and(|directory| directory == self.runtimes[&runtime].system)
    }

    fn lacks(&self, runtime: Runtime) -> bool {
        self.runtimes.contains_key(&runtime) && self.directory(runtime).is_none()
    }

    pub fn has(&self, runtime: Runtime) -> bool {
        is_complete(&self.root) && !self.lacks(runtime)
    }

    /// Fails with what the machine lacks to install a runtime. It blocks.
    pub fn check(&self, runtime: Runtime) -> Result<()> {
        if self.lacks(runtime) {
            self.source(runtime).with_context(|| format!("the runtime {} isn't installed", runtime.name))?;
        }
        Ok(())
    }

    fn source(&self, runtime: Runtime) -> Result<Source> {
        ensure!(self.downloads, "runtime_downloads is off, so use `breakwater runtime install`");
        let system = system::interpreter(runtime).map(|interpreter| system::script_arguments(runtime, &interpreter));
        // Containers share only the cache with their machine.
        let cached = self.cache_dir.join(MICROMAMBA);
        let micromamba = downloads::find_micromamba().or_else(|| cached.is_file().then(|| cached.clone()));
        match (system, micromamba) {
            (Some(Ok(arguments)), _) => Ok(Source::System(arguments)),
            (_, Some(micromamba)) => Ok(Source::Download(micromamba)),
            (Some(Err(problem)), None) => match &problem.package {
                Some(package) => bail!("{}: `sudo apt-get install {package}` adds it", problem.text),
                None => Err(problem.into()),
            },
            (None, None) => {
                let platform = if cfg!(target_arch = "x86_64") { "64" } else { std::env::consts::ARCH };
                let path = format!("'{}'", cached.to_string_lossy().replace('\'', r"'\''"));
                bail!(
                    "the system doesn't have this version of the language. This command gets micromamba, with which the region downloads \
                     it: curl -fsSL --create-dirs -o {path} {MICROMAMBA_URL}{platform} && chmod +x {path}"
                )
            }
        }
    }

    /// The base image must exist. Returns once the runtime is complete, whichever process has installed it.
    pub async fn install(&self, runtime: Runtime, on_progress: Progress<'_>) -> Result<()> {
        let install = async {
            self.install_root(on_progress).await.context("failed to unpack the base image")?;
            self.install_runtime(runtime, on_progress)
                .await
                .with_context(|| format!("failed to install {}", runtime.name))
        };
        tokio::time::timeout(TOTAL_TIMEOUT, install).await.context("the installation timed out")?
    }

    async fn install_root(&self, on_progress: Progress<'_>) -> Result<()> {
        let Some(installation) = Installation::begin(&self.root).await? else { return Ok(()) };
        on_progress("unpacking the base image");
        let arguments = [find_program("debugfs", "e2fsprogs")?, self.base_image.clone()];
        let result = run_script(&installation, &self.root, ROOT_SCRIPT, &arguments).await;
        installation.finish(result.is_ok()).await?;
        result
    }

    async fn install_runtime(&self, runtime: Runtime, on_progress: Progress<'_>) -> Result<()> {
        let Some(recipe) = Recipe::of(runtime).filter(|_| self.lacks(runtime)) else { return Ok(()) };
        let (source, directories) = (self.source(runtime)?, &self.runtimes[&runtime]);
        let directory = if matches!(source, Source::System(_)) { &directories.system } else { &directories.downloaded };
        on_progress("downloading the runtime");
        let Some(installation) = Installation::begin(directory).await? else { return Ok(()) };
        let install = async {
            downloads::create_readable(directory)?;
            let (script, mut arguments) = match source {
                Source::System(arguments) => (recipe.system_script, arguments),
                Source::Download(micromamba) => {
                    let mut arguments = vec!["--relocate-prefix".to_owned(), "/var/lang".to_owned()];
                    arguments.extend(recipe.conda_packages);
                    installation.download(&micromamba, &directory.join("lang"), &arguments).await?;
                    (recipe.script, Vec::new())
                }
            };
            arguments.extend(recipe.arguments.iter().map(PathBuf::from));
            on_progress("downloading AWS's runtime client and SDK");
            run_script(&installation, directory, script, &arguments).await
        };
        let result = install.await;
        installation.finish(result.is_ok()).await?;
        result
    }
}

async fn run_script(
    installation: &Installation,
    directory: &Path,
    script: &str,
    arguments: &[impl AsRef<OsStr>],
) -> Result<()> {
    downloads::create_readable(directory)?;
    let mut command = installation.command("sh")?;
    command.args(["-c", script, "sh"]).args(arguments).current_dir(directory).env("SCRATCH", installation.scratch());
    run_command(command, "the script", PROGRESS_TIMEOUT).await?;
    Ok(())
}
