//! CreateUserGroup, ModifyUserGroup, DescribeUserGroups, DeleteUserGroup: whose users a cache lets in.

use crate::prelude::*;
use crate::request::{DEFAULT_USER, name};
use crate::users::{UserRecord, check_engine};
use breakwater_cache_contract::servers::{self, User};
use breakwater_types::Scope;
use serde::Serialize;
use std::collections::BTreeSet;

const NAME_CHARS_MAX: usize = 40;
const USERS_MAX: usize = 100;

/// It may get fields at its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserGroupRecord {
    /// In lower case.
    pub id: String,
    /// By their ids.
    pub users: Vec<String>,
    pub tags: Tags,
}

impl Resource for UserGroupRecord {
    const KIND: Kind = USER_GROUP;

    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }
}

impl UserGroupRecord {
    fn shown(&self, scope: &Scope, caches: &[ReplicationGroup]) -> Value {
        let its: Vec<&str> = caches.iter().filter(|c| c.0.user_group == self.id).map(|c| c.0.name.as_str()).collect();
        json!({
            "UserGroupId": self.id,
            "Status": "active",
            "Engine": "redis",
            "UserIds": self.users,
            "MinimumEngineVersion": "6.0",
            "ReplicationGroups": its,
            "ARN": USER_GROUP.arn(scope, &self.id).to_string(),
        })
    }
}

/// What a change compares and writes.
type Writes<'w> = (&'w mut Vec<Compare>, &'w mut Vec<Op>);

impl Context {
    /// Those of a group, each with what says that it is still the same. `changed`: one as it will be.
    async fn logins(
        &self,
        call: &Call,
        ids: &[String],
        changed: Option<&UserRecord>,
    ) -> Result<(Vec<User>, Vec<Compare>), AwsError> {
        let (mut users, mut compares) = (Vec::new(), Vec::new());
        for id in ids {
            if let Some(changed) = changed.filter(|changed| changed.id == *id) {
                users.push(changed.login());
            } else if id == DEFAULT_USER {
                users.push(UserRecord::default_one().login());
            } else {
                let user: Versioned<UserRecord> = self.existing(call, id).await?;
                compares.push(user.unchanged());
                users.push(user.record.login());
            }
        }
        let names: BTreeSet<&str> = users.iter().map(|user| user.name.as_str()).collect();
        if names.len() != users.len() {
            return Err(AwsError::client("DuplicateUserName", "Users of one group need different names."));
        }
        if !names.contains(DEFAULT_USER) {
            let message = "A user group needs a user with the name default.";
            return Err(AwsError::client("DefaultUserRequired", message));
        }
        Ok((users, compares))
    }

    /// For a cache that is to have this group. The group is written again, so that a change of its users that doesn't see the cache yet fails.
    pub async fn logins_of(&self, call: &Call, group: &str) -> Result<(Vec<User>, Vec<Compare>, Op), AwsError> {
        let group: Versioned<UserGroupRecord> = self.existing(call, group).await?;
        let (users, mut compares) = self.logins(call, &group.record.users, None).await?;
        compares.push(group.unchanged());
        Ok((users, compares, group.put()?))
    }

    /// Has the caches of a group let in the users that it will have.
    pub async fn let_in(
        &self,
        call: &Call,
        group: &UserGroupRecord,
        changed: Option<&UserRecord>,
        (compares, ops): Writes<'_>,
    ) -> Result<(), AwsError> {
        let (users, unchanged) = self.logins(call, &group.users, changed).await?;
        compares.extend(unchanged);
        for cache in self.list::<ReplicationGroup>(call).await?.iter().filter(|cache| cache.0.user_group == group.id) {
            for id in cache.0.server_ids() {
                let servers: Option<Versioned<CacheRecord>> = self.store().find(call, servers::key(&id)).await?;
                let Some(mut servers) = servers else { continue };
                servers.record.users.clone_from(&users);
                compares.push(servers.unchanged());
                ops.push(servers.put()?);
            }
        }
        Ok(())
    }

    /// Those that have a user.
    pub async fn groups_of(&self, call: &Call, user: &str) -> Result<Vec<Versioned<UserGroupRecord>>, AwsError> {
        let mut found = Vec::new();
        for group in
            self.list::<UserGroupRecord>(call).await?.iter().filter(|group| group.users.iter().any(|id| id == user))
        {
            found.extend(self.resource(call, &group.id).await?);
        }
        Ok(found)
    }
}

fn user_ids(ids: &[String]) -> Result<Vec<String>, AwsError> {
    let ids: BTreeSet<String> = ids.iter().map(|id| name_of(id)).collect();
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

impl OnResource for CreateUserGroup {
    on_resource!(CreateUserGroup, CreateRequest, Access::Write, USER_GROUP);

    fn named(request: &CreateRequest) -> &str {
        &request.user_group_id
    }

    fn tags(request: &CreateRequest) -> Option<&[Tag]> {
        Some(&request.tags)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        check_engine(Some(&request.engine))?;
        let id = name("UserGroupId", &request.user_group_id, NAME_CHARS_MAX)?;
        let mut group = UserGroupRecord { id, users: user_ids(&request.user_ids)?, tags: Tags::new() };
        add_tags(&mut group.tags, &request.tags)?;
        ctx.commit(call, || async {
            if ctx.resource::<UserGroupRecord>(call, &group.id).await?.is_some() {
                let message = format!("User group {} already exists.", group.id);
                return Err(AwsError::client("UserGroupAlreadyExists", message));
            }
            let (_, mut compares) = ctx.logins(call, &group.users, None).await?;
            let at = USER_GROUP.key(&call.scope, &group.id);
            compares.push(Compare::Absent(at.clone()));
            Ok(Change { compares, ops: vec![put(at, &group)?], response: group.shown(&call.scope, &[]) })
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

impl OnResource for ModifyUserGroup {
    on_resource!(ModifyUserGroup, ModifyRequest, Access::Write, USER_GROUP);

    fn named(request: &ModifyRequest) -> &str {
        &request.user_group_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ModifyRequest) -> Result<Value, AwsError> {
        check_engine(request.engine.as_deref())?;
        let (add, remove) = (user_ids(&request.user_ids_to_add)?, user_ids(&request.user_ids_to_remove)?);
        ctx.commit(call, || async {
            let mut group: Versioned<UserGroupRecord> = ctx.existing(call, &request.user_group_id).await?;
            if let Some(missing) = remove.iter().find(|id| !group.record.users.contains(id)) {
                return Err((USER.not_found)(missing));
            }
            let stay = group.record.users.iter().filter(|id| !remove.contains(id)).cloned();
            group.record.users = user_ids(&stay.chain(add.iter().cloned()).collect::<Vec<_>>())?;
            let (mut compares, mut ops) = (vec![group.unchanged()], vec![group.put()?]);
            ctx.let_in(call, &group.record, None, (&mut compares, &mut ops)).await?;
            let caches: Vec<ReplicationGroup> = ctx.list(call).await?;
            Ok(Change { compares, ops, response: group.record.shown(&call.scope, &caches) })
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

impl OnResource for DescribeUserGroups {
    on_resource!(DescribeUserGroups, DescribeRequest, Access::List, USER_GROUP);

    fn named(request: &DescribeRequest) -> &str {
        request.user_group_id.as_deref().unwrap_or("*")
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let mut all: Vec<UserGroupRecord> = ctx.list(call).await?;
        if let Some(named) = &request.user_group_id {
            all.retain(|group| group.id == name_of(named));
            if all.is_empty() {
                return Err((USER_GROUP.not_found)(named));
            }
        }
        let caches: Vec<ReplicationGroup> = ctx.list(call).await?;
        let shown = all.iter().map(|group| (group.id.clone(), group.shown(&call.scope, &caches))).collect();
        let page = page(shown, request.max_records, request.marker.as_deref())?;
        Ok(paged("UserGroups", page.items, page.next))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    user_group_id: String,
}

pub struct DeleteUserGroup;

impl OnResource for DeleteUserGroup {
    on_resource!(DeleteUserGroup, DeleteRequest, Access::Write, USER_GROUP);

    fn named(request: &DeleteRequest) -> &str {
        &request.user_group_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let group: Versioned<UserGroupRecord> = ctx.existing(call, &request.user_group_id).await?;
            let caches: Vec<ReplicationGroup> = ctx.list(call).await?;
            if let Some(cache) = caches.iter().find(|cache| cache.0.user_group == group.record.id) {
                let message = format!("User group {} belongs to {}.", group.record.id, cache.0.name);
                return Err(AwsError::client("InvalidUserGroupState", message));
            }
            let mut gone = group.record.shown(&call.scope, &[]);
            gone["Status"] = "deleting".into();
            Ok(Change { compares: vec![group.unchanged()], ops: vec![group.delete()], response: gone })
        })
        .await
    }
}
