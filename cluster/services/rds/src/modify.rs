//! ModifyDBInstance, RebootDBInstance. Changes are made at once, whatever ApplyImmediately says.

use crate::instances::{Wishes, both_passwords};
use crate::parameters::{CREATE_SECRET, Further};
use crate::passwords::verifier;
use crate::prelude::*;
use crate::shapes::status;
use crate::snapshots::first_backup;
use breakwater_meta::Op;
use breakwater_sql_contract::FaultKind;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ModifyRequest {
    #[serde(rename = "DBInstanceIdentifier")]
    name: String,
    engine_version: Option<String>,
    #[serde(flatten)]
    wishes: Wishes,
    #[serde(flatten)]
    further: Further,
}

impl ModifyRequest {
    /// While the primary is down, the other host may have the only good copy; and a new copy has no password to change yet.
    fn check_state(&self, instance: &InstanceRecord, database: &DatabaseRecord) -> Result<(), AwsError> {
        let status = status(instance, Some(database));
        let is_up = |kind: FaultKind| matches!(kind, FaultKind::NoStandby | FaultKind::NotReplicating);
        let has_primary = !database.group.is_promoting && database.fault.as_ref().is_none_or(|fault| is_up(fault.kind));
        let changes_hosts = self.wishes.multi_az.is_some_and(|multi_az| multi_az != instance.multi_az);
        let changes_password =
            self.wishes.master_user_password.is_some() || self.further.manages_password == Some(true);
        if changes_hosts && !has_primary || changes_password && database.group.is_promoting {
            let name = &instance.name;
            return Err(invalid_state(format!(
                "MultiAZ and the master password of {name} can't be changed: it is {status}."
            )));
        }
        Ok(())
    }
}

pub struct ModifyDBInstance;

impl OnResource for ModifyDBInstance {
    type Context = Context;
    type Request = ModifyRequest;
    const NAME: &'static str = "ModifyDBInstance";
    const FURTHER_ACTIONS: &'static [&'static str] = &[CREATE_SECRET];
    const ACTION: &'static str = "rds:ModifyDBInstance";
    const ACCESS: Access = Access::Write;
    const KIND: Kind = INSTANCE;

    fn further(call: &Call, request: &ModifyRequest) -> Vec<(&'static str, Arn)> {
        request.further.secret_grant(call)
    }

    fn named(request: &ModifyRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ModifyRequest) -> Result<Value, AwsError> {
        let wishes = &request.wishes;
        wishes.check()?;
        request.further.check()?;
        if wishes.master_user_password.is_some() && request.further.manages_password == Some(true) {
            return Err(both_passwords());
        }
        let verifier = wishes.master_user_password.as_deref().map(verifier);
        ctx.commit(call, || async {
            let (mut instance, mut database) = ctx.named(call, &request.name).await?.repairable()?;
            let (record, its) = (&mut instance.record, &mut database.record);
            request.check_state(record, its)?;
            if let Some(version) = request.engine_version.as_deref().filter(|version| !its.version.starts_with(version))
            {
                return Err(invalid_combination(format!("Cannot upgrade postgres from {} to {version}", its.version)));
            }
            if let Some(wished) = wishes.allocated_storage.filter(|wished| *wished < record.storage_gb) {
                return Err(invalid_combination(format!(
                    "Requested storage size ({wished}) cannot be less than the current storage size ({})",
                    record.storage_gb
                )));
            }
            if let Some(verifier) = &verifier {
                if record.source.is_some() {
                    return Err(invalid_combination("The master password of a read replica is that of its source."));
                }
                if its.secret.is_some() && request.further.manages_password != Some(false) {
                    return Err(invalid_combination("The master password is managed in Secrets Manager."));
                }
                its.master.verifier.clone_from(verifier);
            }
            match wishes.multi_az {
                Some(true) if its.nodes.len() == 1 => {
                    if record.source.is_some() {
                        return Err(invalid_combination(
                            "Read replicas with a standby (MultiAZ) aren't available in this region yet.",
                        ));
                    }
                    let (more, _) = ctx.hosts.choose(its.version.split('.').next(), 1, None, &its.nodes).await?;
                    its.nodes.extend(more);
                }
                Some(false) => {
                    its.group = its.group.without_standby();
                    its.nodes = vec![its.group.primary.clone()];
                }
                _ => {}
            }
            let mut ops = ctx.keep_password(call, (&request.further, verifier.is_some()), record, its).await?;
            wishes.apply(record);
            its.iam_auth_enabled = request.further.iam.unwrap_or(its.iam_auth_enabled);
            if request.further.parameter_group.is_some() || request.further.subnet_group.is_some() {
                its.settings = ctx.join_groups(call, record, &request.further, &its.version).await?;
            }
            let is_archived = record.backup_days > 0 && record.source.is_none();
            if is_archived && !its.is_archived {
                ops.extend(first_backup(&call.scope, ctx.clock.unix_ms(), record, its)?);
            }
            its.is_archived = is_archived;
            let response = ctx.shown(call, &instance.record, &database.record).await?;
            let compares = vec![instance.unchanged(), database.unchanged()];
            ops.extend([instance.put()?, database.put()?]);
            Ok(Change { compares, ops, response })
        })
        .await
    }
}

impl Context {
    /// Puts the master password into a secret, takes it out of there, or has it rotated; says what is to be written.
    async fn keep_password(
        &self,
        call: &Call,
        (wished, is_given): (&Further, bool),
        instance: &InstanceRecord,
        database: &mut DatabaseRecord,
    ) -> Result<Vec<Op>, AwsError> {
        let mut ops = Vec::new();
        match (wished.manages_password, database.secret.clone()) {
            (Some(true), None) if instance.source.is_some() => {
                return Err(invalid_combination("The master password of a read replica is that of its source."));
            }
            (Some(true), None) => {
                let arn = arn_of(&call.scope, &instance.name).to_string();
                let owned = self.secrets.create_managed(call, &database.master.name, &arn).await?;
                (database.master.verifier, database.secret) = (verifier(&owned.password), Some(owned.arn));
                ops = owned.ops;
            }
            (Some(false), Some(_)) if !is_given => {
                return Err(invalid_combination("Turning off ManageMasterUserPassword needs a MasterUserPassword."));
            }
            (Some(false), Some(secret)) => {
                let gone = self.secrets.delete_managed(&call.scope, &secret, call.deadline).await;
                (ops, database.secret) = (gone.map_err(AwsError::unavailable)?, None);
            }
            (_, Some(secret)) if wished.rotates_password == Some(true) => {
                ops = self.secrets.rotate_now(call, &secret).await?;
            }
            _ if wished.rotates_password == Some(true) => {
                return Err(invalid_combination(
                    "RotateMasterUserPassword needs a password that is managed in Secrets Manager.",
                ));
            }
            _ => {}
        }
        Ok(ops)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RebootRequest {
    #[serde(rename = "DBInstanceIdentifier")]
    name: String,
    force_failover: Option<bool>,
}

pub struct RebootDBInstance;

impl OnResource for RebootDBInstance {
    type Context = Context;
    type Request = RebootRequest;
    const NAME: &'static str = "RebootDBInstance";
    const ACTION: &'static str = "rds:RebootDBInstance";
    const ACCESS: Access = Access::Write;
    const KIND: Kind = INSTANCE;

    fn named(request: &RebootRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: RebootRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let (mut instance, mut database) = ctx.named(call, &request.name).await?.repairable()?;
            if database.record.restore_failed {
                return Err(invalid_state(format!(
                    "Instance {} couldn't be restored: delete it.",
                    instance.record.name
                )));
            }
            if instance.record.has_pending {
                let version = database.record.version.clone();
                database.record.settings =
                    ctx.join_groups(call, &mut instance.record, &Further::default(), &version).await?;
                instance.record.has_pending = false;
            }
            match request.force_failover {
                Some(true) if database.record.nodes.len() < 2 => {
                    return Err(invalid_combination(
                        "Cannot specify ForceFailover when the instance is not configured for MultiAZ.",
                    ));
                }
                Some(true) => database.record.failover_requested = true,
                _ => database.record.restarts += 1,
            }
            let response = ctx.shown(call, &instance.record, &database.record).await?;
            let compares = vec![instance.unchanged(), database.unchanged()];
            Ok(Change { compares, ops: vec![instance.put()?, database.put()?], response })
        })
        .await
    }
}
