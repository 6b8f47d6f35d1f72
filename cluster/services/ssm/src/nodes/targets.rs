//! How targets select managed nodes.

use crate::prelude::*;
use breakwater_commands_contract::nodes::{self as contract, ManagedNode};
use breakwater_meta::records::from_stored;
use breakwater_resources::Tags;

/// AWS's `Target`. Keys are `InstanceIds`, `tag:KEY` and `tag-key`; Automation has `ParameterValues` too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Target {
    #[serde(default)]
    pub key: String,
    #[serde(default)]
    pub values: Vec<String>,
}

enum Selector<'t> {
    Ids,
    TagKey,
    Tag(&'t str),
}

impl Target {
    fn selector(&self) -> Option<Selector<'_>> {
        match self.key.as_str() {
            // AWS's own examples write `instanceids` too.
            key if key.eq_ignore_ascii_case("InstanceIds") => Some(Selector::Ids),
            "tag-key" => Some(Selector::TagKey),
            key => key.strip_prefix("tag:").filter(|name| !name.is_empty()).map(Selector::Tag),
        }
    }

    pub(super) fn matches(&self, id: &str, tags: &Tags) -> bool {
        match self.selector() {
            Some(Selector::Ids) => self.values.iter().any(|value| value == id || value == "*"),
            Some(Selector::TagKey) => self.values.iter().any(|key| tags.contains_key(key)),
            Some(Selector::Tag(key)) => tags.get(key).is_some_and(|value| self.values.contains(value)),
            None => false,
        }
    }
}

/// Fails if a key isn't supported.
pub fn validate_targets(targets: &[Target]) -> Result<(), String> {
    for target in targets {
        if target.selector().is_none() {
            return Err(format!(
                "The target key '{}' isn't supported. Use InstanceIds, tag:KEY or tag-key.",
                target.key
            ));
        }
        if target.values.is_empty() {
            return Err(format!("The target '{}' needs at least one value.", target.key));
        }
    }
    Ok(())
}

/// The account's managed nodes that match all targets, by id; with no targets, all. It reads mirrors.
pub fn select(ctx: &Context, scope: &Scope, targets: &[Target]) -> Vec<ManagedNode> {
    let is_selected = |node: &ManagedNode| {
        let tags = if targets.is_empty() { Tags::new() } else { super::tags(ctx, node) };
        targets.iter().all(|target| target.matches(&node.id, &tags))
    };
    let entries = ctx.nodes.mirror.scan_prefix(&contract::key(&scope.account, ""));
    entries.iter().filter_map(|entry| from_stored(&entry.value).ok()).filter(is_selected).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(key: &str, values: &[&str]) -> Target {
        Target { key: key.to_owned(), values: values.iter().map(|value| (*value).to_owned()).collect() }
    }

    #[test]
    fn a_target_matches_any_of_its_values() {
        let tags = Tags::from([("Role".to_owned(), "db".to_owned())]);
        let matches = |key, values| target(key, values).matches("i-1", &tags);
        assert!(matches("tag:Role", &["web", "db"]) && matches("tag-key", &["Role"]));
        assert!(matches("instanceids", &["i-1"]) && matches("InstanceIds", &["*"]));
        assert!(!matches("tag:Role", &["*"]) && !matches("tag:role", &["db"]) && !matches("InstanceIds", &["i-2"]));
    }

    #[test]
    fn unknown_keys_and_empty_values_are_rejected() {
        for wrong in [target("resource-groups:Name", &["a"]), target("tag:", &["a"]), target("tag:Role", &[])] {
            assert!(validate_targets(&[wrong]).is_err());
        }
    }
}
