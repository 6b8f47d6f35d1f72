//! The files of backups and archives, from the format `SPLITS` on.
//!
//! A file is a sequence of frames, so it can be extended without being decoded, and read with bounded memory. A frame is
//! its length (4 bytes, big-endian) and a compressed list of [`Change`]s, sealed under the table's data key if it has one.

use super::dump::dump_page;
use super::loader::TableLoader;
use breakwater_blobs::{Also, BlobError, Blobs};
use breakwater_dynamodb::node::Context;
use breakwater_dynamodb::partition::Cipher;
use breakwater_dynamodb::partition::journal::hlc_ms;
use breakwater_dynamodb::rpc::WriteAction;
use breakwater_dynamodb::tables::TableRecord;
use breakwater_items::key::decode_item_key;
use breakwater_items::size::item_size;
use breakwater_items::stored;
use breakwater_meta::records::{from_message, to_stored};
use breakwater_meta::{Compare, Entry, Op};
use breakwater_types::faults;
use bytes::{Buf, Bytes};
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The approximate size of the items in one file, before compression.
pub const FILE_BYTES: u64 = 4 << 20;
const BLOB_TIMEOUT: Duration = Duration::from_secs(60);
const LIST_MAX: usize = 100;

/// The state of one key from a point in time on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    pub unix_ms: i64,
    pub key: Bytes,
    /// The stored item, or `None` if it was deleted.
    pub item: Option<Bytes>,
}

impl Change {
    pub fn new(hlc: u64, key: Bytes, item: Option<Bytes>) -> Self {
        Change { unix_ms: hlc_ms(hlc) as i64, key, item }
    }

    pub fn bytes(&self) -> u64 {
        (self.key.len() + self.item.as_ref().map_or(0, Bytes::len)) as u64
    }

    fn action(&self) -> Result<WriteAction, String> {
        Ok(match &self.item {
            Some(item) => WriteAction::Put { item: stored::decode(item).map_err(|e| e.to_string())?.item },
            None => WriteAction::Delete { key: decode_item_key(&self.key).ok_or("invalid item key")?.1 },
        })
    }
}

/// Encodes and decodes the frames of one table.
#[derive(Clone, Default)]
pub struct Codec(pub Option<Arc<Cipher>>);

impl Codec {
    fn encode(&self, changes: &[Change]) -> Result<Vec<u8>, String> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(&to_stored(&changes)?).map_err(|e| e.to_string())?;
        let compressed = Bytes::from(encoder.finish().map_err(|e| e.to_string())?);
        let body = self.0.as_ref().map_or(compressed.clone(), |cipher| cipher.seal(&compressed));
        let length = u32::try_from(body.len()).map_err(|e| e.to_string())?;
        Ok([&length.to_be_bytes()[..], &body].concat())
    }

    /// Removes the first frame from `file`, and decodes it.
    fn decode(&self, file: &mut Bytes) -> Result<Vec<Change>, String> {
        let length = file.try_get_u32().ok().map(|length| length as usize).filter(|length| *length <= file.len());
        let mut body = file.split_to(length.ok_or("the file is truncated")?);
        if let Some(cipher) = &self.0 {
            body = cipher.open(body).map_err(|e| e.to_string())?;
        }
        let mut encoded = Vec::new();
        GzDecoder::new(&body[..]).read_to_end(&mut encoded).map_err(|e| e.to_string())?;
        from_message(&encoded)
    }

    /// Encrypts a position in the table for a stored record, because it is an item's key.
    pub fn seal_cursor(&self, cursor: Vec<u8>) -> Vec<u8> {
        self.0.as_ref().map(|cipher| cipher.seal(&cursor).into()).unwrap_or(cursor)
    }

    /// A cursor from before the table had a key is returned unchanged. It starts with a hash, so it may look encrypted.
    pub fn open_cursor(&self, cursor: Vec<u8>) -> Vec<u8> {
        self.0.as_ref().and_then(|cipher| cipher.open(cursor.clone().into()).ok()).map_or(cursor, Vec::from)
    }

    pub async fn frame(&self, changes: Vec<Change>) -> Result<Vec<u8>, String> {
        let codec = self.clone();
        blocking(move || codec.encode(&changes)).await
    }

    /// Removes frames from `file`, and returns their changes before a time as writes, in order.
    fn next_writes(&self, file: &mut Bytes, before_unix_ms: i64) -> Result<Vec<WriteAction>, String> {
        let (mut writes, mut bytes) = (Vec::new(), 0);
        while !file.is_empty() && bytes < FILE_BYTES / 4 {
            // Times ascend for each key but not along the file, so a later change doesn't end the replay.
            for change in self.decode(file)?.iter().filter(|change| change.unix_ms < before_unix_ms) {
                bytes += change.bytes();
                writes.push(change.action()?);
            }
        }
        Ok(writes)
    }

    /// Writes a file's changes before a time into a table.
    pub async fn load(&self, loader: &mut TableLoader<'_>, mut file: Bytes, before_unix_ms: i64) -> Result<(), String> {
        while !file.is_empty() {
            let codec = self.clone();
            let (writes, rest) = blocking(move || Ok((codec.next_writes(&mut file, before_unix_ms)?, file))).await?;
            file = rest;
            write_all(loader, writes).await?;
        }
        Ok(())
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T, String> + Send + 'static) -> Result<T, String> {
    tokio::task::spawn_blocking(work).await.map_err(|e| e.to_string())?
}

/// Writes items that a table with the same keys has accepted before, so a rejection is an error.
pub async fn write_all(loader: &mut TableLoader<'_>, writes: Vec<WriteAction>) -> Result<(), String> {
    faults::point("recovery.before_apply").map_err(|e| e.to_string())?;
    match loader.write(writes).await?.first() {
        Some(rejection) => Err(format!("the restored table rejected an item: {}", rejection.reason)),
        None => Ok(()),
    }
}

/// One file of a table's items.
#[derive(Default)]
pub struct DumpFile {
    pub contents: Vec<u8>,
    /// Where the next file starts ([`Codec::seal_cursor`]), or `None` at the end of the table.
    pub next: Option<Vec<u8>>,
    pub items: u64,
    /// The size of the items, as AWS counts it.
    pub bytes: u64,
    /// When the newest of the items was written.
    pub newest_unix_ms: i64,
}

impl DumpFile {
    pub async fn read(
        ctx: &Context,
        table: &TableRecord,
        codec: &Codec,
        start: Option<Vec<u8>>,
    ) -> Result<Self, String> {
        let mut file = DumpFile { next: start.map(|start| codec.open_cursor(start)), ..DumpFile::default() };
        loop {
            let page = dump_page(ctx, table, file.next.take().map(Bytes::from)).await?;
            file.next = page.next.map(Vec::from);
            let owned = codec.clone();
            file = blocking(move || file.append(&owned, page.items).map(|()| file)).await?;
            if file.next.is_none() || file.bytes >= FILE_BYTES {
                return Ok(DumpFile { next: file.next.map(|next| codec.seal_cursor(next)), ..file });
            }
        }
    }

    fn append(&mut self, codec: &Codec, items: Vec<(Bytes, Bytes)>) -> Result<(), String> {
        let mut changes = Vec::with_capacity(items.len());
        for (key, value) in items {
            let decoded = stored::decode(&value).map_err(|e| e.to_string())?;
            let change = Change::new(decoded.hlc, key, Some(value));
            self.items += 1;
            self.bytes += item_size(&decoded.item) as u64;
            self.newest_unix_ms = self.newest_unix_ms.max(change.unix_ms);
            changes.push(change);
        }
        self.contents.extend(codec.encode(&changes)?);
        Ok(())
    }
}

/// Stores a file in one transaction with its record. Returns false if the record has changed, as it does when another
/// leader has taken over.
pub async fn store(
    blobs: &Blobs,
    (name, contents, metadata): (&str, Vec<u8>, BTreeMap<String, String>),
    (entry, record): (&Entry, Vec<u8>),
) -> Result<bool, String> {
    faults::point("recovery.before_store").map_err(|e| e.to_string())?;
    let also = Also {
        compares: vec![Compare::ModRevision(entry.key.to_vec(), entry.mod_revision)],
        ops: vec![Op::put(entry.key.to_vec(), record)],
    };
    match blobs.put(name, contents.into(), metadata, also, Instant::now() + BLOB_TIMEOUT).await {
        Ok(_) => Ok(true),
        Err(BlobError::CompareFailed | BlobError::Exists) => Ok(false),
        Err(e) => Err(e.to_string()),
    }
}

pub async fn read(blobs: &Blobs, name: &str) -> Result<(BTreeMap<String, String>, Bytes), String> {
    let found = blobs.get(name, Instant::now() + BLOB_TIMEOUT).await.map_err(|e| e.to_string())?;
    found.map(|(info, contents)| (info.metadata, contents)).ok_or_else(|| format!("{name} is missing"))
}

/// Deletes the files of a folder, or only those whose names sort before `end`.
pub async fn delete(blobs: &Blobs, folder: &str, end: Option<&str>) -> Result<(), String> {
    loop {
        let mut found =
            blobs.list(folder, None, LIST_MAX, Instant::now() + BLOB_TIMEOUT).await.map_err(|e| e.to_string())?;
        found.retain(|file| end.is_none_or(|end| file.key.as_str() < end));
        if found.is_empty() {
            return Ok(());
        }
        for file in found {
            blobs.delete(&file.key, Instant::now() + BLOB_TIMEOUT).await.map_err(|e| e.to_string())?;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_items::key::{PrimaryKey, item_key};
    use breakwater_items::{AttributeValue, Item};
    use proptest::prelude::*;

    fn key(name: &str) -> PrimaryKey {
        PrimaryKey { hash: AttributeValue::S(name.to_owned()), range: None }
    }

    fn item(name: &str) -> Item {
        Item::from([("pk".to_owned(), AttributeValue::S(name.to_owned()))])
    }

    fn change(unix_ms: i64, name: &str, is_put: bool) -> Change {
        let item = is_put.then(|| stored::encode(1, 0, &item(name)).into());
        Change { unix_ms, key: item_key(7, &key(name)).into(), item }
    }

    fn sealing(byte: u8) -> Codec {
        Codec(Cipher::new(&[byte; 32]).map(Arc::new))
    }

    #[test]
    fn a_replay_skips_later_changes_and_goes_on_after_them() {
        for codec in [Codec::default(), sealing(1)] {
            let first = codec.encode(&[change(5, "a", true), change(10, "b", true)]).unwrap();
            let second = codec.encode(&[change(9, "a", false), change(11, "a", true)]).unwrap();
            let mut file = Bytes::from([first, second].concat());
            let writes = codec.next_writes(&mut file, 10).unwrap();
            assert_eq!(writes, [WriteAction::Put { item: item("a") }, WriteAction::Delete { key: key("a") }]);
            assert!(file.is_empty());
        }
    }

    #[test]
    fn cursors_open_whether_or_not_they_were_sealed() {
        let codec = Codec(Cipher::new(&[1; 32]).map(Arc::new));
        for cursor in [vec![0; 40], vec![0xE5; 40]] {
            let sealed = codec.seal_cursor(cursor.clone());
            assert!(!sealed.windows(cursor.len()).any(|part| part == cursor));
            assert_eq!([sealed, cursor.clone()].map(|stored| codec.open_cursor(stored)), [cursor.clone(), cursor]);
        }
    }

    #[test]
    fn a_sealed_frame_opens_only_with_its_key() {
        let frame = Bytes::from(sealing(1).encode(&[change(1, "secret", true)]).unwrap());
        assert!(sealing(1).decode(&mut frame.clone()).is_ok());
        assert!(sealing(2).decode(&mut frame.clone()).is_err());
        assert!(Codec::default().decode(&mut frame.clone()).is_err());
    }

    proptest! {
        #[test]
        fn a_truncated_frame_is_an_error(at: prop::sample::Index) {
            let frame = Bytes::from(Codec::default().encode(&[change(1, "a", true)]).unwrap());
            prop_assert!(Codec::default().decode(&mut frame.slice(..at.index(frame.len()))).is_err());
        }
    }
}
