//! Verifies AWS Signature Version 4, in headers and in presigned URLs.
//!
//! The order of checks and the error messages follow DynamoDB. The canonical request follows
//! <https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_sigv-create-signed-request.html>.
//!
//! Start reading at [`Verifier::verify`].

mod canonical;
mod claim;
mod credentials;
mod key;
mod key_parts;
mod key_set;
mod legacy;
mod query_headers;
mod s3;
mod sessions;
mod sign;
mod timestamp;
mod verify;

pub use claim::service_of;
pub use credentials::{Credentials, DerivedKeys, LookupError, PrincipalKey, SecretKey, SecretKeys};
pub use key::{SigningKey, derive_signing_key};
pub use key_parts::{KEY_PARTS, KeysPart, KeysRequest, KeysUpdate, SESSIONS_PART, part_of};
pub use key_set::KeySet;
pub use legacy::is_legacy;
pub use query_headers::query_headers;
pub use s3::{Chunks, SignedObject, is_unsigned};
pub use sessions::{OpenedSession, SessionKeys, TOKEN_BYTES_MAX};
pub use sign::Signer;
pub use verify::{GLOBAL_REGION, SignedRequest, Verifier};

/// The only algorithm.
pub const ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// The allowed clock skew in either direction.
pub const SKEW_S_MAX: i64 = 15 * 60;

#[cfg(test)]
mod clock_tests;
#[cfg(test)]
mod oracle_tests;
