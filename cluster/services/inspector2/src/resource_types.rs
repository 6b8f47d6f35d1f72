//! Suppression rules, and an account's activation.

use breakwater_descriptions::config::ConfigType;
use breakwater_descriptions::json::{camel_case, keep_if, pascal_case, pick};
use breakwater_descriptions::stack::{Calls, Id, Properties, Rules, StackType, ignore_removal, only, renamed};
use breakwater_descriptions::tags::tags_of;
use breakwater_descriptions::{
    ArnForm, Facet, Form, Listing, NOT_AT_AWS, Query, ResourceType, ServiceDescription, Tagging, query,
};
use serde_json::{Value, json};

pub static DESCRIPTION: ServiceDescription = ServiceDescription {
    types: &[&FILTER, &ACTIVATION],
    schemas: &[include_str!("../schemas.json")],
    ..ServiceDescription::new("inspector2", "Amazon Inspector2")
};

const BASE: ResourceType = ResourceType::of_service("inspector2", "inspector2");

/// The members that CreateFilter and UpdateFilter share.
fn request(properties: &Properties) -> Value {
    let members = only(properties, &["Description", "FilterAction", "FilterCriteria", "Name"]);
    camel_case(renamed(&members, &[("FilterAction", "Action")], json!({})))
}

const FILTER: ResourceType = ResourceType {
    name: "AWS::InspectorV2::Filter",
    arn: Some(ArnForm { policy_word: "filter", ..ArnForm::new("owner") }),
    listing: Some(Listing {
        id: "/Arn",
        name: "/Name",
        arn: "/Arn",
        created: "/CreatedAt",
        columns: &[("Action", "/FilterAction"), ("Description", "/Description")],
        ..Listing::new("Suppression rules", query("inspector2", "ListFilters", "/filters/*").map(inspector_filter))
    }),
    tagging: Some(Tagging {
        form: Form::Map,
        tags_member: "tags",
        keys_member: Some("tagKeys"),
        ..Tagging::new(|id, _| json!({"resourceArn": id}))
    }),
    stack: Some(&FILTER_STACK),
    config: Some(&FILTER_ITEM),
    ..BASE
};

const FILTER_STACK: StackType = StackType {
    id: Id::Created("/arn"),
    calls: Calls {
        create: |properties| {
            let mut request = request(properties);
            request["tags"] = json!(Some(tags_of(properties)).filter(|tags| !tags.is_empty()));
            Some(("CreateFilter", request))
        },
        update: |update| {
            let mut request = request(&update.new.effective);
            request["filterArn"] = update.id.into();
            vec![("UpdateFilter", request)]
        },
        delete: |id, _, _| vec![("DeleteFilter", json!({"arn": id}))],
        ..Calls::NONE
    },
    derived_attributes: |id, _| json!({"Arn": id}),
    rules: Rules { effect: |name, _, new| ignore_removal(&["Description"], name, new), ..Rules::NONE },
    ..StackType::DEFAULT
};

const FILTER_ITEM: ConfigType = ConfigType { keeps_spelling: true, ..ConfigType::DEFAULT };
const INSPECTOR_ACCOUNTS: Query = query("inspector2", "BatchGetAccountStatus", "/accounts/*");

fn inspector_filter(filter: Value) -> Value {
    let mut converted = pascal_case(pick(&filter, &["arn", "name", "description", "createdAt"]));
    converted["FilterAction"] = filter["action"].clone();
    converted["FilterCriteria"] = pascal_case(filter["criteria"].clone());
    let tags = filter["tags"].as_object().into_iter().flatten();
    converted["Tags"] = tags.map(|(key, value)| json!({"Key": key, "Value": value})).collect();
    converted
}

const ACTIVATION: ResourceType = ResourceType {
    name: "AWS::InspectorV2::Activation",
    listing: Some(Listing {
        id: "/AccountId",
        ..Listing::new(
            "",
            INSPECTOR_ACCOUNTS.map(|account| keep_if(account["state"]["status"] == "ENABLED", pascal_case(account))),
        )
    }),
    config: Some(&ACTIVATION_ITEM),
    lacks: &[(Facet::Stack, NOT_AT_AWS)],
    ..BASE
};

const ACTIVATION_ITEM: ConfigType =
    ConfigType { arn_prefix: Some("activation/"), keeps_spelling: true, ..ConfigType::DEFAULT };
