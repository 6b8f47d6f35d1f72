//! Rehearsal mode's `secret-rotation`: a pause before `finishSecret`. The database already has the new password then,
//! and `AWSCURRENT` still has the previous one.

use crate::context::Context;
use crate::managed::INSTANCE_TAG;
use crate::record::SecretRecord;
use breakwater_meta::MetaError;
use breakwater_rehearsal::{Behaviour, DelayRequest};
use breakwater_types::Scope;
use std::ops::RangeInclusive;
use std::time::Duration;
use tokio::time::Instant;

const PAUSES: RangeInclusive<Duration> = Duration::from_secs(3)..=Duration::from_secs(10);

/// The name of a secret that RDS manages is random, which would defeat the seed. Its instance's name is used instead.
fn resource(secret: &SecretRecord) -> String {
    let instance_arn = secret.tags.get(INSTANCE_TAG).filter(|_| secret.owner.is_some());
    match instance_arn.and_then(|arn| arn.rsplit_once(':')) {
        Some((_, instance)) => format!("rds!{instance}"),
        None => secret.name.clone(),
    }
}

/// Whether the rotation to `version` has to wait. The first call starts the pause.
pub async fn is_paused(
    ctx: &Context,
    scope: &Scope,
    secret: &SecretRecord,
    version: &str,
    deadline: Instant,
) -> Result<bool, MetaError> {
    let request = DelayRequest {
        account: scope.account.clone(),
        behaviour: Behaviour::SecretRotation,
        resource: resource(secret),
        occurrence: version.to_owned(),
        started_unix_ms: ctx.clock.unix_ms(),
        range: PAUSES,
    };
    Ok(ctx.delays.draw(&request, deadline).await?.is_some_and(|pause| pause.is_running(ctx.clock.unix_ms())))
}
