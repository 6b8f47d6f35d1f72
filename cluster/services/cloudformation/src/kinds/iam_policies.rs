//! IAM's managed policies, and the inline policies of one role, user or group.

use super::iam::{GROUPS, HOLDERS, Holder, ROLES, USERS};
use super::*;

/// IAM's limit for one policy.
const VERSIONS_MAX: usize = 5;

/// Deletes the versions that aren't the default, oldest first, from the response of ListPolicyVersions.
fn delete_versions(arn: &str, response: &Value) -> Vec<Step> {
    let versions = response["Versions"].as_array().into_iter().flatten();
    let others = versions.filter(|version| breakwater_templates::flag(&version["IsDefaultVersion"]) != Some(true));
    let mut ids: Vec<&str> = others.filter_map(|version| version["VersionId"].as_str()).collect();
    ids.sort_by_key(|id| (id.len(), *id));
    ids.into_iter().map(|id| ("DeletePolicyVersion", json!({"PolicyArn": arn, "VersionId": id}))).collect()
}

/// One call for each role, user and group that `names` returns.
fn attachments<'v>(
    arn: &str,
    operation: fn(&Holder) -> &'static str,
    names: impl Fn(&str) -> Vec<&'v Value>,
) -> Vec<Step> {
    let of = |holder: &'static Holder| {
        let step = move |name: &Value| (operation(holder), json!({holder.member: name, "PolicyArn": arn}));
        names(holder.property).into_iter().map(step)
    };
    HOLDERS.into_iter().flat_map(of).collect()
}

fn update_managed(update: &Update<'_>) -> Vec<Step> {
    let mut steps = attachments(update.id, |holder| holder.detach, |name| update.removed(name));
    if let Some(document) = update.change("PolicyDocument") {
        let deletions = delete_versions(update.id, &update.response);
        let surplus = (deletions.len() + 2).saturating_sub(VERSIONS_MAX);
        steps.extend(deletions.into_iter().take(surplus));
        let request = json!({"PolicyArn": update.id, "PolicyDocument": document, "SetAsDefault": true});
        steps.push(("CreatePolicyVersion", request));
    }
    steps.extend(attachments(update.id, |holder| holder.attach, |name| update.added(name)));
    steps
}

pub const MANAGED: Kind = Kind {
    name: "AWS::IAM::ManagedPolicy",
    service: "iam",
    model: "iam",
    naming: Some(Naming { property: "ManagedPolicyName", chars_max: 128, is_lowercase: false }),
    create: |properties| Some(("CreatePolicy", renamed(properties, &[("ManagedPolicyName", "PolicyName")], json!({})))),
    id: Id::Created("/Policy/Arn"),
    complete: |id, properties| attachments(id, |holder| holder.attach, |name| list(properties, name).iter().collect()),
    find: |id| Some(("GetPolicy", json!({"PolicyArn": id}))),
    description_pointer: "/Policy",
    attributes: |id, policy| {
        json!({"PolicyArn": id, "PolicyId": policy["PolicyId"], "DefaultVersionId": policy["DefaultVersionId"],
            "AttachmentCount": policy["AttachmentCount"], "IsAttachable": policy["IsAttachable"],
            "PermissionsBoundaryUsageCount": policy["PermissionsBoundaryUsageCount"],
            "CreateDate": timestamp(&policy["CreateDate"]), "UpdateDate": timestamp(&policy["UpdateDate"])})
    },
    lookup: |update| update.differs("PolicyDocument").then(|| ("ListPolicyVersions", json!({"PolicyArn": update.id}))),
    update: update_managed,
    deletion_lookup: |id, _| Some(("ListPolicyVersions", json!({"PolicyArn": id}))),
    delete: |id, properties, _| {
        let mut steps = attachments(id, |holder| holder.detach, |name| list(properties, name).iter().collect());
        steps.extend(delete_versions(id, looked_up(properties)));
        steps.push(("DeletePolicy", json!({"PolicyArn": id})));
        steps
    },
    ..DEFAULT
};

/// `POLICY|HOLDER`, as at AWS.
fn inline_id(holder: &Holder, properties: &Properties) -> String {
    let part = |name: &str| properties.get(name).and_then(Value::as_str).unwrap_or_default();
    format!("{}|{}", part("PolicyName"), part(holder.member))
}

fn inline_request(holder: &Holder, id: &str) -> Value {
    let (policy, name) = id.split_once('|').unwrap_or_default();
    json!({holder.member: name, "PolicyName": policy})
}

const INLINE: Kind = Kind {
    service: "iam",
    model: "iam",
    naming: Some(Naming { property: "PolicyName", chars_max: 128, is_lowercase: false }),
    ..DEFAULT
};

pub const OF_ROLE: Kind = Kind {
    name: "AWS::IAM::RolePolicy",
    create: |properties| Some((ROLES.put, properties.clone().into())),
    id: Id::Given(|properties| inline_id(&ROLES, properties)),
    find: |id| Some(("GetRolePolicy", inline_request(&ROLES, id))),
    update: |update| vec![(ROLES.put, renamed(&update.new.effective, &[], inline_request(&ROLES, update.id)))],
    delete: |id, _, _| vec![(ROLES.delete, inline_request(&ROLES, id))],
    ..INLINE
};

pub const OF_USER: Kind = Kind {
    name: "AWS::IAM::UserPolicy",
    create: |properties| Some((USERS.put, properties.clone().into())),
    id: Id::Given(|properties| inline_id(&USERS, properties)),
    find: |id| Some(("GetUserPolicy", inline_request(&USERS, id))),
    update: |update| vec![(USERS.put, renamed(&update.new.effective, &[], inline_request(&USERS, update.id)))],
    delete: |id, _, _| vec![(USERS.delete, inline_request(&USERS, id))],
    ..INLINE
};

pub const OF_GROUP: Kind = Kind {
    name: "AWS::IAM::GroupPolicy",
    create: |properties| Some((GROUPS.put, properties.clone().into())),
    id: Id::Given(|properties| inline_id(&GROUPS, properties)),
    find: |id| Some(("GetGroupPolicy", inline_request(&GROUPS, id))),
    update: |update| vec![(GROUPS.put, renamed(&update.new.effective, &[], inline_request(&GROUPS, update.id)))],
    delete: |id, _, _| vec![(GROUPS.delete, inline_request(&GROUPS, id))],
    ..INLINE
};
