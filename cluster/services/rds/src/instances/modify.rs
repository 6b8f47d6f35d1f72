//! ModifyDBInstance. Changes take effect immediately, unless the region has maintenance windows.

use super::conditions::{MANAGES_PASSWORD, PUBLIC};
use super::options::{CREATE_SECRET, InstanceOptions, set_key};
use super::replicas::{check_backups_unneeded, check_standby_support};
use super::resize::resize;
use super::{BothRecords, Instance, pending, status};
use crate::admission::{self, refusal_or};
use crate::encryption::key_name;
use crate::prelude::*;
use crate::snapshots::first_backup;
use breakwater_sql_contract::FaultKind;
use breakwater_sql_contract::passwords::verifier;
use breakwater_types::formats::RECOVERY;

#[rustfmt::skip]
pub const REFUSED: &[&str] = &[
    "DBSecurityGroups", "Domain", "DomainAuthSecretArn", "DomainDnsIps", "DomainFqdn", "DomainIAMRoleName", "DomainOu",
    "TdeCredentialArn", "TdeCredentialPassword",
];
#[rustfmt::skip]
pub const IGNORED: &[&str] = &[
    "AdditionalStorageVolumes", "AllowMajorVersionUpgrade", "AutomationMode",
    "AwsBackupRecoveryPointArn", "CertificateRotationRestart", "DisableDomain", "MultiTenant",
    "ReplicaMode", "ResumeFullAutomationModeMinutes", "TagSpecifications",
];

#[derive(Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ModifyRequest {
    #[serde(rename = "DBInstanceIdentifier")]
    name: String,
    #[serde(rename = "NewDBInstanceIdentifier")]
    new_name: Option<String>,
    #[serde(rename = "DBPortNumber")]
    port: Option<u16>,
    #[serde(default)]
    apply_immediately: bool,
    engine: Option<String>,
    engine_version: Option<String>,
    master_user_secret_kms_key_id: Option<String>,
    #[serde(default)]
    rotate_master_user_password: bool,
    #[serde(flatten)]
    options: InstanceOptions,
}

pub fn secret_key_without_secret() -> AwsError {
    invalid_combination("MasterUserSecretKmsKeyId can be specified only when ManageMasterUserPassword is turned on.")
}

impl ModifyRequest {
    /// None if the request repeats the current name.
    fn new_name(&self) -> Option<&str> {
        self.new_name.as_deref().filter(|name| canonical_name(name) != canonical_name(&self.name))
    }

    fn check(&self, ctx: &Context, instance: &InstanceRecord, database: &DatabaseRecord) -> Result<(), AwsError> {
        let options = &self.options;
        options.check_for(instance.engine)?;
        let engine = self.engine.as_ref().filter(|engine| !engine.is_empty());
        if engine.is_some_and(|engine| !engine.eq_ignore_ascii_case(instance.engine.name())) {
            return Err(invalid_combination(format!("The engine of {} can't be changed.", instance.name)));
        }
        if options.multi_az == Some(true) && instance.source.is_some() {
            check_standby_support(ctx)?;
        }
        // While the primary is down, the other host may have the only good copy. A new copy has no password yet.
        let is_up =
            |kind: FaultKind| matches!(kind, FaultKind::NoStandby | FaultKind::Damaged | FaultKind::NotReplicating);
        let has_primary = !database.group.is_promoting
            && !database.is_halted()
            && database.fault.as_ref().is_none_or(|fault| is_up(fault.kind));
        let changes_hosts = options.multi_az.is_some_and(|multi_az| multi_az != instance.multi_az);
        let changes_password = options.master_user_password.is_some() || options.manages_password == Some(true);
        if changes_hosts && !has_primary || changes_password && database.group.is_promoting {
            let (name, status) = (&instance.name, status(instance, Some(database)));
            let message = format!("MultiAZ and the master password of {name} can't be changed: it is {status}.");
            return Err(invalid_state(message));
        }
        let storage_gb = options.allocated_storage.or(instance.pending.storage_gb).unwrap_or(instance.storage_gb);
        validation::storage_of_type(
            instance.engine,
            storage_gb,
            options.storage_type.as_ref().unwrap_or(&instance.storage_type),
        )?;
        match options.allocated_storage.filter(|requested| *requested < instance.storage_gb) {
            Some(requested) => Err(invalid_combination(format!(
                "Requested storage size ({requested}) cannot be less than the current storage size ({})",
                instance.storage_gb
            ))),
            None => Ok(()),
        }
    }

    /// Sets the master password, moves it into or out of a secret, or rotates it. Returns the writes to the secret.
    async fn update_password(
        &self,
        ctx: &Context,
        call: &Call,
        instance: &mut InstanceRecord,
        database: &mut DatabaseRecord,
    ) -> Result<Vec<Op>, AwsError> {
        let (password, manages) = (self.options.master_user_password.as_deref(), self.options.manages_password);
        if instance.source.is_some() && (password.is_some() || manages == Some(true)) {
            return Err(invalid_combination("A read replica has the master password of its source."));
        }
        if let Some(password) = password {
            if database.secret.is_some() && manages != Some(false) {
                return Err(invalid_combination("The master password is managed in Secrets Manager."));
            }
            database.master.verifier = verifier(database.engine, &database.version, password);
        }
        let key_name = key_name(self.master_user_secret_kms_key_id.as_ref());
        let key = ctx.secret_key(call, key_name).await?;
        if manages == Some(true) && database.secret.is_none() {
            instance.secret_key = key;
        } else if key_name.is_some() && (database.secret.is_none() || key != instance.secret_key) {
            return Err(secret_key_without_secret());
        }
        match (manages, database.secret.clone()) {
            (Some(true), None) => ctx.create_master_secret(call, instance, database).await,
            (Some(false), Some(_)) if password.is_none() => {
                Err(invalid_combination("Turning off ManageMasterUserPassword requires a MasterUserPassword."))
            }
            (Some(false), Some(secret)) => {
                (database.secret, instance.secret_key) = (None, None);
                ctx.secrets.delete_managed(&call.scope, &secret, call.deadline).await.map_err(AwsError::unavailable)
            }
            (_, Some(secret)) if self.rotate_master_user_password => ctx.secrets.rotate_now(call, &secret).await,
            (_, None) if self.rotate_master_user_password => Err(invalid_combination(
                "RotateMasterUserPassword requires a password that is managed in Secrets Manager.",
            )),
            _ => Ok(Vec::new()),
        }
    }
}

impl Context {
    /// Adds a host for the standby, or removes it.
    pub async fn set_multi_az(&self, database: &mut DatabaseRecord, multi_az: bool) -> Result<(), AwsError> {
        if !multi_az {
            database.group = database.group.without_standby();
            database.nodes = vec![database.group.primary.clone()];
            // A change of the class may have requested a failover.
            database.failover_requested = false;
        } else if database.nodes.len() == 1 {
            let major = Some(database.engine.major_version(&database.version));
            let (standby, _) = self.hosts.choose((database.engine, major), 1, None, &database.nodes).await?;
            if database.encryption.is_some() {
                self.check_encryption_support(&standby).await?;
            }
            database.nodes.extend(standby);
        } else if database
            .nodes
            .iter()
            .all(|node| self.hosts.zone_of(node) == self.hosts.zone_of(&database.group.primary))
        {
            return Err(AwsError::client("InvalidDBInstanceState", "The instance is moving to another host."));
        }
        Ok(())
    }

    /// Gives the database a random master password. Returns the writes that store it in a new secret.
    pub async fn create_master_secret(
        &self,
        call: &Call,
        instance: &InstanceRecord,
        database: &mut DatabaseRecord,
    ) -> Result<Vec<Op>, AwsError> {
        let arn = INSTANCE.arn(&call.scope, &instance.name).to_string();
        let secret =
            self.secrets.create_managed(call, &database.master.name, &arn, instance.secret_key.as_deref()).await?;
        database.master.verifier = verifier(database.engine, &database.version, &secret.password);
        database.secret = Some(secret.arn);
        Ok(secret.ops)
    }
}

async fn plan(
    ctx: &Context,
    call: &Call,
    request: &ModifyRequest,
    (mut stored_instance, mut stored_database): BothRecords,
) -> Result<Change<Value>, AwsError> {
    let (instance, database) = (&mut stored_instance.record, &mut stored_database.record);
    request.check(ctx, instance, database)?;
    let database_before = database.clone();
    let (before, mut request) = (instance.clone(), request.clone());
    pending::schedule(ctx, &mut request.options, instance, request.apply_immediately);
    // The request may now include changes that were pending.
    request.check(ctx, instance, database)?;
    let options = &request.options;
    if let Some(name) = request.new_name() {
        instance.name = validation::name("NewDBInstanceIdentifier", name)?;
    }
    ctx.change_port(database, request.port)?;
    let mut ops = request.update_password(ctx, call, instance, database).await?;
    ops.extend(ctx.change_version(call, &instance.name, database, request.engine_version.as_deref()).await?);
    if let Some(multi_az) = options.multi_az {
        ctx.set_multi_az(database, multi_az).await?;
    }
    options.apply(ctx, call, instance, &database.version).await?;
    ops.extend(ctx.no_effect_event(call, Some(&before), instance)?);
    if instance.backup_days == 0 && before.backup_days > 0 {
        check_backups_unneeded(ctx, call, &before, database).await?;
    }
    database.iam_auth_enabled = options.iam_auth.unwrap_or(database.iam_auth_enabled);
    if options.parameter_group.is_some() || options.subnet_group.is_some() {
        database.settings = ctx.settings_of(call, instance).await?;
        // As at AWS, another group is pending until a reboot. A server that is down applies it when it starts.
        instance.has_pending_parameters |= instance.engine != Engine::Postgres
            && instance.parameter_group != before.parameter_group
            && database.fault.is_none();
    }
    if instance.is_resized_from(&before) && ctx.formats.active() >= RECOVERY {
        let group = ctx.group_values(call, instance).await?;
        resize(&before, instance, database, group);
    }
    let is_archived = instance.backup_days > 0 && instance.source.is_none();
    if is_archived && !database.is_archived {
        ops.extend(first_backup(ctx, call, instance, database).await?);
    }
    database.is_archived = is_archived;
    ctx.admit_instance(call, Some((&before, &database_before)), (instance, database), &[]).await?;
    let mut change = match instance.name == before.name {
        true => ctx.instance_change(call, &stored_instance, &stored_database).await?,
        false => ctx.rename_change(call, (stored_instance, stored_database), &before.name).await?,
    };
    change.ops.extend(ops);
    Ok(change)
}

pub struct ModifyDBInstance;

impl ResourceOperation for ModifyDBInstance {
    operation!(ModifyDBInstance, ModifyRequest, Access::Write, INSTANCE);
    const OTHER_KINDS: &'static [ResourceKind] = &[OPTION_GROUP, PARAMETER_GROUP, SUBNET_GROUP];
    const CONDITION_KEYS: &'static [&'static str] = &[MANAGES_PASSWORD, PUBLIC];
    const FURTHER_ACTIONS: &'static [&'static str] = &[CREATE_SECRET];

    fn resources(request: &ModifyRequest) -> Targets<'_> {
        let mut resources = vec![(INSTANCE, request.name.as_str())];
        resources.extend(request.new_name().map(|name| (INSTANCE, name)));
        Ok(request.options.with_groups(&resources))
    }

    fn conditions(request: &ModifyRequest, keys: &mut ConditionKeys) {
        request.options.conditions(keys);
        set_key(keys, MANAGES_PASSWORD, request.options.manages_password);
    }

    fn further_grants(call: &Call, request: &ModifyRequest) -> Vec<(&'static str, Arn)> {
        request.options.secret_grant(call)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ModifyRequest) -> Result<Value, AwsError> {
        request.options.check()?;
        ctx.commit(call, || async {
            match ctx.instance(call, &request.name).await?.repairable() {
                Ok(records) => plan(ctx, call, &request, records).await,
                Err(error) if admission::rules(call).await?.is_some() => {
                    let Instance { instance, database, .. } = ctx.instance(call, &request.name).await?;
                    let Some(database) = database else { return Err(error) };
                    Err(refusal_or(plan(ctx, call, &request, (instance, database)).await, error))
                }
                Err(error) => Err(error),
            }
        })
        .await
    }
}
