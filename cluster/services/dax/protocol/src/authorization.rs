//! authorizeConnection: AWS Signature Version 4 over a request that is never sent.

use std::fmt;

use sha2::{Digest, Sha256};

/// The credentials that authorize a connection's requests. Clients send them first, and again every few minutes. There
/// is no reply: if they are rejected, the following requests fail with [`Failure::unauthorized`].
///
/// [`Failure::unauthorized`]: crate::Failure::not_authorised
#[derive(Clone, PartialEq, Eq)]
pub struct Authorization {
    pub access_key_id: String,
    /// In hexadecimal, as sent.
    pub signature: String,
    /// The bytes that were signed.
    pub string_to_sign: Vec<u8>,
    /// The signature doesn't cover the token.
    pub session_token: Option<String>,
    pub agent: Option<String>,
}

/// Omits the credentials, which must not be logged.
impl fmt::Debug for Authorization {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authorization")
            .field("access_key_id", &self.access_key_id)
            .field("agent", &self.agent)
            .finish_non_exhaustive()
    }
}

/// The parts that the caller still has to verify: that the time is recent, that the region is this one, and that the
/// signature matches [`Authorization::string_to_sign`] under the signing key for the date, the region and the service
/// `dax`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedScope<'a> {
    /// For example `20261123T135701Z`.
    pub time: &'a str,
    /// For example `20261123`.
    pub date: &'a str,
    pub region: &'a str,
    pub signature: [u8; 32],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid authorization: {0}")]
pub struct InvalidAuthorization(&'static str);

/// The service in the scope of signing keys.
pub const SERVICE: &str = "dax";
const ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// Go's client signs a host with a scheme.
const HOSTS: [&str; 2] = ["dax.amazonaws.com", "https://dax.amazonaws.com"];

impl Authorization {
    /// Parses the string to sign, and performs the checks that need neither a key nor a clock.
    pub fn scope(&self) -> Result<SignedScope<'_>, InvalidAuthorization> {
        let text = std::str::from_utf8(&self.string_to_sign)
            .map_err(|_| InvalidAuthorization("the string to sign is not UTF-8"))?;
        let lines: Vec<&str> = text.splitn(5, '\n').collect();
        let [algorithm, time, scope, digest] = lines[..] else {
            return Err(InvalidAuthorization("the string to sign does not have four lines"));
        };
        if algorithm != ALGORITHM {
            return Err(InvalidAuthorization("unknown algorithm"));
        }
        let scope: Vec<&str> = scope.splitn(5, '/').collect();
        let [date, region, SERVICE, "aws4_request"] = scope[..] else {
            return Err(InvalidAuthorization("the scope is not for DAX"));
        };
        let is_date = date.len() == 8 && date.bytes().all(|byte| byte.is_ascii_digit());
        if !is_date || !time.strip_prefix(date).is_some_and(|rest| rest.starts_with('T')) {
            return Err(InvalidAuthorization("the scope's date does not match the timestamp"));
        }
        if !HOSTS.iter().any(|host| canonical_digest(host, time) == digest) {
            return Err(InvalidAuthorization("the signed request does not match a DAX client request"));
        }
        let mut signature = [0; 32];
        hex::decode_to_slice(&self.signature, &mut signature)
            .map_err(|_| InvalidAuthorization("the signature is not 64 hexadecimal digits"))?;
        Ok(SignedScope { time, date, region, signature })
    }
}

/// Returns the digest of the canonical request that clients sign, an empty POST to `/`.
fn canonical_digest(host: &str, time: &str) -> String {
    let headers = format!("host:{host}\nx-amz-date:{time}\n\nhost;x-amz-date");
    let payload = hex::encode(Sha256::digest(b""));
    hex::encode(Sha256::digest(format!("POST\n/\n\n{headers}\n{payload}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn signed(string_to_sign: &str) -> Authorization {
        Authorization {
            access_key_id: "AKIDEXAMPLE".to_owned(),
            signature: "f64434c3ff033aec3c574e30d6e36fea02db080b9c56517a3f9766f7917d5b4e".to_owned(),
            string_to_sign: string_to_sign.into(),
            session_token: Some("secret".to_owned()),
            agent: None,
        }
    }

    const DIGEST: &str = "7c7f0270157ef18b066502d41a142abbf59ebfecb46f1640dce1ce4184a7518d";

    fn text(algorithm: &str, time: &str, scope: &str, digest: &str) -> String {
        format!("{algorithm}\n{time}\n{scope}\n{digest}")
    }

    #[test]
    fn the_scope_of_a_captured_signature() {
        let captured = signed(&text(ALGORITHM, "20261123T135701Z", "20261123/us-west-2/dax/aws4_request", DIGEST));
        let scope = captured.scope().unwrap();
        assert_eq!((scope.time, scope.date, scope.region), ("20261123T135701Z", "20261123", "us-west-2"));
        assert_eq!(hex::encode(scope.signature), captured.signature);
        assert!(!format!("{captured:?}").contains("secret"));
    }

    #[test]
    fn a_host_with_a_scheme_is_accepted() {
        let digest = canonical_digest("https://dax.amazonaws.com", "20261123T135701Z");
        assert_ne!(digest, DIGEST);
        let text = text(ALGORITHM, "20261123T135701Z", "20261123/us-west-2/dax/aws4_request", &digest);
        assert!(signed(&text).scope().is_ok());
    }

    #[test]
    fn other_strings_are_refused() {
        let (time, scope) = ("20261123T135701Z", "20261123/us-west-2/dax/aws4_request");
        for refused in [
            String::new(),
            text("AWS4-HMAC-SHA1", time, scope, DIGEST),
            text(ALGORITHM, time, "20261123/us-west-2/dynamodb/aws4_request", DIGEST),
            text(ALGORITHM, time, "20261123/us-west-2/dax/aws4_request/", DIGEST),
            text(ALGORITHM, time, "20261122/us-west-2/dax/aws4_request", DIGEST),
            text(ALGORITHM, "20261123T135702Z", scope, DIGEST),
            text(ALGORITHM, time, scope, &DIGEST.to_uppercase()),
            text(ALGORITHM, time, scope, DIGEST) + "\n",
        ] {
            assert!(signed(&refused).scope().is_err(), "{refused}");
        }
        let short = Authorization { signature: "f6".to_owned(), ..signed(&text(ALGORITHM, time, scope, DIGEST)) };
        assert!(short.scope().is_err());
    }
}
