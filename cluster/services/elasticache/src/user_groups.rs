//! CreateUserGroup, ModifyUserGroup, DescribeUserGroups and DeleteUserGroup.

use crate::kinds::of_kind;
use crate::prelude::*;
use crate::users::{DEFAULT_USER, UserRecord, default_user, is_valkey, user_engine};
use crate::validation::validate_name;
use breakwater_cache_contract::servers::{self, User};
use breakwater_resources::Page;
use breakwater_types::Scope;
use serde::Serialize;
use std::collections::BTreeSet;

const NAME_CHARS_MAX: usize = 40;
const USERS_MAX: usize = 100;

/// New fields go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserGroupRecord {
    /// The id is in lower case.
    pub id: String,
    /// The ids of the users.
    pub users: Vec<String>,
    pub tags: Tags,
    /// Set from format 8 on.
    pub is_valkey: bool,
}

impl Record for UserGroupRecord {
    const KIND: ResourceKind = USER_GROUP;

    fn name(&self) -> &str {
        &self.id
    }
}

impl Tagged for UserGroupRecord {
    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }
}

impl UserGroupRecord {
    fn describe(&self, scope: &Scope, caches: &[CacheConfig]) -> Value {
        let cache_names: Vec<&str> =
            caches.iter().filter(|c| c.user_group == self.id).map(|c| c.name.as_str()).collect();
        json!({
            "UserGroupId": self.id,
            "Status": "active",
            "Engine": user_engine(self.is_valkey),
            "UserIds": self.users,
            "MinimumEngineVersion": "6.0",
            "ReplicationGroups": cache_names,
            "ARN": USER_GROUP.arn(scope, &self.id).to_string(),
        })
    }
}

/// The comparisons and writes of a change.
type Writes<'w> = (&'w mut Vec<Compare>, &'w mut Vec<Op>);

impl Context {
    /// Returns a group's users, and comparisons that hold while they are unchanged. `changed` replaces the stored
    /// version of one user.
    async fn redis_users(
        &self,
        call: &Call,
        group: &UserGroupRecord,
        changed: Option<&UserRecord>,
    ) -> Result<(Vec<User>, Vec<Compare>), AwsError> {
        let (mut users, mut compares) = (Vec::new(), Vec::new());
        for id in &group.users {
            if let Some(changed) = changed.filter(|changed| changed.id == *id) {
                users.push(changed.redis_user());
            } else if id == DEFAULT_USER {
                users.push(UserRecord::builtin().redis_user());
            } else {
                let user: Versioned<UserRecord> = self.get(call, id).await?;
                compares.push(user.unchanged());
                users.push(user.record.redis_user());
            }
        }
        let names: BTreeSet<&str> = users.iter().map(|user| user.name.as_str()).collect();
        if names.len() != users.len() {
            return Err(AwsError::client("DuplicateUserName", "The users of a group must have different names."));
        }
        if !names.contains(DEFAULT_USER) {
            if !group.is_valkey {
                let message = "A user group needs a user with the name default.";
                return Err(AwsError::client("DefaultUserRequired", message));
            }
            // A server always has this user, so a Valkey group without one disables it.
            users.push(User { is_enabled: false, access: String::new(), ..default_user(vec![]) });
        }
        Ok((users, compares))
    }

    /// Returns the users for a cache that gets this group. The group is rewritten, so that a concurrent change of its
    /// users, which doesn't see the cache yet, fails its comparison.
    pub async fn attach_user_group(&self, call: &Call, group: &str) -> Result<(Vec<User>, Vec<Compare>, Op), AwsError> {
        let group: Versioned<UserGroupRecord> = self.get(call, group).await?;
        let (users, mut compares) = self.redis_users(call, &group.record, None).await?;
        compares.push(group.unchanged());
        Ok((users, compares, group.put()?))
    }

    /// Adds the writes that give the group's new users to all caches that use it.
    pub async fn update_cache_users(
        &self,
        call: &Call,
        group: &UserGroupRecord,
        changed: Option<&UserRecord>,
        (compares, ops): Writes<'_>,
    ) -> Result<(), AwsError> {
        let (users, unchanged) = self.redis_users(call, group, changed).await?;
        compares.extend(unchanged);
        for cache in self.all::<CacheConfig>(call).await?.iter().filter(|cache| cache.user_group == group.id) {
            for id in cache.server_ids() {
                let servers: Option<Versioned<CacheRecord>> = self.store().find(call, servers::key(&id)).await?;
                let Some(mut servers) = servers else { continue };
                servers.record.users.clone_from(&users);
                compares.push(servers.unchanged());
                ops.push(servers.put()?);
            }
        }
        Ok(())
    }

    pub async fn groups_with_user(&self, call: &Call, user: &str) -> Result<Vec<Versioned<UserGroupRecord>>, AwsError> {
        let mut groups = Vec::new();
        for group in
            self.all::<UserGroupRecord>(call).await?.iter().filter(|group| group.users.iter().any(|id| id == user))
        {
            groups.extend(self.find(call, &group.id).await?);
        }
        Ok(groups)
    }
}

fn user_ids(ids: &[String]) -> Result<Vec<String>, AwsError> {
    let ids: BTreeSet<String> = ids.iter().map(|id| canonical_name(id)).collect();
    match ids.len() > USERS_MAX {
        true => Err(AwsError::client("UserQuotaExceeded", format!("A user group has at most {USERS_MAX} users."))),
        false => Ok(ids.into_iter().collect()),
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    user_group_id: String,
    engine: String,
    #[serde(default)]
    user_ids: Vec<String>,
    #[serde(default)]
    tags: Vec<Tag>,
}

pub struct CreateUserGroup;

impl ResourceOperation for CreateUserGroup {
    operation!(CreateUserGroup, CreateRequest, Access::Write, USER_GROUP);
    const TAGS: RequestTags<CreateRequest> = RequestTags::Adds(|request| &request.tags);

    fn resources(request: &CreateRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        Ok(of_kind(USER_GROUP, [&request.user_group_id]).chain(of_kind(USER, &request.user_ids)).collect())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        let is_valkey = is_valkey(ctx, &request.engine)?;
        let id = validate_name("UserGroupId", &request.user_group_id, NAME_CHARS_MAX)?;
        let group =
            UserGroupRecord { id, users: user_ids(&request.user_ids)?, tags: API.new_tags(&request.tags)?, is_valkey };
        ctx.commit(call, || async {
            if ctx.find::<UserGroupRecord>(call, &group.id).await?.is_some() {
                return Err((USER_GROUP.already_exists)(&group.id));
            }
            let (_, mut compares) = ctx.redis_users(call, &group, None).await?;
            let key = USER_GROUP.key(&call.scope, &group.id);
            compares.push(Compare::Absent(key.clone()));
            Ok(Change { compares, ops: vec![put(key, &group)?], response: group.describe(&call.scope, &[]) })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ModifyRequest {
    user_group_id: String,
    engine: Option<String>,
    #[serde(default)]
    user_ids_to_add: Vec<String>,
    #[serde(default)]
    user_ids_to_remove: Vec<String>,
}

pub struct ModifyUserGroup;

impl ResourceOperation for ModifyUserGroup {
    operation!(ModifyUserGroup, ModifyRequest, Access::Write, USER_GROUP);

    fn resources(request: &ModifyRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        let users = of_kind(USER, request.user_ids_to_add.iter().chain(&request.user_ids_to_remove));
        Ok(of_kind(USER_GROUP, [&request.user_group_id]).chain(users).collect())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ModifyRequest) -> Result<Value, AwsError> {
        let is_valkey = request.engine.as_deref().map(|engine| is_valkey(ctx, engine)).transpose()?;
        let (add, remove) = (user_ids(&request.user_ids_to_add)?, user_ids(&request.user_ids_to_remove)?);
        ctx.commit(call, || async {
            let mut group: Versioned<UserGroupRecord> = ctx.get(call, &request.user_group_id).await?;
            // A repeated request may name a user that has already left the group, but the user must exist.
            for id in remove.iter().filter(|id| *id != DEFAULT_USER && !group.record.users.contains(id)) {
                ctx.get::<UserRecord>(call, id).await?;
            }
            group.record.is_valkey = is_valkey.unwrap_or(group.record.is_valkey);
            let remaining = group.record.users.iter().filter(|id| !remove.contains(id)).cloned();
            group.record.users = user_ids(&remaining.chain(add.iter().cloned()).collect::<Vec<_>>())?;
            let (mut compares, mut ops) = (vec![group.unchanged()], vec![group.put()?]);
            ctx.update_cache_users(call, &group.record, None, (&mut compares, &mut ops)).await?;
            let caches: Vec<CacheConfig> = ctx.all(call).await?;
            Ok(Change { compares, ops, response: group.record.describe(&call.scope, &caches) })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    user_group_id: Option<String>,
    max_records: Option<usize>,
    marker: Option<String>,
}

pub struct DescribeUserGroups;

impl ResourceOperation for DescribeUserGroups {
    operation!(DescribeUserGroups, DescribeRequest, Access::List, USER_GROUP);

    fn name(request: &DescribeRequest) -> &str {
        request.user_group_id.as_deref().unwrap_or("*")
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let page: Page<UserGroupRecord> = ctx
            .page_or_one(call, request.user_group_id.as_deref(), request.marker.as_deref(), request.max_records)
            .await?;
        let caches: Vec<CacheConfig> = ctx.all(call).await?;
        Ok(API.page_response("UserGroups", page, |group| group.describe(&call.scope, &caches)))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    user_group_id: String,
}

pub struct DeleteUserGroup;

impl ResourceOperation for DeleteUserGroup {
    operation!(DeleteUserGroup, DeleteRequest, Access::Write, USER_GROUP);

    fn name(request: &DeleteRequest) -> &str {
        &request.user_group_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let group: Versioned<UserGroupRecord> = ctx.get(call, &request.user_group_id).await?;
            let caches: Vec<CacheConfig> = ctx.all(call).await?;
            if let Some(cache) = caches.iter().find(|cache| cache.user_group == group.record.id) {
                let message = format!("User group {} is in use by {}.", group.record.id, cache.name);
                return Err(AwsError::client("InvalidUserGroupState", message));
            }
            let mut description = group.record.describe(&call.scope, &[]);
            description["Status"] = "deleting".into();
            Ok(Change { compares: vec![group.unchanged()], ops: vec![group.delete()], response: description })
        })
        .await
    }
}
