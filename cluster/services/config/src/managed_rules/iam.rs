//! The rules about IAM's users, groups, roles and policies.

use super::statements::{self, Statement};
use super::table::*;
use super::wildcards::overlaps;
use breakwater_descriptions::json::unix_ms;
use serde_json::Value;

const IDENTITIES: &[&str] = &["AWS::IAM::Group", "AWS::IAM::Role", "AWS::IAM::User"];
const POLICY: &[&str] = &["AWS::IAM::Policy"];
const USER: &[&str] = &["AWS::IAM::User"];

const DETAILS: &[&str] = &["GetAccountAuthorizationDetails"];
const EXCLUDE_BOUNDARIES: Parameter = text("excludePermissionBoundaryPolicy");
const BLOCKED_ACTIONS: Parameter = text("blockedActionsPatterns").required();
const IS_INCLUDED: Test = Any(&[Not(&Flag(EXCLUDE_BOUNDARIES.name)), Is("/permissionsBoundaryUsageCount", "0")]);

fn grants(documents: impl IntoIterator<Item = Value>) -> Vec<Statement> {
    documents.into_iter().flat_map(|document| statements::parse(&document)).filter(Statement::is_allow).collect()
}

fn managed_grants(subject: &Subject<'_>) -> Vec<Statement> {
    let versions = subject.values("/policyVersionList/*").into_iter();
    grants(versions.filter(|version| version["isDefaultVersion"] == true).map(|version| version["document"].clone()))
}

fn inline_grants(subject: &Subject<'_>) -> Vec<Statement> {
    let lists = ["user", "group", "role"].into_iter();
    grants(lists.flat_map(|owner| subject.values(&format!("/{owner}PolicyList/*/policyDocument"))))
}

fn is_for_all_keys(grant: &Statement) -> bool {
    let is_all_keys = |resource: &String| match resource.splitn(6, ':').collect::<Vec<_>>()[..] {
        [_, _, service, _, _, name] => overlaps(service, "kms") && ["*", "key/*"].contains(&name),
        [_, _, service, ..] => overlaps(service, "kms") && resource.ends_with('*'),
        _ => resource.ends_with('*'),
    };
    grant.has("NotResource") || grant.patterns("Resource").iter().any(is_all_keys)
}

fn withholds_blocked_actions(subject: &Subject<'_>, grants: &[Statement]) -> bool {
    let blocked = subject.list(BLOCKED_ACTIONS.name);
    !grants.iter().any(|grant| is_for_all_keys(grant) && blocked.iter().any(|pattern| grant.has_any_action(pattern)))
}

fn is_admin_grant(grant: &Statement) -> bool {
    ["Action", "Resource"].iter().all(|element| grant.patterns(element).iter().any(|one| one == "*" || one == "*:*"))
}

/// `NotAction` allows all actions of the services that it doesn't name.
fn is_full_grant(grant: &Statement) -> bool {
    grant.has("NotAction") || grant.patterns("Action").iter().any(|action| action == "*" || action.ends_with(":*"))
}

/// Whether no active access key has a time in this member that is older than a parameter's days.
fn are_keys_within(subject: &Subject<'_>, member: &str, parameter: &str) -> bool {
    let active = subject.values("AccessKeys/*").into_iter().filter(|key| key["status"] == "Active");
    active.filter_map(|key| unix_ms(&key[member])).all(|time| subject.is_within_days(time, parameter))
}

pub(super) static RULES: &[ManagedRule] = &[
    rule(
        "ACCESS_KEYS_ROTATED",
        USER,
        Function(|s| are_keys_within(s, "createDate", "maxAccessKeyAge")),
        "The user has an active access key that is too old.",
    )
    .needs(&["ListAccessKeys"])
    .takes(&[number("maxAccessKeyAge").or("90")])
    .periodic(),
    rule(
        "IAM_CUSTOMER_POLICY_BLOCKED_KMS_ACTIONS",
        POLICY,
        Function(|s| withholds_blocked_actions(s, &managed_grants(s))),
        "The policy allows a blocked action on all KMS keys.",
    )
    .when(IS_INCLUDED)
    .takes(&[BLOCKED_ACTIONS, EXCLUDE_BOUNDARIES]),
    rule(
        "IAM_GROUP_HAS_USERS_CHECK",
        &["AWS::IAM::Group"],
        Function(|s| s.is_related_to("AWS::IAM::User")),
        "The group has no users.",
    )
    .needs(DETAILS),
    rule(
        "IAM_INLINE_POLICY_BLOCKED_KMS_ACTIONS",
        IDENTITIES,
        Function(|s| withholds_blocked_actions(s, &inline_grants(s))),
        "An inline policy allows a blocked action on all KMS keys.",
    )
    .needs(DETAILS)
    // The region has no organizations, so the second parameter excludes no role.
    .takes(&[BLOCKED_ACTIONS, text("excludeRoleByManagementAccount")]),
    rule(
        "IAM_NO_INLINE_POLICY_CHECK",
        IDENTITIES,
        Not(&Any(&[Has("UserPolicyList"), Has("RolePolicyList"), Has("/groupPolicyList")])),
        "The identity has an inline policy.",
    ),
    rule(
        "IAM_POLICY_NO_STATEMENTS_WITH_ADMIN_ACCESS",
        POLICY,
        Function(|s| !managed_grants(s).iter().any(is_admin_grant)),
        "The policy allows all actions on all resources.",
    )
    .when(IS_INCLUDED)
    .takes(&[EXCLUDE_BOUNDARIES]),
    rule(
        "IAM_POLICY_NO_STATEMENTS_WITH_FULL_ACCESS",
        POLICY,
        Function(|s| !managed_grants(s).iter().any(is_full_grant)),
        "The policy allows all actions of a service.",
    )
    .when(IS_INCLUDED)
    .takes(&[EXCLUDE_BOUNDARIES]),
    rule(
        "IAM_USER_GROUP_MEMBERSHIP_CHECK",
        USER,
        All(&[Has("GroupList"), Listed("GroupList/*/groupName", "groupNames")]),
        "The user isn't a member of a required group.",
    )
    .takes(&[text("groupNames")]),
    rule("IAM_USER_MFA_ENABLED", USER, Has("MFADevices"), "The user has no MFA device.").periodic(),
    rule(
        "IAM_USER_NO_POLICIES_CHECK",
        USER,
        Not(&Any(&[Has("UserPolicyList"), Has("AttachedManagedPolicies")])),
        "The user has inline or attached policies.",
    ),
    rule(
        "IAM_USER_UNUSED_CREDENTIALS_CHECK",
        USER,
        Within("LoginProfile/unusedSince", "maxCredentialUsageAge"),
        "The user's password hasn't been used for too long.",
    )
    .and(
        Function(|s| are_keys_within(s, "unusedSince", "maxCredentialUsageAge")),
        "The user has an active access key that hasn't been used for too long.",
    )
    .needs(&["GetLoginProfile", "ListAccessKeys", "GetAccessKeyLastUsed"])
    .takes(&[number("maxCredentialUsageAge").or("90")])
    .periodic(),
    rule("MFA_ENABLED_FOR_IAM_CONSOLE_ACCESS", USER, Has("MFADevices"), "The user has a password, but no MFA device.")
        .when(Has("LoginProfile"))
        .needs(&["GetLoginProfile"])
        .periodic(),
];
