//! RebootDBInstance, StopDBInstance and StartDBInstance.

use crate::prelude::*;
use breakwater_sql_contract::KeyState;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RebootRequest {
    #[serde(rename = "DBInstanceIdentifier")]
    name: String,
    #[serde(default)]
    force_failover: bool,
}

pub struct RebootDBInstance;

impl ResourceOperation for RebootDBInstance {
    operation!(RebootDBInstance, RebootRequest, Access::Write, INSTANCE);

    fn name(request: &RebootRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: RebootRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let (mut instance, mut database) = ctx.instance(call, &request.name).await?.repairable()?;
            if database.record.restore_failed {
                let name = &instance.record.name;
                return Err(invalid_state(format!("Instance {name} could not be restored. Delete it.")));
            }
            if !database.record.key_state.is_accessible() {
                let name = &instance.record.name;
                return Err(invalid_state(format!("Instance {name} can't be rebooted: its KMS key is inaccessible.")));
            }
            if std::mem::take(&mut instance.record.has_pending_parameters) {
                database.record.settings = ctx.settings_of(call, &instance.record).await?;
            }
            ctx.prepare_outage(&database.record).await?;
            match request.force_failover {
                true if database.record.nodes.len() < 2 => {
                    let message = "Cannot specify ForceFailover when the instance is not configured for MultiAZ.";
                    return Err(invalid_combination(message));
                }
                true => database.record.failover_requested = true,
                false => database.record.restarts += 1,
            }
            ctx.instance_change(call, &instance, &database).await
        })
        .await
    }
}

#[derive(Deserialize)]
pub struct StopRequest {
    #[serde(rename = "DBInstanceIdentifier")]
    name: String,
    #[serde(rename = "DBSnapshotIdentifier")]
    snapshot: Option<String>,
}

pub struct StopDBInstance;

impl ResourceOperation for StopDBInstance {
    operation!(StopDBInstance, StopRequest, Access::Write, INSTANCE);

    fn name(request: &StopRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: StopRequest) -> Result<Value, AwsError> {
        if request.snapshot.is_some() {
            return Err(invalid_combination(
                "DBSnapshotIdentifier is not supported here. Call CreateDBSnapshot first.",
            ));
        }
        ctx.commit(call, || async {
            let (instance, mut database) = ctx.instance(call, &request.name).await?.available()?;
            let name = &instance.record.name;
            let has_replicas = ctx.instances(call).await?.iter().any(|other| other.is_replica_of(name));
            if instance.record.source.is_some() || has_replicas || !database.record.external_replicas.is_empty() {
                return Err(invalid_state(format!("Cannot stop {name}: it is a read replica, or has one.")));
            }
            database.record.is_stopped = true;
            ctx.instance_change(call, &instance, &database).await
        })
        .await
    }
}

#[derive(Deserialize)]
pub struct StartRequest {
    #[serde(rename = "DBInstanceIdentifier")]
    name: String,
}

pub struct StartDBInstance;

impl ResourceOperation for StartDBInstance {
    operation!(StartDBInstance, StartRequest, Access::Write, INSTANCE);

    fn name(request: &StartRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: StartRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let stored = ctx.instance(call, &request.name).await?;
            let (status, instance) = (stored.status(), stored.instance);
            // On AWS, users start an instance after enabling its key. Here it may have started by itself already.
            let is_startable = |database: &Versioned<DatabaseRecord>| {
                status == "stopped" || status != "deleting" && database.record.key_state != KeyState::Accessible
            };
            let Some(mut database) = stored.database.filter(is_startable) else {
                let name = &instance.record.name;
                return Err(invalid_state(format!("Instance {name} cannot be started: it is {status}.")));
            };
            let record = &mut database.record;
            if let Some(encryption) = record.encryption.as_ref().filter(|_| !record.key_state.is_accessible()) {
                // This replaces a grant that was revoked.
                let key = ctx.kms_key(call, Some(&encryption.key_arn)).await?;
                ctx.create_grant(call, &key, &record.id).await?;
            }
            // As after a reboot, the instance becomes available only when its server runs.
            record.restarts += u32::from(record.is_halted());
            (record.is_stopped, record.key_state) = (false, KeyState::Accessible);
            ctx.instance_change(call, &instance, &database).await
        })
        .await
    }
}
