//! The options of an environment: their precedence, defaults and typed values.

mod balancing;
mod definition;
mod functions;
pub mod namespaces;
mod settings;
mod table;
#[cfg(test)]
mod tests;
mod validation;

pub use balancing::{Listener, Process, Rule};
pub use definition::ChangeSeverity;
pub use functions::has_function;
pub use settings::{OptionSetting, OptionSpecification, Settings};
pub use validation::{Violation, violations};

pub(crate) use validation::check_name;

use crate::{ConfigurationError, Language};
use definition::{Definition, Namespace, duration_s, find, is_password};
use namespaces::{ASG, DATABASE, ENVIRONMENT, INSTANCES, LAUNCH, PROPERTIES, RULE, SECRETS};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use table::NAMESPACES;

/// Validated options. The getters supply the defaults, and an empty value counts as unset.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Options {
    language: Language,
    settings: Settings,
}

/// An option that an environment has, whether or not it is set.
struct Entry {
    namespace: String,
    name: String,
    definition: &'static Definition,
    severity: ChangeSeverity,
}

impl Options {
    fn merged(language: Language, layers: &[&Settings]) -> Options {
        let mut settings = Settings::default();
        layers.iter().for_each(|layer| settings.overlay(layer));
        Options { language, settings }
    }

    /// Validates the options of an environment. Later layers take precedence: AWS's order is `.ebextensions`, the saved
    /// configuration, and the API.
    pub fn resolve(language: Language, layers: &[&Settings]) -> Result<Options, ConfigurationError> {
        let options = Options::merged(language, layers);
        validation::first_of(options.violations()).map(|()| options)
    }

    /// Validates a saved configuration. The rules between options don't apply, because other layers may complete it.
    pub fn partial(language: Language, settings: &Settings) -> Result<Options, ConfigurationError> {
        let options = Options::merged(language, &[settings]);
        validation::first_of(options.value_violations()).map(|()| options)
    }

    pub fn text(&self, namespace: &str, name: &str) -> Option<&str> {
        let (_, definition) = find(namespace, name).ok()?;
        let value = definition.canonical(self.settings.get(namespace, name).unwrap_or_default());
        Some(value).filter(|value| !value.is_empty())
    }

    /// Whether a layer has a value for the option.
    pub fn is_set(&self, namespace: &str, name: &str) -> bool {
        self.settings.get(namespace, name).is_some_and(|value| !value.is_empty())
    }

    pub fn integer(&self, namespace: &str, name: &str) -> Option<i64> {
        self.text(namespace, name)?.parse().ok()
    }

    pub fn number(&self, namespace: &str, name: &str) -> Option<f64> {
        self.text(namespace, name)?.parse().ok()
    }

    pub fn flag(&self, namespace: &str, name: &str) -> bool {
        self.text(namespace, name) == Some("true")
    }

    /// Reads an ISO 8601 duration.
    pub fn seconds(&self, namespace: &str, name: &str) -> Option<u64> {
        duration_s(self.text(namespace, name)?)
    }

    /// Splits a value at its commas, other than those within a function.
    pub fn list(&self, namespace: &str, name: &str) -> Vec<&str> {
        let mut is_in_function = false;
        let items = self.text(namespace, name).unwrap_or_default().split(|c| {
            is_in_function ^= c == '`';
            c == ',' && !is_in_function
        });
        items.map(str::trim).filter(|item| !item.is_empty()).collect()
    }

    /// Returns the options of a namespace that have a value. Environment properties may be empty.
    pub fn namespace(&self, namespace: &str) -> BTreeMap<String, String> {
        let entries = self.entries().into_iter().filter(|entry| entry.namespace == namespace);
        let values = entries.filter_map(|Entry { name, .. }| {
            let value = self.text(namespace, &name).or((namespace == PROPERTIES).then_some(""))?.to_owned();
            Some((name, value))
        });
        values.collect()
    }

    pub fn is_load_balanced(&self) -> bool {
        self.text(ENVIRONMENT, "EnvironmentType") == Some("LoadBalanced")
    }

    /// Returns the least and the most instances.
    pub fn capacity(&self) -> (u32, u32) {
        let size = |name| self.integer(ASG, name).unwrap_or_default() as u32;
        if self.is_load_balanced() { (size("MinSize"), size("MaxSize")) } else { (1, 1) }
    }

    /// As at AWS, `InstanceTypes` takes precedence over the older `InstanceType`.
    pub fn instance_type(&self) -> &str {
        let older = self.text(LAUNCH, "InstanceType").filter(|_| !self.is_set(INSTANCES, "InstanceTypes"));
        older.or_else(|| self.list(INSTANCES, "InstanceTypes").first().copied()).unwrap_or_default()
    }

    /// Any option of the database attaches one, unless `HasCoupledDatabase` is false.
    pub fn has_database(&self) -> bool {
        match self.text(DATABASE, "HasCoupledDatabase") {
            Some(is_coupled) => is_coupled == "true",
            None => self.settings.names_in(DATABASE).any(|name| self.is_set(DATABASE, name)),
        }
    }

    /// Returns the namespaces that this environment has for a line of the table.
    fn members_of(&self, entry: &Namespace) -> BTreeSet<String> {
        if !entry.is_family() {
            return entry.applies_to(self.language).then(|| entry.name.to_owned()).into_iter().collect();
        }
        let set = self.settings.namespaces().filter(|namespace| namespace.starts_with(entry.name));
        set.map(str::to_owned).chain((entry.name != RULE).then(|| format!("{}default", entry.name))).collect()
    }

    fn entries(&self) -> Vec<Entry> {
        let mut entries = Vec::new();
        for line in NAMESPACES {
            for namespace in self.members_of(line) {
                for definition in line.options {
                    let names: Vec<&str> = match definition.name {
                        "" => self.settings.names_in(&namespace).collect(),
                        name => vec![name],
                    };
                    entries.extend(names.into_iter().map(|name| Entry {
                        namespace: namespace.clone(),
                        name: name.to_owned(),
                        definition,
                        severity: line.severity,
                    }));
                }
            }
        }
        entries
    }

    /// Returns the options that the engine in an instance gets, which exclude properties, secrets and the password.
    pub fn for_instances(&self) -> BTreeMap<String, BTreeMap<String, String>> {
        let mut all = BTreeMap::<_, BTreeMap<_, _>>::new();
        for Entry { namespace, name, .. } in self.entries() {
            let is_withheld = [PROPERTIES, SECRETS].contains(&namespace.as_str()) || is_password(&namespace, &name);
            if let Some(value) = self.text(&namespace, &name).filter(|_| !is_withheld) {
                all.entry(namespace).or_default().insert(name, value.to_owned());
            }
        }
        all
    }

    /// Returns the `OptionSettings` of a response. Values keep their spelling, because Terraform compares them.
    pub fn describe(&self) -> Value {
        let has_database = self.has_database();
        let is_shown = |Entry { namespace, name, .. }: &Entry| {
            has_database || namespace != DATABASE || self.settings.get(namespace, name).is_some()
        };
        let described =
            self.entries().into_iter().filter(is_shown).map(|Entry { namespace, name, definition, .. }| {
                let value = match (self.settings.get(&namespace, &name), namespace.as_str(), name.as_str()) {
                    _ if is_password(&namespace, &name) => "",
                    (Some(value), ..) => value,
                    (None, LAUNCH, "ImageId") => self.language.image_id(),
                    (None, LAUNCH, "InstanceType") | (None, INSTANCES, "InstanceTypes") => self.instance_type(),
                    (None, DATABASE, "HasCoupledDatabase") => "true",
                    (None, ..) => definition.default,
                };
                let mut setting = json!({"Namespace": namespace, "OptionName": name});
                if !value.is_empty() || namespace == PROPERTIES {
                    setting["Value"] = value.into();
                }
                setting
            });
        described.collect()
    }

    /// Returns the `Options` of DescribeConfigurationOptions: all, or those that `requested` names. There, an empty
    /// namespace or name matches any.
    pub fn describe_definitions(&self, requested: &[OptionSpecification]) -> Value {
        let matches = |pattern: &str, text: &str| pattern.is_empty() || pattern == text;
        let is_requested = |entry: &Entry| {
            let names_it = |one: &OptionSpecification| {
                matches(&one.namespace, &entry.namespace) && matches(&one.option_name, &entry.name)
            };
            requested.is_empty() || requested.iter().any(names_it)
        };
        let entries = self.entries().into_iter().filter(is_requested);
        entries.map(|entry| entry.definition.describe(&entry.namespace, &entry.name, entry.severity)).collect()
    }

    fn changes_from<'o>(&'o self, previous: &'o Options) -> impl Iterator<Item = Entry> + 'o {
        self.entries().into_iter().chain(previous.entries()).filter(|Entry { namespace, name, definition, .. }| {
            let exists = |options: &Options| options.settings.get(namespace, name).is_some();
            // An empty property differs from an absent one, and a listener with only defaults from no listener.
            let is_named_by_user = definition.name.is_empty() || namespace.starts_with(namespaces::LISTENER);
            self.text(namespace, name) != previous.text(namespace, name)
                || is_named_by_user && exists(self) != exists(previous)
        })
    }

    /// Returns the most that the differences interrupt, or None if there are none.
    pub fn change_severity(&self, previous: &Options) -> Option<ChangeSeverity> {
        let database = self.has_database() != previous.has_database();
        let database = database.then_some(ChangeSeverity::RestartApplicationServer);
        self.changes_from(previous).map(|entry| entry.severity).chain(database).max()
    }
}
