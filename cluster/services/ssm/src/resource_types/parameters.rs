//! Parameters.

use super::BASE;
use breakwater_descriptions::stack::{
    Calls, Drift, Naming, Read, Rules, StackType, Step, Update, full_definition, is_reference, renamed,
};
use breakwater_descriptions::tags::{tag_list, tags_of};
use breakwater_descriptions::{ArnForm, Find, Listing, NameInArn, ResourceType, Tagging, query};
use serde_json::{Value, json};

/// PutParameter needs a value. Unless the template changes it, that is the current one, which a user may have set.
fn update_parameter(update: &Update<'_>) -> Vec<Step> {
    let mut request = full_definition(update, "Name");
    let is_plain = |value: &Value| value.as_str().is_some_and(|text| !is_reference(text));
    let (current, kind) = (&update.description["Value"], &update.description["Type"]);
    let is_readable = request.get("Type") == Some(kind) && kind != "SecureString" && is_plain(current);
    if !update.differs("Value") && is_readable && request.get("Value").is_some_and(is_plain) {
        request.insert("Value".to_owned(), current.clone());
    }
    request.extend(update.changes(&["Tier"]));
    vec![("PutParameter", renamed(&request, &[], json!({"Overwrite": true})))]
}

pub const PARAMETER: ResourceType = ResourceType {
    name: "AWS::SSM::Parameter",
    arn: Some(ArnForm { name: NameInArn::Rest, ..ArnForm::new("parameter") }),
    find: Some(Find::new("GetParameter", "/Parameter", |id| json!({"Name": id}))),
    listing: Some(Listing {
        id: "/Name",
        arn: "/ARN",
        columns: &[("Type", "/Type"), ("Version", "/Version"), ("Tier", "/Tier")],
        ..Listing::new(
            "Parameters",
            query("ssm", "DescribeParameters", "/Parameters/*").with(|_| json!({"MaxResults": 50})),
        )
    }),
    tagging: Some(
        Tagging::of_resource(|id, _| json!({"ResourceType": "Parameter", "ResourceId": id}))
            .read_by("ListTagsForResource", "/TagList/*"),
    ),
    stack: Some(&PARAMETER_STACK),
    ..BASE
};

const PARAMETER_STACK: StackType = StackType {
    naming: Some(Naming { property: "Name", chars_max: 1_011, is_lowercase: false }),
    calls: Calls {
        create: |properties| {
            Some(("PutParameter", renamed(properties, &[], json!({"Tags": tag_list(&tags_of(properties))}))))
        },
        update: update_parameter,
        delete: |id, _, _| vec![("DeleteParameter", json!({"Name": id}))],
        ..Calls::NONE
    },
    attributes: |_, description| json!({"Arn": description["ARN"], "Type": description["Type"], "Value": description["Value"]}),
    rules: Rules { defaults: |_| json!({"DataType": "text", "Tier": "Standard"}), ..Rules::NONE },
    drift: Drift {
        reads: &[Read::new(
            &["AllowedPattern", "Description"],
            |target| ("DescribeParameters", json!({"ParameterFilters": [{"Key": "Name", "Values": [target.id]}]})),
            |_, response| match response["Parameters"].get(0) {
                Some(one) => json!({"AllowedPattern": one["AllowedPattern"], "Description": one["Description"]}),
                None => json!({}),
            },
        )],
        is_skipped: |target, name| {
            name == "Value" && [&target.description, &target.properties].iter().any(|one| one["Type"] == "SecureString")
        },
        ..Drift::DEFAULT
    },
    ..StackType::DEFAULT
};
