//! The stored form of chunks and segments. Every byte of a snapshot passes through this package, so it is optimized.
//!
//! A chunk is `encoding (1) | plaintext or LZ4 block`. With a data key, that is sealed with AES-256-GCM as
//! `ciphertext | tag (16) | nonce (12)`, and hashes are HMACs, so that they don't confirm a guess at the contents.

use anyhow::{Context, Result, anyhow, bail, ensure};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::{digest, hmac};
use breakwater_compute_contract::snapshots::ChunkRef;
use std::collections::BTreeMap;
use std::sync::Arc;
use zeroize::Zeroizing;

/// The block size of AWS's snapshots. It is part of the format.
pub const CHUNK_BYTES: usize = 512 << 10;
pub const SEGMENT_BYTES: u64 = 1 << 30;

const UNCOMPRESSED: u8 = 0;
const LZ4: u8 = 1;

pub type Hash = [u8; 32];

/// The chunks of one GiB by their index in it. Encoded, it is smaller than a chunk, and is stored as one.
pub type Segment = BTreeMap<u32, ChunkRef>;

struct Keys {
    hashing: hmac::Key,
    sealing: LessSafeKey,
}

#[derive(Clone)]
pub struct Codec(Option<Arc<Keys>>);

impl Codec {
    pub fn new(data_key: Option<[u8; 32]>) -> Result<Codec> {
        let Some(data_key) = data_key.map(Zeroizing::new) else { return Ok(Codec(None)) };
        // The data key also encrypts the volume, so each purpose has a key of its own.
        let derive = |purpose: &[u8]| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &*data_key), purpose);
        let hashing = hmac::Key::new(hmac::HMAC_SHA256, derive(b"snapshot hashing").as_ref());
        let sealing = UnboundKey::new(&AES_256_GCM, derive(b"snapshot sealing").as_ref());
        let sealing = LessSafeKey::new(sealing.map_err(|_| anyhow!("failed to derive the snapshot's key"))?);
        Ok(Codec(Some(Arc::new(Keys { hashing, sealing }))))
    }

    pub fn hash(&self, plaintext: &[u8]) -> Hash {
        let mut hash = Hash::default();
        match &self.0 {
            Some(keys) => hash.copy_from_slice(hmac::sign(&keys.hashing, plaintext).as_ref()),
            None => hash.copy_from_slice(digest::digest(&digest::SHA256, plaintext).as_ref()),
        }
        hash
    }

    pub fn encode(&self, plaintext: &[u8]) -> Result<Vec<u8>> {
        let compressed = lz4_flex::block::compress(plaintext);
        let mut stored = match compressed.len() < plaintext.len() {
            true => [&[LZ4], compressed.as_slice()].concat(),
            false => [&[UNCOMPRESSED], plaintext].concat(),
        };
        if let Some(keys) = &self.0 {
            let nonce: [u8; NONCE_LEN] = rand::random();
            let sealed =
                keys.sealing.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut stored);
            sealed.map_err(|_| anyhow!("failed to encrypt a chunk"))?;
            stored.extend(nonce);
        }
        Ok(stored)
    }

    /// Fails unless the plaintext has this hash.
    pub fn decode(&self, stored: &[u8], hash: &Hash) -> Result<Vec<u8>> {
        let mut buffer;
        let encoded = match &self.0 {
            None => stored,
            Some(keys) => {
                let (sealed, nonce) = stored.split_last_chunk::<NONCE_LEN>().context("a chunk is truncated")?;
                buffer = sealed.to_vec();
                let opened =
                    keys.sealing.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), &mut buffer);
                opened.map_err(|_| anyhow!("failed to decrypt a chunk"))?
            }
        };
        let plaintext = match encoded.split_first() {
            Some((&UNCOMPRESSED, plaintext)) => plaintext.to_vec(),
            Some((&LZ4, block)) => lz4_flex::block::decompress(block, CHUNK_BYTES).context("a chunk is damaged")?,
            _ => bail!("a chunk has an unknown encoding"),
        };
        ensure!(plaintext.len() <= CHUNK_BYTES && self.hash(&plaintext) == *hash, "a chunk doesn't match its hash");
        Ok(plaintext)
    }
}
