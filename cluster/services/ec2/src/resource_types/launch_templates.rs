//! Launch templates. Each update creates a version.

use super::{BASE, on_error, tagged};
use breakwater_descriptions::config::{ConfigType, Source, Target};
use breakwater_descriptions::stack::{
    Calls, Change, Drift, DynWork, Id, Interpreted, Lifecycle, Naming, Pending, Properties, Read, Rules, StackType,
    Step, Update, entries, has, has_unknown, list, only, renamed, without_empty,
};
use breakwater_descriptions::{ArnForm, Find, Listing, Query, ResourceType, Tagging, query};
use serde_json::{Value, json};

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
struct Template;

impl Lifecycle for Template {
    fn update<'w>(&self, work: &'w mut DynWork, change: &'w mut Change) -> Pending<'w, Value> {
        Box::pin(async move {
            if !needs_version(&change.comparison.old, &change.comparison.new) {
                return Ok(work.attributes());
            }
            let previous = work.attributes_to_restore();
            let attributes = work.update_plain(change).await?;
            Ok(previous.unwrap_or(attributes))
        })
    }
}

pub const TEMPLATE: ResourceType = ResourceType {
    name: "AWS::EC2::LaunchTemplate",
    arn: Some(ArnForm::new("launch-template")),
    find: Some(Find::new("DescribeLaunchTemplates", "/LaunchTemplates/0", |id| json!({"LaunchTemplateIds": [id]}))),
    listing: Some(Listing {
        id: "/LaunchTemplateId",
        name: "/LaunchTemplateName",
        created: "/CreateTime",
        columns: &[
            ("Id", "/LaunchTemplateId"),
            ("Default version", "/DefaultVersionNumber"),
            ("Latest version", "/LatestVersionNumber"),
        ],
        ..Listing::new("Launch templates", query("ec2", "DescribeLaunchTemplates", "/LaunchTemplates/*"))
    }),
    tagging: Some(Tagging {
        keys_member: None,
        pointer: "/TagSpecifications/0/Tags",
        ..Tagging::with("CreateTags", "DeleteTags", |id, _| json!({"Resources": [id]}))
    }),
    stack: Some(&TEMPLATE_STACK),
    config: Some(&TEMPLATE_ITEM),
    ..BASE
};

const DEFAULT_DATA: Query =
    query("ec2", "DescribeLaunchTemplateVersions", "/LaunchTemplateVersions/0/LaunchTemplateData")
        .with(|template| json!({"LaunchTemplateId": template.id, "Versions": ["$Default"]}));

const TEMPLATE_ITEM: ConfigType = ConfigType {
    keeps_spelling: true,
    extras: &[(Target::Member(DATA), Source::Call(DEFAULT_DATA))],
    complete: |draft| {
        for name in ["DefaultVersionNumber", "LatestVersionNumber"] {
            draft.configuration[name] = draft.configuration[name].to_string().into();
        }
        draft.copy("", &[("LaunchTemplateId", "Id")]);
        // It may have secrets, and AWS's item lacks it.
        draft.edit("/LaunchTemplateData", &|data| drop(data.remove("UserData")));
    },
    ..ConfigType::NEW
};

const TEMPLATE_STACK: StackType = StackType {
    naming: Some(Naming { property: "LaunchTemplateName", chars_max: 128, is_lowercase: false }),
    id: Id::Created("/LaunchTemplate/LaunchTemplateId"),
    identifiers: &["LaunchTemplateId"],
    calls: Calls {
        create: |properties| {
            let request =
                if has(properties, "Tags") { tagged(properties, &[RESOURCE_TYPE]) } else { properties.clone().into() };
            Some(("CreateLaunchTemplate", renamed(request.as_object()?, &[], data(properties))))
        },
        update: new_version,
        delete: |id, _, _| vec![("DeleteLaunchTemplate", json!({"LaunchTemplateId": id}))],
        on_error,
        ..Calls::NONE
    },
    lifecycle: &Template,
    attributes: |id, template| {
        json!({"LaunchTemplateId": id, "DefaultVersionNumber": template["DefaultVersionNumber"].to_string(),
            "LatestVersionNumber": template["LatestVersionNumber"].to_string()})
    },
    rules: Rules {
        check: |properties| match list(properties, TAGS) {
            [] => Ok(()),
            [one] if one["ResourceType"] == RESOURCE_TYPE || has_unknown(one) => Ok(()),
            _ => Err(format!(
                "A launch template's {TAGS} takes one element, of the type {RESOURCE_TYPE}. The tags of instances belong in {DATA}."
            )),
        },
        ..Rules::NONE
    },
    drift: Drift {
        reads: &[Read::new(
            &["LaunchTemplateData"],
            |target| {
                ("DescribeLaunchTemplateVersions", json!({"LaunchTemplateId": target.id, "Versions": ["$Latest"]}))
            },
            |_, response| json!({"LaunchTemplateData": response["LaunchTemplateVersions"][0]["LaunchTemplateData"]}),
        )],
        ..Drift::DEFAULT
    },
    ..StackType::DEFAULT
};
