//! Users, groups, access keys and MFA devices.

use super::BASE;
use super::items::{GROUP_ITEM, USER_ITEM};
use super::roles::{GROUPS, USERS, attached_policies, boundary, inline_policies, update_boundary};
use breakwater_descriptions::json::pluck;
use breakwater_descriptions::stack::{
    Calls, Change, Deletion, Delivery, Drift, DynWork, Id, Lifecycle, Naming, Pending, Properties, Read, Rules,
    StackType, Step, Stop, Update, exclude, has, ignore_if, is_missing, list, renamed,
};
use breakwater_descriptions::{ArnForm, Facet, Find, Listing, NOT_AT_AWS, ResourceType, Tagging, query};
use serde_json::{Value, json};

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
    // If the template adds a password, IAM refuses it for a user who has one. The stack would later delete that.
    if update.response.is_null() || !(old.contains_key(LOGIN) || update.is_rollback) {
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
    // The password is first. If it is refused after another change, the rollback would delete the user's own.
    let mut steps = Vec::from_iter(update_login(update));
    steps.extend(update_path(update, "UpdateUser", "UserName"));
    steps.extend(update_boundary(update, &USERS, "PutUserPermissionsBoundary", "DeleteUserPermissionsBoundary"));
    steps.extend(update.removed("Groups").into_iter().map(|group| membership("RemoveUserFromGroup", group, user)));
    steps.extend(update.added("Groups").into_iter().map(|group| membership("AddUserToGroup", group, user)));
    steps.extend(USERS.update_policies(update));
    steps
}

pub const USER: ResourceType = ResourceType {
    name: "AWS::IAM::User",
    arn: Some(ArnForm::new("user")),
    find: Some(Find::new("GetUser", "/User", |id| json!({"UserName": id}))),
    listing: Some(Listing {
        id: "/UserName",
        name: "/UserName",
        arn: "/Arn",
        created: "/CreateDate",
        columns: &[("Path", "/Path")],
        ..Listing::new("Users", query("iam", "ListUsers", "/Users/*"))
    }),
    tagging: Some(
        Tagging::with("TagUser", "UntagUser", |id, _| json!({"UserName": id})).listed_by("ListUserTags", "/Tags/*"),
    ),
    stack: Some(&USER_STACK),
    config: Some(&USER_ITEM),
    ..BASE
};

const USER_STACK: StackType = StackType {
    naming: Some(Naming { property: "UserName", chars_max: 64, is_lowercase: false }),
    calls: Calls {
        create: |properties| Some(("CreateUser", properties.clone().into())),
        complete: |id, properties| {
            let groups = list(properties, "Groups").iter().map(|group| membership("AddUserToGroup", group, &id.into()));
            groups
                .chain(USERS.add_policies(id, properties))
                .chain(login("CreateLoginProfile", id, properties))
                .collect()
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
        on_error: |operation, e| ignore_if(operation == "GetLoginProfile" && is_missing(e)),
        ..Calls::NONE
    },
    attributes: |_, description| json!({"Arn": description["Arn"]}),
    rules: Rules {
        defaults: |_| json!({"LoginProfile/PasswordResetRequired": false, "Path": "/"}),
        ignored: &["LoginProfile/MaxSigninSessionDuration"],
        secrets: &[LOGIN],
        ..Rules::NONE
    },
    drift: Drift {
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
        ..Drift::DEFAULT
    },
    ..StackType::DEFAULT
};

pub const GROUP: ResourceType = ResourceType {
    name: "AWS::IAM::Group",
    arn: Some(ArnForm::new("group")),
    find: Some(Find::new("GetGroup", "/Group", |id| json!({"GroupName": id}))),
    listing: Some(Listing {
        id: "/GroupName",
        name: "/GroupName",
        arn: "/Arn",
        created: "/CreateDate",
        columns: &[("Path", "/Path")],
        ..Listing::new("Groups", query("iam", "ListGroups", "/Groups/*"))
    }),
    stack: Some(&GROUP_STACK),
    config: Some(&GROUP_ITEM),
    lacks: &[(Facet::Tags, NOT_AT_AWS)],
    ..BASE
};

const GROUP_STACK: StackType = StackType {
    naming: Some(Naming { property: "GroupName", chars_max: 128, is_lowercase: false }),
    calls: Calls {
        create: |properties| Some(("CreateGroup", properties.clone().into())),
        complete: |id, properties| GROUPS.add_policies(id, properties),
        update: |update| {
            update_path(update, "UpdateGroup", "GroupName").into_iter().chain(GROUPS.update_policies(update)).collect()
        },
        delete: |id, properties, _| {
            let mut steps = GROUPS.remove_policies(id, properties, &Properties::new());
            steps.push(("DeleteGroup", json!({"GroupName": id})));
            steps
        },
        ..Calls::NONE
    },
    attributes: |_, description| json!({"Arn": description["Arn"]}),
    rules: Rules { defaults: |_| json!({"Path": "/"}), ..Rules::NONE },
    drift: Drift {
        reads: &[
            attached_policies(|target| ("ListAttachedGroupPolicies", json!({"GroupName": target.id}))),
            inline_policies(
                |target| ("ListGroupPolicies", json!({"GroupName": target.id})),
                |target, name| ("GetGroupPolicy", json!({"GroupName": target.id, "PolicyName": name})),
            ),
        ],
        ..Drift::DEFAULT
    },
    ..StackType::DEFAULT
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

pub const GROUP_ADDITION: ResourceType =
    ResourceType { name: "AWS::IAM::UserToGroupAddition", stack: Some(&GROUP_ADDITION_STACK), ..BASE };

const GROUP_ADDITION_STACK: StackType = StackType {
    calls: Calls {
        complete: |_, properties| memberships("AddUserToGroup", properties),
        update: |update| {
            let (mut removed, mut added) = (update.old.effective.clone(), update.new.effective.clone());
            exclude_members(&mut removed, &update.new.effective);
            exclude_members(&mut added, &update.old.effective);
            [memberships("RemoveUserFromGroup", &removed), memberships("AddUserToGroup", &added)].concat()
        },
        delete: |_, properties, _| memberships("RemoveUserFromGroup", properties),
        ..Calls::NONE
    },
    derived_attributes: |id, _| json!({"Id": id}),
    rules: Rules { unordered: &["Users"], ..Rules::NONE },
    deletion: Deletion { exclude_shared: exclude_members, ..Deletion::DEFAULT },
    ..StackType::DEFAULT
};

pub const ACCESS_KEY: ResourceType =
    ResourceType { name: "AWS::IAM::AccessKey", stack: Some(&ACCESS_KEY_STACK), ..BASE };

const ACCESS_KEY_STACK: StackType = StackType {
    id: Id::Created("/AccessKey/AccessKeyId"),
    lifecycle: &AccessKey,
    rules: Rules { defaults: |_| json!({"Status": "Active"}), secrets: &["SecretAccessKey"], ..Rules::NONE },
    ..StackType::DEFAULT
};

/// Without `UserName`, IAM would act on the caller's own keys.
fn key_request(id: &str, properties: &Properties) -> Result<Value, Stop> {
    match has(properties, "UserName") {
        true => Ok(renamed(properties, &[], json!({"AccessKeyId": id}))),
        false => Err(Stop::Failed("Property UserName cannot be empty.".to_owned())),
    }
}

/// Only the response of its creation has the secret.
struct AccessKey;

impl Lifecycle for AccessKey {
    fn create<'w>(
        &self,
        work: &'w mut DynWork,
        kind: &'static ResourceType,
        properties: Properties,
    ) -> Pending<'w, Value> {
        Box::pin(async move {
            let step = ("CreateAccessKey", key_request("", &properties)?);
            let response = work.dispatch(kind, step, Delivery::Creation).await.result.map_err(|e| kind.failure(&e))?;
            let key = &response["AccessKey"];
            work.record_id(key["AccessKeyId"].as_str().unwrap_or_default().to_owned()).await?;
            if properties.get("Status").is_some_and(|status| status != "Active") {
                work.request(kind, ("UpdateAccessKey", key_request(work.progress().id, &properties)?)).await?;
            }
            Ok(json!({"Id": key["AccessKeyId"], "SecretAccessKey": key["SecretAccessKey"]}))
        })
    }

    fn update<'w>(&self, work: &'w mut DynWork, change: &'w mut Change) -> Pending<'w, Value> {
        Box::pin(async move {
            change.is_changed = true;
            let mut request = key_request(work.progress().id, &change.comparison.new.effective)?;
            request["Status"] = json!(change.comparison.new.value("Status"));
            work.request(change.kind(), ("UpdateAccessKey", request)).await?;
            Ok(work.attributes())
        })
    }

    fn delete<'w>(
        &self,
        work: &'w mut DynWork,
        kind: &'static ResourceType,
        properties: Properties,
    ) -> Pending<'w, ()> {
        Box::pin(async move {
            let Some(id) = work.existing_id(kind, &properties).await? else { return Ok(()) };
            work.run_deletion_steps(kind, vec![("DeleteAccessKey", key_request(&id, &properties)?)]).await
        })
    }
}

pub const MFA_DEVICE: ResourceType = ResourceType {
    name: "AWS::IAM::VirtualMFADevice",
    arn: Some(ArnForm::new("mfa")),
    listing: Some(Listing {
        id: "/SerialNumber",
        arn: "/SerialNumber",
        columns: &[("User", "/User/UserName")],
        ..Listing::new("Virtual MFA devices", query("iam", "ListVirtualMFADevices", "/VirtualMFADevices/*"))
    }),
    tagging: Some(
        Tagging::with("TagMFADevice", "UntagMFADevice", |id, _| json!({"SerialNumber": id}))
            .read_by("ListMFADeviceTags", "/Tags/*"),
    ),
    lacks: &[(
        Facet::Stack,
        "A stack would have to compute codes from the seed, which only the device's owner should have.",
    )],
    ..BASE
};
