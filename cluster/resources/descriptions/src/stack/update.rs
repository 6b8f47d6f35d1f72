//! The input of a type's update in place.

use super::{Interpreted, Properties, Step, entries, list, renamed};
use breakwater_types::Scope;
use serde_json::Value;

pub struct Update<'a> {
    /// The physical id.
    pub id: &'a str,
    pub scope: &'a Scope,
    pub old: &'a Interpreted,
    pub new: &'a Interpreted,
    /// See [`Rules::is_uncertain`](super::Rules::is_uncertain).
    pub uncertain: &'a [String],
    /// The current description. A resumed update or a rollback may find that a step isn't needed.
    pub description: Value,
    /// The response to [`Calls::lookup`](super::Calls::lookup), or null if there is none or nothing was found.
    pub response: Value,
    /// An idempotency token. An update and its rollback have the same.
    pub token: String,
    pub is_rollback: bool,
}

impl Update<'_> {
    pub fn differs(&self, name: &str) -> bool {
        self.new.differs(self.old, name)
    }

    pub fn is_uncertain(&self, name: &str) -> bool {
        self.uncertain.iter().any(|other| other == name)
    }

    /// The new value of a property that differs. A removed property has its default, if there is one.
    pub fn change(&self, name: &str) -> Option<&Value> {
        self.new.value(name).filter(|_| self.differs(name))
    }

    /// [`Update::change`] for each of these properties.
    pub fn changes(&self, names: &[&str]) -> Properties {
        names.iter().filter_map(|name| Some(((*name).to_owned(), self.change(name)?.clone()))).collect()
    }

    /// Whether a property was removed, or now has its default.
    pub fn is_removed(&self, name: &str) -> bool {
        self.differs(name) && !self.new.canonical.contains_key(name)
    }

    /// The elements that were added to a list.
    pub fn added(&self, name: &str) -> Vec<&Value> {
        without(list(&self.new.canonical, name), list(&self.old.canonical, name))
    }

    /// The elements that were removed from a list.
    pub fn removed(&self, name: &str) -> Vec<&Value> {
        without(list(&self.old.canonical, name), list(&self.new.canonical, name))
    }

    /// The entries of a map that are new or differ, and the keys that were removed.
    pub fn entries(&self, name: &str) -> (Properties, Vec<String>) {
        let [old, new] = [self.old, self.new].map(|properties| entries(&properties.canonical, name));
        let removed = old.keys().filter(|key| !new.contains_key(*key)).cloned().collect();
        (new.into_iter().filter(|(key, value)| old.get(key) != Some(value)).collect(), removed)
    }
}

fn without<'v>(all: &'v [Value], others: &[Value]) -> Vec<&'v Value> {
    let others: std::collections::BTreeSet<String> = others.iter().map(Value::to_string).collect();
    all.iter().filter(|one| !others.contains(&one.to_string())).collect()
}

/// A call with the changed parameters and those in `more`; none if nothing changed.
pub fn modify(operation: &'static str, changes: Properties, more: Value) -> Option<Step> {
    (!changes.is_empty()).then(|| (operation, renamed(&changes, &[], more)))
}
