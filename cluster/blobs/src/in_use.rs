//! The chunks that this node is writing or reading. Holders ask for them before they remove chunks that no blob names.

use crate::model::{ChunkId, ChunkRef};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

/// The number of pins on each chunk.
#[derive(Default)]
pub(crate) struct InUse(Mutex<HashMap<ChunkId, usize>>);

/// Protects chunks from garbage collection until it is dropped.
pub(crate) struct Pin {
    in_use: Arc<InUse>,
    ids: Vec<ChunkId>,
}

impl InUse {
    pub(crate) fn pin(self: &Arc<Self>, chunks: &[ChunkRef]) -> Pin {
        let ids: Vec<ChunkId> = chunks.iter().map(|chunk| chunk.id).collect();
        let mut pins = self.0.lock();
        for id in &ids {
            *pins.entry(*id).or_default() += 1;
        }
        Pin { in_use: self.clone(), ids }
    }

    /// Returns those of `ids` that are pinned.
    pub(crate) fn among(&self, mut ids: Vec<ChunkId>) -> Vec<ChunkId> {
        let pins = self.0.lock();
        ids.retain(|id| pins.contains_key(id));
        ids
    }
}

impl Drop for Pin {
    fn drop(&mut self) {
        let mut pins = self.in_use.0.lock();
        for id in &self.ids {
            if let Entry::Occupied(mut count) = pins.entry(*id) {
                *count.get_mut() -= 1;
                if *count.get() == 0 {
                    count.remove();
                }
            }
        }
    }
}
