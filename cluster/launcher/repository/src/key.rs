//! The operator's key, and the format of an encrypted file.
//!
//! A file is `"BWBK" | format (1) | key id (8) | salt (24) | ciphertext | tag (16)`. The plaintext is an LZ4 block after its
//! length. The cipher is AES-256-GCM under a key that is derived from the salt, and it authenticates the file's name too.

use anyhow::{Context, Result, anyhow, ensure};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use zeroize::Zeroizing;

/// The number of the format of backups. It covers the manifest and the streams too, and every earlier one stays readable.
pub const FORMAT: u8 = 1;
const MAGIC: &[u8] = b"BWBK";
const KEY_PREFIX: &str = "breakwater-backup-key-";
const KEY_ID: std::ops::Range<usize> = 5..13;
const HEADER_BYTES: usize = 37;

pub struct Key(hmac::Key);

/// Each file has a key of its own.
fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}

impl Key {
    /// Returns the contents of a new key file.
    pub fn generate() -> Zeroizing<String> {
        Zeroizing::new(format!("{KEY_PREFIX}{}\n", hex::encode(rand::random::<[u8; 32]>())))
    }

    /// It ignores what editors add: whitespace, a byte-order mark, and the zeros of UTF-16.
    pub fn parse(file: &[u8]) -> Result<Key> {
        let text = Zeroizing::new(Vec::from_iter(file.iter().copied().filter(u8::is_ascii_graphic)));
        let mut bytes = Zeroizing::new([0; 32]);
        let decoded =
            text.strip_prefix(KEY_PREFIX.as_bytes()).and_then(|it| hex::decode_to_slice(it, &mut *bytes).ok());
        decoded.with_context(|| format!("not a backup key, which is \"{KEY_PREFIX}\" and 64 hexadecimal digits"))?;
        Ok(Key(hmac::Key::new(hmac::HMAC_SHA512, &*bytes)))
    }

    fn derive<const N: usize>(&self, purpose: &str, data: &[u8]) -> [u8; N] {
        let mut context = hmac::Context::with_key(&self.0);
        [purpose.as_bytes(), &[0], data].iter().for_each(|part| context.update(part));
        let tag = context.sign();
        std::array::from_fn(|index| tag.as_ref()[index])
    }

    fn id(&self) -> [u8; 8] {
        self.derive("key id", &[])
    }

    pub(crate) fn piece_id(&self, data: &[u8]) -> String {
        hex::encode(self.derive::<16>("piece id", data))
    }

    /// With known boundaries, the sizes of pieces would reveal known files.
    pub(crate) fn boundary_seed(&self) -> u64 {
        u64::from_be_bytes(self.derive("boundaries", &[]))
    }

    fn cipher(&self, header: &[u8]) -> Result<LessSafeKey> {
        Ok(LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &self.derive::<32>("file key", header))?))
    }

    pub(crate) fn seal(&self, name: &str, data: &[u8]) -> Result<Vec<u8>> {
        let header = [MAGIC, &[FORMAT], &self.id(), &rand::random::<[u8; 24]>()].concat();
        let mut body = lz4_flex::compress_prepend_size(data);
        let tag = self.cipher(&header)?.seal_in_place_separate_tag(nonce(), Aad::from(name), &mut body)?;
        Ok([&header, &body, tag.as_ref()].concat())
    }

    pub(crate) fn is_foreign(&self, file: &[u8]) -> bool {
        file.starts_with(MAGIC) && file.get(KEY_ID).is_some_and(|id| id != self.id())
    }

    pub(crate) fn open(&self, name: &str, mut file: Vec<u8>) -> Result<Vec<u8>> {
        let damaged = || anyhow!("the file {name} is truncated or was altered");
        ensure!(file.starts_with(MAGIC) && file.len() > HEADER_BYTES, damaged());
        let format = file[MAGIC.len()];
        ensure!(format <= FORMAT, "the file {name} has the backup format {format}, which needs a newer build");
        ensure!(!self.is_foreign(&file), "wrong key: the file {name} was encrypted with another one");
        let (header, body) = file.split_at_mut(HEADER_BYTES);
        let compressed = self.cipher(header)?.open_in_place(nonce(), Aad::from(name), body).map_err(|_| damaged())?;
        lz4_flex::decompress_size_prepended(compressed).map_err(|_| damaged())
    }
}
