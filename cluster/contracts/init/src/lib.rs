//! The progress of a region's init hooks, which the launcher writes and the control nodes report on their health paths. This
//! crate does no I/O.
//!
//! The launcher writes [`PROGRESS_FILE`] before it starts any host, so no node reports a ready region before the hooks
//! have run. A region without the file has no hooks.

use serde::{Deserialize, Serialize};

/// A [`Progress`] as JSON, in the `run` folder of each control host.
pub const PROGRESS_FILE: &str = "init-hooks.json";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// All hosts have become ready, and then every hook has succeeded.
    pub is_complete: bool,
    /// In the order in which they run.
    pub hooks: Vec<HookProgress>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HookProgress {
    /// Its path within the folder of hooks.
    pub name: String,
    pub state: HookState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HookState {
    Pending,
    Running,
    Succeeded,
    Failed,
}

impl Progress {
    pub fn without_hooks() -> Progress {
        Progress { is_complete: true, hooks: Vec::new() }
    }

    /// Returns the name of the first hook in this state.
    pub fn first(&self, state: HookState) -> Option<&str> {
        self.hooks.iter().find(|hook| hook.state == state).map(|hook| hook.name.as_str())
    }

    /// Returns why the region isn't ready, or None if it is.
    pub fn obstacle(&self) -> Option<String> {
        let failed = self.first(HookState::Failed).map(|name| format!("the init hook {name} failed"));
        let running = || self.first(HookState::Running).map(|name| format!("the init hook {name} hasn't finished"));
        (!self.is_complete).then(|| failed.or_else(running).unwrap_or_else(|| "the region is starting".to_owned()))
    }
}
