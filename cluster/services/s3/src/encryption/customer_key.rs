//! SSE-C: the key that a client sends with each request.

use super::cipher::{ObjectKey, derive};
use crate::checksums::md5;
use crate::errors::invalid_header;
use crate::prelude::*;
use crate::record::{Encryption, KeySource};
use aws_lc_rs::constant_time::verify_slices_are_equal;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use breakwater_service_keys::DataKey;

pub const ALGORITHM_KEY: &str = "s3:x-amz-server-side-encryption-customer-algorithm";

pub struct CustomerKey(DataKey);

/// The errors never include the value of a header.
fn invalid(message: impl Into<String>) -> AwsError {
    invalid_header(super::HEADER, message)
}

pub fn requirement(what: &str) -> String {
    format!("Requests specifying Server Side Encryption with Customer provided keys must {what}.")
}

/// The members with the key of the object that the request names.
#[derive(Default, Deserialize)]
pub struct CustomerKeyMembers {
    #[serde(rename = "SSECustomerAlgorithm")]
    pub(super) algorithm: Option<String>,
    #[serde(rename = "SSECustomerKey")]
    key: Option<String>,
    #[serde(rename = "SSECustomerKeyMD5")]
    digest: Option<String>,
}

impl CustomerKeyMembers {
    pub fn key(&self, call: &Call) -> Result<Option<CustomerKey>, AwsError> {
        CustomerKey::parse([&self.algorithm, &self.key, &self.digest].map(super::text), call.secure)
    }

    /// Only writes have this key. AWS doesn't set it for reads.
    pub fn set_keys(&self, keys: &mut ConditionKeys) {
        crate::conditions::set_keys(keys, &[ALGORITHM_KEY], [&self.algorithm]);
    }

    /// Responses about an object with SSE-C repeat the request's MD5 of the key, which isn't stored.
    pub fn add_digest(&self, response: &mut Value) {
        if let Some(digest) = self.digest.as_ref().filter(|_| response.get("SSECustomerAlgorithm").is_some()) {
            response["SSECustomerKeyMD5"] = json!(digest);
        }
    }
}

#[derive(Deserialize)]
pub struct CopySourceKey {
    #[serde(rename = "CopySourceSSECustomerAlgorithm")]
    algorithm: Option<String>,
    #[serde(rename = "CopySourceSSECustomerKey")]
    key: Option<String>,
    #[serde(rename = "CopySourceSSECustomerKeyMD5")]
    digest: Option<String>,
}

impl CopySourceKey {
    pub fn key(&self, call: &Call) -> Result<Option<CustomerKey>, AwsError> {
        CustomerKey::parse([&self.algorithm, &self.key, &self.digest].map(super::text), call.secure)
    }
}

impl CustomerKey {
    fn parse([algorithm, key, digest]: [Option<&str>; 3], is_secure: bool) -> Result<Option<CustomerKey>, AwsError> {
        if algorithm.or(key).or(digest).is_none() {
            return Ok(None);
        }
        if !is_secure {
            return Err(invalid(requirement("be made over a secure connection")));
        }
        let algorithm = algorithm.ok_or_else(|| invalid(requirement("provide a valid encryption algorithm")))?;
        let key = key.ok_or_else(|| invalid(requirement("provide an appropriate secret key")))?;
        if algorithm != "AES256" {
            let message = "The Encryption request you specified is not valid. Supported value: AES256.";
            return Err(AwsError { code: "InvalidEncryptionAlgorithmError".into(), ..invalid(message) });
        }
        let key = BASE64_STANDARD.decode(key).ok().and_then(|bytes| DataKey::new(bytes).ok());
        let key = key.ok_or_else(|| invalid("The secret key was invalid for the specified algorithm."))?;
        let digest =
            digest.ok_or_else(|| invalid(requirement("provide the client calculated MD5 of the secret key")))?;
        if digest != BASE64_STANDARD.encode(md5(key.bytes())) {
            return Err(invalid("The calculated MD5 hash of the key did not match the hash that was provided."));
        }
        Ok(Some(CustomerKey(key)))
    }

    fn fingerprint(&self, salt: &[u8; 32]) -> Result<[u8; 32], AwsError> {
        derive(&self.0, "fingerprint", salt).as_ref().try_into().map_err(AwsError::internal)
    }

    pub fn new_object_key(&self) -> Result<ObjectKey, AwsError> {
        let salt = rand::random();
        let source = KeySource::Customer { fingerprint: self.fingerprint(&salt)? };
        ObjectKey::new(&self.0, Encryption { salt, source })
    }

    /// Returns None unless the object was encrypted with this key.
    pub fn object_key(&self, encryption: &Encryption) -> Result<Option<ObjectKey>, AwsError> {
        let KeySource::Customer { fingerprint } = &encryption.source else { return Ok(None) };
        let matches = verify_slices_are_equal(fingerprint, &self.fingerprint(&encryption.salt)?).is_ok();
        matches.then(|| ObjectKey::new(&self.0, encryption.clone())).transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(key: &[u8]) -> [Option<String>; 3] {
        ["AES256".to_owned(), BASE64_STANDARD.encode(key), BASE64_STANDARD.encode(md5(key))].map(Some)
    }

    fn parse(members: &[Option<String>; 3], is_secure: bool) -> Result<Option<CustomerKey>, AwsError> {
        CustomerKey::parse(members.each_ref().map(Option::as_deref), is_secure)
    }

    #[test]
    fn a_key_needs_all_its_headers_and_tls() {
        let code = |members: &[Option<String>; 3], is_secure| {
            parse(members, is_secure).map(|key| key.is_some()).map_err(|e| e.code.into_owned())
        };
        let (valid, invalid) = (members(&[1; 32]), Err("InvalidArgument".to_owned()));
        assert_eq!([code(&valid, true), code(&[None, None, None], false)], [Ok(true), Ok(false)]);
        assert_eq!(code(&valid, false), invalid);
        assert_eq!(code(&members(&[1; 31]), true), invalid);
        for index in 0..valid.len() {
            let mut changed = valid.clone();
            changed[index] = Some("eA==".to_owned());
            assert!(code(&changed, true).is_err(), "{index}");
            changed[index] = None;
            assert_eq!(code(&changed, true), invalid, "{index}");
        }
    }

    #[test]
    fn only_the_same_key_matches_an_object() {
        let key = |byte| parse(&members(&[byte; 32]), true).unwrap().unwrap();
        let [first, second] = [(); 2].map(|()| key(1).new_object_key().unwrap());
        assert_ne!(first.encryption.source, second.encryption.source);
        assert_eq!(key(1).object_key(&first.encryption).unwrap().unwrap().etag("a"), first.etag("a"));
        assert!(key(2).object_key(&first.encryption).unwrap().is_none());
    }
}
