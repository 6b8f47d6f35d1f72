//! Which hosts were hit by a fault under a role, such as `meta-leader`, so that the same role finds them to end the fault.
//!
//! The region's folder has a file `faults/HOST.ACTION` for each action that is still due, with one role in each line.

use crate::chaos::Action;
use crate::region::create_folder;
use crate::{Host, Region};
use anyhow::{Context, Result};
use std::fs;
use std::io::Write;
use std::path::PathBuf;

const FOLDER: &str = "faults";

fn path(region: &Region, host: &Host, undo: Action) -> PathBuf {
    region.root.join(FOLDER).join(format!("{}.{}", host.name, undo.word()))
}

/// Records that `undo` of `role` means this host.
pub fn add(region: &Region, host: &Host, undo: Action, role: &str) -> Result<()> {
    create_folder(&region.root.join(FOLDER))?;
    let path = path(region, host, undo);
    let append =
        || fs::OpenOptions::new().create(true).append(true).open(&path)?.write_all(format!("{role}\n").as_bytes());
    append().with_context(|| format!("can't write {}", path.display()))
}

/// The hosts recorded for `undo` of `role`. The fault may have ended in another way since, so callers check their state.
pub fn hosts<'a>(region: &'a Region, undo: Action, role: &str) -> Vec<&'a Host> {
    let is_recorded = |host: &&Host| {
        fs::read_to_string(path(region, host, undo)).is_ok_and(|roles| roles.lines().any(|line| line == role))
    };
    region.hosts.iter().filter(is_recorded).collect()
}

/// Removes the host's record for an action that was done, if there is one.
pub fn clear(region: &Region, host: &Host, undo: Action) {
    let _ = fs::remove_file(path(region, host, undo));
}
