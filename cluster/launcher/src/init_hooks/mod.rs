//! Init hooks: the scripts and CloudFormation templates that `up --init` runs once the region is ready.
//! docs/operations/init-hooks.md has the rules.
//!
//! A hook is recorded only after it has succeeded, so one that a crash interrupts runs again. The progress is incomplete
//! from before the first host starts until the last hook has succeeded.

mod discovery;
mod overlay;
pub mod process;
mod scripts;
mod stacks;
mod state;
#[cfg(test)]
mod tests;

pub use state::{abandon, problem};

use crate::Region;
use crate::environment::{ClientIdentity, Scheme};
use anyhow::{Context, Result, anyhow};
use breakwater_init_contract::{HookProgress, HookState, Progress};
use clap::{Args, value_parser};
use discovery::{Discovery, Hook, HookKind};
use state::Completed;
use std::fs::File;
use std::path::PathBuf;
use std::time::Duration;

/// Has the hook's name in its environment.
const HOOK_VARIABLE: &str = "BREAKWATER_INIT_HOOK";
const IGNORED_LISTED_MAX: usize = 10;

#[derive(Args)]
#[command(next_help_heading = "Init hooks")]
pub struct InitOptions {
    /// Runs the scripts and applies the CloudFormation templates in this folder once the region is ready, in the order of
    /// their names. A hook that has succeeded runs again only if it changes.
    #[arg(long, value_name = "FOLDER")]
    init: Vec<PathBuf>,
    /// The time after which a hook is stopped and fails.
    #[arg(long, value_name = "SECONDS", default_value_t = 300, requires = "init", value_parser = value_parser!(u32).range(1..))]
    init_timeout: u32,
    /// Also runs the hooks that have succeeded before.
    #[arg(long, requires = "init")]
    init_rerun: bool,
}

/// The hooks that were found, before the region is touched.
pub struct InitHooks {
    discovery: Discovery,
    timeout: Duration,
    reruns: bool,
}

/// A run of hooks. No other can begin in this region until it is dropped.
pub struct InitRun<'a> {
    region: &'a Region,
    hooks: InitHooks,
    completed: Completed,
    progress: Progress,
    _lock: File,
}

impl InitOptions {
    /// Returns None without `--init`.
    pub fn discover(&self) -> Result<Option<InitHooks>> {
        if self.init.is_empty() {
            return Ok(None);
        }
        let timeout = Duration::from_secs(self.init_timeout.into());
        Ok(Some(InitHooks { discovery: discovery::discover(&self.init)?, timeout, reruns: self.init_rerun }))
    }
}

impl InitHooks {
    /// Makes the region report that it isn't ready. Call this before any host starts.
    pub fn begin<'a>(self, region: &'a Region, report: &mut dyn FnMut(&str)) -> Result<InitRun<'a>> {
        let lock = state::lock(region, report)?;
        let mut completed = Completed::load(region)?;
        let hooks = &self.discovery.hooks;
        // A changed hook that fails halfway may undo the work of its previous version.
        completed.remove(region, hooks.iter().filter(|hook| self.reruns || !completed.contains(hook)).collect())?;
        let initial = |hook: &Hook| HookProgress {
            name: hook.name.clone(),
            state: if completed.contains(hook) { HookState::Succeeded } else { HookState::Pending },
        };
        let mut progress = Progress { is_complete: false, hooks: hooks.iter().map(initial).collect() };
        // An `up` with nothing to do must not make health checks fail.
        let is_running = region.hosts.iter().all(|host| region.driver.is_up(host));
        progress.is_complete = is_running && progress.first(HookState::Pending).is_none() && state::is_complete(region);
        state::publish(region, &progress)?;
        Ok(InitRun { region, hooks: self, completed, progress, _lock: lock })
    }
}

impl InitRun<'_> {
    /// Runs the pending hooks, up to the first that fails. Call this once all hosts are ready.
    pub fn finish(mut self, report: &mut dyn FnMut(&str)) -> Result<()> {
        let Discovery { hooks, ignored } = &self.hooks.discovery;
        if !ignored.is_empty() {
            let (listed, others) = ignored.split_at(ignored.len().min(IGNORED_LISTED_MAX));
            let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
            report(&format!("files that aren't init hooks: {}{more}", listed.join(", ")));
        }
        for (index, hook) in hooks.iter().enumerate() {
            if self.progress.hooks[index].state == HookState::Succeeded {
                report(&format!("init hook {} has run before; --init-rerun repeats it", hook.name));
                continue;
            }
            report(&format!("running init hook {}", hook.name));
            self.progress.hooks[index].state = HookState::Running;
            state::publish(self.region, &self.progress)?;
            if let Err(error) = self.run(hook) {
                self.progress.hooks[index].state = HookState::Failed;
                // If this fails too, the progress remains incomplete, and the hook's error is the more useful one.
                let _ = state::publish(self.region, &self.progress);
                // Not as a context, because the program exits with 0 if an error's cause is a closed pipe.
                return Err(anyhow!("the init hook {} failed: {error:#}", hook.name));
            }
            self.completed.insert(self.region, hook)?;
            self.progress.hooks[index].state = HookState::Succeeded;
        }
        self.progress.is_complete = true;
        state::publish(self.region, &self.progress)
    }

    fn run(&self, hook: &Hook) -> Result<()> {
        let region = self.region;
        let key = region.admin()?.into();
        match &hook.kind {
            HookKind::Template(template) => stacks::deploy(&region.client(key), template, self.hooks.timeout),
            HookKind::Script(script) => {
                let converted = self.hooks.discovery.converted_scripts();
                let overlay = script.converted.as_ref().map(|_| state::folder(region).join("converted"));
                let overlay = overlay.map(|folder| overlay::Overlay::create(folder, &converted)).transpose()?;
                let path = overlay.as_ref().map_or_else(|| hook.path.clone(), |overlay| overlay.path_of(&hook.path));
                let mut command = script.command(&path);
                region.client_environment(ClientIdentity::Key(key), Scheme::Http).apply(&mut command);
                command.current_dir(hook.path.parent().context("it has no folder")?);
                command.env(HOOK_VARIABLE, &hook.name);
                // These let the hook run `breakwater` itself.
                command.env("BREAKWATER_NAME", &region.settings.name);
                command.envs(region.root.parent().map(|regions| (crate::data_folder::ROOT, regions)));
                // Python would hold back its output, and write caches into the user's folder.
                command.envs([("PYTHONUNBUFFERED", "1"), ("PYTHONDONTWRITEBYTECODE", "1"), ("AWS_PAGER", "")]);
                process::run(command, self.hooks.timeout, &mut std::io::stdout())
            }
        }
    }
}

/// The error of a hook that takes too long.
fn timed_out(timeout: Duration) -> String {
    format!("it didn't finish within {} s (--init-timeout sets the limit)", timeout.as_secs())
}
