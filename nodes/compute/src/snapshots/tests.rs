//! Uploads and restores against storage in memory.

use super::image::Image;
use super::reader::Reader;
use super::remote::Remote;
use super::writer::{Uploaded, Writer};
use anyhow::{Context, Result};
use breakwater_compute_contract::snapshots::{ChunkRef, PACK_BYTES_MAX, PackId};
use breakwater_snapshot_chunks::{CHUNK_BYTES, Codec, SEGMENT_BYTES, Segment};
use bytes::Bytes;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, RngCore, SeedableRng};
use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

const KEY: Option<[u8; 32]> = Some([7; 32]);
const MIB: usize = 1 << 20;

#[derive(Default)]
struct Packs(Mutex<BTreeMap<PackId, Bytes>>);

struct MemoryRemote<'p>(&'p Packs, &'static str);

impl Remote for MemoryRemote<'_> {
    async fn put_pack(&self, number: u64, data: Bytes) -> Result<()> {
        assert!(data.len() <= PACK_BYTES_MAX);
        self.0.0.lock().insert(PackId { snapshot_id: self.1.to_owned(), number }, data);
        Ok(())
    }

    async fn read(&self, pack: &PackId, offset: u32, length: u32) -> Result<Bytes> {
        Ok(self.0.0.lock().get(pack).context("no such pack")?.slice(offset as usize..(offset + length) as usize))
    }

    async fn report_progress(&self, percent: u8) -> Result<()> {
        assert!(percent <= 100);
        Ok(())
    }
}

impl Packs {
    fn reader(&self, key: Option<[u8; 32]>, uploaded: &Uploaded) -> Reader<MemoryRemote<'_>> {
        Reader { remote: MemoryRemote(self, ""), codec: Codec::new(key).unwrap(), manifest: uploaded.manifest.clone() }
    }

    fn writer(&self, id: &'static str, key: Option<[u8; 32]>, bases: &[&Uploaded]) -> Writer<MemoryRemote<'_>> {
        let bases = bases.iter().map(|base| self.reader(key, base)).collect();
        Writer::new(MemoryRemote(self, id), id, Codec::new(key).unwrap(), bases)
    }

    async fn restored(&self, key: Option<[u8; 32]>, uploaded: &Uploaded) -> Result<Vec<(u64, Vec<u8>)>> {
        let disk = Disk::new();
        self.reader(key, uploaded).restore(&disk.image().await).await?;
        Ok(disk.chunks().await)
    }
}

/// A sparse file of three segments.
struct Disk(PathBuf, File);

impl Disk {
    fn new() -> Disk {
        let path = std::env::temp_dir().join(format!("snapshot-test-{:x}", rand::random::<u64>()));
        let file = File::create_new(&path).unwrap();
        file.set_len(3 * SEGMENT_BYTES).unwrap();
        Disk(path, file)
    }

    fn write_random(&self, random: &mut StdRng, offset: u64, length: usize) {
        let mut bytes = vec![0; length];
        random.fill_bytes(&mut bytes);
        self.1.write_all_at(&bytes, offset).unwrap();
    }

    async fn image(&self) -> Image {
        Image::open_for_writing(&self.0).await.unwrap()
    }

    async fn chunks(&self) -> Vec<(u64, Vec<u8>)> {
        let image = self.image().await;
        let next = |(offset, _): &(u64, Vec<u8>)| image.next_chunk(offset + CHUNK_BYTES as u64).unwrap();
        std::iter::successors(image.next_chunk(0).unwrap(), next).collect()
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        std::fs::remove_file(&self.0).unwrap();
    }
}

#[tokio::test]
async fn a_snapshot_stores_only_changes_and_needs_only_the_packs_of_its_manifest() {
    let (packs, disk, mut random) = (Packs::default(), Disk::new(), StdRng::seed_from_u64(1));
    disk.write_random(&mut random, SEGMENT_BYTES - 9 * MIB as u64 + 5, 10 * MIB);
    disk.write_random(&mut random, 3 * SEGMENT_BYTES - 10, 10);
    disk.1.write_all_at(&vec![0; MIB], 0).unwrap();
    disk.1.write_all_at(&vec![1; 2 * MIB], 2 * SEGMENT_BYTES).unwrap();
    let (first, first_chunks) =
        (packs.writer("a", KEY, &[]).write_image(&disk.image().await).await.unwrap(), disk.chunks().await);
    assert_eq!((first_chunks.len(), first.manifest.data_bytes), (26, 26 * CHUNK_BYTES as u64));
    assert!(first.stored_bytes < 11 * MIB as u64 && first.manifest.packs.len() == 2);

    let unchanged = packs.writer("b", KEY, &[&first]).write_image(&disk.image().await).await.unwrap();
    assert_eq!((unchanged.stored_bytes, &unchanged.manifest), (0, &first.manifest));

    disk.write_random(&mut random, SEGMENT_BYTES + 1, 100);
    disk.1.write_all_at(&vec![0; 9 * MIB], SEGMENT_BYTES - 9 * MIB as u64).unwrap();
    let second = packs.writer("c", KEY, &[&first]).write_image(&disk.image().await).await.unwrap();
    assert!(second.stored_bytes < CHUNK_BYTES as u64 + 1_000);
    assert!(packs.restored(KEY, &first).await.unwrap() == first_chunks);
    packs.0.lock().retain(|id, _| second.manifest.packs.contains(id));
    assert_eq!(packs.0.lock().len(), 2);
    assert!(packs.restored(KEY, &second).await.unwrap() == disk.chunks().await);
}

#[tokio::test]
async fn a_copy_under_a_key_shares_no_pack_and_shows_no_plaintext() {
    let (packs, disk, secret) = (Packs::default(), Disk::new(), b"the plaintext of a volume");
    disk.1.write_all_at(secret, 4_096).unwrap();
    let plain = packs.writer("a", None, &[]).write_image(&disk.image().await).await.unwrap();
    let shows_secret = || packs.0.lock().values().any(|pack| pack.windows(secret.len()).any(|bytes| bytes == secret));
    assert!(shows_secret());
    let same = packs.writer("b", None, &[&plain]).write_copy(&packs.reader(None, &plain)).await.unwrap();
    assert_eq!((same.stored_bytes, &same.manifest), (0, &plain.manifest));

    let sealed = packs.writer("c", KEY, &[]).write_copy(&packs.reader(None, &plain)).await.unwrap();
    packs.0.lock().retain(|id, _| id.snapshot_id == "c");
    assert!(!shows_secret());
    assert!(packs.restored(KEY, &sealed).await.unwrap() == disk.chunks().await);
    assert!(packs.restored(Some([8; 32]), &sealed).await.is_err());
}

#[test]
fn a_damaged_chunk_is_never_returned() {
    let mut random = StdRng::seed_from_u64(2);
    for round in 0..500 {
        let codec = Codec::new(KEY.filter(|_| round % 2 == 0)).unwrap();
        let alphabet = random.random_range(1..=u8::MAX);
        let plaintext: Vec<u8> = (0..random.random_range(1..500)).map(|_| random.random_range(0..alphabet)).collect();
        let (hash, mut stored) = (codec.hash(&plaintext), codec.encode(&plaintext).unwrap());
        assert_eq!(codec.decode(&stored, &hash).unwrap(), plaintext);
        let position = random.random_range(0..stored.len());
        assert!(codec.decode(&stored[..position], &hash).is_err());
        stored[position] ^= random.random_range(1..=u8::MAX);
        assert!(codec.decode(&stored, &hash).ok().is_none_or(|decoded| decoded == plaintext));
    }
}

#[test]
fn a_full_segment_fits_into_a_chunk() {
    let pack = PackId { snapshot_id: "snap-0123456789abcdef0".to_owned(), number: u64::MAX };
    let chunk = ChunkRef { hash: [0xff; 32], pack, offset: u32::MAX, length: u32::MAX };
    let segment: Segment =
        (0..(SEGMENT_BYTES / CHUNK_BYTES as u64) as u32).map(|index| (index, chunk.clone())).collect();
    assert!(breakwater_meta::records::to_stored(&segment).unwrap().len() <= CHUNK_BYTES);
}
