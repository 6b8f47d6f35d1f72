//! IAM's users, groups and access keys.

use super::iam::{GROUPS, USERS, update_boundary};
use super::*;
use crate::calls::{is_missing, status_reason};

const LOGIN: &str = "LoginProfile";

fn membership(operation: &'static str, group: &Value, user: &Value) -> Step {
    (operation, json!({"GroupName": group, "UserName": user}))
}

fn login(operation: &'static str, id: &str, properties: &Properties) -> Option<Step> {
    let profile = properties.get(LOGIN)?;
    let must_reset = profile.get("PasswordResetRequired").unwrap_or(&Value::Bool(false));
    Some((operation, json!({"UserName": id, "Password": profile["Password"], "PasswordResetRequired": must_reset})))
}

/// A password that the user has set stays until the template changes its own.
fn update_login(update: &Update<'_>) -> Option<Step> {
    let (old, new) = (&update.old.effective, &update.new.effective);
    if !update.differs(LOGIN) {
        return None;
    }
    if !new.contains_key(LOGIN) {
        return Some(("DeleteLoginProfile", json!({"UserName": update.id})));
    }
    if update.response.is_null() {
        return login("CreateLoginProfile", update.id, new);
    }
    let (operation, mut request) = login("UpdateLoginProfile", update.id, new)?;
    if old.get(LOGIN).is_some_and(|old| old["Password"] == request["Password"]) {
        request["Password"] = Value::Null;
    }
    Some((operation, request))
}

fn update_path(update: &Update<'_>, operation: &'static str, member: &str) -> Option<Step> {
    Some((operation, json!({member: update.id, "NewPath": update.change("Path")?})))
}

fn update_user(update: &Update<'_>) -> Vec<Step> {
    let user = &json!(update.id);
    let mut steps = Vec::from_iter(update_path(update, "UpdateUser", "UserName"));
    steps.extend(update_boundary(update, &USERS, "PutUserPermissionsBoundary", "DeleteUserPermissionsBoundary"));
    steps.extend(update.removed("Groups").into_iter().map(|group| membership("RemoveUserFromGroup", group, user)));
    steps.extend(update.added("Groups").into_iter().map(|group| membership("AddUserToGroup", group, user)));
    steps.extend(USERS.update_policies(update));
    steps.extend(update_login(update));
    steps
}

pub const USER: Kind = Kind {
    name: "AWS::IAM::User",
    service: "iam",
    model: "iam",
    naming: Some(Naming { property: "UserName", chars_max: 64, is_lowercase: false }),
    create: |properties| Some(("CreateUser", properties.clone().into())),
    complete: |id, properties| {
        let groups = list(properties, "Groups").iter().map(|group| membership("AddUserToGroup", group, &id.into()));
        groups.chain(USERS.add_policies(id, properties)).chain(login("CreateLoginProfile", id, properties)).collect()
    },
    find: |id| Some(("GetUser", json!({"UserName": id}))),
    description_pointer: "/User",
    attributes: |_, description| json!({"Arn": description["Arn"]}),
    tagging: Some(Tagging::with("TagUser", "UntagUser", |id, _| json!({"UserName": id}))),
    defaults: |_| json!({"LoginProfile/PasswordResetRequired": false, "Path": "/"}),
    ignored: &["LoginProfile/MaxSigninSessionDuration"],
    secrets: &[LOGIN],
    on_error: |operation, e| match operation {
        "CreateLoginProfile" => ignore_if(e.code == "EntityAlreadyExists"),
        "GetLoginProfile" => ignore_if(is_missing(e)),
        _ => Reaction::Fail,
    },
    lookup: |update| update.change(LOGIN).map(|_| ("GetLoginProfile", json!({"UserName": update.id}))),
    update: update_user,
    delete: |id, properties, _| {
        let user = json!({"UserName": id});
        let leave = |group: &Value| membership("RemoveUserFromGroup", group, &id.into());
        let mut steps = Vec::from_iter(properties.get(LOGIN).map(|_| ("DeleteLoginProfile", user.clone())));
        steps.extend(list(properties, "Groups").iter().map(leave));
        steps.extend(USERS.remove_policies(id, properties, &Properties::new()));
        steps.push(("DeleteUser", user));
        steps
    },
    ..DEFAULT
};

pub const GROUP: Kind = Kind {
    name: "AWS::IAM::Group",
    service: "iam",
    model: "iam",
    naming: Some(Naming { property: "GroupName", chars_max: 128, is_lowercase: false }),
    create: |properties| Some(("CreateGroup", properties.clone().into())),
    complete: |id, properties| GROUPS.add_policies(id, properties),
    find: |id| Some(("GetGroup", json!({"GroupName": id}))),
    description_pointer: "/Group",
    attributes: |_, description| json!({"Arn": description["Arn"]}),
    defaults: |_| json!({"Path": "/"}),
    update: |update| {
        update_path(update, "UpdateGroup", "GroupName").into_iter().chain(GROUPS.update_policies(update)).collect()
    },
    delete: |id, properties, _| {
        let mut steps = GROUPS.remove_policies(id, properties, &Properties::new());
        steps.push(("DeleteGroup", json!({"GroupName": id})));
        steps
    },
    ..DEFAULT
};

/// One call for each of the users.
fn memberships(operation: &'static str, properties: &Properties) -> Vec<Step> {
    let group = properties.get("GroupName").unwrap_or(&Value::Null);
    list(properties, "Users").iter().map(|user| membership(operation, group, user)).collect()
}

fn exclude_members(properties: &mut Properties, other: &Properties) {
    if properties.get("GroupName") == other.get("GroupName") {
        exclude(properties, other, "Users");
    }
}

pub const GROUP_ADDITION: Kind = Kind {
    name: "AWS::IAM::UserToGroupAddition",
    service: "iam",
    model: "iam",
    complete: |_, properties| memberships("AddUserToGroup", properties),
    derived_attributes: |id, _| json!({"Id": id}),
    unordered: &["Users"],
    update: |update| {
        let (mut removed, mut added) = (update.old.effective.clone(), update.new.effective.clone());
        exclude_members(&mut removed, &update.new.effective);
        exclude_members(&mut added, &update.old.effective);
        [memberships("RemoveUserFromGroup", &removed), memberships("AddUserToGroup", &added)].concat()
    },
    exclude_shared: exclude_members,
    delete: |_, properties, _| memberships("RemoveUserFromGroup", properties),
    ..DEFAULT
};

pub const ACCESS_KEY: Kind = Kind {
    name: "AWS::IAM::AccessKey",
    service: "iam",
    model: "iam",
    handler: Some(&AccessKey),
    defaults: |_| json!({"Status": "Active"}),
    secrets: &["SecretAccessKey"],
    ..DEFAULT
};

/// Only the response of its creation has the secret.
struct AccessKey;

fn failed(e: AwsError) -> Stop {
    Stop::Failed(status_reason(&ACCESS_KEY, &e))
}

/// Without `UserName`, IAM would act on the caller's own keys.
fn key_request(id: &str, properties: &Properties) -> Result<Value, Stop> {
    match has(properties, "UserName") {
        true => Ok(renamed(properties, &[], json!({"AccessKeyId": id}))),
        false => Err(Stop::Failed("Property UserName cannot be empty.".to_owned())),
    }
}

impl Handler for AccessKey {
    fn create<'w>(&self, worker: &'w mut Worker, properties: &'w Properties) -> BoxFuture<'w, Result<Value, Stop>> {
        Box::pin(async move {
            let response = worker.call_once(&ACCESS_KEY, "CreateAccessKey", key_request("", properties)?).await;
            let key = &response.map_err(failed)?["AccessKey"];
            worker.resource.physical = key["AccessKeyId"].as_str().unwrap_or_default().to_owned();
            worker.set_status("CREATE_IN_PROGRESS", "Resource creation Initiated").await?;
            if properties.get("Status").is_some_and(|status| status != "Active") {
                let request = key_request(&worker.resource.physical, properties)?;
                worker.call(&ACCESS_KEY, "UpdateAccessKey", request).await.map_err(failed)?;
            }
            Ok(json!({"Id": key["AccessKeyId"], "SecretAccessKey": key["SecretAccessKey"]}))
        })
    }

    fn update<'w>(&self, worker: &'w mut Worker, comparison: &'w Comparison) -> BoxFuture<'w, Result<Value, Stop>> {
        Box::pin(async move {
            let mut request = key_request(&worker.resource.physical, &comparison.new.effective)?;
            request["Status"] = json!(comparison.new.value("Status"));
            worker.call(&ACCESS_KEY, "UpdateAccessKey", request).await.map_err(failed)?;
            Ok(serde_json::from_str(&worker.resource.attributes).unwrap_or_default())
        })
    }

    fn delete<'w>(&self, worker: &'w mut Worker, properties: &'w Properties) -> BoxFuture<'w, Result<(), Stop>> {
        Box::pin(async move {
            if worker.resource.physical.is_empty() {
                let created = worker.close_receipt().await.map_err(|_| Stop::Retry)?;
                let Some(id) = created["AccessKey"]["AccessKeyId"].as_str() else { return Ok(()) };
                worker.resource.physical = id.to_owned();
            }
            let request = key_request(&worker.resource.physical, properties)?;
            match worker.call(&ACCESS_KEY, "DeleteAccessKey", request).await {
                Err(e) if !is_missing(&e) => Err(failed(e)),
                _ => Ok(()),
            }
        })
    }
}
