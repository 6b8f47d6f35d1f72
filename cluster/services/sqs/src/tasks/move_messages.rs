//! Runs the tasks that move messages out of dead-letter queues.

use super::deadline;
use crate::context::Context;
use crate::errors::unexpected_response;
use crate::move_tasks::{MoveTask, MoveTasks, RATE_MAX, Status};
use crate::record::{Address, MOVE_TASKS};
use breakwater_resources::{Pass, Task, TaskError, Versioned};
use breakwater_sqs_store::{Action, Outcome, Redrive};
use std::sync::Arc;
use std::time::Duration;

pub struct MoveMessages(pub Arc<Context>);

impl MoveMessages {
    /// Moves one second's worth of messages. The group counts them, so a repeated step moves no more.
    async fn step(&self, task: &mut MoveTask) -> Result<(), TaskError> {
        let mut sources = Vec::new();
        for (name, queue) in &task.destinations {
            let current = self.0.find_cached(&Address { account: queue.account.clone(), name }, deadline()).await?;
            sources.extend(current.filter(|current| current.id == queue.id).map(|_| (name.clone(), queue.clone())));
        }
        let destination = task.destination_arn.as_ref().and_then(|_| sources.pop()).map(|(_, queue)| queue);
        let moved_max = task.to_move.min(task.moved + u64::from(task.rate.unwrap_or(RATE_MAX)));
        let redrive = Redrive { task: task.id, moved_max, destination, sources };
        let Outcome::Redriven(result) =
            self.0.change(task.source.clone(), Action::Redrive(redrive), deadline()).await?
        else {
            return Err(unexpected_response().into());
        };
        task.moved = result.moved;
        if result.lacks_destination {
            task.status = Status::Failed;
            let reason = match task.destination_arn {
                Some(_) => "AWS.SimpleQueueService.NonExistentQueue",
                None => "CouldNotDetermineMessageSource",
            };
            task.failure = Some(reason.to_owned());
        } else if result.is_exhausted || task.moved >= task.to_move {
            task.status = Status::Completed;
        }
        Ok(())
    }

    async fn advance(&self, pass: &Pass, stored: &Versioned<MoveTasks>) -> Result<(), TaskError> {
        let mut changed =
            Versioned { key: stored.key.clone(), revision: stored.revision, record: stored.record.clone() };
        self.step(&mut changed.record[0]).await?;
        pass.write_if_unchanged(stored, vec![changed.put()?]).await
    }
}

impl Task for MoveMessages {
    const NAME: &'static str = "sqs.move_messages";
    const INTERVAL: Duration = Duration::from_secs(1);
    const RECORDS: &'static [&'static [u8]] = &[MOVE_TASKS.as_bytes()];
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        for stored in pass.decode_all::<MoveTasks>(&self.0.mirror.scan_prefix(MOVE_TASKS.as_bytes())) {
            if stored.record.first().is_some_and(|task| task.status == Status::Running) {
                pass.process("task.move_messages", stored.id(), self.advance(pass, &stored)).await;
            }
        }
        Ok(())
    }
}
