//! Computes and verifies checksums: MD5 for the ETag, and the algorithm that the client chooses.
//!
//! An algorithm is identified by the request member that carries its value, as `ChecksumCRC32`.

use crate::errors::invalid_request;
use crate::record::Checksum;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use breakwater_aws::{AwsError, Call};
use breakwater_blobs::spawn_sized;
use breakwater_s3_checksums::{Algorithm, Hasher};
use bytes::Bytes;

const ALGORITHMS: [(&str, Algorithm); 10] = [
    ("ChecksumCRC32", Algorithm::Crc32),
    ("ChecksumCRC32C", Algorithm::Crc32c),
    ("ChecksumCRC64NVME", Algorithm::Crc64Nvme),
    ("ChecksumMD5", Algorithm::Md5),
    ("ChecksumSHA1", Algorithm::Sha1),
    ("ChecksumSHA256", Algorithm::Sha256),
    ("ChecksumSHA512", Algorithm::Sha512),
    ("ChecksumXXHASH128", Algorithm::XxHash128),
    ("ChecksumXXHASH3", Algorithm::XxHash3),
    ("ChecksumXXHASH64", Algorithm::XxHash64),
];
/// Objects get this checksum if the client chooses none.
const DEFAULT_MEMBER: &str = "ChecksumCRC64NVME";
const HEADER_PREFIX: &str = "x-amz-checksum-";
/// Contents up to this size are hashed on the request's task, and larger ones on a blocking thread.
const INLINE_HASH_BYTES_MAX: usize = 128 << 10;

pub fn algorithm_of(member: &str) -> &str {
    member.trim_start_matches("Checksum")
}

/// Finds an algorithm by its name or its member.
fn find(name: &str) -> Result<(&'static str, Algorithm), AwsError> {
    let found = ALGORITHMS.iter().find(|(member, _)| algorithm_of(member).eq_ignore_ascii_case(algorithm_of(name)));
    found.copied().ok_or_else(|| {
        let names = ALGORITHMS.map(|(member, _)| algorithm_of(member)).join(", ");
        invalid_request(format!(
            "Checksum algorithm provided is unsupported. Please try again with any of the valid types: [{names}]"
        ))
    })
}

/// Returns the member that carries an algorithm's checksum.
pub fn member_of(algorithm: &str) -> Result<&'static str, AwsError> {
    find(algorithm).map(|(member, _)| member)
}

/// Whether nodes before the format `RECOVERY` lack the algorithm. They would store a CRC under its name.
pub fn needs_upgrade(member: &str) -> bool {
    !["CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256"].contains(&algorithm_of(member))
}

fn decoded(parts: &[(String, u64)]) -> Option<Vec<(Vec<u8>, u64)>> {
    parts.iter().map(|(value, bytes)| Some((BASE64_STANDARD.decode(value).ok()?, *bytes))).collect()
}

/// Combines the CRCs and lengths of parts into the CRC of the object. Returns None for other algorithms.
pub fn combine_crcs(member: &str, parts: &[(String, u64)]) -> Option<String> {
    Some(BASE64_STANDARD.encode(find(member).ok()?.1.combine(&decoded(parts)?)?))
}

/// Returns the checksum of the parts' checksums.
pub fn composite(member: &str, parts: &[(String, u64)]) -> Option<String> {
    let all: Vec<u8> = decoded(parts)?.into_iter().flat_map(|(value, _)| value).collect();
    Some(format!("{}-{}", BASE64_STANDARD.encode(find(member).ok()?.1.checksum(&all)), parts.len()))
}

pub fn md5(data: &[u8]) -> Vec<u8> {
    Algorithm::Md5.checksum(data)
}

fn several_checksums() -> AwsError {
    invalid_request("Expecting a single x-amz-checksum- header. Multiple checksum Types are not allowed.")
}

fn malformed_trailer() -> AwsError {
    let message =
        "The request contained trailing data that was not well-formed or did not conform to our published schema.";
    AwsError::client("MalformedTrailerError", message)
}

/// `position` is `header` or `trailing header`.
fn check_format(member: &str, value: &str, position: &str) -> Result<(), AwsError> {
    let bytes = find(member)?.1.bytes();
    if BASE64_STANDARD.decode(value).is_ok_and(|value| value.len() == bytes) {
        return Ok(());
    }
    let name = algorithm_of(member).to_lowercase();
    Err(invalid_request(format!("Value for {HEADER_PREFIX}{name} {position} is invalid.")))
}

/// The checksums that a request has for its contents.
#[derive(Default)]
pub struct Expected {
    /// The algorithm that the client chose.
    pub member: Option<&'static str>,
    /// None if the client sent none, or sends it as a trailer.
    value: Option<String>,
    has_trailer: bool,
    md5: Option<Vec<u8>>,
}

impl Expected {
    /// `checksum` is a member with its value. `trailer` is the name of the trailer that the client declared.
    pub fn new(
        checksum: Option<(&str, &str)>,
        content_md5: Option<&str>,
        algorithm: Option<&str>,
        trailer: Option<&str>,
    ) -> Result<Expected, AwsError> {
        let chosen = algorithm.map(member_of).transpose()?;
        let member = match (checksum, trailer) {
            (Some(_), Some(_)) => return Err(several_checksums()),
            (Some((member, value)), None) => Some(check_format(member, value, "header").and(member_of(member))?),
            (None, Some(trailer)) => {
                let member = trailer.strip_prefix(HEADER_PREFIX).and_then(|name| member_of(name).ok());
                let message = "The value specified in the x-amz-trailer header is not supported";
                Some(member.ok_or_else(|| invalid_request(message))?)
            }
            (None, None) => chosen,
        };
        let md5 = content_md5.map(|text| {
            let decoded = BASE64_STANDARD.decode(text).ok().filter(|digest| digest.len() == Algorithm::Md5.bytes());
            decoded.ok_or_else(|| AwsError::client("InvalidDigest", "The Content-MD5 you specified was invalid."))
        });
        let value = checksum.map(|(_, value)| value.to_owned());
        Ok(Expected { member, value, has_trailer: trailer.is_some(), md5: md5.transpose()? })
    }

    /// `stored_member` is the algorithm of the checksum to store. By default it is the client's.
    pub fn verifier(self, stored_member: Option<&str>) -> Result<Verifier, AwsError> {
        let (member, algorithm) = find(stored_member.or(self.member).unwrap_or(DEFAULT_MEMBER))?;
        let other = self.member.filter(|sent| *sent != member).map(find).transpose()?;
        Ok(Verifier {
            expected: self,
            md5: Hasher::new(Algorithm::Md5),
            stored: (member, Hasher::new(algorithm)),
            other: other.map(|(_, algorithm)| Hasher::new(algorithm)),
        })
    }
}

/// The ETag and checksums of some contents.
pub struct Digests {
    /// In hexadecimal.
    pub etag: String,
    pub checksum: Checksum,
    /// The member and value of the checksum that the client sent.
    pub sent: Option<(&'static str, String)>,
}

/// Hashes contents as they arrive.
pub struct Verifier {
    expected: Expected,
    md5: Hasher,
    stored: (&'static str, Hasher),
    /// For the client's checksum, if another one is stored.
    other: Option<Hasher>,
}

impl Verifier {
    pub fn stored_member(&self) -> &'static str {
        self.stored.0
    }

    pub async fn update(mut self, data: Bytes) -> Result<Verifier, AwsError> {
        let (bytes, is_inline) = (data.len(), data.len() <= INLINE_HASH_BYTES_MAX);
        let update = move || {
            [&mut self.md5, &mut self.stored.1].into_iter().chain(&mut self.other).for_each(|one| one.update(&data));
            self
        };
        if is_inline { Ok(update()) } else { spawn_sized(bytes, update).await.map_err(AwsError::internal) }
    }

    /// Compares the checksums with those in the request's headers and trailers.
    pub fn finish(self, trailers: &[(String, String)]) -> Result<Digests, AwsError> {
        let Verifier { mut expected, md5, stored: (member, stored), other } = self;
        for (name, value) in trailers {
            let Some(algorithm) = name.strip_prefix(HEADER_PREFIX) else { continue };
            if expected.value.is_some() || member_of(algorithm).ok() != expected.member.or(Some(member)) {
                return Err(malformed_trailer());
            }
            check_format(algorithm, value, "trailing header")?;
            expected.value = Some(value.clone());
        }
        if expected.has_trailer && expected.value.is_none() {
            return Err(malformed_trailer());
        }
        let md5 = md5.finish();
        if expected.md5.is_some_and(|expected| expected != md5) {
            return Err(AwsError::client("BadDigest", "The Content-MD5 you specified did not match what we received."));
        }
        let value = BASE64_STANDARD.encode(stored.finish());
        let computed = other.map_or_else(|| value.clone(), |other| BASE64_STANDARD.encode(other.finish()));
        let sent = expected.value.map(|sent| (expected.member.unwrap_or(member), sent));
        if let Some((member, _)) = sent.as_ref().filter(|(_, sent)| *sent != computed) {
            let message = format!("The {} you specified did not match the calculated checksum.", algorithm_of(member));
            return Err(AwsError::client("BadDigest", message));
        }
        let checksum = Checksum { member: member.to_owned(), value, is_full_object: true };
        Ok(Digests { etag: hex::encode(md5), checksum, sent })
    }
}

/// Verifies the checksums of a request's XML or policy, which the signature need not cover.
///
/// `is_completion`: the `x-amz-checksum-` headers of CompleteMultipartUpload are those of the object instead.
pub async fn check_document(call: &Call, is_completion: bool) -> Result<(), AwsError> {
    let document = call.content.as_ref().map(|content| &content.document);
    let Some(document) = document.filter(|document| !document.body.is_empty()) else { return Ok(()) };
    let mut headers = document.checksums.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let content_md5 = headers.clone().find(|(name, _)| *name == "content-md5").map(|(_, value)| value);
    let checksum = headers.find_map(|(name, value)| Some((member_of(name.strip_prefix(HEADER_PREFIX)?).ok()?, value)));
    let checksum = checksum.filter(|_| !is_completion);
    if checksum.is_some() || content_md5.is_some() {
        let verifier = Expected::new(checksum, content_md5, None, None)?.verifier(None)?;
        verifier.update(document.body.clone()).await?.finish(&[])?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const CRC32: &str = "y/Q5Jg==";
    const TRAILER: &str = "x-amz-checksum-crc32";

    /// Returns the member of the stored checksum, or the error's code.
    async fn outcome(expected: Result<Expected, AwsError>, stored: Option<&str>, trailer: Option<&str>) -> String {
        let trailers = Vec::from_iter(trailer.map(|value| (TRAILER.to_owned(), value.to_owned())));
        let verify = async {
            let verifier = expected?.verifier(stored)?.update(Bytes::from_static(b"1234")).await?;
            verifier.update(Bytes::from_static(b"56789")).await?.finish(&trailers)
        };
        verify.await.map_or_else(|e| e.code.into_owned(), |digests| digests.checksum.member)
    }

    #[tokio::test]
    async fn contents_must_match_the_checksums_in_the_headers() {
        let crc32 = |value| Expected::new(Some(("ChecksumCRC32", value)), None, None, None);
        let algorithm = |name| Expected::new(None, None, Some(name), None);
        let md5 = |value| Expected::new(None, Some(value), None, None);
        for (expected, stored, result) in [
            (crc32(CRC32), None, "ChecksumCRC32"),
            (crc32(CRC32), Some("ChecksumSHA1"), "ChecksumSHA1"),
            (crc32("y/Q5Jw=="), None, "BadDigest"),
            (crc32("y/Q5Jw=="), Some("ChecksumSHA1"), "BadDigest"),
            (crc32("eA=="), None, "InvalidRequest"),
            (algorithm("XXHASH3"), None, "ChecksumXXHASH3"),
            (algorithm("MD4"), None, "InvalidRequest"),
            (md5("eA=="), None, "InvalidDigest"),
            (md5("AAAAAAAAAAAAAAAAAAAAAA=="), None, "BadDigest"),
            (Ok(Expected::default()), None, DEFAULT_MEMBER),
        ] {
            assert_eq!(outcome(expected, stored, None).await, result);
        }
    }

    #[test]
    fn only_the_algorithms_of_earlier_releases_need_no_upgrade() {
        let new = ALGORITHMS.iter().filter(|(member, _)| needs_upgrade(member)).map(|(member, _)| algorithm_of(member));
        assert_eq!(new.collect::<Vec<_>>(), ["MD5", "SHA512", "XXHASH128", "XXHASH3", "XXHASH64"]);
    }

    #[tokio::test]
    async fn no_trailer_is_ignored() {
        let declared = || Expected::new(None, None, None, Some(TRAILER));
        assert_eq!(outcome(declared(), None, Some(CRC32)).await, "ChecksumCRC32");
        assert_eq!(outcome(declared(), None, Some("y/Q5Jw==")).await, "BadDigest");
        assert_eq!(outcome(declared(), None, None).await, "MalformedTrailerError");
        assert_eq!(outcome(Ok(Expected::default()), None, Some(CRC32)).await, "MalformedTrailerError");
    }
}
