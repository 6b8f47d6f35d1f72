//! How AWS Config records and relates IAM's resources.

use breakwater_descriptions::config::{ConfigType, Draft, Link, Source, Target, joined, unused_since};
use breakwater_descriptions::json::texts;
use breakwater_descriptions::{Query, query};
use serde_json::{Value, json};

const GROUP_TYPE: &str = "AWS::IAM::Group";
const POLICY_TYPE: &str = "AWS::IAM::Policy";
const ROLE_TYPE: &str = "AWS::IAM::Role";
const USER_TYPE: &str = "AWS::IAM::User";
const USER_DETAILS: Query = details("/UserDetailList/*").with(|_| details_request("User"));
const GROUP_DETAILS: Query = details("/GroupDetailList/*").with(|_| details_request("Group"));
const ROLE_DETAILS: Query = details("/RoleDetailList/*").with(|_| details_request("Role"));
const POLICY_DETAILS: Query = details("/Policies/*").with(|_| details_request("LocalManagedPolicy"));
const ATTACHED: &str = "/AttachedManagedPolicies/*/PolicyArn";

const ATTACHED_POLICIES: Link = joined(
    "Is attached to CustomerManagedPolicy",
    POLICY_TYPE,
    Source::Join(POLICY_DETAILS, "/Arn", ATTACHED),
    "/PolicyId",
)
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

pub fn last_segment(arn: &Value) -> Value {
    json!(arn.as_str().and_then(|arn| arn.rsplit('/').next()))
}

pub const ROLE_ITEM: ConfigType = ConfigType {
    id: Some("/RoleId"),
    supplementary: &[
        ("RolePolicyList", of_role("ListRolePolicies", "/PolicyNames/*")),
        ("AttachedManagedPolicies", of_role("ListAttachedRolePolicies", "/AttachedPolicies/*")),
    ],
    volatile: &["RoleLastUsed"],
    is_original: true,
    extras: &[(Target::Merged, Source::Join(ROLE_DETAILS, "/RoleId", "/RoleId"))],
    links: &[ATTACHED_POLICIES],
    ..ConfigType::DEFAULT
};

pub const INSTANCE_PROFILE_ITEM: ConfigType = ConfigType {
    are_tags_optional: true,
    id: Some("/InstanceProfileId"),
    keeps_spelling: true,
    links: &[joined("Contains Role", ROLE_TYPE, Source::Own("/Roles/*"), "/RoleId").named("/RoleName")],
    adjust: |draft| draft.configuration["Roles"] = json!(texts(&draft.configuration, "/Roles/*/RoleName")),
    ..ConfigType::DEFAULT
};

pub const MANAGED_ITEM: ConfigType = ConfigType {
    are_tags_optional: true,
    name: Some(POLICY_TYPE),
    list: Some(POLICY_DETAILS),
    id: Some("/PolicyId"),
    links: &[
        joined("Is attached to Group", GROUP_TYPE, Source::Join(GROUP_DETAILS, ATTACHED, "/Arn"), "/GroupId")
            .named("/GroupName"),
        joined("Is attached to Role", ROLE_TYPE, Source::Join(ROLE_DETAILS, ATTACHED, "/Arn"), "/RoleId")
            .named("/RoleName"),
        joined("Is attached to User", USER_TYPE, Source::Join(USER_DETAILS, ATTACHED, "/Arn"), "/UserId")
            .named("/UserName"),
    ],
    ..ConfigType::DEFAULT
};

pub const OIDC_ITEM: ConfigType = ConfigType {
    are_tags_optional: true,
    keeps_spelling: true,
    extras: &[(
        Target::Merged,
        Source::Call(
            query("iam", "GetOpenIDConnectProvider", "")
                .with(|provider| json!({"OpenIDConnectProviderArn": provider.id})),
        ),
    )],
    synonyms: &[("ClientIDList", "ClientIdList")],
    ..ConfigType::DEFAULT
};

pub const SAML_ITEM: ConfigType = ConfigType { keeps_spelling: true, ..ConfigType::DEFAULT };

pub const CERTIFICATE_ITEM: ConfigType = ConfigType { keeps_spelling: true, ..ConfigType::DEFAULT };

pub const USER_ITEM: ConfigType = ConfigType {
    id: Some("/UserId"),
    supplementary: &[
        ("GroupList", of_user("ListGroupsForUser", "/Groups/*")),
        ("UserPolicyList", of_user("ListUserPolicies", "/PolicyNames/*")),
        ("AttachedManagedPolicies", of_user("ListAttachedUserPolicies", "/AttachedPolicies/*")),
        ("MFADevices", of_user("ListMFADevices", "/MFADevices/*")),
    ],
    volatile: &["PasswordLastUsed", "LastUsedDate"],
    is_original: true,
    extras: &[
        (Target::Merged, Source::Join(USER_DETAILS, "/UserId", "/UserId")),
        (Target::Entry("LoginProfile"), Source::Call(of_user("GetLoginProfile", "/LoginProfile"))),
        (
            Target::Entry("AccessKeys"),
            Source::Nested(of_user("ListAccessKeys", "/AccessKeyMetadata/*"), &[("LastUsedDate", KEY_LAST_USED)]),
        ),
    ],
    links: &[
        ATTACHED_POLICIES,
        joined(
            "Is attached to Group",
            GROUP_TYPE,
            Source::Join(GROUP_DETAILS, "/GroupName", "/GroupList/*"),
            "/GroupId",
        )
        .named("/GroupName"),
    ],
    adjust: mark_unused_credentials,
    propose: Some(crate::proposals::user),
    ..ConfigType::DEFAULT
};

pub const GROUP_ITEM: ConfigType = ConfigType {
    list: Some(GROUP_DETAILS),
    id: Some("/GroupId"),
    links: &[
        ATTACHED_POLICIES,
        joined("Contains User", USER_TYPE, Source::Join(USER_DETAILS, "/GroupList/*", "/GroupName"), "/UserId")
            .named("/UserName"),
    ],
    ..ConfigType::DEFAULT
};
