//! One layer of options: those of a request, of a saved configuration, or of `.ebextensions`.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// An option in a request.
#[derive(Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct OptionSetting {
    pub namespace: String,
    pub option_name: String,
    pub value: String,
}

/// The name of an option in a request.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct OptionSpecification {
    pub namespace: String,
    pub option_name: String,
}

/// Values by namespace and name. They aren't validated: see [`super::Options`].
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings(BTreeMap<String, BTreeMap<String, String>>);

/// Values may be secret.
impl fmt::Debug for Settings {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_list().entries(self.iter().map(|(namespace, name, _)| (namespace, name))).finish()
    }
}

impl Settings {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn get(&self, namespace: &str, name: &str) -> Option<&str> {
        self.0.get(namespace)?.get(name).map(String::as_str)
    }

    pub fn set(&mut self, namespace: &str, name: &str, value: impl Into<String>) {
        self.0.entry(namespace.to_owned()).or_default().insert(name.to_owned(), value.into());
    }

    pub fn remove(&mut self, namespace: &str, name: &str) {
        let Some(values) = self.0.get_mut(namespace) else { return };
        values.remove(name);
        if values.is_empty() {
            self.0.remove(namespace);
        }
    }

    /// Returns each option's namespace, name and value.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str, &str)> {
        self.0.iter().flat_map(|(namespace, values)| {
            values.iter().map(move |(name, value)| (namespace.as_str(), name.as_str(), value.as_str()))
        })
    }

    pub(super) fn namespaces(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    pub(super) fn names_in(&self, namespace: &str) -> impl Iterator<Item = &str> + use<'_> {
        self.0.get(namespace).into_iter().flat_map(|values| values.keys().map(String::as_str))
    }

    /// Adds a layer that takes precedence.
    pub fn overlay(&mut self, other: &Settings) {
        other.iter().for_each(|(namespace, name, value)| self.set(namespace, name, value));
    }

    /// Applies a request. An option that it both removes and sets is set.
    pub fn apply(&mut self, settings: &[OptionSetting], removed: &[OptionSpecification]) {
        removed.iter().for_each(|option| self.remove(&option.namespace, &option.option_name));
        settings.iter().for_each(|option| self.set(&option.namespace, &option.option_name, &option.value));
    }
}
