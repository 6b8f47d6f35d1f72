//! ElastiCache's users and user groups.

use super::caches::TAGGING;
use super::*;

const AUTHENTICATION: [&str; 3] = ["AuthenticationMode", "NoPasswordRequired", "Passwords"];
const NO_ACCESS: &str = "off -@all";

fn attributes(_: &str, description: &Value) -> Value {
    json!({"Arn": description["ARN"], "Status": description["Status"]})
}

/// ElastiCache refuses `NoPasswordRequired` beside `AuthenticationMode`, even if it is false.
fn without_false(mut properties: Properties) -> Properties {
    properties.retain(|_, value| *value != false);
    properties
}

pub const USER: Kind = Kind {
    name: "AWS::ElastiCache::User",
    service: "elasticache",
    model: "elasticache",
    naming: Some(Naming { property: "UserId", chars_max: 40, is_lowercase: true }),
    create: |properties| {
        let mut request = without_false(properties.clone());
        request.entry("AccessString").or_insert(NO_ACCESS.into());
        Some(("CreateUser", request.into()))
    },
    find: |id| Some(("DescribeUsers", json!({"UserId": id}))),
    description_pointer: "/Users/0",
    attributes,
    tagging: Some(TAGGING),
    defaults: |_| json!({"AccessString": NO_ACCESS, "NoPasswordRequired": false}),
    secrets: &["AuthenticationMode", "Passwords"],
    update: |update| {
        let mut changes = update.changes(&["AccessString", "Engine"]);
        if AUTHENTICATION.iter().any(|name| update.differs(name)) {
            changes.extend(without_false(only(&update.new.effective, &AUTHENTICATION)));
        }
        Vec::from_iter(modify("ModifyUser", changes, json!({"UserId": update.id})))
    },
    delete: |id, _, _| vec![("DeleteUser", json!({"UserId": id}))],
    ..DEFAULT
};

pub const GROUP: Kind = Kind {
    name: "AWS::ElastiCache::UserGroup",
    service: "elasticache",
    model: "elasticache",
    naming: Some(Naming { property: "UserGroupId", chars_max: 40, is_lowercase: true }),
    create: |properties| Some(("CreateUserGroup", properties.clone().into())),
    find: |id| Some(("DescribeUserGroups", json!({"UserGroupId": id}))),
    description_pointer: "/UserGroups/0",
    attributes,
    tagging: Some(TAGGING),
    update: |update| {
        let mut changes = update.changes(&["Engine"]);
        // The model allows no empty list.
        let lists = [("UserIdsToAdd", update.added("UserIds")), ("UserIdsToRemove", update.removed("UserIds"))];
        changes.extend(
            lists.iter().filter(|(_, ids)| !ids.is_empty()).map(|(name, ids)| ((*name).to_owned(), json!(ids))),
        );
        Vec::from_iter(modify("ModifyUserGroup", changes, json!({"UserGroupId": update.id})))
    },
    delete: |id, _, _| vec![("DeleteUserGroup", json!({"UserGroupId": id}))],
    ..DEFAULT
};
