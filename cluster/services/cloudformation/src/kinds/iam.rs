//! IAM.

use super::*;

/// Attaches managed policies to a role, and writes its inline policies.
fn policies(id: &str, properties: &Properties) -> Vec<Step> {
    let attach = |arn: &Value| ("AttachRolePolicy", json!({"RoleName": id, "PolicyArn": arn}));
    let write = |policy: &Value| {
        let request =
            json!({"RoleName": id, "PolicyName": policy["PolicyName"], "PolicyDocument": policy["PolicyDocument"]});
        ("PutRolePolicy", request)
    };
    let attached = list(properties, "ManagedPolicyArns").iter().map(attach);
    attached.chain(list(properties, "Policies").iter().map(write)).collect()
}

/// Removes the policies that `remaining` doesn't contain.
fn without_policies(id: &str, properties: &Properties, remaining: &Properties) -> Vec<Step> {
    let is_gone = |arn: &&Value| !list(remaining, "ManagedPolicyArns").contains(arn);
    let detach = |arn: &Value| ("DetachRolePolicy", json!({"RoleName": id, "PolicyArn": arn}));
    let has_no =
        |policy: &&Value| !list(remaining, "Policies").iter().any(|other| other["PolicyName"] == policy["PolicyName"]);
    let remove = |policy: &Value| ("DeleteRolePolicy", json!({"RoleName": id, "PolicyName": policy["PolicyName"]}));
    let detached = list(properties, "ManagedPolicyArns").iter().filter(is_gone).map(detach);
    detached.chain(list(properties, "Policies").iter().filter(has_no).map(remove)).collect()
}

fn update_role(update: &Update<'_>) -> Vec<Step> {
    let (role, new) = (json!({"RoleName": update.id}), &update.new.effective);
    let mut steps =
        Vec::from_iter(modify("UpdateRole", update.changes(&["Description", "MaxSessionDuration"]), role.clone()));
    if let Some(document) = update.change("AssumeRolePolicyDocument") {
        steps.push(("UpdateAssumeRolePolicy", json!({"RoleName": update.id, "PolicyDocument": document})));
    }
    match update.is_removed("PermissionsBoundary") {
        true => steps.push(("DeleteRolePermissionsBoundary", role)),
        false => steps.extend(modify("PutRolePermissionsBoundary", update.changes(&["PermissionsBoundary"]), role)),
    }
    steps.extend(without_policies(update.id, &update.old.effective, new));
    let changed = update.added("Policies");
    let is_changed = |policy: &&Value| changed.iter().any(|other| other["PolicyName"] == policy["PolicyName"]);
    let added = [
        ("ManagedPolicyArns".to_owned(), json!(update.added("ManagedPolicyArns"))),
        ("Policies".to_owned(), list(new, "Policies").iter().filter(is_changed).cloned().collect()),
    ];
    steps.extend(policies(update.id, &Properties::from_iter(added)));
    steps
}

pub const ROLE: Kind = Kind {
    name: "AWS::IAM::Role",
    service: "iam",
    model: "iam",
    naming: Some(Naming { property: "RoleName", chars_max: 64, is_lowercase: false }),
    create: |properties| Some(("CreateRole", properties.clone().into())),
    complete: policies,
    find: |id| Some(("GetRole", json!({"RoleName": id}))),
    description_pointer: "/Role",
    attributes: |_, description| json!({"Arn": description["Arn"], "RoleId": description["RoleId"]}),
    defaults: |_| json!({"Description": "", "MaxSessionDuration": 3_600}),
    ignored: &["MaxSigninSessionDuration"],
    update: update_role,
    delete: |id, properties, _| {
        let mut steps = without_policies(id, properties, &Properties::new());
        steps.push(("DeleteRole", json!({"RoleName": id})));
        steps
    },
    tagging: Some(Tagging::with("TagRole", "UntagRole", |id, _| json!({"RoleName": id}))),
    ..DEFAULT
};

/// What an `AWS::IAM::Policy` can be added to: the property, the parameter's name, and the operations.
const IDENTITY_TYPES: [(&str, &str, &str, &str); 3] = [
    ("Roles", "RoleName", "PutRolePolicy", "DeleteRolePolicy"),
    ("Users", "UserName", "PutUserPolicy", "DeleteUserPolicy"),
    ("Groups", "GroupName", "PutGroupPolicy", "DeleteGroupPolicy"),
];

fn put_policies(properties: &Properties) -> Vec<Step> {
    let (name, document) = (properties.get("PolicyName"), properties.get("PolicyDocument"));
    let to = |(holders, member, put, _): &(&str, &str, &'static str, &str)| {
        let write = |holder: &Value| (*put, json!({*member: holder, "PolicyName": name, "PolicyDocument": document}));
        list(properties, holders).iter().map(write).collect::<Vec<Step>>()
    };
    IDENTITY_TYPES.iter().flat_map(to).collect()
}

fn delete_policies(properties: &Properties, remaining: &Properties) -> Vec<Step> {
    let name = properties.get("PolicyName");
    let from = |(holders, member, _, delete): &(&str, &str, &str, &'static str)| {
        let is_gone =
            |holder: &&Value| !list(remaining, holders).contains(holder) || remaining.get("PolicyName") != name;
        let remove = |holder: &Value| (*delete, json!({*member: holder, "PolicyName": name}));
        list(properties, holders).iter().filter(is_gone).map(remove).collect::<Vec<Step>>()
    };
    IDENTITY_TYPES.iter().flat_map(from).collect()
}

/// Excludes roles, users and groups that have the same policy through another resource of the stack.
fn exclude_shared(properties: &mut Properties, other: &Properties) {
    if properties.get("PolicyName") != other.get("PolicyName") {
        return;
    }
    for (holders, ..) in IDENTITY_TYPES {
        if let Some(Value::Array(all)) = properties.get_mut(holders) {
            all.retain(|holder| !list(other, holders).contains(holder));
        }
    }
}

pub const POLICY: Kind = Kind {
    name: "AWS::IAM::Policy",
    service: "iam",
    model: "iam",
    complete: |_, properties| put_policies(properties),
    update: |update| {
        let mut changed = update.new.effective.clone();
        if !update.differs("PolicyName") && !update.differs("PolicyDocument") {
            changed.extend(
                IDENTITY_TYPES.iter().map(|(holders, ..)| ((*holders).to_owned(), json!(update.added(holders)))),
            );
        }
        // In this order, a renamed policy that denies something is never absent.
        put_policies(&changed)
            .into_iter()
            .chain(delete_policies(&update.old.effective, &update.new.effective))
            .collect()
    },
    exclude_shared,
    delete: |_, properties, _| delete_policies(properties, &Properties::new()),
    ..DEFAULT
};

pub const INSTANCE_PROFILE: Kind = Kind {
    name: "AWS::IAM::InstanceProfile",
    service: "iam",
    model: "iam",
    naming: Some(Naming { property: "InstanceProfileName", chars_max: 128, is_lowercase: false }),
    create: |properties| Some(("CreateInstanceProfile", properties.clone().into())),
    complete: |id, properties| {
        let add = |role: &Value| ("AddRoleToInstanceProfile", json!({"InstanceProfileName": id, "RoleName": role}));
        list(properties, "Roles").iter().map(add).collect()
    },
    find: |id| Some(("GetInstanceProfile", json!({"InstanceProfileName": id}))),
    description_pointer: "/InstanceProfile",
    attributes: |_, description| json!({"Arn": description["Arn"]}),
    defaults: |_| json!({"Path": "/"}),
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
    ..DEFAULT
};
