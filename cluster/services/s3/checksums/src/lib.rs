//! S3's checksum algorithms, computed incrementally.
//!
//! Every byte of every object passes through here, so this is a package of its own: it is fully optimised, and S3 is not.
//! It must not know requests, errors or records.

mod crc;
mod xxh64;

use aws_lc_rs::digest;
use crc::Crc;
use md5::{Digest as _, Md5};
use xxh64::Xxh64;
use xxhash_rust::xxh3::Xxh3Default;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Algorithm {
    Crc32,
    Crc32c,
    Crc64Nvme,
    Md5,
    Sha1,
    Sha256,
    Sha512,
    XxHash128,
    XxHash3,
    XxHash64,
}

impl Algorithm {
    /// The length of a checksum.
    pub fn bytes(self) -> usize {
        match self {
            Algorithm::Crc32 | Algorithm::Crc32c => 4,
            Algorithm::Crc64Nvme | Algorithm::XxHash3 | Algorithm::XxHash64 => 8,
            Algorithm::Md5 | Algorithm::XxHash128 => 16,
            Algorithm::Sha1 => 20,
            Algorithm::Sha256 => 32,
            Algorithm::Sha512 => 64,
        }
    }

    pub fn checksum(self, data: &[u8]) -> Vec<u8> {
        let mut hasher = Hasher::new(self);
        hasher.update(data);
        hasher.finish()
    }

    /// Combines the checksums and lengths of consecutive parts into the checksum of all. Only CRCs allow this.
    pub fn combine(self, parts: &[(Vec<u8>, u64)]) -> Option<Vec<u8>> {
        let polynomial = match self {
            Algorithm::Crc32 => crc::CRC32,
            Algorithm::Crc32c => crc::CRC32C,
            Algorithm::Crc64Nvme => crc::CRC64NVME,
            _ => return None,
        };
        let number = |value: &[u8]| value.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte));
        let combined = parts.iter().fold(0, |sum, (value, bytes)| polynomial.shift(sum, *bytes) ^ number(value));
        Some(combined.to_be_bytes()[8 - self.bytes()..].to_vec())
    }
}

enum State {
    Crc32(crc32fast::Hasher),
    Crc(Crc),
    Md5(Md5),
    Sha(Box<digest::Context>),
    XxHash128(Box<Xxh3Default>),
    XxHash3(Box<Xxh3Default>),
    XxHash64(Xxh64),
}

pub struct Hasher(State);

impl Hasher {
    pub fn new(algorithm: Algorithm) -> Hasher {
        let sha = |algorithm| State::Sha(Box::new(digest::Context::new(algorithm)));
        Hasher(match algorithm {
            Algorithm::Crc32 => State::Crc32(crc32fast::Hasher::new()),
            Algorithm::Crc32c => State::Crc(Crc::crc32c()),
            Algorithm::Crc64Nvme => State::Crc(Crc::crc64_nvme()),
            Algorithm::Md5 => State::Md5(Md5::new()),
            Algorithm::Sha1 => sha(&digest::SHA1_FOR_LEGACY_USE_ONLY),
            Algorithm::Sha256 => sha(&digest::SHA256),
            Algorithm::Sha512 => sha(&digest::SHA512),
            Algorithm::XxHash128 => State::XxHash128(Box::new(Xxh3Default::new())),
            Algorithm::XxHash3 => State::XxHash3(Box::new(Xxh3Default::new())),
            Algorithm::XxHash64 => State::XxHash64(Xxh64::new()),
        })
    }

    pub fn update(&mut self, data: &[u8]) {
        match &mut self.0 {
            State::Crc32(state) => state.update(data),
            State::Crc(state) => state.update(data),
            State::Md5(state) => state.update(data),
            State::Sha(state) => state.update(data),
            State::XxHash128(state) | State::XxHash3(state) => state.update(data),
            State::XxHash64(state) => state.update(data),
        }
    }

    /// Checksums that are numbers are returned in big-endian order.
    pub fn finish(self) -> Vec<u8> {
        match self.0 {
            State::Crc32(state) => state.finalize().to_be_bytes().to_vec(),
            State::Crc(state) => state.finish(),
            State::Md5(state) => state.finalize().to_vec(),
            State::Sha(state) => state.finish().as_ref().to_vec(),
            State::XxHash128(state) => state.digest128().to_be_bytes().to_vec(),
            State::XxHash3(state) => state.digest().to_be_bytes().to_vec(),
            State::XxHash64(state) => state.finish().to_be_bytes().to_vec(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Of [`data`], computed with the AWS Common Runtime and Python's hashlib.
    const EXPECTED: [(Algorithm, &str); 10] = [
        (Algorithm::Crc32, "3647c651"),
        (Algorithm::Crc32c, "8542c8a9"),
        (Algorithm::Crc64Nvme, "9eeca43485dd39ec"),
        (Algorithm::Md5, "26345352ca1f8c1b735762700d9ce9a1"),
        (Algorithm::Sha1, "2717d0c2e2d6a3c3f01e6c60e89dce3b9b33cc5a"),
        (Algorithm::Sha256, "333d9bdd28a1ab3c41c5938921cebf74f6df678aa365523b60cc70f57d462b52"),
        (
            Algorithm::Sha512,
            "4b0ef925b0ce7749cf8d1aad97340aa8fc7c4fcbe871c5178921e9c70434dcb8\
             4577f663fa5535f6054a82d01139bc423c6d9572b6d19d59c370c9159ac8fb7b",
        ),
        (Algorithm::XxHash128, "72a802e6be64c82450f018f943fa155a"),
        (Algorithm::XxHash3, "50f018f943fa155a"),
        (Algorithm::XxHash64, "7ddc060d24f9ad4b"),
    ];

    fn data() -> Vec<u8> {
        (0..100_015_u32).map(|n| (n * 7 % 251) as u8).collect()
    }

    #[test]
    fn checksums_equal_those_of_other_implementations_however_the_data_arrives() {
        for (algorithm, expected) in EXPECTED {
            for step in [1, 13, 32, 33, 4_097, usize::MAX] {
                let mut hasher = Hasher::new(algorithm);
                data().chunks(step).for_each(|chunk| hasher.update(chunk));
                assert_eq!(hex::encode(hasher.finish()), expected, "{algorithm:?} {step}");
            }
            assert_eq!(algorithm.bytes() * 2, expected.len());
        }
        assert_eq!(hex::encode(Algorithm::XxHash64.checksum(b"")), "ef46db3751d8e999");
    }

    #[test]
    fn combined_crcs_equal_the_crc_of_the_object() {
        let data = data();
        for algorithm in [Algorithm::Crc32, Algorithm::Crc32c, Algorithm::Crc64Nvme] {
            for cuts in [vec![], vec![1], vec![70_000, 70_001], vec![5, 5, 99_999]] {
                let ends = cuts.iter().copied().chain([data.len()]);
                let starts = std::iter::once(0).chain(cuts.iter().copied());
                let part = |(start, end): (usize, usize)| (algorithm.checksum(&data[start..end]), (end - start) as u64);
                let parts: Vec<_> = starts.zip(ends).map(part).collect();
                assert_eq!(algorithm.combine(&parts), Some(algorithm.checksum(&data)), "{algorithm:?} {cuts:?}");
            }
        }
        assert_eq!(Algorithm::Sha1.combine(&[]), None);
    }
}
