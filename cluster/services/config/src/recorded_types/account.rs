//! The pseudo type of the account. Its configuration has only what rules need, so that it seldom changes.

use super::ACCOUNT_TYPE;
use breakwater_aws::query::ENTRIES;
use breakwater_descriptions::config::{ConfigType, Draft, Source, Target};
use breakwater_descriptions::json::{keep_if, pick, select, texts};
use breakwater_descriptions::{Query, ResourceType, query};
use serde_json::{Value, json};
use std::collections::BTreeSet;

const ATTACHED: &str = "/AttachedManagedPolicies/*/PolicyArn";
const USERS: Query = identities("/UserDetailList/*").with(|_| json!({"Filter": ["User"], "MaxItems": "1000"}));
const GROUPS: Query = identities("/GroupDetailList/*").with(|_| json!({"Filter": ["Group"], "MaxItems": "1000"}));
const ROLES: Query = identities("/RoleDetailList/*").with(|_| json!({"Filter": ["Role"], "MaxItems": "1000"}));
const TRAILS: Query = query("cloudtrail", "DescribeTrails", "/trailList/*");
const INSPECTOR_ACCOUNTS: Query = query("inspector2", "BatchGetAccountStatus", "/accounts/*");

const fn identities(path: &'static str) -> Query {
    query("iam", "GetAccountAuthorizationDetails", path)
}

const SUMMARY: Query = query("iam", "GetAccountSummary", "/SummaryMap").map(|summary| {
    pick(&summary[ENTRIES], &["AccountMFAEnabled", "AccountAccessKeysPresent", "AccountPasswordPresent"])
});

const ROOT_VIRTUAL_DEVICES: Query = query("iam", "ListVirtualMFADevices", "/VirtualMFADevices/*").map(|device| {
    let is_of_root = device["User"]["Arn"].as_str().is_some_and(|arn| arn.ends_with(":root"));
    keep_if(is_of_root, device["SerialNumber"].clone())
});

const TRAIL_DETAILS: &[(&str, Query)] = &[
    (
        "IsLogging",
        query("cloudtrail", "GetTrailStatus", "/IsLogging").with(|trail| json!({"Name": trail.description["Name"]})),
    ),
    (
        "Selectors",
        query("cloudtrail", "GetEventSelectors", "").with(|trail| json!({"TrailName": trail.description["Name"]})),
    ),
];

const PUBLIC_SNAPSHOTS: Query = query("ec2", "DescribeSnapshots", "/Snapshots/*/SnapshotId")
    .with(|_| json!({"OwnerIds": ["self"], "RestorableByUserIds": ["all"]}));

const PUBLIC_ACCESS_BLOCK: Query = query("s3control", "GetPublicAccessBlock", "/PublicAccessBlockConfiguration")
    .with(|account| json!({"AccountId": account.id}));

const TABLES: Source = Source::Nested(
    query("dynamodb", "ListTables", "/TableNames/*").map(|name| json!({"TableName": name})),
    &[("Table", query("dynamodb", "DescribeTable", "/Table").with(|table| pick(table.description, &["TableName"])))],
);

fn take(draft: &mut Draft, member: &str) -> Value {
    draft.configuration.as_object_mut().and_then(|members| members.remove(member)).unwrap_or_default()
}

/// Replaces the identities by the managed policies that are in use. A group counts only if it has users.
fn summarize_policies(draft: &mut Draft) {
    let [users, groups, roles] = ["Users", "Groups", "Roles"].map(|member| take(draft, member));
    let joined = BTreeSet::from_iter(texts(&users, "/*/GroupList/*"));
    let mut groups = select(&groups, "/*");
    groups.retain(|group| group["GroupName"].as_str().is_some_and(|name| joined.contains(name)));
    let attached = |identities: Vec<&Value>| -> BTreeSet<String> {
        identities.into_iter().flat_map(|one| texts(one, ATTACHED)).map(str::to_owned).collect()
    };
    draft.configuration["PoliciesInUse"] = json!({
        "Users": attached(select(&users, "/*")),
        "Groups": attached(groups),
        "Roles": attached(select(&roles, "/*")),
    });
}

/// Replaces the tables by the sums of their and their indexes' provisioned capacity.
fn summarize_capacity(draft: &mut Draft) {
    let tables = take(draft, "Tables");
    let mut throughputs = select(&tables, "/*/Table/ProvisionedThroughput");
    throughputs.extend(select(&tables, "/*/Table/GlobalSecondaryIndexes/*/ProvisionedThroughput"));
    let sum = |member: &str| throughputs.iter().filter_map(|one| one[member].as_f64()).fold(0.0, |sum, one| sum + one);
    draft.configuration["DynamoDbCapacity"] =
        json!({"ReadCapacityUnits": sum("ReadCapacityUnits"), "WriteCapacityUnits": sum("WriteCapacityUnits")});
}

pub const ACCOUNT: ResourceType =
    ResourceType { name: ACCOUNT_TYPE, config: Some(&ITEM), ..ResourceType::of_service("", "") };

const ITEM: ConfigType = ConfigType {
    affected_by: &["iam", "ec2", "cloudtrail", "s3", "dynamodb", "inspector2"],
    extras: &[
        (Target::Member("Summary"), Source::Call(SUMMARY)),
        (Target::Member("RootVirtualMfaDevices"), Source::Call(ROOT_VIRTUAL_DEVICES)),
        (Target::Member("PasswordPolicy"), Source::Call(query("iam", "GetAccountPasswordPolicy", "/PasswordPolicy"))),
        (Target::Member("Users"), Source::Call(USERS)),
        (Target::Member("Groups"), Source::Call(GROUPS)),
        (Target::Member("Roles"), Source::Call(ROLES)),
        (Target::Member("Trails"), Source::Nested(TRAILS, TRAIL_DETAILS)),
        (
            Target::Member("EbsEncryptionByDefault"),
            Source::Call(query("ec2", "GetEbsEncryptionByDefault", "/EbsEncryptionByDefault")),
        ),
        (Target::Member("PublicSnapshots"), Source::Call(PUBLIC_SNAPSHOTS)),
        (Target::Member("PublicAccessBlock"), Source::Call(PUBLIC_ACCESS_BLOCK)),
        (Target::Member("Inspector"), Source::Call(INSPECTOR_ACCOUNTS)),
        (Target::Member("DynamoDbLimits"), Source::Call(query("dynamodb", "DescribeLimits", ""))),
        (Target::Member("Tables"), TABLES),
    ],
    adjust: |draft| {
        summarize_policies(draft);
        summarize_capacity(draft);
    },
    ..ConfigType::DEFAULT
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identities_and_tables_are_reduced_to_what_rules_need() {
        let attached = |arn: &str| json!([{"PolicyArn": arn}]);
        let units = |read: u32, write: u32| json!({"ReadCapacityUnits": read, "WriteCapacityUnits": write});
        let indexes = json!([{"ProvisionedThroughput": units(10, 20)}]);
        let configuration = json!({
            "Users": [{"GroupList": ["staff"], "AttachedManagedPolicies": attached("own")}],
            "Groups": [
                {"GroupName": "staff", "AttachedManagedPolicies": attached("shared")},
                {"GroupName": "empty", "AttachedManagedPolicies": attached("idle")},
            ],
            "Tables": [{"Table": {"ProvisionedThroughput": units(1, 2), "GlobalSecondaryIndexes": indexes}}, {}],
        });
        let mut draft = Draft { configuration, ..Draft::default() };
        (ITEM.adjust)(&mut draft);
        let expected = json!({
            "PoliciesInUse": {"Users": ["own"], "Groups": ["shared"], "Roles": []},
            "DynamoDbCapacity": {"ReadCapacityUnits": 11.0, "WriteCapacityUnits": 22.0},
        });
        assert_eq!(draft.configuration, expected);
    }
}
