//! Inspector.

use super::config::camel_case;
use super::*;

/// The members that CreateFilter and UpdateFilter share.
fn request(properties: &Properties) -> Value {
    let members = only(properties, &["Description", "FilterAction", "FilterCriteria", "Name"]);
    camel_case(&renamed(&members, &[("FilterAction", "Action")], json!({})))
}

pub const FILTER: Kind = Kind {
    name: "AWS::InspectorV2::Filter",
    service: "inspector2",
    model: "inspector2",
    create: |properties| {
        let mut request = request(properties);
        request["tags"] = json!(Some(tags_of(properties)).filter(|tags| !tags.is_empty()));
        Some(("CreateFilter", request))
    },
    id: Id::Created("/arn"),
    derived_attributes: |id, _| json!({"Arn": id}),
    tagging: Some(Tagging {
        form: Form::Map,
        tags_member: "tags",
        keys_member: Some("tagKeys"),
        ..Tagging::new(|id, _| json!({"resourceArn": id}))
    }),
    effect: |name, _, new| ignore_removal(&["Description"], name, new),
    update: |update| {
        let mut request = request(&update.new.effective);
        request["filterArn"] = update.id.into();
        vec![("UpdateFilter", request)]
    },
    delete: |id, _, _| vec![("DeleteFilter", json!({"arn": id}))],
    ..DEFAULT
};
