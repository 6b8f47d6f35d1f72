//! The keys of files, and AES-256-XTS (IEEE 1619) on whole blocks.

use aes::Aes256;
use aes::cipher::{BlockCipherDecrypt, BlockCipherEncrypt, KeyInit};
use hmac::{Hmac, Mac};
use sha2::Sha256;
use std::io;
use zeroize::Zeroizing;

pub const BLOCK_BYTES: usize = 16;
/// The data unit of XTS. Its tweak is its number within the file.
pub const SECTOR_BYTES: usize = 4_096;
const MAGIC: &[u8; 8] = b"BWXTS\0\0\x01";
const SALT_BYTES: usize = 24;

/// The magic number, a random salt, and a value that proves that the key is the right one.
pub type Header = [u8; 64];

/// The key of a file system.
pub struct MasterKey(pub Zeroizing<[u8; 32]>);

impl MasterKey {
    fn derive(&self, purpose: &str, salt: &[u8]) -> [u8; 32] {
        let mac = Hmac::<Sha256>::new_from_slice(self.0.as_slice()).expect("HMAC accepts keys of any length");
        mac.chain_update(purpose).chain_update(salt).finalize().into_bytes().into()
    }

    fn header(&self, salt: &[u8]) -> Header {
        let mut header = [0; _];
        header.copy_from_slice(&[MAGIC, salt, &self.derive("check", salt)].concat());
        header
    }

    pub fn new_header(&self) -> Header {
        self.header(&rand::random::<[u8; SALT_BYTES]>())
    }

    pub fn check(&self, header: &Header) -> io::Result<()> {
        let invalid = |message| Err(io::Error::new(io::ErrorKind::InvalidData, message));
        let Some(rest) = header.strip_prefix(MAGIC) else {
            return invalid("the file has an unsupported format, or a damaged header");
        };
        if self.header(&rest[..SALT_BYTES]) != *header {
            return invalid("the file has another key, or a damaged header");
        }
        Ok(())
    }

    pub fn cipher(&self, header: &Header) -> io::Result<Cipher> {
        self.check(header)?;
        let salt = &header[MAGIC.len()..][..SALT_BYTES];
        let aes = |purpose| Aes256::new(&self.derive(purpose, salt).into());
        Ok(Cipher { data: aes("data"), tweak: aes("tweak") })
    }
}

/// Both directions take whole blocks, beginning at the start of a sector.
pub struct Cipher {
    data: Aes256,
    tweak: Aes256,
}

impl Cipher {
    pub fn encrypt(&self, offset: u64, bytes: &mut [u8]) {
        for (number, sector) in sectors(offset, bytes) {
            self.apply(number, sector, |blocks| self.data.encrypt_blocks(blocks));
        }
    }

    /// A block of zeros has never been written, and stays as it is.
    pub fn decrypt(&self, offset: u64, bytes: &mut [u8]) {
        for (number, sector) in sectors(offset, bytes) {
            let holes: [bool; SECTOR_BYTES / BLOCK_BYTES] =
                std::array::from_fn(|index| sector.get(index).is_some_and(|block| block.0 == [0; BLOCK_BYTES]));
            self.apply(number, sector, |blocks| self.data.decrypt_blocks(blocks));
            sector.iter_mut().zip(holes).filter(|(_, is_hole)| *is_hole).for_each(|(block, _)| block.fill(0));
        }
    }

    /// The crate `xts-mode`, with which a test compares this, passes one block at a time to AES. That is several times
    /// slower.
    fn apply(&self, number: u64, sector: &mut [aes::Block], aes: impl Fn(&mut [aes::Block])) {
        let mut first = aes::Block::from(u128::from(number).to_le_bytes());
        self.tweak.encrypt_block(&mut first);
        let add_tweaks = |blocks: &mut [aes::Block]| {
            let mut tweak = u128::from_le_bytes(first.0);
            for block in blocks {
                block.0 = (u128::from_le_bytes(block.0) ^ tweak).to_le_bytes();
                // Multiplies by x in GF(2^128), without a branch.
                tweak = (tweak << 1) ^ ((tweak.cast_signed() >> 127).cast_unsigned() & 0x87);
            }
        };
        add_tweaks(sector);
        aes(sector);
        add_tweaks(sector);
    }
}

fn sectors(offset: u64, bytes: &mut [u8]) -> impl Iterator<Item = (u64, &mut [aes::Block])> {
    let (blocks, rest) = aes::Block::slice_as_chunks_mut(bytes);
    assert!(rest.is_empty() && offset.is_multiple_of(SECTOR_BYTES as u64));
    (offset / SECTOR_BYTES as u64..).zip(blocks.chunks_mut(SECTOR_BYTES / BLOCK_BYTES))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::prelude::*;

    #[test]
    fn another_implementation_gives_the_same_ciphertext() {
        let mut random = StdRng::seed_from_u64(1);
        for _ in 0..200 {
            let key = MasterKey(Zeroizing::new(random.random()));
            let cipher = key.cipher(&key.header(&[1; SALT_BYTES])).unwrap();
            let plaintext: Vec<u8> = (0..random.random_range(1..800) * BLOCK_BYTES).map(|_| random.random()).collect();
            let sector = random.random_range(0..1_u64 << 40);
            let (mut actual, mut expected) = (plaintext.clone(), plaintext.clone());
            let reference = xts_mode::Xts128::new(cipher.data.clone(), cipher.tweak.clone());
            reference.encrypt_area(&mut expected, SECTOR_BYTES, sector.into(), xts_mode::get_tweak_default);
            cipher.encrypt(sector * SECTOR_BYTES as u64, &mut actual);
            assert!(actual == expected);
            cipher.decrypt(sector * SECTOR_BYTES as u64, &mut actual);
            assert!(actual == plaintext);
        }
    }

    #[test]
    fn a_wrong_key_and_any_damage_to_a_header_are_detected() {
        let [key, other] = [1, 2].map(|byte| MasterKey(Zeroizing::new([byte; 32])));
        let header = key.new_header();
        assert!(key.cipher(&header).is_ok() && other.cipher(&header).is_err());
        assert_ne!(header, key.new_header());
        for bit in 0..header.len() * 8 {
            let mut damaged = header;
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(key.cipher(&damaged).is_err());
        }
    }
}
