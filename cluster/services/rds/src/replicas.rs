//! CreateDBInstanceReadReplica, PromoteReadReplica.

use crate::instances::{Wishes, already_exists};
use crate::parameters::{self, Further};
use crate::prelude::*;
use crate::snapshots::first_backup;
use breakwater_failover::Group;
use std::collections::BTreeMap;

const REPLICAS_MAX: usize = 15;
/// Of a replica itself.
const FURTHER_REPLICAS_MAX: usize = 5;
/// Replicas in a row, each of which has what it knows from the one before.
const CHAIN_MAX: usize = 3;

/// How many replicas an instance's data passes through until it is there.
fn depth(all: &[InstanceRecord], instance: &InstanceRecord) -> usize {
    let next = |one: &&InstanceRecord| all.iter().find(|other| one.source.as_ref() == Some(&other.name));
    std::iter::successors(Some(instance), next).take(CHAIN_MAX + 1).count() - 1
}

/// Ends replication: from then on it takes writes.
pub fn make_independent(instance: &mut InstanceRecord, database: &mut DatabaseRecord) {
    instance.source = None;
    database.source = None;
    database.group.generation += 1;
    database.group.is_promoting = true;
    database.is_archived = instance.backup_days > 0;
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    #[serde(rename = "DBInstanceIdentifier")]
    name: String,
    #[serde(rename = "SourceDBInstanceIdentifier")]
    source: String,
    availability_zone: Option<String>,
    tags: Option<Vec<Tag>>,
    #[serde(flatten)]
    wishes: Wishes,
    #[serde(flatten)]
    further: Further,
}

pub struct CreateDBInstanceReadReplica;

impl CreateRequest {
    fn check(&self) -> Result<(), AwsError> {
        parameters::name("DBInstanceIdentifier", &self.name)?;
        self.wishes.check()?;
        self.further.check_copy()?;
        if self.wishes.multi_az == Some(true) {
            return Err(invalid_combination(
                "Read replicas with a standby (MultiAZ) aren't available in this region yet.",
            ));
        }
        add_tags(&mut BTreeMap::new(), self.tags.as_deref().unwrap_or_default())
    }
}

impl OnResource for CreateDBInstanceReadReplica {
    on_resource!(CreateDBInstanceReadReplica, CreateRequest, Access::Write, INSTANCE);
    const FURTHER_ACTIONS: &'static [&'static str] = &["rds:AddTagsToResource"];

    fn named(request: &CreateRequest) -> &str {
        &request.name
    }

    fn makes(request: &CreateRequest) -> Option<(Kind, &str)> {
        Some((INSTANCE, &request.source))
    }

    fn tags(request: &CreateRequest) -> Option<&[Tag]> {
        request.tags.as_deref()
    }

    fn further(call: &Call, request: &CreateRequest) -> Vec<(&'static str, Arn)> {
        let actions = tagging("rds:AddTagsToResource", request.tags.as_deref());
        actions.into_iter().map(|action| (action, arn_of(&call.scope, &request.name))).collect()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        request.check()?;
        if ctx.instance(call, &request.name).await?.is_some() {
            return Err(already_exists());
        }
        let (source, its) = ctx.named(call, &request.source).await?.available()?;
        let (source, its) = (source.record, its.record);
        let is_replica = source.source.is_some();
        if source.backup_days == 0 && !is_replica {
            return Err(invalid_state(format!(
                "Automated backups are not enabled for this database instance. To enable automated backups, use ModifyDBInstance \
                 to set the backup retention period of {} to a non-zero value.",
                source.name
            )));
        }
        let others = ctx.all(call).await?;
        let most = if is_replica { FURTHER_REPLICAS_MAX } else { REPLICAS_MAX };
        if others.iter().filter(|other| other.source.as_ref() == Some(&source.name)).count() >= most {
            return Err(invalid_state(format!("The DB instance {} already has {most} read replicas.", source.name)));
        }
        if depth(&others, &source) >= CHAIN_MAX {
            return Err(invalid_state(format!(
                "The DB instance {} is the last of {CHAIN_MAX} read replicas in a row.",
                source.name
            )));
        }
        // Its files are those of its source.
        let zone = request.availability_zone.as_deref();
        let (nodes, _) = ctx.hosts.choose(its.version.split('.').next(), 1, zone, &[]).await?;
        let primary = nodes.first().cloned().ok_or_else(|| AwsError::internal("no host was chosen"))?;
        let mut instance = InstanceRecord {
            class: source.class.clone(),
            storage_gb: source.storage_gb,
            storage_type: source.storage_type.clone(),
            auto_minor: source.auto_minor,
            backup_days: 0,
            parameter_group: source.parameter_group.clone(),
            subnet_group: source.subnet_group.clone(),
            source: Some(source.name.clone()),
            ..InstanceRecord::new(&request.name.to_lowercase(), ctx.clock.unix_ms())
        };
        request.wishes.apply(&mut instance);
        let settings = ctx.join_groups(call, &mut instance, &request.further, &its.version).await?;
        add_tags(&mut instance.tags, request.tags.as_deref().unwrap_or_default())?;
        let database = DatabaseRecord {
            id: instance.id.clone(),
            group: Group::new(primary),
            nodes,
            source: Some(its.id.clone()),
            is_stopped: false,
            restarts: 0,
            restarted: 0,
            failover_requested: false,
            owner: instance_key(&call.scope, &instance.name),
            settings,
            is_archived: false,
            restore: None,
            final_backup: None,
            iam_auth_enabled: request.further.iam.unwrap_or(its.iam_auth_enabled),
            secret: None,
            is_full: false,
            fault: None,
            ..its
        };
        ctx.create(call, &instance, &database, &[]).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PromoteRequest {
    #[serde(rename = "DBInstanceIdentifier")]
    name: String,
    backup_retention_period: Option<u32>,
    preferred_backup_window: Option<String>,
}

pub struct PromoteReadReplica;

impl OnResource for PromoteReadReplica {
    type Context = Context;
    type Request = PromoteRequest;
    const NAME: &'static str = "PromoteReadReplica";
    const ACTION: &'static str = "rds:PromoteReadReplica";
    const ACCESS: Access = Access::Write;
    const KIND: Kind = INSTANCE;

    fn named(request: &PromoteRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: PromoteRequest) -> Result<Value, AwsError> {
        request.backup_retention_period.map_or(Ok(()), parameters::backup_days)?;
        ctx.commit(call, || async {
            let (mut instance, mut database) = ctx.named(call, &request.name).await?.available()?;
            if instance.record.source.is_none() {
                let name = &instance.record.name;
                return Err(invalid_state(format!("DB Instance {name} is not a read replica.")));
            }
            instance.record.backup_days = request.backup_retention_period.unwrap_or(1);
            make_independent(&mut instance.record, &mut database.record);
            if let Some(window) = &request.preferred_backup_window {
                instance.record.backup_window.clone_from(window);
            }
            let response = ctx.shown(call, &instance.record, &database.record).await?;
            let compares = vec![instance.unchanged(), database.unchanged()];
            let mut ops = vec![instance.put()?, database.put()?];
            if database.record.is_archived {
                ops.extend(first_backup(&call.scope, ctx.clock.unix_ms(), &instance.record, &database.record)?);
            }
            Ok(Change { compares, ops, response })
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_of_replicas_are_counted_back_to_the_first_instance() {
        let instance = |name: &str, source: Option<&str>| InstanceRecord {
            source: source.map(str::to_owned),
            ..InstanceRecord::new(name, 0)
        };
        let all = [instance("a", None), instance("b", Some("a")), instance("c", Some("b")), instance("d", Some("c"))];
        assert_eq!(all.iter().map(|one| depth(&all, one)).collect::<Vec<_>>(), [0, 1, 2, 3]);
    }
}
