//! StopDBInstance, StartDBInstance.

use crate::prelude::*;
use crate::shapes::status;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StopRequest {
    #[serde(rename = "DBInstanceIdentifier")]
    name: String,
    #[serde(rename = "DBSnapshotIdentifier")]
    snapshot: Option<String>,
}

pub struct StopDBInstance;

impl OnResource for StopDBInstance {
    type Context = Context;
    type Request = StopRequest;
    const NAME: &'static str = "StopDBInstance";
    const ACTION: &'static str = "rds:StopDBInstance";
    const ACCESS: Access = Access::Write;
    const KIND: Kind = INSTANCE;

    fn named(request: &StopRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: StopRequest) -> Result<Value, AwsError> {
        if request.snapshot.is_some() {
            return Err(invalid_combination("Please make the snapshot with CreateDBSnapshot before."));
        }
        ctx.commit(call, || async {
            let (instance, mut database) = ctx.named(call, &request.name).await?.available()?;
            let name = &instance.record.name;
            let has_replicas = ctx.all(call).await?.iter().any(|other| other.source.as_ref() == Some(name));
            if instance.record.source.is_some() || has_replicas {
                return Err(invalid_state(format!("Cannot stop {name}: it is a read replica, or has one.")));
            }
            database.record.is_stopped = true;
            let response = ctx.shown(call, &instance.record, &database.record).await?;
            Ok(Change {
                compares: vec![instance.unchanged(), database.unchanged()],
                ops: vec![database.put()?],
                response,
            })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StartRequest {
    #[serde(rename = "DBInstanceIdentifier")]
    name: String,
}

pub struct StartDBInstance;

impl OnResource for StartDBInstance {
    type Context = Context;
    type Request = StartRequest;
    const NAME: &'static str = "StartDBInstance";
    const ACTION: &'static str = "rds:StartDBInstance";
    const ACCESS: Access = Access::Write;
    const KIND: Kind = INSTANCE;

    fn named(request: &StartRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: StartRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let Instance { instance, database } = ctx.named(call, &request.name).await?;
            let status = status(&instance.record, database.as_ref().map(|found| &found.record));
            let Some(mut database) = database.filter(|_| status == "stopped") else {
                let message = format!("Instance {} cannot be started: it is {status}.", instance.record.name);
                return Err(invalid_state(message));
            };
            database.record.is_stopped = false;
            // Done when its server runs.
            database.record.restarts += 1;
            let response = ctx.shown(call, &instance.record, &database.record).await?;
            Ok(Change {
                compares: vec![instance.unchanged(), database.unchanged()],
                ops: vec![database.put()?],
                response,
            })
        })
        .await
    }
}
