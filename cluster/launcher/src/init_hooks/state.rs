//! What a region stores about its init hooks: which have succeeded, and the progress that control nodes report.

use super::HOOK_VARIABLE;
use super::discovery::Hook;
use crate::Region;
use crate::region::{create_folder, write_private};
use anyhow::{Context, Result, bail};
use breakwater_init_contract::{HookState, PROGRESS_FILE, Progress};
use breakwater_types::NodeKind;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

pub fn folder(region: &Region) -> PathBuf {
    region.root.join("init")
}

fn lock_path(region: &Region) -> PathBuf {
    folder(region).join("lock")
}

/// Waits until no other `up` is running hooks. That one's timeouts bound the wait.
pub fn lock(region: &Region, report: &mut dyn FnMut(&str)) -> Result<File> {
    create_folder(&folder(region))?;
    let path = lock_path(region);
    let failed = || format!("failed to lock {}", path.display());
    let file = File::create(&path).with_context(failed)?;
    if matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)) {
        if is_called_by_hook() {
            bail!("an init hook can't run `up --init` for its own region");
        }
        report("waiting for the init hooks of another `up`");
    }
    file.lock().with_context(failed)?;
    Ok(file)
}

/// Returns None while an `up` is running hooks. Otherwise none can begin until the result is dropped.
fn lock_if_idle(region: &Region) -> Option<Option<File>> {
    let Ok(file) = File::open(lock_path(region)) else { return Some(None) };
    (!matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock))).then_some(Some(file))
}

fn is_called_by_hook() -> bool {
    std::env::var_os(HOOK_VARIABLE).is_some()
}

fn read_json<T: DeserializeOwned>(path: &Path) -> Result<Option<T>> {
    let failed = || format!("failed to read {}", path.display());
    match fs::read(path) {
        Ok(text) => serde_json::from_slice(&text).with_context(failed),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(failed),
    }
}

fn progress_files(region: &Region) -> impl Iterator<Item = PathBuf> {
    let controls = region.hosts.iter().filter(|host| host.kind == NodeKind::Control);
    controls.map(|host| host.dir(&region.root).join("run").join(PROGRESS_FILE))
}

pub fn publish(region: &Region, progress: &Progress) -> Result<()> {
    let text = serde_json::to_vec(progress)?;
    for path in progress_files(region) {
        let part = path.with_extension("part");
        let write = || {
            path.parent().map_or(Ok(()), fs::create_dir_all)?;
            let _ = fs::remove_file(&part);
            // A new file, so that a link which a container has put there isn't followed.
            let mut file = File::create_new(&part)?;
            file.write_all(&text)?;
            file.sync_all()?;
            fs::rename(&part, &path)
        };
        write().with_context(|| format!("failed to write {}", path.display()))?;
    }
    Ok(())
}

/// Returns the progress of any control host that doesn't report a ready region.
fn incomplete(region: &Region) -> Result<Option<Progress>> {
    let all: Vec<Option<Progress>> = progress_files(region).map(|path| read_json(&path)).collect::<Result<_>>()?;
    Ok(all.into_iter().flatten().find(|progress| !progress.is_complete))
}

pub fn is_complete(region: &Region) -> bool {
    matches!(incomplete(region), Ok(None))
}

/// Returns a line for `status` while the hooks keep the region from being ready.
pub fn problem(region: &Region) -> Option<String> {
    let idle = lock_if_idle(region);
    let progress = match incomplete(region) {
        Ok(progress) => progress?,
        Err(error) => return Some(format!("{error:#}")),
    };
    if idle.is_none() {
        // A hook that waits for a healthy region must not wait for itself.
        return progress.obstacle().filter(|_| !is_called_by_hook());
    }
    let cause = match progress.first(HookState::Running) {
        Some(name) => format!("the init hook {name} was interrupted"),
        None if progress.first(HookState::Failed).is_some() => progress.obstacle()?,
        None => "the start ended before the init hooks had run".to_owned(),
    };
    let resume = region.hints.command("up --init FOLDER");
    Some(format!("{cause}; {resume} continues, and {} skips the remaining hooks", region.hints.command("up")))
}

/// Lets a region whose hooks have failed or were interrupted report that it is ready. For an `up` without `--init`.
pub fn abandon(region: &Region, report: &mut dyn FnMut(&str)) -> Result<()> {
    let Some(_lock) = lock_if_idle(region) else { return Ok(()) };
    if is_complete(region) {
        return Ok(());
    }
    report(&format!("skipping the unfinished init hooks: {} runs them", region.hints.command("up --init FOLDER")));
    publish(region, &Progress::without_hooks())
}

/// The digest of each hook that has succeeded, by its path.
pub struct Completed(BTreeMap<String, String>);

impl Completed {
    fn path(region: &Region) -> PathBuf {
        folder(region).join("completed.json")
    }

    fn key(hook: &Hook) -> String {
        hook.path.display().to_string()
    }

    pub fn load(region: &Region) -> Result<Completed> {
        let stored = read_json(&Completed::path(region));
        let stored =
            stored.context("the list of completed init hooks is damaged; without it, all of them run again")?;
        Ok(Completed(stored.unwrap_or_default()))
    }

    pub fn contains(&self, hook: &Hook) -> bool {
        self.0.get(&Completed::key(hook)) == Some(&hook.digest)
    }

    pub fn insert(&mut self, region: &Region, hook: &Hook) -> Result<()> {
        self.0.insert(Completed::key(hook), hook.digest.clone());
        self.store(region)
    }

    pub fn remove(&mut self, region: &Region, hooks: Vec<&Hook>) -> Result<()> {
        let removed = hooks.into_iter().filter_map(|hook| self.0.remove(&Completed::key(hook))).count();
        if removed == 0 { Ok(()) } else { self.store(region) }
    }

    fn store(&self, region: &Region) -> Result<()> {
        write_private(&Completed::path(region), &serde_json::to_vec_pretty(&self.0)?)
    }
}
