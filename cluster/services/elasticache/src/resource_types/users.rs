//! Users and user groups.

use super::{BASE, TAGGING};
use breakwater_descriptions::stack::{Calls, Drift, Naming, Properties, Rules, StackType, modify, only};
use breakwater_descriptions::{ArnForm, Find, Listing, ResourceType, query};
use serde_json::{Value, json};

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

pub const USER: ResourceType = ResourceType {
    name: "AWS::ElastiCache::User",
    arn: Some(ArnForm::new("user")),
    find: Some(Find::new("DescribeUsers", "/Users/0", |id| json!({"UserId": id}))),
    listing: Some(Listing {
        id: "/UserId",
        arn: "/ARN",
        columns: &[("User name", "/UserName"), ("Status", "/Status"), ("Access", "/AccessString")],
        ..Listing::new("Users", query("elasticache", "DescribeUsers", "/Users/*"))
    }),
    tagging: Some(TAGGING),
    stack: Some(&USER_STACK),
    ..BASE
};

const USER_STACK: StackType = StackType {
    naming: Some(Naming { property: "UserId", chars_max: 40, is_lowercase: true }),
    calls: Calls {
        create: |properties| {
            let mut request = without_false(properties.clone());
            request.entry("AccessString").or_insert(NO_ACCESS.into());
            Some(("CreateUser", request.into()))
        },
        update: |update| {
            let mut changes = update.changes(&["AccessString", "Engine"]);
            if AUTHENTICATION.iter().any(|name| update.differs(name)) {
                changes.extend(without_false(only(&update.new.effective, &AUTHENTICATION)));
            }
            Vec::from_iter(modify("ModifyUser", changes, json!({"UserId": update.id})))
        },
        delete: |id, _, _| vec![("DeleteUser", json!({"UserId": id}))],
        ..Calls::NONE
    },
    attributes,
    rules: Rules {
        defaults: |_| json!({"AccessString": NO_ACCESS, "NoPasswordRequired": false}),
        secrets: &["AuthenticationMode", "Passwords"],
        ..Rules::NONE
    },
    // The service rewrites both.
    drift: Drift { is_skipped: |_, name| matches!(name, "AccessString" | "AuthenticationMode"), ..Drift::DEFAULT },
    ..StackType::DEFAULT
};

pub const GROUP: ResourceType = ResourceType {
    name: "AWS::ElastiCache::UserGroup",
    arn: Some(ArnForm::new("usergroup")),
    find: Some(Find::new("DescribeUserGroups", "/UserGroups/0", |id| json!({"UserGroupId": id}))),
    listing: Some(Listing {
        id: "/UserGroupId",
        arn: "/ARN",
        columns: &[("Status", "/Status"), ("Users", "/UserIds/*")],
        ..Listing::new("User groups", query("elasticache", "DescribeUserGroups", "/UserGroups/*"))
    }),
    tagging: Some(TAGGING),
    stack: Some(&GROUP_STACK),
    ..BASE
};

const GROUP_STACK: StackType = StackType {
    naming: Some(Naming { property: "UserGroupId", chars_max: 40, is_lowercase: true }),
    calls: Calls {
        create: |properties| Some(("CreateUserGroup", properties.clone().into())),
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
        ..Calls::NONE
    },
    attributes,
    ..StackType::DEFAULT
};
