use super::*;
use rand::prelude::*;
use rustix::fs::{MemfdFlags, memfd_create};

/// The unit that a disk writes atomically.
const DISK_SECTOR_BYTES: usize = 512;

fn open(stored: &[u8]) -> EncryptedFile {
    let file = File::from(memfd_create("stored", MemfdFlags::CLOEXEC).unwrap());
    file.write_all_at(stored, 0).unwrap();
    EncryptedFile::open(file, Arc::new(MasterKey([7; 32].into()))).unwrap()
}

fn stored(file: &EncryptedFile) -> Vec<u8> {
    let mut bytes = vec![0; file.stored.metadata().unwrap().len() as usize];
    file.stored.read_exact_at(&mut bytes, 0).unwrap();
    bytes
}

fn contents(file: &EncryptedFile) -> Vec<u8> {
    file.read(0, u32::MAX).unwrap()
}

/// Most positions are at or near the boundary of a sector.
fn position(random: &mut StdRng) -> usize {
    let spread = *[0, 20, SECTOR_BYTES].choose(random).unwrap();
    (random.random_range(0..4) * SECTOR_BYTES + random.random_range(0..=2 * spread)).saturating_sub(spread)
}

fn random_write(random: &mut StdRng, file: &EncryptedFile, model: &mut Vec<u8>) {
    let (offset, mut data) = (position(random), vec![0; position(random).max(1)]);
    random.fill_bytes(&mut data);
    file.write(offset as u64, &data).unwrap();
    model.resize(model.len().max(offset + data.len()), 0);
    model[offset..][..data.len()].copy_from_slice(&data);
}

fn random_change(random: &mut StdRng, file: &EncryptedFile, model: &mut Vec<u8>) {
    if random.random() {
        return random_write(random, file, model);
    }
    if random.random_ratio(1, 4) {
        let (offset, count) = (position(random), position(random));
        model.resize(model.len().max(offset + count), 0);
        return file.allocate(offset as u64, count as u64).unwrap();
    }
    model.resize(position(random), 0);
    file.set_length(model.len() as u64).unwrap();
}

#[test]
fn a_file_behaves_like_a_vector() {
    for seed in 0..500 {
        let (random, file, mut model) = (&mut StdRng::seed_from_u64(seed), open(&[]), Vec::new());
        for _ in 0..30 {
            random_change(random, &file, &mut model);
            let (offset, count) = (position(random), position(random));
            let expected = model.iter().skip(offset).take(count);
            assert!(file.read(offset as u64, count as u32).unwrap().iter().eq(expected), "seed {seed}");
            assert!(contents(&open(&stored(&file))) == model, "seed {seed}");
        }
    }
}

#[test]
fn an_interrupted_write_leaves_each_byte_old_or_new() {
    for seed in 0..500 {
        let (random, mut file, mut model) = (&mut StdRng::seed_from_u64(seed), open(&[]), Vec::new());
        for _ in 0..10 {
            let (old, mut disk) = (model.clone(), stored(&file));
            random_write(random, &file, &mut model);
            // Any subset of the sectors reaches the disk, and the file grows up to any sector.
            let written = stored(&file);
            let cut = random.random_range(0..2 * written.len()).next_multiple_of(DISK_SECTOR_BYTES);
            disk.resize(cut.clamp(disk.len(), written.len()), 0);
            for (sector, new) in disk.chunks_mut(DISK_SECTOR_BYTES).zip(written.chunks(DISK_SECTOR_BYTES)) {
                if random.random() {
                    sector.copy_from_slice(&new[..sector.len()]);
                }
            }
            file = open(&disk);
            let recovered = contents(&file);
            assert!((old.len()..=model.len()).contains(&recovered.len()), "seed {seed}");
            for (index, byte) in recovered.iter().enumerate() {
                assert!([old.get(index).unwrap_or(&0), &model[index]].contains(&byte), "seed {seed}, byte {index}");
            }
            model = recovered;
            model.resize(model.len() + 40, 0);
            file.set_length(model.len() as u64).unwrap();
            random_change(random, &file, &mut model);
            assert!(contents(&file) == model, "seed {seed}");
        }
    }
}

/// The bytes were computed with OpenSSL.
#[test]
fn the_stored_format_is_stable() {
    let header = "4257585453000001000102030405060708090a0b0c0d0e0f1011121314151617\
                  3580f6e67d732f43cc82071401436f1b59a478e6d5c3992a91ad16ed912fc317";
    let mut bytes = hex::decode(header).unwrap();
    bytes.resize(8_192, 0);
    bytes.extend(hex::decode("e82f858c0ea61afabc41dd35a96782889e3d7004f18fdb0f4fd854bbeae1ae82000000").unwrap());
    assert!(contents(&open(&bytes)) == [&[0; 4_096][..], b"acknowledged commit"].concat());
    let rewritten = open(&bytes[..64]);
    rewritten.write(4_096, b"acknowledged commit").unwrap();
    assert!(stored(&rewritten) == bytes);
}

#[test]
fn a_large_file_without_its_header_is_damaged_and_not_empty() {
    let file = open(&[]);
    file.write(UNSYNCED_BYTES_MAX, b"x").unwrap();
    file.stored.write_all_at(&[0; DISK_SECTOR_BYTES], 0).unwrap();
    assert!(EncryptedFile::open(file.stored, file.key).is_err_and(|error| error.kind() == io::ErrorKind::InvalidData));
}

#[test]
fn holes_are_skipped() {
    let (file, middle) = (open(&[]), 1 << 30);
    file.set_length(2 * middle).unwrap();
    file.write(middle, b"data").unwrap();
    let data = file.next_data(middle / 2).unwrap();
    let hole = file.next_hole(data).unwrap();
    assert!(data <= middle && middle < hole && hole - data <= 2 << 20);
    for result in [file.next_data(hole), file.next_hole(2 * middle)] {
        assert_eq!(Errno::from_io_error(&result.unwrap_err()), Some(Errno::NXIO));
    }
}
