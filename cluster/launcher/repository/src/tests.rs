use crate::{BackupId, Folder, Key, Manifest, Repository, Target, Writer};
use anyhow::{Result, ensure};
use rand::{RngCore, SeedableRng};
use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicI64, Ordering};

const KEY: &str = "breakwater-backup-key-0000000000000000000000000000000000000000000000000000000000000001";

/// A folder that accepts a limited number of changes, as if its writer were then killed.
struct Interrupted(Folder, AtomicI64);

impl Interrupted {
    fn step(&self) -> Result<&Folder> {
        ensure!(self.1.fetch_sub(1, Ordering::Relaxed) > 0, "killed");
        Ok(&self.0)
    }
}

impl Target for Interrupted {
    fn put(&self, name: &str, data: &[u8]) -> Result<()> {
        self.step()?.put(name, data)
    }
    fn flush(&self) -> Result<()> {
        Ok(())
    }
    fn get(&self, name: &str) -> Result<Option<Vec<u8>>> {
        self.0.get(name)
    }
    fn list(&self, folder: &str) -> Result<Vec<(String, u64)>> {
        self.0.list(folder)
    }
    fn delete(&self, name: &str) -> Result<()> {
        self.step()?.delete(name)
    }
}

struct Scratch(PathBuf);

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

impl Scratch {
    fn new() -> Scratch {
        Scratch(std::env::temp_dir().join(format!("breakwater-repository-{:x}", rand::random::<u64>())))
    }

    fn open(&self, key: &str, steps: i64) -> Repository {
        Repository::new(
            Box::new(Interrupted(Folder(self.0.clone()), steps.into())),
            Key::parse(key.as_bytes()).unwrap(),
        )
    }
}

fn data(seed: u64, bytes: usize) -> Vec<u8> {
    let mut data = vec![0; bytes];
    rand::rngs::SmallRng::seed_from_u64(seed).fill_bytes(&mut data);
    data
}

/// Retains only the new backup, and returns the bytes written.
fn back_up(repository: &Repository, (time, series): (&str, &str), data: &[u8], rewrites: bool) -> Result<u64> {
    let mut writer = Writer::new(repository, series, rewrites)?;
    let stream = writer.store(&mut &*data, &drop)??;
    let previous = writer.backups()?;
    writer.commit(time, &Manifest { description: (), streams: [("data".to_owned(), stream)].into() })?;
    let written = writer.written_bytes();
    writer.prune(&previous).map(|()| written)
}

fn read(repository: &Repository, id: &BackupId) -> Result<Vec<u8>> {
    let mut data = Vec::new();
    repository.read(id, &repository.manifest::<()>(id)?.streams["data"], &mut data, &drop).map(|()| data)
}

fn read_all(repository: &Repository) -> Result<Vec<Vec<u8>>> {
    repository.backups()?.iter().map(|id| read(repository, id)).collect()
}

#[test]
fn a_backup_that_is_killed_at_any_step_leaves_only_complete_backups_and_can_be_repeated() {
    let versions = [1, 2].map(|seed| data(seed, 1_200_000));
    for steps in 0.. {
        let scratch = Scratch::new();
        let repository = scratch.open(KEY, i64::MAX);
        back_up(&repository, ("1", "a"), &versions[0], false).unwrap();
        let is_complete = back_up(&scratch.open(KEY, steps), ("2", "a"), &versions[1], false).is_ok();
        let found = read_all(&repository).unwrap();
        assert!(!found.is_empty() && found.iter().all(|data| versions.contains(data)), "after {steps} steps");
        back_up(&repository, ("3", "a"), &versions[1], false).unwrap();
        assert!(read_all(&repository).unwrap() == versions[1..]);
        let manifest = repository.manifest::<()>(&repository.backups().unwrap()[0]).unwrap();
        assert_eq!(repository.target.list("pieces").unwrap().len(), manifest.streams["data"].pieces.len());
        if is_complete {
            return assert!(steps > 5);
        }
    }
}

#[test]
fn an_insertion_rewrites_only_the_pieces_near_it_and_other_series_stay() {
    let scratch = Scratch::new();
    let repository = scratch.open(KEY, i64::MAX);
    back_up(&repository, ("0", "b"), b"another region", false).unwrap();
    let mut data = data(3, 12 << 20);
    let first = back_up(&repository, ("1", "a"), &data, false).unwrap();
    data.insert(1 << 20, 7);
    assert!(back_up(&repository, ("2", "a"), &data, false).unwrap() < first / 4);
    assert!(read_all(&repository).unwrap() == [b"another region".to_vec(), data]);
}

#[test]
fn every_damage_to_a_file_is_reported_with_its_name_and_the_next_backup_repairs_it() {
    let scratch = Scratch::new();
    let repository = scratch.open(KEY, i64::MAX);
    back_up(&repository, ("1", "a"), b"a secret", false).unwrap();
    let (piece, size) = repository.target.list("pieces").unwrap().remove(0);
    for name in [&piece, "backups/1.a"] {
        let path = scratch.0.join(name);
        let intact = fs::read(&path).unwrap();
        for position in 0..intact.len() {
            let mut altered = intact.clone();
            altered[position] ^= 1;
            for damaged in [&altered[..], &intact[..position]] {
                fs::write(&path, damaged).unwrap();
                assert!(read_all(&repository).unwrap_err().to_string().contains(name));
            }
        }
        fs::remove_file(&path).unwrap();
        assert_eq!(read_all(&repository).unwrap_err().to_string(), format!("the file {name} is missing"));
        fs::write(&path, intact).unwrap();
    }
    let another_file = fs::read(scratch.0.join("backups/1.a")).unwrap();
    let mut flipped = fs::read(scratch.0.join(&piece)).unwrap();
    flipped[size as usize - 1] ^= 1;
    for (time, damaged, rewrites) in
        [("2", another_file, false), ("3", flipped, false), ("4", vec![0; size as usize], true)]
    {
        fs::write(scratch.0.join(&piece), damaged).unwrap();
        assert!(read_all(&repository).is_err());
        back_up(&repository, (time, "a"), b"a secret", rewrites).unwrap();
        assert_eq!(read_all(&repository).unwrap(), [b"a secret"]);
    }
}

#[test]
fn a_key_survives_editors_and_another_one_neither_reads_nor_writes() {
    let scratch = Scratch::new();
    back_up(&scratch.open(KEY, i64::MAX), ("1", "a"), b"data", false).unwrap();
    let saved = format!("\u{feff}{KEY}\r\n\r\n");
    for file in [saved.encode_utf16().flat_map(u16::to_le_bytes).collect(), saved.into_bytes()] {
        assert!(read_all(&Repository::new(Box::new(Folder(scratch.0.clone())), Key::parse(&file).unwrap())).is_ok());
    }
    assert!(Key::parse(&KEY.as_bytes()[..KEY.len() - 2]).is_err());
    let other = scratch.open(&Key::generate(), i64::MAX);
    assert!(read_all(&other).unwrap_err().to_string().starts_with("wrong key"));
    assert!(back_up(&other, ("2", "a"), b"data", false).unwrap_err().to_string().starts_with("wrong key"));
}
