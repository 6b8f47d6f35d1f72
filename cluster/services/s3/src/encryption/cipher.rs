//! The key of one object, and the format of encrypted contents.
//!
//! Each blob has its own AES-256-GCM key, derived from the object's key and the blob's name. The blob is a sequence of
//! segments, each followed by its tag and with its index as the nonce. So a segment opens only at its own position, and
//! a range is read without the other segments.

use crate::record::{Checksum, Encryption, Object};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use breakwater_aws::AwsError;
use breakwater_blobs::spawn_sized;
use breakwater_service_keys::DataKey;
use bytes::Bytes;
use std::ops::Range;
use std::sync::Arc;

const TAG_BYTES: usize = 16;
/// Part of the stored format. It equals the size of a blob's chunks, so reading a segment reads one chunk.
const SEALED_SEGMENT_BYTES: usize = 1 << 20;
const SEGMENT_BYTES: usize = SEALED_SEGMENT_BYTES - TAG_BYTES;
/// Contents up to this size are encrypted on the request's task, and larger ones on a blocking thread.
const INLINE_BYTES_MAX: usize = 128 << 10;

/// Returns HMAC-SHA-256 of a purpose and a value. No purpose contains NUL.
pub fn derive(key: &DataKey, purpose: &str, value: &[u8]) -> hmac::Tag {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key.bytes()), &[purpose.as_bytes(), &[0], value].concat())
}

/// The plaintext key of an object or an upload.
#[derive(Clone)]
pub struct ObjectKey {
    key: Arc<DataKey>,
    pub encryption: Encryption,
}

impl ObjectKey {
    /// `parent` is a data key of KMS, or the client's key.
    pub fn new(parent: &DataKey, encryption: Encryption) -> Result<ObjectKey, AwsError> {
        let key = DataKey::new(derive(parent, "object", &encryption.salt).as_ref().to_vec())?;
        Ok(ObjectKey { key: Arc::new(key), encryption })
    }

    /// Returns an ETag in the form of an MD5 that reveals nothing about the contents. A part that is uploaded again gets
    /// the same one.
    pub fn etag(&self, md5: &str) -> String {
        hex::encode(&derive(&self.key, "etag", md5.as_bytes()).as_ref()[..16])
    }

    fn checksum_key(&self) -> Result<DataKey, AwsError> {
        DataKey::new(derive(&self.key, "checksum", &[]).as_ref().to_vec())
    }

    pub fn seal_checksum(&self, checksum: &mut Option<Checksum>) -> Result<(), AwsError> {
        if let Some(Checksum { member, value, .. }) = checksum {
            *value = BASE64_STANDARD.encode(self.checksum_key()?.seal(member.as_bytes(), value.as_bytes())?);
        }
        Ok(())
    }

    pub fn open_checksum(&self, checksum: &mut Option<Checksum>) -> Result<(), AwsError> {
        if let Some(Checksum { member, value, .. }) = checksum {
            let sealed = BASE64_STANDARD.decode(&*value).map_err(AwsError::internal)?;
            let plain = self.checksum_key()?.open(member.as_bytes(), &sealed)?;
            *value = String::from_utf8(plain).map_err(AwsError::internal)?;
        }
        Ok(())
    }

    /// Marks a new object as encrypted, and hides what its ETag and checksum would reveal.
    pub fn seal_record(&self, object: &mut Object) -> Result<(), AwsError> {
        object.encryption = Some(self.encryption.clone());
        object.etag = self.etag(&object.etag);
        self.seal_checksum(&mut object.checksum)
    }

    fn blob_cipher(&self, blob: &str) -> Result<BlobCipher, AwsError> {
        let key = UnboundKey::new(&AES_256_GCM, derive(&self.key, "blob", blob.as_bytes()).as_ref());
        key.map(|key| BlobCipher(LessSafeKey::new(key))).map_err(AwsError::internal)
    }

    /// Encrypts the contents of a blob. An object's key must never seal two different contents under one name.
    pub async fn seal_contents(&self, blob: &str, contents: Bytes) -> Result<Bytes, AwsError> {
        let cipher = self.blob_cipher(blob)?;
        if contents.len() <= INLINE_BYTES_MAX {
            return cipher.seal(&contents);
        }
        spawn_sized(contents.len(), move || cipher.seal(&contents)).await.map_err(AwsError::internal)?
    }

    /// Decrypts the segment of a blob in which a range of the plaintext starts, and returns the part of the range in it.
    pub async fn open_segment(&self, blob: &str, sealed: Bytes, range: Range<u64>) -> Result<Bytes, AwsError> {
        let (cipher, is_inline) = (self.blob_cipher(blob)?, sealed.len() <= INLINE_BYTES_MAX);
        let open = move || cipher.open(sealed.into(), &range);
        if is_inline { open() } else { tokio::task::spawn_blocking(open).await.map_err(AwsError::internal)? }
    }
}

/// The segment that holds an offset of the plaintext.
#[derive(Clone, Copy)]
pub struct Segment(u64);

impl Segment {
    pub fn at(offset: u64) -> Segment {
        Segment(offset / SEGMENT_BYTES as u64)
    }

    /// Its position in the blob. The last segment ends earlier.
    pub fn sealed_range(self) -> Range<u64> {
        self.0 * SEALED_SEGMENT_BYTES as u64..(self.0 + 1) * SEALED_SEGMENT_BYTES as u64
    }

    /// Where it ends in the plaintext, unless it is the last.
    pub fn plain_end(self) -> u64 {
        (self.0 + 1) * SEGMENT_BYTES as u64
    }

    fn nonce(self) -> Nonce {
        let mut nonce = [0; NONCE_LEN];
        nonce[NONCE_LEN - 8..].copy_from_slice(&self.0.to_be_bytes());
        Nonce::assume_unique_for_key(nonce)
    }
}

struct BlobCipher(LessSafeKey);

impl BlobCipher {
    fn seal(&self, plain: &[u8]) -> Result<Bytes, AwsError> {
        let mut sealed = Vec::with_capacity(plain.len() + plain.len().div_ceil(SEGMENT_BYTES) * TAG_BYTES);
        for (index, segment) in (0..).zip(plain.chunks(SEGMENT_BYTES)) {
            let start = sealed.len();
            sealed.extend_from_slice(segment);
            let tag = self.0.seal_in_place_separate_tag(Segment(index).nonce(), Aad::empty(), &mut sealed[start..]);
            sealed.extend_from_slice(tag.map_err(AwsError::internal)?.as_ref());
        }
        Ok(sealed.into())
    }

    fn open(&self, mut sealed: Vec<u8>, range: &Range<u64>) -> Result<Bytes, AwsError> {
        let segment = Segment::at(range.start);
        let opened = self.0.open_in_place(segment.nonce(), Aad::empty(), &mut sealed);
        let length = opened.map_err(|_| AwsError::internal("a segment of an encrypted object is damaged"))?.len();
        let within = |offset: u64| (offset - segment.0 * SEGMENT_BYTES as u64).min(length as u64) as usize;
        Ok(Bytes::from(sealed).slice(within(range.start)..within(range.end)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::KeySource;
    use breakwater_blobs::BLOB_BYTES_MAX;
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    fn object_key(salt: u8) -> ObjectKey {
        let encryption = Encryption { salt: [salt; 32], source: KeySource::Customer { fingerprint: [0; 32] } };
        ObjectKey::new(&DataKey::new(vec![7; 32]).unwrap(), encryption).unwrap()
    }

    fn read(cipher: &BlobCipher, blob: &[u8], mut range: Range<u64>) -> Result<Vec<u8>, AwsError> {
        let mut plain = Vec::new();
        while !range.is_empty() {
            let Range { start, end } = Segment::at(range.start).sealed_range();
            let data = cipher.open(blob[start as usize..blob.len().min(end as usize)].to_vec(), &range)?;
            assert!(!data.is_empty());
            range.start += data.len() as u64;
            plain.extend_from_slice(&data);
        }
        Ok(plain)
    }

    #[test]
    fn every_range_reads_what_was_sealed() {
        let (mut rng, cipher) = (StdRng::seed_from_u64(1), object_key(1).blob_cipher("a").unwrap());
        for length in [1, SEGMENT_BYTES - 1, SEGMENT_BYTES, SEGMENT_BYTES + 1, 2 * SEGMENT_BYTES + 5] {
            let mut plain = vec![0_u8; length];
            rng.fill(&mut plain[..]);
            let blob = cipher.seal(&plain).unwrap();
            let edges =
                [0, 1, SEGMENT_BYTES - 1, SEGMENT_BYTES, SEGMENT_BYTES + 1, rng.random_range(0..length), length];
            let ranges = edges.iter().flat_map(|start| edges.map(|end| *start..end));
            for range in ranges.filter(|range| range.start < range.end && range.end <= length) {
                assert!(read(&cipher, &blob, range.start as u64..range.end as u64).unwrap() == plain[range]);
            }
        }
    }

    #[test]
    fn a_segment_opens_only_unchanged_and_at_its_position_in_its_blob() {
        let cipher = object_key(1).blob_cipher("a").unwrap();
        let mut blob = cipher.seal(&vec![0; 2 * SEGMENT_BYTES]).unwrap().to_vec();
        assert!(read(&cipher, &blob, 0..1).is_ok());
        for other in [object_key(1).blob_cipher("b"), object_key(2).blob_cipher("a")] {
            assert!(read(&other.unwrap(), &blob, 0..1).is_err());
        }
        assert!(read(&cipher, &blob[SEALED_SEGMENT_BYTES..], 0..1).is_err());
        assert!(read(&cipher, &blob[..100], 0..1).is_err());
        blob[500] ^= 1;
        assert!(read(&cipher, &blob, 0..1).is_err());
    }

    #[test]
    fn the_largest_delivery_fits_into_a_blob() {
        let bytes: usize = 64 << 20;
        assert!(bytes + bytes.div_ceil(SEGMENT_BYTES) * TAG_BYTES <= BLOB_BYTES_MAX);
    }

    #[test]
    fn a_checksum_opens_only_with_its_objects_key() {
        let plain = Some(Checksum { member: "ChecksumCRC32".into(), value: "y/Q5Jg==".into(), is_full_object: true });
        let mut checksum = plain.clone();
        object_key(1).seal_checksum(&mut checksum).unwrap();
        assert_ne!(checksum, plain);
        assert!(object_key(2).open_checksum(&mut checksum.clone()).is_err());
        object_key(1).open_checksum(&mut checksum).unwrap();
        assert_eq!(checksum, plain);
    }
}
