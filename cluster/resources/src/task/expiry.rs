//! The task that deletes the records of one kind when they expire.

use super::{Pass, Task, TaskError};
use crate::store::Versioned;
use breakwater_meta::Op;
use breakwater_types::{Scope, SharedClock};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;
use std::time::Duration;

/// A record that [`Expire`] deletes.
pub trait Expiring: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// See [`Task::NAME`].
    const TASK: &'static str;
    /// The key prefix within a scope, such as `ssm/parameter/`.
    const PREFIX: &'static str;
    const INTERVAL: Duration = Duration::from_secs(3_600);
    /// The fault point before each deletion.
    const FAULT_POINT: &'static str = "task.expiry";
    /// Whether each deletion is logged, as it should be if the record has users' data.
    const LOGS_DELETION: bool = false;

    fn has_expired(&self, now_unix_ms: i64) -> bool;

    /// Deletes the record, and whatever belongs to it.
    fn deletion(stored: &Versioned<Self>, _scope: &Scope) -> Vec<Op> {
        vec![stored.delete()]
    }
}

pub struct Expire<R>(SharedClock, PhantomData<R>);

impl<R> Expire<R> {
    pub fn new(clock: SharedClock) -> Self {
        Expire(clock, PhantomData)
    }
}

impl<R: Expiring> Task for Expire<R> {
    const NAME: &'static str = R::TASK;
    const INTERVAL: Duration = R::INTERVAL;
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let mut records = pass.scan::<R>(R::PREFIX);
        while let Some((scope, stored)) = records.next().await? {
            if !stored.record.has_expired(self.0.unix_ms()) {
                continue;
            }
            let delete = async {
                if pass.write(vec![stored.unchanged()], R::deletion(&stored, &scope)).await? && R::LOGS_DELETION {
                    tracing::info!(task = R::TASK, key = %stored.key.escape_ascii(), "deleted expired record");
                }
                Ok(())
            };
            pass.process(R::FAULT_POINT, stored.id(), delete).await;
        }
        Ok(())
    }
}
