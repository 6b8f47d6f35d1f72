//! Applies the steps of a split. [`crate::partition::split`] describes the protocol.

use super::{Memory, count, write};
use crate::partition::command::{ChangeKind, Command};
use crate::partition::feed::{self, EntryTotals};
use crate::partition::journal::{ChangeRecord, Totals};
use crate::partition::locks::Removals;
use crate::partition::split::{FillProgress, Handover, Phase, Source, Split, SplitStep, Stage, attempt_of};
use crate::planted::SplitFault;
use crate::tables::PartitionRecord;
use breakwater_consensus::KeyPrefix;
use breakwater_storage::{Batch, Engine};
use bytes::Bytes;

impl Memory {
    pub(super) fn takes_writes(&self) -> bool {
        self.splitting.state.phase(false) == Phase::Serving
    }

    /// Returns false if the step is rejected.
    pub(super) fn split_step(
        &mut self,
        step: &SplitStep,
        store: &dyn Engine,
        prefix: &KeyPrefix,
        batch: &mut Batch,
        now_ns: i64,
    ) -> Result<bool, String> {
        let is_applied = match step {
            SplitStep::Begin { children } => self.begin(children),
            SplitStep::Abandon { attempt } => self.splitting.abandon(*attempt),
            SplitStep::Close { attempt } => self.close(*attempt, prefix, batch)?,
            SplitStep::Finish => self.splitting.state.is_closed() && self.enter(Stage::Finished),
            SplitStep::Fill { from, to, command } => self.fill((from, to), command, store, prefix, batch)?,
            SplitStep::Open(handover) => self.open_child(handover, prefix, batch, now_ns)?,
        };
        if is_applied {
            self.splitting.store(prefix, batch)?;
        }
        Ok(is_applied)
    }

    fn enter(&mut self, stage: Stage) -> bool {
        self.splitting.state.split.as_mut().map(|split| split.stage = stage).is_some()
    }

    fn begin(&mut self, children: &[PartitionRecord; 2]) -> bool {
        let state = &self.splitting.state;
        let is_ready = self.takes_writes() && !state.is_held() && !self.feed.is_backfilling();
        if !is_ready || state.split.is_some() || attempt_of(children) <= state.abandoned {
            return false;
        }
        self.splitting.state.split = Some(Split { children: children.clone(), stage: Stage::Copying });
        self.splitting.log_end = 0;
        true
    }

    fn close(&mut self, attempt: u64, prefix: &KeyPrefix, batch: &mut Batch) -> Result<bool, String> {
        let has_locks = !self.locks.is_empty() && !SplitFault::CloseWithLocks.is_planted();
        if has_locks || self.splitting.state.copying() != Some(attempt) {
            return Ok(false);
        }
        self.feed.close(prefix, batch)?;
        Ok(self.enter(Stage::Closed { log_end: self.splitting.log_end }))
    }

    fn filled_totals(&self) -> Totals {
        match &self.splitting.state.source {
            Source::Filling { totals, .. } => totals.clone(),
            Source::None | Source::Opened { .. } => Totals::default(),
        }
    }

    /// Stores a page of the parent's items. They are no new writes, so neither the journal nor the feed records them.
    fn fill(
        &mut self,
        (from, to): (&FillProgress, &FillProgress),
        command: &Bytes,
        store: &dyn Engine,
        prefix: &KeyPrefix,
        batch: &mut Batch,
    ) -> Result<bool, String> {
        if self.splitting.state.fill_progress().as_ref() != Some(from) {
            return Ok(false);
        }
        let mut totals = self.filled_totals();
        for effects in &Command::decode(command)?.effects {
            write(effects, prefix, batch);
            count(effects, &mut totals);
            self.resize_collection(effects, store, prefix, batch).map_err(|e| e.to_string())?;
            effects.fed.iter().for_each(|fed| feed::expire(&effects.key, fed, prefix, batch));
        }
        self.splitting.state.source = Source::Filling { progress: to.clone(), totals };
        Ok(true)
    }

    fn open_child(
        &mut self,
        handover: &Handover,
        prefix: &KeyPrefix,
        batch: &mut Batch,
        now_ns: i64,
    ) -> Result<bool, String> {
        if let Source::Opened { is_held } = &mut self.splitting.state.source {
            *is_held &= handover.is_held;
            return Ok(true);
        }
        if self.splitting.state.fill_progress() != Some(FillProgress::Log(handover.log_end)) {
            return Ok(false);
        }
        let totals = self.filled_totals();
        let entries = handover.is_index.then_some(EntryTotals { entries: totals.items, bytes: totals.bytes });
        self.feed.inherit(handover, entries, prefix, batch)?;
        if !handover.is_index {
            // The journal's newest record holds the totals and the hybrid time. This first one names no item.
            let start = ChangeRecord {
                request_id: 0,
                hlc: handover.hlc,
                kind: ChangeKind::Modify,
                item_version: 0,
                key: Bytes::new(),
                answer: Bytes::new(),
            };
            self.journal.append(vec![start], totals, prefix, batch, now_ns);
        }
        self.hlc = self.hlc.max(handover.hlc);
        self.removals = Removals::new(self.hlc);
        self.splitting.state.source = Source::Opened { is_held: handover.is_held };
        Ok(true)
    }
}
