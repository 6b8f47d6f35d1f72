//! Moves a log group's oldest blocks into a blob.
//!
//! The blob is stored before the group's state names it. One that a crash leaves behind is collected as garbage.

use super::{BUSY_DELAY, deadline, groups_where};
use crate::context::{Context, EVALUATOR};
use crate::record::{LogGroup, blob_name};
use breakwater_blobs::Also;
use breakwater_logs_store::{Action, GroupRecord, Segment, View};
use breakwater_meta::records::to_stored;
use breakwater_resources::{Pass, Task, TaskError, evaluate};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const SEGMENT_BYTES: u64 = 4 << 20;
const SEGMENT_BLOCKS: u64 = 2_000;
/// Only segments expire, so even a quiet log group's blocks are packed.
const UNPACKED_MS_MAX: i64 = 3_600_000;

pub struct PackBlocks(pub Arc<Context>);

fn is_due(state: &GroupRecord, now_ms: i64) -> bool {
    state.packed_until < state.packable_until()
        && (state.unpacked_bytes >= SEGMENT_BYTES
            || state.next_arrival - state.packed_until >= SEGMENT_BLOCKS
            || state.unpacked_since_ms + UNPACKED_MS_MAX <= now_ms)
}

/// Returns the next segment and its blob. It blocks for the disk.
fn build(view: &View, state: &GroupRecord) -> Result<(Segment, Vec<u8>), TaskError> {
    let from = state.packed_until;
    let mut segment = Segment {
        group: state.reference.id,
        from,
        until: from,
        first_ms: i64::MAX,
        last_ms: 0,
        last_ingested_ms: 0,
        bytes: 0,
    };
    let mut contents = Vec::new();
    for block in view.blocks(from, state.packable_until().min(from + SEGMENT_BLOCKS)).map_err(TaskError::other)? {
        segment.until = block.arrival + 1;
        segment.first_ms = segment.first_ms.min(block.first_ms);
        segment.last_ms = segment.last_ms.max(block.last_ms);
        segment.last_ingested_ms = block.ingested_ms;
        segment.bytes += block.bytes;
        contents.push((block, view.data(&block).map_err(TaskError::other)?));
        if segment.bytes >= SEGMENT_BYTES {
            break;
        }
    }
    if contents.is_empty() || contents.len() as u64 != segment.until - from {
        return Err(TaskError::other("blocks of log events are missing"));
    }
    Ok((segment, to_stored(&contents).map_err(TaskError::other)?))
}

impl PackBlocks {
    async fn pack(&self, group: &LogGroup) -> Result<(), TaskError> {
        let ctx = &self.0;
        let view = ctx.view(group.id, deadline()).await?;
        let Some(state) = view.record.clone().filter(|state| is_due(state, ctx.clock.unix_ms())) else { return Ok(()) };
        let (segment, blob) = evaluate(&EVALUATOR, &group.scope, move |_| build(&view, &state)).await??;
        let name = blob_name(&group.scope.account, &segment);
        ctx.blobs
            .put(&name, blob.into(), BTreeMap::new(), Also::default(), deadline())
            .await
            .map_err(TaskError::other)?;
        ctx.change(group.reference(), Action::Pack(segment), deadline()).await?;
        Ok(())
    }
}

impl Task for PackBlocks {
    const NAME: &'static str = "logs.pack_blocks";
    const INTERVAL: Duration = Duration::from_secs(2);
    const RECORDS: &'static [&'static [u8]] = &[super::GROUPS.as_bytes()];
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let now_ms = self.0.clock.unix_ms();
        for group in groups_where(&self.0, pass, |state| is_due(state, now_ms)) {
            if pass.process("task.pack_blocks", group.id(), self.pack(&group.record)).await {
                pass.run_again_in(BUSY_DELAY);
            }
        }
        Ok(())
    }
}
