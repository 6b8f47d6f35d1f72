//! The contents of one request, and the blobs that hold them.

use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// The plaintext in each blob of a split piece but the last. Part of the stored format.
pub const SPLIT_BYTES: u64 = 4 << 20;
/// Marks a split piece in its stored size. Pieces are stored in lists, where they can't get a new field.
const SPLIT_BIT: u64 = 1 << 63;

/// The contents of an object that was uploaded in one request, or of one part.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredPiece", into = "StoredPiece")]
pub struct Piece {
    pub id: [u8; 16],
    /// The size of the plaintext. An encrypted blob is slightly longer.
    pub bytes: u64,
    /// Whether it is stored in numbered blobs of [`SPLIT_BYTES`] rather than in one. Only from the format `RECOVERY`.
    pub is_split: bool,
}

#[derive(Serialize, Deserialize)]
struct StoredPiece {
    id: [u8; 16],
    bytes: u64,
}

impl From<StoredPiece> for Piece {
    fn from(StoredPiece { id, bytes }: StoredPiece) -> Piece {
        Piece { id, bytes: bytes & !SPLIT_BIT, is_split: bytes & SPLIT_BIT != 0 }
    }
}

impl From<Piece> for StoredPiece {
    fn from(Piece { id, bytes, is_split }: Piece) -> StoredPiece {
        StoredPiece { id, bytes: if is_split { bytes | SPLIT_BIT } else { bytes } }
    }
}

impl Piece {
    /// Returns a piece of one blob, with a new id.
    pub fn new(bytes: u64) -> Piece {
        Piece { id: rand::random(), bytes, is_split: false }
    }

    /// Returns the name of one of its blobs.
    pub fn blob(&self, account: &AccountId, index: u64) -> String {
        match self.is_split {
            true => format!("objects/{account}/{}.{index}", hex::encode(self.id)),
            false => format!("objects/{account}/{}", hex::encode(self.id)),
        }
    }

    pub fn blobs(self, account: &AccountId) -> impl Iterator<Item = String> + use<> {
        self.blob_ranges(account.clone(), 0..self.bytes).map(|(name, _)| name)
    }

    /// Returns the blobs that overlap a range of the piece, each with the range within it.
    pub fn blob_ranges(self, account: AccountId, range: Range<u64>) -> impl Iterator<Item = (String, Range<u64>)> {
        let step = if self.is_split { SPLIT_BYTES } else { self.bytes.max(1) };
        (range.start / step..range.end.div_ceil(step)).map(move |index| {
            let start = index * step;
            (self.blob(&account, index), range.start.saturating_sub(start)..step.min(range.end - start))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_meta::records::{from_stored, to_stored};

    #[test]
    fn a_piece_of_one_blob_is_stored_as_in_earlier_releases() {
        let piece = Piece { id: [7; 16], bytes: 64 << 20, is_split: false };
        assert_eq!(to_stored(&vec![piece]).unwrap(), to_stored(&vec![([7_u8; 16], 64_u64 << 20)]).unwrap());
        let pieces = vec![piece, Piece { is_split: true, ..piece }];
        assert_eq!(from_stored::<Vec<Piece>>(&to_stored(&pieces).unwrap()).unwrap(), pieces);
    }

    #[test]
    fn a_range_maps_to_the_blobs_that_it_overlaps() {
        let account: AccountId = "111122223333".parse().unwrap();
        let piece = Piece { id: [0; 16], bytes: 2 * SPLIT_BYTES + 5, is_split: true };
        let blob = |index, range| (piece.blob(&account, index), range);
        let ranges = |range| piece.blob_ranges(account.clone(), range).collect::<Vec<_>>();
        assert_eq!(ranges(3..piece.bytes), [blob(0, 3..SPLIT_BYTES), blob(1, 0..SPLIT_BYTES), blob(2, 0..5)]);
        assert_eq!(ranges(SPLIT_BYTES..2 * SPLIT_BYTES), [blob(1, 0..SPLIT_BYTES)]);
        assert_eq!(Piece { is_split: false, ..piece }.blobs(&account).count(), 1);
        assert_eq!(Piece::new(0).blobs(&account).count(), 0);
    }
}
