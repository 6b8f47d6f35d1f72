//! CreateUser, ModifyUser, DescribeUsers, DeleteUser: who may log in to the caches of a user group.

use crate::access::checked;
use crate::prelude::*;
use crate::request::{DEFAULT_USER, default_user, hashed, name};
use crate::user_groups::UserGroupRecord;
use breakwater_cache_contract::servers::{INTERNAL_USER, User};
use breakwater_types::Scope;
use serde::Serialize;

const NAME_CHARS_MAX: usize = 40;
const PASSWORDS_MAX: usize = 2;

/// It may get fields at its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserRecord {
    /// In lower case.
    pub id: String,
    /// What it logs in as. Users of different groups may share it.
    pub name: String,
    /// SHA-256 of each. Without any, none is asked for.
    pub passwords: Vec<String>,
    pub access: String,
    pub tags: Tags,
}

impl Resource for UserRecord {
    const KIND: Kind = USER;

    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }
}

impl UserRecord {
    /// Each account has it.
    pub fn default_one() -> Self {
        let User { name, access, .. } = default_user(vec![]);
        UserRecord { id: name.clone(), name, passwords: vec![], access: format!("on {access}"), tags: Tags::new() }
    }

    /// As caches have it.
    pub fn login(&self) -> User {
        let (name, passwords, access) = (self.name.clone(), self.passwords.clone(), self.access.clone());
        User { name, is_enabled: true, passwords, access }
    }

    fn shown(&self, scope: &Scope, groups: &[UserGroupRecord]) -> Value {
        let its: Vec<&str> = groups.iter().filter(|g| g.users.contains(&self.id)).map(|g| g.id.as_str()).collect();
        let authentication = match self.passwords.len() {
            0 => json!({"Type": "no-password"}),
            count => json!({"Type": "password", "PasswordCount": count}),
        };
        json!({
            "UserId": self.id,
            "UserName": self.name,
            "Status": "active",
            "Engine": "redis",
            "MinimumEngineVersion": "6.0",
            "AccessString": self.access,
            "UserGroupIds": its,
            "Authentication": authentication,
            "ARN": USER.arn(scope, &self.id).to_string(),
        })
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Mode {
    #[serde(rename = "Type")]
    kind: String,
    #[serde(default)]
    passwords: Vec<String>,
}

/// How a user proves who it is, as both kinds of requests say it.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Proof {
    #[serde(default)]
    passwords: Vec<String>,
    no_password_required: Option<bool>,
    authentication_mode: Option<Mode>,
}

impl Proof {
    /// None where the request says nothing of it.
    fn passwords(&self) -> Result<Option<Vec<String>>, AwsError> {
        let (given, is_free) = match &self.authentication_mode {
            None => (&self.passwords, self.no_password_required == Some(true)),
            Some(_) if !self.passwords.is_empty() || self.no_password_required.is_some() => {
                return Err(invalid_combination(
                    "AuthenticationMode can't be used with Passwords or NoPasswordRequired.",
                ));
            }
            Some(mode) if mode.kind == "iam" => {
                return Err(invalid_combination("Authentication by IAM isn't available in this region yet."));
            }
            Some(mode) => (&mode.passwords, mode.kind == "no-password-required"),
        };
        match (given.len(), is_free) {
            (0, false) => Ok(None),
            (0, true) => Ok(Some(vec![])),
            (1..=PASSWORDS_MAX, false) => {
                given.iter().map(|password| hashed(password)).collect::<Result<_, _>>().map(Some)
            }
            (_, true) => Err(invalid_combination("A user without a password can't have one.")),
            _ => Err(invalid_parameter(format!("A user has at most {PASSWORDS_MAX} passwords."))),
        }
    }
}

/// The region's Redis has no other engine beside it.
pub fn check_engine(engine: Option<&str>) -> Result<(), AwsError> {
    match engine.map(str::to_lowercase).as_deref() {
        None | Some("redis") => Ok(()),
        Some(other) => Err(invalid_parameter(format!("Invalid engine {other}: users are those of redis."))),
    }
}

fn user_name(name: &str) -> Result<String, AwsError> {
    let is_good =
        !name.is_empty() && name.len() <= 128 && name.chars().all(|c| c.is_ascii_graphic()) && name != INTERNAL_USER;
    is_good.then(|| name.to_owned()).ok_or_else(|| invalid_parameter(format!("Invalid user name: {name}")))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    user_id: String,
    user_name: String,
    engine: String,
    access_string: String,
    #[serde(default)]
    tags: Vec<Tag>,
    #[serde(flatten)]
    proof: Proof,
}

pub struct CreateUser;

impl OnResource for CreateUser {
    on_resource!(CreateUser, CreateRequest, Access::Write, USER);

    fn named(request: &CreateRequest) -> &str {
        &request.user_id
    }

    fn tags(request: &CreateRequest) -> Option<&[Tag]> {
        Some(&request.tags)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        check_engine(Some(&request.engine))?;
        let passwords = request
            .proof
            .passwords()?
            .ok_or_else(|| invalid_combination("A user needs Passwords, or NoPasswordRequired."))?;
        let mut user = UserRecord {
            id: name("UserId", &request.user_id, NAME_CHARS_MAX)?,
            name: user_name(&request.user_name)?,
            passwords,
            access: checked(&request.access_string)?,
            tags: Tags::new(),
        };
        add_tags(&mut user.tags, &request.tags)?;
        ctx.commit(call, || async {
            if user.id == DEFAULT_USER || ctx.resource::<UserRecord>(call, &user.id).await?.is_some() {
                return Err(AwsError::client("UserAlreadyExists", format!("User {} already exists.", user.id)));
            }
            let at = USER.key(&call.scope, &user.id);
            Ok(Change {
                compares: vec![Compare::Absent(at.clone())],
                ops: vec![put(at, &user)?],
                response: user.shown(&call.scope, &[]),
            })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ModifyRequest {
    user_id: String,
    access_string: Option<String>,
    append_access_string: Option<String>,
    engine: Option<String>,
    #[serde(flatten)]
    proof: Proof,
}

pub struct ModifyUser;

impl OnResource for ModifyUser {
    on_resource!(ModifyUser, ModifyRequest, Access::Write, USER);

    fn named(request: &ModifyRequest) -> &str {
        &request.user_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ModifyRequest) -> Result<Value, AwsError> {
        check_engine(request.engine.as_deref())?;
        let passwords = request.proof.passwords()?;
        ctx.commit(call, || async {
            let mut user: Versioned<UserRecord> = ctx.existing(call, &request.user_id).await?;
            if let Some(passwords) = &passwords {
                user.record.passwords.clone_from(passwords);
            }
            if let Some(access) = &request.access_string {
                user.record.access = checked(access)?;
            }
            if let Some(more) = &request.append_access_string {
                user.record.access = checked(&format!("{} {more}", user.record.access))?;
            }
            let groups = ctx.groups_of(call, &user.record.id).await?;
            let (mut compares, mut ops) = (vec![user.unchanged()], vec![user.put()?]);
            for group in &groups {
                ctx.let_in(call, &group.record, Some(&user.record), (&mut compares, &mut ops)).await?;
                compares.push(group.unchanged());
            }
            let groups: Vec<UserGroupRecord> = groups.into_iter().map(|group| group.record).collect();
            Ok(Change { compares, ops, response: user.record.shown(&call.scope, &groups) })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Filter {
    name: String,
    values: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    user_id: Option<String>,
    engine: Option<String>,
    #[serde(default)]
    filters: Vec<Filter>,
    max_records: Option<usize>,
    marker: Option<String>,
}

pub struct DescribeUsers;

impl OnResource for DescribeUsers {
    on_resource!(DescribeUsers, DescribeRequest, Access::List, USER);

    fn named(request: &DescribeRequest) -> &str {
        request.user_id.as_deref().unwrap_or("*")
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        check_engine(request.engine.as_deref())?;
        if let Some(filter) = request.filters.iter().find(|filter| !["user-id", "user-name"].contains(&&*filter.name)) {
            return Err(invalid_parameter(format!("Invalid filter: {}", filter.name)));
        }
        let mut all: Vec<UserRecord> = ctx.list(call).await?;
        all.push(UserRecord::default_one());
        if let Some(named) = &request.user_id {
            all.retain(|user| user.id == name_of(named));
            if all.is_empty() {
                return Err((USER.not_found)(named));
            }
        }
        all.retain(|user| {
            let of = |filter: &Filter| if filter.name == "user-id" { &user.id } else { &user.name };
            request.filters.iter().all(|filter| filter.values.contains(of(filter)))
        });
        let groups: Vec<UserGroupRecord> = ctx.list(call).await?;
        let shown = all.iter().map(|user| (user.id.clone(), user.shown(&call.scope, &groups))).collect();
        let page = page(shown, request.max_records, request.marker.as_deref())?;
        Ok(paged("Users", page.items, page.next))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    user_id: String,
}

pub struct DeleteUser;

impl OnResource for DeleteUser {
    on_resource!(DeleteUser, DeleteRequest, Access::Write, USER);

    fn named(request: &DeleteRequest) -> &str {
        &request.user_id
    }

    /// Groups lose it, and caches with them. The last one that logs in without a name has to be replaced first.
    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let user: Versioned<UserRecord> = ctx.existing(call, &request.user_id).await?;
            let (mut compares, mut ops) = (vec![user.unchanged()], vec![user.delete()]);
            for mut group in ctx.groups_of(call, &user.record.id).await? {
                if user.record.name == DEFAULT_USER {
                    let message = format!("User {} is the default user of {}.", user.record.id, group.record.id);
                    return Err(AwsError::client("DefaultUserAssociatedToUserGroup", message));
                }
                group.record.users.retain(|id| *id != user.record.id);
                ctx.let_in(call, &group.record, None, (&mut compares, &mut ops)).await?;
                compares.push(group.unchanged());
                ops.push(group.put()?);
            }
            let mut gone = user.record.shown(&call.scope, &[]);
            gone["Status"] = "deleting".into();
            Ok(Change { compares, ops, response: gone })
        })
        .await
    }
}
