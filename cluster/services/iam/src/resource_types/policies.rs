//! Managed policies, and the inline policies of one role, user or group.

use super::BASE;
use super::items::MANAGED_ITEM;
use super::roles::{GROUPS, HOLDERS, Holder, ROLES, USERS};
use breakwater_descriptions::json::{pluck, timestamp};
use breakwater_descriptions::stack::{
    Calls, Drift, DynWork, Id, Lifecycle, Naming, Pending, Properties, Read, Rules, StackType, Step, Update, flag,
    list, renamed,
};
use breakwater_descriptions::{ArnForm, Find, Listing, ResourceType, Tagging, query};
use serde_json::{Value, json};

/// IAM's limit for one policy.
const VERSIONS_MAX: usize = 5;

/// Deletes the versions that aren't the default, oldest first, from the response of ListPolicyVersions.
fn delete_versions(arn: &str, response: &Value) -> Vec<Step> {
    let versions = response["Versions"].as_array().into_iter().flatten();
    let others = versions.filter(|version| flag(&version["IsDefaultVersion"]) != Some(true));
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

pub const MANAGED: ResourceType = ResourceType {
    name: "AWS::IAM::ManagedPolicy",
    arn: Some(ArnForm { trail_name: Some("AWS::IAM::Policy"), ..ArnForm::new("policy") }),
    find: Some(Find::new("GetPolicy", "/Policy", |id| json!({"PolicyArn": id}))),
    listing: Some(Listing {
        id: "/Arn",
        name: "/PolicyName",
        arn: "/Arn",
        created: "/CreateDate",
        columns: &[("Path", "/Path"), ("Attachments", "/AttachmentCount")],
        ..Listing::new("Policies", query("iam", "ListPolicies", "/Policies/*").with(|_| json!({"Scope": "Local"})))
    }),
    tagging: Some(
        Tagging::with("TagPolicy", "UntagPolicy", |id, _| json!({"PolicyArn": id}))
            .listed_by("ListPolicyTags", "/Tags/*"),
    ),
    stack: Some(&MANAGED_STACK),
    config: Some(&MANAGED_ITEM),
    ..BASE
};

const MANAGED_STACK: StackType = StackType {
    naming: Some(Naming { property: "ManagedPolicyName", chars_max: 128, is_lowercase: false }),
    id: Id::Created("/Policy/Arn"),
    identifiers: &["PolicyArn"],
    calls: Calls {
        create: |properties| {
            Some(("CreatePolicy", renamed(properties, &[("ManagedPolicyName", "PolicyName")], json!({}))))
        },
        complete: |id, properties| {
            attachments(id, |holder| holder.attach, |name| list(properties, name).iter().collect())
        },
        lookup: |update| {
            update.differs("PolicyDocument").then(|| ("ListPolicyVersions", json!({"PolicyArn": update.id})))
        },
        update: update_managed,
        delete: |id, properties, _| {
            let mut steps = attachments(id, |holder| holder.detach, |name| list(properties, name).iter().collect());
            steps.push(("DeletePolicy", json!({"PolicyArn": id})));
            steps
        },
        ..Calls::NONE
    },
    lifecycle: &Managed,
    attributes: |id, policy| {
        json!({"PolicyArn": id, "PolicyId": policy["PolicyId"], "DefaultVersionId": policy["DefaultVersionId"],
            "AttachmentCount": policy["AttachmentCount"], "IsAttachable": policy["IsAttachable"],
            "PermissionsBoundaryUsageCount": policy["PermissionsBoundaryUsageCount"],
            "CreateDate": timestamp(&policy["CreateDate"]), "UpdateDate": timestamp(&policy["UpdateDate"])})
    },
    rules: Rules { is_untagged: true, ..Rules::NONE },
    drift: Drift {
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
                        "Roles": pluck(&response["PolicyRoles"], "RoleName"),
                        "Users": pluck(&response["PolicyUsers"], "UserName")})
                },
            ),
        ],
        ..Drift::DEFAULT
    },
    ..StackType::DEFAULT
};

/// A policy can be deleted only without further versions.
struct Managed;

impl Lifecycle for Managed {
    fn delete<'w>(
        &self,
        work: &'w mut DynWork,
        kind: &'static ResourceType,
        properties: Properties,
    ) -> Pending<'w, ()> {
        Box::pin(async move {
            let Some(arn) = work.existing_id(kind, &properties).await? else { return Ok(()) };
            let versions = work.request_list(kind, ("ListPolicyVersions", json!({"PolicyArn": arn}))).await?;
            work.run_deletion_steps(kind, delete_versions(&arn, &versions)).await?;
            work.delete_plain(kind, properties).await
        })
    }
}

/// `POLICY|HOLDER`, as at AWS.
fn inline_id(holder: &Holder, properties: &Properties) -> String {
    let part = |name: &str| properties.get(name).and_then(Value::as_str).unwrap_or_default();
    format!("{}|{}", part("PolicyName"), part(holder.member))
}

fn inline_request(holder: &Holder, id: &str) -> Value {
    let (policy, name) = id.split_once('|').unwrap_or_default();
    json!({holder.member: name, "PolicyName": policy})
}

const INLINE_NAMING: Option<Naming> = Some(Naming { property: "PolicyName", chars_max: 128, is_lowercase: false });

pub const OF_ROLE: ResourceType = ResourceType {
    name: "AWS::IAM::RolePolicy",
    find: Some(Find::new("GetRolePolicy", "", |id| inline_request(&ROLES, id))),
    stack: Some(&OF_ROLE_STACK),
    ..BASE
};

const OF_ROLE_STACK: StackType = StackType {
    naming: INLINE_NAMING,
    id: Id::Given(|properties| inline_id(&ROLES, properties)),
    calls: Calls {
        create: |properties| Some((ROLES.put, properties.clone().into())),
        update: |update| vec![(ROLES.put, renamed(&update.new.effective, &[], inline_request(&ROLES, update.id)))],
        delete: |id, _, _| vec![(ROLES.delete, inline_request(&ROLES, id))],
        ..Calls::NONE
    },
    ..StackType::DEFAULT
};

pub const OF_USER: ResourceType = ResourceType {
    name: "AWS::IAM::UserPolicy",
    find: Some(Find::new("GetUserPolicy", "", |id| inline_request(&USERS, id))),
    stack: Some(&OF_USER_STACK),
    ..BASE
};

const OF_USER_STACK: StackType = StackType {
    naming: INLINE_NAMING,
    id: Id::Given(|properties| inline_id(&USERS, properties)),
    calls: Calls {
        create: |properties| Some((USERS.put, properties.clone().into())),
        update: |update| vec![(USERS.put, renamed(&update.new.effective, &[], inline_request(&USERS, update.id)))],
        delete: |id, _, _| vec![(USERS.delete, inline_request(&USERS, id))],
        ..Calls::NONE
    },
    ..StackType::DEFAULT
};

pub const OF_GROUP: ResourceType = ResourceType {
    name: "AWS::IAM::GroupPolicy",
    find: Some(Find::new("GetGroupPolicy", "", |id| inline_request(&GROUPS, id))),
    stack: Some(&OF_GROUP_STACK),
    ..BASE
};

const OF_GROUP_STACK: StackType = StackType {
    naming: INLINE_NAMING,
    id: Id::Given(|properties| inline_id(&GROUPS, properties)),
    calls: Calls {
        create: |properties| Some((GROUPS.put, properties.clone().into())),
        update: |update| vec![(GROUPS.put, renamed(&update.new.effective, &[], inline_request(&GROUPS, update.id)))],
        delete: |id, _, _| vec![(GROUPS.delete, inline_request(&GROUPS, id))],
        ..Calls::NONE
    },
    ..StackType::DEFAULT
};
