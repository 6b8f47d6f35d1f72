//! IAM.

use super::*;
use crate::drift::documents::parsed;

fn boundary(target: &Target<'_>) -> Value {
    json!({"PermissionsBoundary": target.description["PermissionsBoundary"]["PermissionsBoundaryArn"]})
}

const fn attached_policies(request: Request) -> Read {
    Read::new(
        &["ManagedPolicyArns"],
        request,
        |_, response| json!({"ManagedPolicyArns": pluck(&response["AttachedPolicies"], "PolicyArn")}),
    )
}

const fn inline_policies(list: Request, get: ElementRequest) -> Read {
    let values = |_: &Target<'_>, responses: &Value| {
        let policy =
            |one: &Value| json!({"PolicyName": one["PolicyName"], "PolicyDocument": parsed(&one["PolicyDocument"])});
        json!({"Policies": Value::from_iter(elements(responses).map(policy))})
    };
    Read { for_each: Some(("PolicyNames", get)), ..Read::new(&["Policies"], list, values) }
}

/// An inline policy is read from the first identity that the template gives it to.
fn inline_policy(target: &Target<'_>) -> Step {
    let properties = &target.properties;
    let identities = [
        ("GetRolePolicy", "RoleName", "Roles"),
        ("GetUserPolicy", "UserName", "Users"),
        ("GetGroupPolicy", "GroupName", "Groups"),
    ];
    let request = identities.into_iter().find_map(|(operation, member, list)| {
        let identity = properties[list].get(0)?;
        Some((operation, json!({member: identity, "PolicyName": properties["PolicyName"]})))
    });
    request.unwrap_or(("GetRolePolicy", json!({})))
}

pub const READERS: &[Reader] = &[
    Reader {
        kinds: &["AWS::IAM::Role"],
        optional: &["Description"],
        converted: boundary,
        reads: &[
            attached_policies(|target| ("ListAttachedRolePolicies", json!({"RoleName": target.id}))),
            inline_policies(
                |target| ("ListRolePolicies", json!({"RoleName": target.id})),
                |target, name| ("GetRolePolicy", json!({"RoleName": target.id, "PolicyName": name})),
            ),
        ],
        ..DEFAULT
    },
    Reader {
        kinds: &["AWS::IAM::User"],
        converted: boundary,
        reads: &[
            attached_policies(|target| ("ListAttachedUserPolicies", json!({"UserName": target.id}))),
            inline_policies(
                |target| ("ListUserPolicies", json!({"UserName": target.id})),
                |target, name| ("GetUserPolicy", json!({"UserName": target.id, "PolicyName": name})),
            ),
            Read::new(
                &["Groups"],
                |target| ("ListGroupsForUser", json!({"UserName": target.id})),
                |_, response| json!({"Groups": pluck(&response["Groups"], "GroupName")}),
            ),
        ],
        ..DEFAULT
    },
    Reader {
        kinds: &["AWS::IAM::Group"],
        reads: &[
            attached_policies(|target| ("ListAttachedGroupPolicies", json!({"GroupName": target.id}))),
            inline_policies(
                |target| ("ListGroupPolicies", json!({"GroupName": target.id})),
                |target, name| ("GetGroupPolicy", json!({"GroupName": target.id, "PolicyName": name})),
            ),
        ],
        ..DEFAULT
    },
    Reader {
        kinds: &["AWS::IAM::ManagedPolicy"],
        reads: &[
            Read::new(
                &["PolicyDocument"],
                |target| {
                    (
                        "GetPolicyVersion",
                        json!({"PolicyArn": target.id, "VersionId": target.description["DefaultVersionId"]}),
                    )
                },
                |_, response| json!({"PolicyDocument": response["PolicyVersion"]["Document"]}),
            ),
            Read::new(
                &["Groups", "Roles", "Users"],
                |target| {
                    ("ListEntitiesForPolicy", json!({"PolicyArn": target.id, "PolicyUsageFilter": "PermissionsPolicy"}))
                },
                |_, response| {
                    json!({"Groups": pluck(&response["PolicyGroups"], "GroupName"),
                        "Roles": pluck(&response["PolicyRoles"], "RoleName"), "Users": pluck(&response["PolicyUsers"], "UserName")})
                },
            ),
        ],
        ..DEFAULT
    },
    Reader { kinds: &["AWS::IAM::Policy"], find: Some((inline_policy, "")), ..DEFAULT },
    Reader {
        kinds: &["AWS::IAM::InstanceProfile"],
        converted: |target| json!({"Roles": pluck(&target.description["Roles"], "RoleName")}),
        ..DEFAULT
    },
];
