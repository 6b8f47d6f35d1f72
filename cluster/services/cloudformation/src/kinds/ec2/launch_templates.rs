//! Launch templates. Each update creates a version.

use super::*;
use crate::properties::Interpreted;

const DATA: &str = "LaunchTemplateData";
const TAGS: &str = "TagSpecifications";
const RESOURCE_TYPE: &str = "launch-template";

fn data(properties: &Properties) -> Value {
    json!({DATA: without_empty(&entries(properties, DATA))})
}

fn needs_version(old: &Interpreted, new: &Interpreted) -> bool {
    new.differs(old, DATA) || new.differs(old, "VersionDescription")
}

fn new_version(update: &Update<'_>) -> Vec<Step> {
    let properties = &update.new.effective;
    let mut request = renamed(&only(properties, &["VersionDescription"]), &[], data(properties));
    request["LaunchTemplateId"] = update.id.into();
    // A token has at most 64 characters. The template's id stands in for the stack's.
    let started = update.token.rsplit('-').next().unwrap_or_default();
    request["ClientToken"] = format!("{}-{started}-{}", update.id, update.is_rollback).into();
    Vec::from_iter(needs_version(update.old, update.new).then_some(("CreateLaunchTemplateVersion", request)))
}

/// A rollback creates a version with the previous data, but `LatestVersionNumber` returns to the previous number.
/// Otherwise it would replace the instances that the failed update never reached.
fn update<'w>(
    worker: &'w mut Worker,
    comparison: &'w mut Comparison,
    is_partial: bool,
    is_changed: &'w mut bool,
) -> BoxFuture<'w, Result<Value, Stop>> {
    Box::pin(async move {
        if !needs_version(&comparison.old, &comparison.new) {
            return Ok(serde_json::from_str(&worker.resource.attributes).unwrap_or_default());
        }
        if !worker.stack.is_rollback() {
            worker.details.previous_attributes = worker.resource.attributes.clone();
        }
        let attributes = worker.apply(&TEMPLATE, comparison, is_partial, is_changed).await?;
        let previous = serde_json::from_str(&worker.details.previous_attributes).ok();
        Ok(previous.filter(|_| worker.stack.is_rollback()).unwrap_or(attributes))
    })
}

pub const TEMPLATE: Kind = Kind {
    name: "AWS::EC2::LaunchTemplate",
    naming: Some(Naming { property: "LaunchTemplateName", chars_max: 128, is_lowercase: false }),
    check: |properties| match list(properties, TAGS) {
        [] => Ok(()),
        [one] if one["ResourceType"] == RESOURCE_TYPE || breakwater_templates::has_unknown(one) => Ok(()),
        _ => Err(format!(
            "A launch template's {TAGS} takes one element, of the type {RESOURCE_TYPE}. The tags of instances belong in {DATA}."
        )),
    },
    create: |properties| {
        let request =
            if has(properties, "Tags") { tagged(properties, &[RESOURCE_TYPE]) } else { properties.clone().into() };
        Some(("CreateLaunchTemplate", renamed(request.as_object()?, &[], data(properties))))
    },
    id: Id::Created("/LaunchTemplate/LaunchTemplateId"),
    find: |id| Some(("DescribeLaunchTemplates", json!({"LaunchTemplateIds": [id]}))),
    description_pointer: "/LaunchTemplates/0",
    attributes: |id, template| {
        json!({"LaunchTemplateId": id, "DefaultVersionNumber": template["DefaultVersionNumber"].to_string(),
            "LatestVersionNumber": template["LatestVersionNumber"].to_string()})
    },
    tagging: Some(Tagging {
        keys_member: None,
        pointer: "/TagSpecifications/0/Tags",
        ..Tagging::with("CreateTags", "DeleteTags", |id, _| json!({"Resources": [id]}))
    }),
    update: new_version,
    around_update: Some(update),
    delete: |id, _, _| vec![("DeleteLaunchTemplate", json!({"LaunchTemplateId": id}))],
    ..EC2
};
