//! Evaluates a transaction's actions on one partition together, without writing anything.

use super::command::Command;
use super::current::{self, Current};
use super::locks::Lock;
use super::{Partition, layout, storage_error};
use crate::rpc::{PartitionError, TransactAction, TransactPart, WriteDone};
use breakwater_consensus::KeyPrefix;
use breakwater_items::key::{self, PrimaryKey};
use breakwater_types::formats::FEEDS;
use bytes::Bytes;

/// The result of evaluating actions that can all succeed.
pub struct Prepared {
    pub lock: Lock,
    /// The number of the feed configuration under which they were evaluated.
    pub config: u64,
    pub done: Vec<WriteDone>,
}

impl Partition {
    /// Item keys of the actions, in their order.
    pub fn transact_keys(&self, part: &TransactPart) -> Result<Vec<Bytes>, PartitionError> {
        let key = |action: &TransactAction| match action {
            TransactAction::Write(write) => self.latch_key(write),
            TransactAction::Check { key, .. } => self.item_key(key),
        };
        part.actions.iter().map(key).collect()
    }

    pub fn item_key(&self, primary: &PrimaryKey) -> Result<Bytes, PartitionError> {
        current::check_key(self.schema(), primary)?;
        Ok(Bytes::from(key::item_key(self.hash_of(primary)?, primary)))
    }

    /// The caller must hold the latches of `keys`. If any action fails, the inner error has an entry for each action,
    /// which is `None` for those that would succeed.
    pub fn prepare(
        &self,
        prefix: &KeyPrefix,
        part: &TransactPart,
        keys: Vec<Bytes>,
        now_ms: i64,
    ) -> Result<Result<Prepared, Vec<Option<PartitionError>>>, PartitionError> {
        let (mut effects, mut done, mut refused) = (Vec::new(), Vec::new(), Vec::new());
        let config = self.machine.config_number();
        for (action, item_key) in part.actions.iter().zip(&keys) {
            let outcome = match self.machine.holder(item_key) {
                Some(held) => Err(PartitionError::Locked { token: held.lock.token.clone() }),
                None => match action {
                    TransactAction::Write(write) => self.evaluate(prefix, write, now_ms).and_then(|evaluated| {
                        effects.extend(evaluated.effects);
                        match evaluated.config == config {
                            true => Ok(evaluated.done),
                            false => Err(super::reconfigured()),
                        }
                    }),
                    TransactAction::Check { condition, return_on_failure, .. } => {
                        let stored =
                            self.machine.store().get(&layout::item(prefix, item_key)).map_err(storage_error)?;
                        let found = stored.as_ref().map(Current::read).transpose()?;
                        let item = found.as_ref().map(|found| &found.item);
                        let holds = condition.evaluate(item).map_err(|e| PartitionError::Validation(e.to_string()));
                        holds.and_then(|holds| match holds {
                            true => Ok(WriteDone {
                                old_size_bytes: found.as_ref().map(|found| found.size_bytes as u32),
                                ..WriteDone::default()
                            }),
                            false => Err(PartitionError::ConditionalCheckFailed {
                                item: item.filter(|_| *return_on_failure).cloned(),
                            }),
                        })
                    }
                },
            };
            match outcome {
                Ok(result) => {
                    done.push(result);
                    refused.push(None);
                }
                Err(
                    e @ (PartitionError::ConditionalCheckFailed { .. }
                    | PartitionError::Validation(_)
                    | PartitionError::ItemCollectionSizeLimitExceeded
                    | PartitionError::Locked { .. }),
                ) => refused.push(Some(e)),
                Err(e) => return Err(e),
            }
        }
        if refused.iter().any(Option::is_some) {
            return Ok(Err(refused));
        }
        let command = Command { effects, config, ..Command::default() }.encode(FEEDS);
        Ok(Ok(Prepared { lock: Lock { id: part.id, token: part.token.clone(), keys, command }, config, done }))
    }
}
