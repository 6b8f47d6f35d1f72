//! AWS FIS.

use super::config::camel_case;
use super::*;

/// Converts the member names of each target or action. Their own names, and the keys of their maps, are the user's.
fn named(properties: &Properties, name: &str) -> Value {
    let convert = |(member, value): (&String, &Value)| {
        let value = if value.is_object() { value.clone() } else { camel_case(value) };
        let mut letters = member.chars();
        (letters.next().map(|first| first.to_ascii_lowercase()).into_iter().chain(letters).collect::<String>(), value)
    };
    let all = entries(properties, name).into_iter();
    all.map(|(name, one)| (name, one.as_object().into_iter().flatten().map(convert).collect::<Value>())).collect()
}

/// The members that creation and update share.
fn request(properties: &Properties) -> Value {
    let mut request =
        camel_case(&only(properties, &["Description", "ExperimentOptions", "RoleArn", "StopConditions"]).into());
    (request["actions"], request["targets"]) = (named(properties, "Actions"), named(properties, "Targets"));
    request
}

pub const TEMPLATE: Kind = Kind {
    name: "AWS::FIS::ExperimentTemplate",
    service: "fis",
    model: "fis",
    create: |properties| {
        let mut request = request(properties);
        request["tags"] = json!(Some(tags_of(properties)).filter(|tags| !tags.is_empty()));
        Some(("CreateExperimentTemplate", request))
    },
    id: Id::Created("/experimentTemplate/id"),
    find: |id| Some(("GetExperimentTemplate", json!({"id": id}))),
    description_pointer: "/experimentTemplate",
    derived_attributes: |id, _| json!({"Id": id}),
    tagging: Some(Tagging {
        form: Form::Map,
        tags_member: "tags",
        keys_member: Some("tagKeys"),
        ..Tagging::new(|_, description| json!({"resourceArn": description["arn"]}))
    }),
    defaults: |_| {
        json!({
            "ExperimentOptions": {},
            "ExperimentOptions/AccountTargeting": "single-account",
            "ExperimentOptions/EmptyTargetResolutionMode": "fail",
        })
    },
    refused: &["ExperimentOptions/AccountTargeting", "ExperimentReportConfiguration", "LogConfiguration"],
    update: |update| {
        let mut request = request(&update.new.effective);
        request["id"] = update.id.into();
        if request["experimentOptions"]["emptyTargetResolutionMode"].is_null() {
            request["experimentOptions"] = json!({"emptyTargetResolutionMode": "fail"});
        }
        vec![("UpdateExperimentTemplate", request)]
    },
    delete: |id, _, _| vec![("DeleteExperimentTemplate", json!({"id": id}))],
    ..DEFAULT
};
