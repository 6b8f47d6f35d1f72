//! Resolves a target to the ARNs of resources.

mod inventory;
mod types;

pub use inventory::{Inventory, Resource, controller_unreachable};
pub use types::{ResourceType, ZONE, ZONES};

use crate::definition::Target;
use crate::parameters::{Values, zone_name};
use crate::prelude::*;
use rand::seq::SliceRandom;

/// SendCommand takes no more instances.
const RESOURCES_MAX: usize = 50;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Selection {
    All,
    Count(usize),
    Percent(usize),
}

impl Selection {
    pub fn parse(mode: &str) -> Option<Selection> {
        match mode.strip_suffix(')').and_then(|mode| mode.split_once('(')) {
            Some(("COUNT", count)) => count.parse().ok().filter(|count| *count > 0).map(Selection::Count),
            Some(("PERCENT", share)) => share.parse().ok().filter(|n| (1..=100).contains(n)).map(Selection::Percent),
            _ => (mode == "ALL").then_some(Selection::All),
        }
    }

    /// As at AWS, a percentage is rounded down.
    fn count(self, total: usize) -> usize {
        match self {
            Selection::All => total,
            Selection::Count(count) => count.min(total),
            Selection::Percent(percent) => total * percent / 100,
        }
    }
}

/// Follows a path such as `NetworkInterfaces.Groups.GroupId` into every item of the lists on its way.
pub fn values_at<'v>(value: &'v Value, path: &str) -> Vec<&'v Value> {
    let items = |value: &'v Value| value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    let step = |values: Vec<&'v Value>, member: &str| {
        values.into_iter().filter_map(|value| value.get(member)).flat_map(items).filter(|v| !v.is_null()).collect()
    };
    path.split('.').fold(vec![value], step)
}

fn matches_filter(description: &Value, path: &str, allowed: &[String]) -> bool {
    values_at(description, path).into_iter().any(|value| match value {
        Value::String(text) => allowed.contains(text),
        other => allowed.contains(&other.to_string()),
    })
}

fn matches_parameters(scope: &Scope, parameters: Values<'_>, description: &Value) -> bool {
    let mut zones = [parameters.list(ZONE), parameters.list(ZONES)].concat();
    zones.retain(|zone| zone != "all");
    let paths = ["AvailabilityZone", "NodeGroups.NodeGroupMembers.PreferredAvailabilityZone"];
    let mut own_zones = paths.into_iter().flat_map(|path| values_at(description, path)).filter_map(Value::as_str);
    let is_requested = |own| zones.iter().any(|zone| zone_name(&scope.region, zone) == zone_name(&scope.region, own));
    (zones.is_empty() || own_zones.any(is_requested))
        && parameters.text("vpc").is_none_or(|vpc| description["VpcId"] == name_in(vpc))
}

pub async fn resolve(inventory: &Inventory<'_>, target: &Target) -> Result<Vec<String>, AwsError> {
    let (resource_type, selection) = ResourceType::find(&target.resource_type)
        .zip(Selection::parse(&target.selection_mode))
        .ok_or_else(|| invalid("This version doesn't support the target."))?;
    let mut candidates = Vec::new();
    if target.selects_nothing() {
        return Ok(Vec::new());
    }
    if target.arns.is_empty() {
        for mut resource in inventory.list(resource_type).await? {
            if inventory.complete(resource_type, &mut resource).await? {
                candidates.push(resource);
            }
        }
    } else {
        candidates = inventory.get(resource_type, &target.arns).await?;
    }
    candidates.retain(|resource| {
        let tags = resource.tags();
        target.tags.iter().all(|(key, value)| tags.get(key) == Some(value))
            && target.filters.iter().all(|(path, values)| matches_filter(&resource.description, path, values))
            && matches_parameters(inventory.scope, Values(&target.parameters), &resource.description)
    });
    let count = selection.count(candidates.len());
    if count > RESOURCES_MAX {
        return Err(crate::quota_exceeded(format!("A target can resolve to at most {RESOURCES_MAX} resources.")));
    }
    candidates.shuffle(&mut rand::rng());
    let mut arns: Vec<String> = candidates.into_iter().take(count).map(|resource| resource.arn).collect();
    arns.sort();
    Ok(arns)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_selection_takes_no_more_than_there_are_and_rounds_down() {
        let count = |mode: &str| Selection::parse(mode).map(|selection| selection.count(5));
        assert_eq!(["ALL", "COUNT(2)", "COUNT(9)", "PERCENT(50)", "PERCENT(5)"].map(count), [5, 2, 5, 2, 0].map(Some));
        assert_eq!(["all", "COUNT(0)", "COUNT()", "PERCENT(101)", "COUNT(1", "ALL(1)"].map(count), [None; 6]);
    }

    #[test]
    fn a_filter_matches_any_item_of_the_lists_on_its_path() {
        let description =
            json!({"Interfaces": [{"Groups": [{"Id": "a"}]}, {"Groups": [{"Id": "b"}]}], "MultiAZ": true});
        let matches = |path, value: &str| matches_filter(&description, path, &[value.to_owned()]);
        assert!(matches("Interfaces.Groups.Id", "b") && matches("MultiAZ", "true"));
        assert!(!matches("Interfaces.Groups.Id", "c") && !matches("Interfaces.Id", "a") && !matches("Other", "null"));
    }
}
