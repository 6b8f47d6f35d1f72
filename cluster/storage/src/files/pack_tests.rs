//! Packs on a disk that loses power, fills up and is damaged.

use super::pack_format::{self, SLOT_BYTES, SLOTS, TABLE_BYTES};
use super::{Packs, SealedFiles};
use crate::disk::{CrashStyle, Disk, DiskFaults, FaultDisk, OsDisk};
use crate::seal::DevKeyFile;
use crate::testing::TempDir;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Twenty such values fill a pack.
const LARGE: usize = 200_000;

fn open(dir: &TempDir, disk: impl Disk) -> SealedFiles {
    let provider = DevKeyFile::open_or_create(dir.path().join("root.key")).unwrap();
    SealedFiles::open(&dir.path().join("store"), Arc::new(disk), &provider).unwrap()
}

fn pack_numbers(dir: &TempDir, disk: &dyn Disk) -> Vec<u32> {
    pack_format::list(disk, &dir.path().join("store/packs")).unwrap()
}

fn value(id: u128, length: usize) -> Vec<u8> {
    vec![id as u8; length]
}

fn has(packs: &Packs, id: u128, length: usize) -> bool {
    packs.read(id).unwrap().is_some_and(|stored| stored == value(id, length))
}

#[test]
fn a_pack_is_continued_after_a_restart_and_removed_values_are_overwritten() {
    let dir = TempDir::new();
    for id in 1..=3 {
        open(&dir, OsDisk).packs.write(id, &value(id, 100)).unwrap();
    }
    open(&dir, OsDisk).packs.write(2, &value(2, 50)).unwrap();
    assert!(open(&dir, OsDisk).packs.remove(1));
    let files = open(&dir, OsDisk);
    assert!(has(&files.packs, 2, 50) && has(&files.packs, 3, 100) && !files.packs.remove(1));
    assert_eq!(files.packs.size(), (2, 150));
    assert_eq!(Packs::stored_ids(&OsDisk, &dir.path().join("store")).unwrap(), [2, 3].into());
    assert_eq!(pack_numbers(&dir, &OsDisk), [1]);
    assert!(files.packs.remove(2) && files.packs.remove(3));
    assert!(std::fs::read(dir.path().join("store/packs/00000001")).unwrap().iter().all(|byte| *byte == 0));
}

#[test]
fn concurrent_writers_and_readers_lose_nothing_while_packs_are_rewritten() {
    let dir = TempDir::new();
    let files = open(&dir, OsDisk);
    let count = u128::from(SLOTS) * 3;
    std::thread::scope(|scope| {
        for first in 0..16 {
            let packs = &files.packs;
            scope.spawn(move || {
                for id in (first..count).step_by(16) {
                    packs.write(id, &value(id, 10)).unwrap();
                    if first == 0 {
                        packs.reclaim().unwrap();
                    }
                    assert!(has(packs, id, 10) && (id % 5 == 0 || packs.remove(id)));
                }
            });
        }
    });
    files.packs.reclaim().unwrap();
    drop(files);
    let files = open(&dir, OsDisk);
    assert_eq!(files.packs.ids(), Vec::from_iter((0..count).step_by(5)));
    assert!((0..count).step_by(5).all(|id| has(&files.packs, id, 10)));
    assert!(pack_numbers(&dir, &OsDisk).len() <= 2);
}

#[test]
fn power_losses_during_writes_and_rewrites_lose_nothing_acknowledged() {
    for (seed, style) in (0..).zip([CrashStyle::LoseUnsynced, CrashStyle::Torn, CrashStyle::Reordered]) {
        let dir = TempDir::new();
        let disk = FaultDisk::new(seed);
        let mut random = StdRng::seed_from_u64(seed);
        let mut acknowledged = BTreeMap::new();
        for round in 0..12 {
            let files = open(&dir, disk.clone());
            let packs = &files.packs;
            assert!(acknowledged.iter().all(|(id, length)| has(packs, *id, *length)), "{style:?}, round {round}");
            assert!(!packs.contains(0) || has(packs, 0, LARGE), "a torn value is listed");
            // Removals aren't synced, so the caller collects such values again.
            assert!(packs.ids().into_iter().all(|id| acknowledged.contains_key(&id) || packs.remove(id)));
            for id in (1..=12).map(|n| round * 12 + n) {
                let length = random.random_range(1..LARGE);
                packs.write(id, &value(id, length)).unwrap();
                acknowledged.insert(id, length);
            }
            acknowledged.retain(|id, _| random.random_bool(0.6) || !packs.remove(*id));
            if round % 3 == 2 {
                packs.reclaim().unwrap();
            }
            assert!(round < 11 || !pack_numbers(&dir, &disk).contains(&1), "no pack was rewritten");
            disk.set_faults(DiskFaults { sync_fails: true, ..DiskFaults::default() });
            assert!(packs.reclaim().and_then(|()| packs.write(0, &value(0, LARGE))).is_err());
            disk.crash(style);
        }
    }
}

#[test]
fn a_failed_sync_stops_all_writes() {
    let dir = TempDir::new();
    let disk = FaultDisk::new(1);
    let files = open(&dir, disk.clone());
    files.packs.write(1, &value(1, 10)).unwrap();
    disk.set_faults(DiskFaults { sync_fails: true, ..DiskFaults::default() });
    assert!(files.packs.write(2, b"lost").is_err());
    disk.set_faults(DiskFaults::default());
    assert!(files.packs.write(3, b"refused").is_err() && files.failure().is_some());
    assert_eq!(files.packs.ids(), [1]);
}

#[test]
fn a_full_disk_refuses_writes_and_still_frees_empty_packs() {
    let dir = TempDir::new();
    let disk = FaultDisk::new(1);
    let files = open(&dir, disk.clone());
    let packs = &files.packs;
    (0..41).for_each(|id| packs.write(id, &value(id, LARGE)).unwrap());
    disk.set_faults(DiskFaults { free_bytes: Some(0), ..DiskFaults::default() });
    assert!(packs.write(99, b"refused").is_err());
    assert!((20..40).all(|id| packs.remove(id)));
    packs.reclaim().unwrap();
    assert_eq!(pack_numbers(&dir, &disk), [1, 3]);
    disk.set_faults(DiskFaults::default());
    packs.write(99, &value(99, 10)).unwrap();
    assert!(has(packs, 0, LARGE) && has(packs, 99, 10));
}

#[test]
fn damage_costs_only_the_values_that_it_hits() {
    let dir = TempDir::new();
    let disk = FaultDisk::new(1);
    let path = dir.path().join("store/packs/00000001");
    let files = open(&dir, disk.clone());
    (0..21).for_each(|id| files.packs.write(id, &value(id, LARGE)).unwrap());
    drop(files);
    disk.flip(&path, TABLE_BYTES as usize + 100).unwrap();
    disk.flip(&path, SLOT_BYTES + 3).unwrap();
    disk.cut(&path, 10 * LARGE).unwrap();
    let files = open(&dir, disk.clone());
    let packs = &files.packs;
    assert!(packs.read(0).unwrap_err().is_corrupt());
    assert!(!packs.contains(1) && has(packs, 2, LARGE) && !packs.contains(19));
    disk.remove(&path).unwrap();
    assert!(packs.read(2).unwrap_err().is_corrupt());
    packs.evict_missing().unwrap();
    assert_eq!(packs.ids(), [20]);
}
