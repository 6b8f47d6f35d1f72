//! Roles, instance profiles, and inline policies with several holders.

use super::BASE;
use super::items::{INSTANCE_PROFILE_ITEM, ROLE_ITEM};
use breakwater_descriptions::json::{items, parsed, pluck};
use breakwater_descriptions::stack::{
    Calls, Deletion, Drift, ElementRequest, Existing, Naming, Observed, Properties, Read, ReadRequest, Rules,
    StackType, Step, Update, exclude, ignore_if, list, modify,
};
use breakwater_descriptions::{ArnForm, Find, Listing, ResourceType, Tagging, query};
use serde_json::{Value, json};

/// What can have policies, with the operations for it.
pub struct Holder {
    /// The property of a policy that lists them.
    pub property: &'static str,
    pub member: &'static str,
    pub attach: &'static str,
    pub detach: &'static str,
    pub get: &'static str,
    pub put: &'static str,
    pub delete: &'static str,
}

pub const ROLES: Holder = Holder {
    property: "Roles",
    member: "RoleName",
    attach: "AttachRolePolicy",
    detach: "DetachRolePolicy",
    get: "GetRolePolicy",
    put: "PutRolePolicy",
    delete: "DeleteRolePolicy",
};

pub const USERS: Holder = Holder {
    property: "Users",
    member: "UserName",
    attach: "AttachUserPolicy",
    detach: "DetachUserPolicy",
    get: "GetUserPolicy",
    put: "PutUserPolicy",
    delete: "DeleteUserPolicy",
};

pub const GROUPS: Holder = Holder {
    property: "Groups",
    member: "GroupName",
    attach: "AttachGroupPolicy",
    detach: "DetachGroupPolicy",
    get: "GetGroupPolicy",
    put: "PutGroupPolicy",
    delete: "DeleteGroupPolicy",
};

pub const HOLDERS: [&Holder; 3] = [&ROLES, &USERS, &GROUPS];

impl Holder {
    /// Attaches the managed policies, and writes the inline ones.
    pub fn add_policies(&self, id: &str, properties: &Properties) -> Vec<Step> {
        let attach = |arn: &Value| (self.attach, json!({self.member: id, "PolicyArn": arn}));
        let write = |policy: &Value| {
            let (name, document) = (&policy["PolicyName"], &policy["PolicyDocument"]);
            (self.put, json!({self.member: id, "PolicyName": name, "PolicyDocument": document}))
        };
        let attached = list(properties, "ManagedPolicyArns").iter().map(attach);
        attached.chain(list(properties, "Policies").iter().map(write)).collect()
    }

    /// Removes the policies that `remaining` doesn't contain.
    pub fn remove_policies(&self, id: &str, properties: &Properties, remaining: &Properties) -> Vec<Step> {
        let is_gone = |arn: &&Value| !list(remaining, "ManagedPolicyArns").contains(arn);
        let detach = |arn: &Value| (self.detach, json!({self.member: id, "PolicyArn": arn}));
        let has_no = |policy: &&Value| {
            !list(remaining, "Policies").iter().any(|other| other["PolicyName"] == policy["PolicyName"])
        };
        let remove = |policy: &Value| (self.delete, json!({self.member: id, "PolicyName": policy["PolicyName"]}));
        let detached = list(properties, "ManagedPolicyArns").iter().filter(is_gone).map(detach);
        detached.chain(list(properties, "Policies").iter().filter(has_no).map(remove)).collect()
    }

    pub fn update_policies(&self, update: &Update<'_>) -> Vec<Step> {
        let (new, changed) = (&update.new.effective, update.added("Policies"));
        let is_changed = |policy: &&Value| changed.iter().any(|other| other["PolicyName"] == policy["PolicyName"]);
        let added = [
            ("ManagedPolicyArns".to_owned(), json!(update.added("ManagedPolicyArns"))),
            ("Policies".to_owned(), list(new, "Policies").iter().filter(is_changed).cloned().collect()),
        ];
        let mut steps = self.remove_policies(update.id, &update.old.effective, new);
        steps.extend(self.add_policies(update.id, &Properties::from_iter(added)));
        steps
    }
}

pub fn update_boundary(update: &Update<'_>, holder: &Holder, put: &'static str, delete: &'static str) -> Option<Step> {
    let request = json!({holder.member: update.id});
    match update.is_removed("PermissionsBoundary") {
        true => Some((delete, request)),
        false => modify(put, update.changes(&["PermissionsBoundary"]), request),
    }
}

fn update_role(update: &Update<'_>) -> Vec<Step> {
    let changes = update.changes(&["Description", "MaxSessionDuration"]);
    let mut steps = Vec::from_iter(modify("UpdateRole", changes, json!({"RoleName": update.id})));
    if let Some(document) = update.change("AssumeRolePolicyDocument") {
        steps.push(("UpdateAssumeRolePolicy", json!({"RoleName": update.id, "PolicyDocument": document})));
    }
    steps.extend(update_boundary(update, &ROLES, "PutRolePermissionsBoundary", "DeleteRolePermissionsBoundary"));
    steps.extend(ROLES.update_policies(update));
    steps
}

pub const ROLE: ResourceType = ResourceType {
    name: "AWS::IAM::Role",
    arn: Some(ArnForm::new("role")),
    find: Some(Find::new("GetRole", "/Role", |id| json!({"RoleName": id}))),
    listing: Some(Listing {
        id: "/RoleName",
        name: "/RoleName",
        arn: "/Arn",
        created: "/CreateDate",
        columns: &[("Path", "/Path"), ("Description", "/Description")],
        ..Listing::new("Roles", query("iam", "ListRoles", "/Roles/*"))
    }),
    tagging: Some(
        Tagging::with("TagRole", "UntagRole", |id, _| json!({"RoleName": id})).listed_by("ListRoleTags", "/Tags/*"),
    ),
    stack: Some(&ROLE_STACK),
    config: Some(&ROLE_ITEM),
    ..BASE
};

const ROLE_STACK: StackType = StackType {
    naming: Some(Naming { property: "RoleName", chars_max: 64, is_lowercase: false }),
    calls: Calls {
        create: |properties| Some(("CreateRole", properties.clone().into())),
        complete: |id, properties| ROLES.add_policies(id, properties),
        update: update_role,
        delete: |id, properties, _| {
            let mut steps = ROLES.remove_policies(id, properties, &Properties::new());
            steps.push(("DeleteRole", json!({"RoleName": id})));
            steps
        },
        ..Calls::NONE
    },
    attributes: |_, description| json!({"Arn": description["Arn"], "RoleId": description["RoleId"]}),
    rules: Rules {
        defaults: |_| json!({"Description": "", "MaxSessionDuration": 3_600}),
        ignored: &["MaxSigninSessionDuration"],
        ..Rules::NONE
    },
    drift: Drift {
        optional: &["Description"],
        converted: boundary,
        reads: &[
            attached_policies(|target| ("ListAttachedRolePolicies", json!({"RoleName": target.id}))),
            inline_policies(
                |target| ("ListRolePolicies", json!({"RoleName": target.id})),
                |target, name| ("GetRolePolicy", json!({"RoleName": target.id, "PolicyName": name})),
            ),
        ],
        ..Drift::DEFAULT
    },
    ..StackType::DEFAULT
};

fn get_policies(properties: &Properties) -> Vec<Step> {
    let name = properties.get("PolicyName");
    let of = |Holder { property: holders, member, get, .. }: &Holder| {
        let read = |holder: &Value| (*get, json!({*member: holder, "PolicyName": name}));
        list(properties, holders).iter().map(read).collect::<Vec<Step>>()
    };
    HOLDERS.into_iter().flat_map(of).collect()
}

fn put_policies(properties: &Properties) -> Vec<Step> {
    let (name, document) = (properties.get("PolicyName"), properties.get("PolicyDocument"));
    let to = |Holder { property: holders, member, put, .. }: &Holder| {
        let write = |holder: &Value| (*put, json!({*member: holder, "PolicyName": name, "PolicyDocument": document}));
        list(properties, holders).iter().map(write).collect::<Vec<Step>>()
    };
    HOLDERS.into_iter().flat_map(to).collect()
}

fn delete_policies(properties: &Properties, remaining: &Properties) -> Vec<Step> {
    let name = properties.get("PolicyName");
    let from = |Holder { property: holders, member, delete, .. }: &Holder| {
        let is_gone =
            |holder: &&Value| !list(remaining, holders).contains(holder) || remaining.get("PolicyName") != name;
        let remove = |holder: &Value| (*delete, json!({*member: holder, "PolicyName": name}));
        list(properties, holders).iter().filter(is_gone).map(remove).collect::<Vec<Step>>()
    };
    HOLDERS.into_iter().flat_map(from).collect()
}

/// Excludes roles, users and groups that have the same policy through another resource of the stack.
fn exclude_shared(properties: &mut Properties, other: &Properties) {
    if properties.get("PolicyName") != other.get("PolicyName") {
        return;
    }
    for holder in HOLDERS {
        exclude(properties, other, holder.property);
    }
}

pub const POLICY: ResourceType = ResourceType { name: "AWS::IAM::Policy", stack: Some(&POLICY_STACK), ..BASE };

const POLICY_STACK: StackType = StackType {
    calls: Calls {
        existing: Some(Existing {
            is_checked_on_update: true,
            ..Existing::new(get_policies, |_, policy| !policy.is_null())
        }),
        complete: |_, properties| put_policies(properties),
        update: |update| {
            let mut changed = update.new.effective.clone();
            if !update.differs("PolicyName") && !update.differs("PolicyDocument") {
                changed
                    .extend(HOLDERS.map(|holder| (holder.property.to_owned(), json!(update.added(holder.property)))));
            }
            // In this order, a renamed policy that denies something is never absent.
            put_policies(&changed)
                .into_iter()
                .chain(delete_policies(&update.old.effective, &update.new.effective))
                .collect()
        },
        delete: |_, properties, _| delete_policies(properties, &Properties::new()),
        // At AWS, a stack needs only the permission to write the policies.
        on_error: |operation, e| ignore_if(operation.starts_with("Get") && e.status == 403),
        ..Calls::NONE
    },
    derived_attributes: |id, _| json!({"Id": id}),
    deletion: Deletion { exclude_shared, ..Deletion::DEFAULT },
    drift: Drift { find: Some((inline_policy, "")), ..Drift::DEFAULT },
    ..StackType::DEFAULT
};

pub const INSTANCE_PROFILE: ResourceType = ResourceType {
    name: "AWS::IAM::InstanceProfile",
    arn: Some(ArnForm::new("instance-profile")),
    find: Some(Find::new("GetInstanceProfile", "/InstanceProfile", |id| json!({"InstanceProfileName": id}))),
    listing: Some(Listing {
        id: "/InstanceProfileName",
        name: "/InstanceProfileName",
        arn: "/Arn",
        created: "/CreateDate",
        columns: &[("Role", "/Roles/*/RoleName")],
        ..Listing::new("Instance profiles", query("iam", "ListInstanceProfiles", "/InstanceProfiles/*"))
    }),
    tagging: Some(
        Tagging::with("TagInstanceProfile", "UntagInstanceProfile", |id, _| json!({"InstanceProfileName": id}))
            .listed_by("ListInstanceProfileTags", "/Tags/*"),
    ),
    stack: Some(&INSTANCE_PROFILE_STACK),
    config: Some(&INSTANCE_PROFILE_ITEM),
    ..BASE
};

const INSTANCE_PROFILE_STACK: StackType = StackType {
    naming: Some(Naming { property: "InstanceProfileName", chars_max: 128, is_lowercase: false }),
    calls: Calls {
        create: |properties| Some(("CreateInstanceProfile", properties.clone().into())),
        complete: |id, properties| {
            let add = |role: &Value| ("AddRoleToInstanceProfile", json!({"InstanceProfileName": id, "RoleName": role}));
            list(properties, "Roles").iter().map(add).collect()
        },
        update: |update| {
            let change = |operation: &'static str, role: &Value| {
                (operation, json!({"InstanceProfileName": update.id, "RoleName": role}))
            };
            let is_added = |role: &Value| update.description["Roles"][0]["RoleName"] == *role;
            let gone = update.removed("Roles").into_iter();
            let come = update.added("Roles").into_iter().filter(|role| !is_added(role));
            let removed = gone.map(|role| change("RemoveRoleFromInstanceProfile", role));
            removed.chain(come.map(|role| change("AddRoleToInstanceProfile", role))).collect()
        },
        delete: |id, properties, _| {
            let remove =
                |role: &Value| ("RemoveRoleFromInstanceProfile", json!({"InstanceProfileName": id, "RoleName": role}));
            let mut steps: Vec<Step> = list(properties, "Roles").iter().map(remove).collect();
            steps.push(("DeleteInstanceProfile", json!({"InstanceProfileName": id})));
            steps
        },
        ..Calls::NONE
    },
    attributes: |_, description| json!({"Arn": description["Arn"]}),
    rules: Rules { defaults: |_| json!({"Path": "/"}), is_untagged: true, ..Rules::NONE },
    drift: Drift {
        converted: |target| json!({"Roles": pluck(&target.description["Roles"], "RoleName")}),
        ..Drift::DEFAULT
    },
    ..StackType::DEFAULT
};

pub fn boundary(target: &Observed<'_>) -> Value {
    json!({"PermissionsBoundary": target.description["PermissionsBoundary"]["PermissionsBoundaryArn"]})
}

pub const fn attached_policies(request: ReadRequest) -> Read {
    Read::new(
        &["ManagedPolicyArns"],
        request,
        |_, response| json!({"ManagedPolicyArns": pluck(&response["AttachedPolicies"], "PolicyArn")}),
    )
}

pub const fn inline_policies(list: ReadRequest, get: ElementRequest) -> Read {
    let values = |_: &Observed<'_>, responses: &Value| {
        let policy =
            |one: &Value| json!({"PolicyName": one["PolicyName"], "PolicyDocument": parsed(&one["PolicyDocument"])});
        json!({"Policies": Value::from_iter(items(responses).map(policy))})
    };
    Read { for_each: Some(("PolicyNames", get)), ..Read::new(&["Policies"], list, values) }
}

/// An inline policy is read from the first identity that the template gives it to.
fn inline_policy(target: &Observed<'_>) -> Step {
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
