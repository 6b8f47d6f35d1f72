//! IAM's identities, policies, providers and certificates.

use super::sources::{Link, Query, joined, only, query, unused_since};
use super::{DEFAULT, Draft, ResourceType, Source, Target};
use crate::discovery::json::texts;
use serde_json::{Value, json};

const GROUP: &str = "AWS::IAM::Group";
const POLICY: &str = "AWS::IAM::Policy";
const ROLE: &str = "AWS::IAM::Role";
const USER: &str = "AWS::IAM::User";

pub const USERS: Query = details("/UserDetailList/*").with(|_| details_request("User"));
pub const GROUPS: Query = details("/GroupDetailList/*").with(|_| details_request("Group"));
pub const ROLES: Query = details("/RoleDetailList/*").with(|_| details_request("Role"));
const POLICIES: Query = details("/Policies/*").with(|_| details_request("LocalManagedPolicy"));
pub const ATTACHED: &str = "/AttachedManagedPolicies/*/PolicyArn";

const ATTACHED_POLICIES: Link =
    joined("Is attached to CustomerManagedPolicy", POLICY, Source::Join(POLICIES, "/Arn", ATTACHED), "/PolicyId")
        .named("/PolicyName");

const KEY_LAST_USED: Query = query("iam", "GetAccessKeyLastUsed", "/AccessKeyLastUsed/LastUsedDate")
    .with(|key| json!({"AccessKeyId": key.description["AccessKeyId"]}));

const fn details(path: &'static str) -> Query {
    query("iam", "GetAccountAuthorizationDetails", path)
}

fn details_request(filter: &str) -> Value {
    json!({"Filter": [filter], "MaxItems": "1000"})
}

const fn of_user(operation: &'static str, path: &'static str) -> Query {
    query("iam", operation, path).with(|user| json!({"UserName": user.description["UserName"]}))
}

const fn of_role(operation: &'static str, path: &'static str) -> Query {
    query("iam", operation, path).with(|role| json!({"RoleName": role.description["RoleName"]}))
}

/// Adds `UnusedSince` to a user's password and access keys.
fn mark_unused_credentials(draft: &mut Draft) {
    let mark = |credential: &mut Value, last_used: &Value| {
        if let Some(time) = unused_since(&[last_used, &credential["CreateDate"]], draft.now_unix_ms) {
            credential["UnusedSince"] = time;
        }
    };
    if let Some(profile) = draft.supplementary.get_mut("LoginProfile") {
        mark(profile, &draft.configuration["PasswordLastUsed"]);
    }
    for key in draft.supplementary.get_mut("AccessKeys").and_then(Value::as_array_mut).into_iter().flatten() {
        let last_used = key["LastUsedDate"].clone();
        mark(key, &last_used);
    }
}

fn last_segment(arn: &Value) -> Value {
    json!(arn.as_str().and_then(|arn| arn.rsplit('/').next()))
}

pub static TYPES: &[ResourceType] = &[
    ResourceType {
        name: USER,
        list: Some(query("iam", "ListUsers", "/Users/*")),
        id: "/UserId",
        name_path: "/UserName",
        supplementary: &[
            ("GroupList", of_user("ListGroupsForUser", "/Groups/*")),
            ("UserPolicyList", of_user("ListUserPolicies", "/PolicyNames/*")),
            ("AttachedManagedPolicies", of_user("ListAttachedUserPolicies", "/AttachedPolicies/*")),
            ("MFADevices", of_user("ListMFADevices", "/MFADevices/*")),
        ],
        tags: Some(of_user("ListUserTags", "/Tags/*")),
        volatile: &["PasswordLastUsed", "LastUsedDate"],
        is_original: true,
        extras: &[
            (Target::Merged, Source::Join(USERS, "/UserId", "/UserId")),
            (Target::Entry("LoginProfile"), Source::Call(of_user("GetLoginProfile", "/LoginProfile"))),
            (
                Target::Entry("AccessKeys"),
                Source::Nested(of_user("ListAccessKeys", "/AccessKeyMetadata/*"), &[("LastUsedDate", KEY_LAST_USED)]),
            ),
        ],
        links: &[
            ATTACHED_POLICIES,
            joined("Is attached to Group", GROUP, Source::Join(GROUPS, "/GroupName", "/GroupList/*"), "/GroupId")
                .named("/GroupName"),
        ],
        adjust: mark_unused_credentials,
        ..DEFAULT
    },
    ResourceType {
        name: ROLE,
        list: Some(query("iam", "ListRoles", "/Roles/*")),
        id: "/RoleId",
        name_path: "/RoleName",
        supplementary: &[
            ("RolePolicyList", of_role("ListRolePolicies", "/PolicyNames/*")),
            ("AttachedManagedPolicies", of_role("ListAttachedRolePolicies", "/AttachedPolicies/*")),
        ],
        tags: Some(of_role("ListRoleTags", "/Tags/*")),
        volatile: &["RoleLastUsed"],
        is_original: true,
        extras: &[(Target::Merged, Source::Join(ROLES, "/RoleId", "/RoleId"))],
        links: &[ATTACHED_POLICIES],
        ..DEFAULT
    },
    ResourceType {
        name: GROUP,
        list: Some(GROUPS),
        id: "/GroupId",
        name_path: "/GroupName",
        links: &[
            ATTACHED_POLICIES,
            joined("Contains User", USER, Source::Join(USERS, "/GroupList/*", "/GroupName"), "/UserId")
                .named("/UserName"),
        ],
        ..DEFAULT
    },
    ResourceType {
        name: POLICY,
        list: Some(POLICIES),
        id: "/PolicyId",
        name_path: "/PolicyName",
        links: &[
            joined("Is attached to Group", GROUP, Source::Join(GROUPS, ATTACHED, "/Arn"), "/GroupId")
                .named("/GroupName"),
            joined("Is attached to Role", ROLE, Source::Join(ROLES, ATTACHED, "/Arn"), "/RoleId").named("/RoleName"),
            joined("Is attached to User", USER, Source::Join(USERS, ATTACHED, "/Arn"), "/UserId").named("/UserName"),
        ],
        ..DEFAULT
    },
    ResourceType {
        name: "AWS::IAM::InstanceProfile",
        list: Some(query("iam", "ListInstanceProfiles", "/InstanceProfiles/*")),
        id: "/InstanceProfileId",
        name_path: "/InstanceProfileName",
        keeps_spelling: true,
        links: &[joined("Contains Role", ROLE, Source::Own("/Roles/*"), "/RoleId").named("/RoleName")],
        adjust: |draft| draft.configuration["Roles"] = json!(texts(&draft.configuration, "/Roles/*/RoleName")),
        ..DEFAULT
    },
    ResourceType {
        name: "AWS::IAM::OIDCProvider",
        list: Some(query("iam", "ListOpenIDConnectProviders", "/OpenIDConnectProviderList/*")),
        id: "/Arn",
        keeps_spelling: true,
        extras: &[(
            Target::Merged,
            Source::Call(
                query("iam", "GetOpenIDConnectProvider", "")
                    .with(|provider| json!({"OpenIDConnectProviderArn": provider.id})),
            ),
        )],
        created: "",
        synonyms: &[("ClientIDList", "ClientIdList")],
        ..DEFAULT
    },
    ResourceType {
        name: "AWS::IAM::SAMLProvider",
        list: Some(query("iam", "ListSAMLProviders", "/SAMLProviderList/*").map(|provider| {
            let mut kept = only(&provider, &["Arn", "CreateDate", "ValidUntil"]);
            kept["Name"] = last_segment(&provider["Arn"]);
            kept
        })),
        id: "/Arn",
        name_path: "/Name",
        tags: Some(
            query("iam", "ListSAMLProviderTags", "/Tags/*").with(|provider| json!({"SAMLProviderArn": provider.id})),
        ),
        keeps_spelling: true,
        ..DEFAULT
    },
    ResourceType {
        name: "AWS::IAM::ServerCertificate",
        list: Some(query("iam", "ListServerCertificates", "/ServerCertificateMetadataList/*")),
        id: "/ServerCertificateName",
        created: "/UploadDate",
        tags: Some(
            query("iam", "ListServerCertificateTags", "/Tags/*")
                .with(|certificate| json!({"ServerCertificateName": certificate.id})),
        ),
        keeps_spelling: true,
        ..DEFAULT
    },
];
