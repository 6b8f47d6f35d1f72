//! Reconciles both ends of the replication between accounts or regions.
//!
//! Each end polls the other and changes only its own record, so creation, promotion and deletion never wait for the
//! other end. An unreachable peer changes nothing. Replication itself doesn't depend on this task.

use super::DATABASE_POINT;
use crate::arns;
use crate::instances::external_source::{Registration, allows};
use crate::instances::owner_of;
use crate::peers::{PeerRequest, is_refusal};
use crate::prelude::*;
use breakwater_resources::{Pass, Task, TaskError};
use breakwater_sql_contract::passwords::verifier;
use breakwater_sql_contract::{ExternalReplica, PREFIX};
use futures::future::join_all;

const CALL_TIMEOUT: Duration = Duration::from_secs(3);

pub struct ExternalReplication(pub Arc<Context>);

impl Task for ExternalReplication {
    const NAME: &'static str = "rds.external_replication";
    const INTERVAL: Duration = Duration::from_secs(1);
    const RECORDS: &'static [&'static [u8]] = &[PREFIX];
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let databases = pass.decode_all::<DatabaseRecord>(&self.0.hosts.databases.scan_prefix(PREFIX));
        for database in databases.into_iter().filter(|database| !database.record.is_deleted) {
            let (ctx, key, revision) = (self.0.clone(), database.key.clone(), database.revision);
            if database.record.external_source.is_some() {
                pass.spawn_worker(DATABASE_POINT, (&key, revision), register(ctx, database));
            } else if !database.record.external_replicas.is_empty() {
                pass.spawn_worker(DATABASE_POINT, (&key, revision), remove_replicas(ctx, database));
            }
        }
        Ok(())
    }
}

/// Registers a replica at its source, and stores the response.
async fn register(ctx: Arc<Context>, mut database: Versioned<DatabaseRecord>) -> Result<(), TaskError> {
    let record = &database.record;
    let (Some(source), Some(before), Some((scope, name))) = (&record.source, &record.external_source, owner_of(record))
    else {
        return Ok(());
    };
    let source_scope = |arn: &str| arns::parse(INSTANCE, arn).map(|(scope, _)| scope);
    let owner = source_scope(&before.arn).ok_or_else(|| TaskError::other("the source's ARN is invalid"))?;
    let request = PeerRequest::Replicate {
        source: source.clone(),
        replica: record.id.clone(),
        replica_arn: INSTANCE.arn(&scope, name).to_string(),
        verifier: verifier(record.engine, &record.version, &before.password.0),
    };
    let mut now = before.clone();
    match ctx.call_region::<Registration>(&owner.region, request, Instant::now() + CALL_TIMEOUT).await {
        Ok(Registration { arn, .. }) if source_scope(&arn).as_ref() != Some(&owner) => {
            return Err(TaskError::other("the source responded with the ARN of another account or Region"));
        }
        Ok(Registration { arn, address, limits, role }) => {
            (now.arn, now.address, now.limits, now.role, now.termination) = (arn, address, limits, Some(role), None);
        }
        Err(error) if is_refusal(&error) => (now.role, now.termination) = (None, Some(error.message.into_owned())),
        // If the source stays unreachable, the replica's own fault reports that.
        Err(error) => tracing::debug!(database = record.id, %error, "failed to reach a replica's source, will retry"),
    }
    if now == *before {
        return Ok(());
    }
    let (mut compares, mut ops) = (vec![database.unchanged()], Vec::new());
    // The source was renamed.
    if now.arn != before.arn {
        let Some(entry) = ctx.meta.get(&record.owner, super::deadline()).await? else { return Ok(()) };
        let instance: InstanceRecord = breakwater_meta::records::from_stored(&entry.value).map_err(TaskError::other)?;
        if instance.id != record.id {
            return Ok(());
        }
        compares.push(Compare::ModRevision(record.owner.clone(), entry.mod_revision));
        ops.push(put(record.owner.clone(), &InstanceRecord { source: Some(now.arn.clone()), ..instance })?);
    }
    database.record.external_source = Some(now);
    ops.push(database.put()?);
    Ok(ctx.write(compares, ops).await.map(drop)?)
}

/// Removes the replicas that may no longer replicate a source, or that were promoted or deleted.
async fn remove_replicas(ctx: Arc<Context>, mut database: Versioned<DatabaseRecord>) -> Result<(), TaskError> {
    let record = &database.record;
    let (Some((owner, _)), Some(source)) = (owner_of(record), ctx.read::<InstanceRecord>(&record.owner).await?) else {
        return Ok(());
    };
    let checks = record.external_replicas.iter().map(|replica| remains(&ctx, (&owner, &source), &record.id, replica));
    let remaining = join_all(checks).await;
    if !remaining.contains(&false) {
        return Ok(());
    }
    let mut remaining = remaining.into_iter();
    database.record.external_replicas.retain(|_| remaining.next() != Some(false));
    Ok(ctx.write(vec![database.unchanged()], vec![database.put()?]).await.map(drop)?)
}

async fn remains(
    ctx: &Context,
    (owner, source): (&Scope, &InstanceRecord),
    id: &str,
    replica: &ExternalReplica,
) -> bool {
    let Some((scope, _)) = arns::parse(INSTANCE, &replica.arn) else { return false };
    if !allows(owner, source, &scope.account) {
        return false;
    }
    let request = PeerRequest::IsReplica { source: id.to_owned(), replica: replica.database.clone() };
    let response = ctx.call_region::<bool>(&scope.region, request, Instant::now() + CALL_TIMEOUT).await;
    response.unwrap_or_else(|error| !is_refusal(&error))
}
