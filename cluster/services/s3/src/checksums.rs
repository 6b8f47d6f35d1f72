//! Computes and verifies checksums: MD5 for the ETag, and the algorithm that the client chooses.

use crate::errors::invalid_request;
use crate::record::Checksum;
use aws_lc_rs::digest;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use breakwater_aws::{AwsError, Call};
use bytes::Bytes;
use md5::{Digest as _, Md5};
use serde_json::{Map, Value};

/// The supported algorithms, each with the member that carries its value.
const ALGORITHMS: [(&str, &str); 5] = [
    ("CRC32", "ChecksumCRC32"),
    ("CRC32C", "ChecksumCRC32C"),
    ("CRC64NVME", "ChecksumCRC64NVME"),
    ("SHA1", "ChecksumSHA1"),
    ("SHA256", "ChecksumSHA256"),
];
/// Contents up to this size are hashed on the request's task, and larger ones on a blocking thread.
const INLINE_HASH_BYTES_MAX: usize = 128 << 10;

/// Builds the lookup table of a reflected CRC.
const fn table(polynomial: u64) -> [u64; 256] {
    let mut table = [0; 256];
    let mut byte = 0;
    while byte < 256 {
        let mut value = byte as u64;
        let mut bit = 0;
        while bit < 8 {
            value = if value & 1 == 1 { value >> 1 ^ polynomial } else { value >> 1 };
            bit += 1;
        }
        table[byte] = value;
        byte += 1;
    }
    table
}

static CRC32C: [u64; 256] = table(0x82f6_3b78);
static CRC64NVME: [u64; 256] = table(0x9a6c_9329_ac4b_c9b5);

fn crc(table: &[u64; 256], ones: u64, data: &[u8]) -> u64 {
    data.iter().fold(ones, |value, byte| table[(value as u8 ^ byte) as usize] ^ value >> 8) ^ ones
}

type Matrix = [u64; 64];

fn times(matrix: &Matrix, vector: u64) -> u64 {
    (0..64).filter(|bit| vector >> bit & 1 == 1).fold(0, |sum, bit| sum ^ matrix[bit])
}

/// Advances a CRC over `bytes` zero bytes.
fn shifted(polynomial: u64, mut value: u64, bytes: u64) -> u64 {
    let mut matrix: Matrix = std::array::from_fn(|bit| if bit == 0 { polynomial } else { 1 << (bit - 1) });
    // The matrix advances by one bit. Squaring it three times makes that one byte.
    let square = |matrix: &Matrix| -> Matrix { std::array::from_fn(|bit| times(matrix, matrix[bit])) };
    (0..3).for_each(|_| matrix = square(&matrix));
    let mut remaining = bytes;
    while remaining > 0 {
        if remaining & 1 == 1 {
            value = times(&matrix, value);
        }
        matrix = square(&matrix);
        remaining >>= 1;
    }
    value
}

/// Combines the CRCs and lengths of parts into the CRC of the object. Returns None for other algorithms.
pub fn combine_crcs(member: &str, parts: &[(String, u64)]) -> Option<String> {
    let (polynomial, bytes) = match member {
        "ChecksumCRC32" => (0xedb8_8320, 4),
        "ChecksumCRC32C" => (0x82f6_3b78, 4),
        "ChecksumCRC64NVME" => (0x9a6c_9329_ac4b_c9b5, 8),
        _ => return None,
    };
    let mut combined = 0;
    for (value, length) in parts {
        let value = BASE64_STANDARD.decode(value).ok()?;
        let part = value.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte));
        combined = shifted(polynomial, combined, *length) ^ part;
    }
    Some(BASE64_STANDARD.encode(&combined.to_be_bytes()[8 - bytes..]))
}

/// Returns the checksum of the parts' checksums.
pub fn composite(member: &str, parts: &[(String, u64)]) -> Option<String> {
    let all: Vec<Vec<u8>> = parts.iter().map(|(value, _)| BASE64_STANDARD.decode(value).ok()).collect::<Option<_>>()?;
    Some(format!("{}-{}", value_of(member, &all.concat()), parts.len()))
}

/// Returns the member that carries an algorithm's checksum.
pub fn member_of(algorithm: &str) -> Result<&'static str, AwsError> {
    let found = ALGORITHMS.iter().find(|(name, _)| *name == algorithm).map(|(_, member)| *member);
    found.ok_or_else(unsupported)
}

fn unsupported() -> AwsError {
    invalid_request(
        "Checksum algorithm provided is unsupported. Please try again with any of the valid types: [CRC32, CRC32C, CRC64NVME, SHA1, SHA256]",
    )
}

/// Refuses checksums that would not be verified: those of other algorithms, and a second one.
pub fn check_supported(members: &Map<String, Value>) -> Result<(), AwsError> {
    let algorithms = members.keys().filter_map(|name| name.strip_prefix("Checksum"));
    let algorithms = algorithms.filter(|name| !["Algorithm", "Mode", "Type"].contains(name));
    match algorithms.map(member_of).collect::<Result<Vec<_>, _>>()?.len() {
        0 | 1 => Ok(()),
        _ => {
            Err(invalid_request("Expecting a single x-amz-checksum- header. Multiple checksum Types are not allowed."))
        }
    }
}

/// Verifies the checksums of a request's XML or policy, which the signature need not cover.
///
/// `is_completion`: the `x-amz-checksum-` headers of CompleteMultipartUpload are those of the object instead.
pub async fn check_document(call: &Call, is_completion: bool) -> Result<(), AwsError> {
    let document = call.content.as_ref().map(|content| &content.document);
    let Some(document) = document.filter(|document| !document.body.is_empty()) else { return Ok(()) };
    let member = |header: &str| match header.strip_prefix("x-amz-checksum-") {
        Some(algorithm) => member_of(&algorithm.to_uppercase()).ok().filter(|_| !is_completion),
        None => Some("ContentMD5"),
    };
    let sent = document.checksums.iter();
    let sent: Map<String, Value> =
        sent.filter_map(|(header, value)| Some((member(header)?.to_owned(), value.as_str().into()))).collect();
    if sent.is_empty() { Ok(()) } else { check(&sent, None, &document.body).await.map(|_| ()) }
}

pub fn algorithm_of(member: &str) -> &str {
    member.trim_start_matches("Checksum")
}

pub fn value_of(member: &str, data: &[u8]) -> String {
    let sha = |algorithm| BASE64_STANDARD.encode(digest::digest(algorithm, data));
    match member {
        "ChecksumCRC32" => BASE64_STANDARD.encode(crc32fast::hash(data).to_be_bytes()),
        "ChecksumCRC32C" => BASE64_STANDARD.encode((crc(&CRC32C, u32::MAX.into(), data) as u32).to_be_bytes()),
        "ChecksumSHA1" => sha(&digest::SHA1_FOR_LEGACY_USE_ONLY),
        "ChecksumSHA256" => sha(&digest::SHA256),
        _ => BASE64_STANDARD.encode(crc(&CRC64NVME, u64::MAX, data).to_be_bytes()),
    }
}

pub fn md5(data: &[u8]) -> [u8; 16] {
    Md5::digest(data).into()
}

/// Returns the member and value of the request's checksum, if it has one.
pub fn request_checksum(members: &Map<String, Value>) -> Option<(&'static str, String)> {
    ALGORITHMS.iter().find_map(|(_, member)| Some((*member, members.get(*member)?.as_str()?.to_owned())))
}

/// The ETag and checksum of some contents.
pub struct Digests {
    /// In hexadecimal.
    pub etag: String,
    pub checksum: Checksum,
}

/// Verifies contents against the request's checksums. `default_member` chooses the algorithm if the request has none.
pub async fn check(
    members: &Map<String, Value>,
    default_member: Option<&str>,
    data: &Bytes,
) -> Result<Digests, AwsError> {
    let (expected, expected_md5) =
        (request_checksum(members), members.get("ContentMD5").and_then(Value::as_str).map(str::to_owned));
    let algorithm = members.get("ChecksumAlgorithm").and_then(Value::as_str).map(member_of).transpose()?;
    let member = expected
        .as_ref()
        .map(|(member, _)| *member)
        .or(default_member)
        .or(algorithm)
        .unwrap_or("ChecksumCRC64NVME")
        .to_owned();
    let contents = data.clone();
    let compute = move || (md5(&contents), value_of(&member, &contents), member);
    let (md5, value, member) = match data.len() <= INLINE_HASH_BYTES_MAX {
        true => compute(),
        false => tokio::task::spawn_blocking(compute).await.map_err(AwsError::internal)?,
    };
    if let Some(expected) = expected_md5 {
        let decoded = BASE64_STANDARD.decode(&expected).ok().filter(|digest| digest.len() == md5.len());
        let decoded =
            decoded.ok_or_else(|| AwsError::client("InvalidDigest", "The Content-MD5 you specified was invalid."))?;
        if decoded != md5 {
            let message = "The Content-MD5 you specified did not match what we received.";
            return Err(AwsError::client("BadDigest", message));
        }
    }
    if let Some((_, expected)) = expected
        && expected != value
    {
        if BASE64_STANDARD.decode(&expected).is_err() {
            return Err(invalid_request(format!(
                "Value for x-amz-checksum-{} header is invalid.",
                algorithm_of(&member).to_lowercase()
            )));
        }
        let message = format!("The {} you specified did not match the calculated checksum.", algorithm_of(&member));
        return Err(AwsError::client("BadDigest", message));
    }
    Ok(Digests { etag: hex::encode(md5), checksum: Checksum { member, value, is_full_object: true } })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// These are the check values that the algorithms are published with.
    #[test]
    fn checksums_are_the_published_ones() {
        let hex = |member| hex::encode(BASE64_STANDARD.decode(value_of(member, b"123456789")).unwrap());
        assert_eq!(hex("ChecksumCRC32"), "cbf43926");
        assert_eq!(hex("ChecksumCRC32C"), "e3069283");
        assert_eq!(hex("ChecksumCRC64NVME"), "ae8b14860a799888");
        assert_eq!(hex("ChecksumSHA1"), "f7c3bc1d808e04732adf679965ccc34ca7ae3441");
        assert_eq!(hex::encode(md5(b"123456789")), "25f9e794323b453885f5181f1b624d0b");
    }

    #[test]
    fn combined_crcs_equal_the_crc_of_the_object() {
        let data: Vec<u8> = (0..100_000_u32).map(|n| (n * 7 % 251) as u8).collect();
        for member in ["ChecksumCRC32", "ChecksumCRC32C", "ChecksumCRC64NVME"] {
            for cuts in [vec![], vec![1], vec![70_000, 70_001], vec![5, 5, 99_999]] {
                let ends = cuts.iter().copied().chain([data.len()]);
                let begins = std::iter::once(0).chain(cuts.iter().copied());
                let parts: Vec<(String, u64)> = begins
                    .zip(ends)
                    .map(|(from, to)| (value_of(member, &data[from..to]), (to - from) as u64))
                    .collect();
                assert_eq!(
                    combine_crcs(member, &parts).as_deref(),
                    Some(&*value_of(member, &data)),
                    "{member} {cuts:?}"
                );
            }
        }
        assert_eq!(combine_crcs("ChecksumSHA1", &[]), None);
    }

    #[tokio::test]
    async fn contents_must_match_the_checksums_in_the_request() {
        let code = async |members: Value| {
            let Value::Object(members) = members else { unreachable!() };
            let checked = check(&members, None, &Bytes::from_static(b"123456789")).await;
            checked.map(|computed| computed.checksum.member).map_err(|e| e.code.into_owned())
        };
        let json = |name: &str, value: &str| serde_json::json!({ name: value });
        assert_eq!(code(json("ChecksumCRC32", "y/Q5Jg==")).await, Ok("ChecksumCRC32".to_owned()));
        assert_eq!(code(json("ChecksumCRC32", "y/Q5Jw==")).await, Err("BadDigest".to_owned()));
        assert_eq!(code(json("ChecksumAlgorithm", "SHA1")).await, Ok("ChecksumSHA1".to_owned()));
        assert_eq!(code(json("ChecksumAlgorithm", "MD4")).await, Err("InvalidRequest".to_owned()));
        assert_eq!(code(json("ContentMD5", "eA==")).await, Err("InvalidDigest".to_owned()));
        assert_eq!(code(json("ContentMD5", "AAAAAAAAAAAAAAAAAAAAAA==")).await, Err("BadDigest".to_owned()));
        assert_eq!(code(serde_json::json!({})).await, Ok("ChecksumCRC64NVME".to_owned()));
    }
}
