//! A small file that names the records whose tasks are on a CPU right now. After a crash it names the suspects.
//!
//! It is never synced: the kernel keeps its contents when the process dies, and a loss of power is no record's fault.

use parking_lot::Mutex;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

const SLOTS: usize = 32;
/// Two bytes of length, then the name.
const SLOT_BYTES: usize = 2_048;

pub(super) struct Markers {
    file: File,
    free: Mutex<Vec<usize>>,
}

/// Clears its slot when it is dropped.
pub(super) struct Marker<'a>(&'a Markers, usize);

impl Markers {
    /// Also returns the names that the previous process left.
    pub(super) fn open(path: &Path) -> io::Result<(Markers, Vec<Vec<u8>>)> {
        let mut file = File::options().read(true).write(true).create(true).truncate(false).mode(0o600).open(path)?;
        let mut previous = Vec::new();
        file.read_to_end(&mut previous)?;
        let name = |slot: &[u8]| {
            let (length, rest) = slot.split_first_chunk()?;
            Some(rest.get(..usize::from(u16::from_le_bytes(*length)))?.to_vec()).filter(|name| !name.is_empty())
        };
        let names = previous.chunks(SLOT_BYTES).filter_map(name).collect();
        // Allocates the blocks now, so that markers work on a full disk.
        file.write_all_at(&vec![0; SLOTS * SLOT_BYTES], 0)?;
        Ok((Markers { file, free: Mutex::new((0..SLOTS).collect()) }, names))
    }

    /// None if the marker cannot be written. The work then runs without one.
    pub(super) fn set(&self, name: &[u8]) -> Option<Marker<'_>> {
        let length = u16::try_from(name.len()).ok().filter(|_| name.len() + 2 <= SLOT_BYTES)?;
        let marker = Marker(self, self.free.lock().pop()?);
        self.file.write_all_at(&[&length.to_le_bytes(), name].concat(), marker.offset()).ok()?;
        Some(marker)
    }
}

impl Marker<'_> {
    fn offset(&self) -> u64 {
        (self.1 * SLOT_BYTES) as u64
    }
}

impl Drop for Marker<'_> {
    fn drop(&mut self) {
        // A marker that stays costs its record one short delay after the next restart.
        let _ = self.0.file.write_all_at(&[0, 0], self.offset());
        self.0.free.lock().push(self.1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_markers_that_were_set_at_the_crash_are_found_and_only_once() {
        let path = std::env::temp_dir().join(format!("breakwater-markers-{}", std::process::id()));
        let (markers, _) = Markers::open(&path).unwrap();
        let finished = markers.set(b"finished");
        std::mem::forget(markers.set(b"running"));
        drop(finished);
        assert!(markers.set(&[b'x'; SLOT_BYTES]).is_none());
        assert_eq!(Markers::open(&path).unwrap().1, [b"running"]);
        assert!(Markers::open(&path).unwrap().1.is_empty());
        std::fs::remove_file(&path).unwrap();
    }
}
