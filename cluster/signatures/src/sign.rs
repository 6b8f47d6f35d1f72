//! Signs the requests that the region's own components send.

use crate::ALGORITHM;
use crate::canonical::sha256_hex;
use crate::key::derive_signing_key;
use crate::timestamp::format_basic;

/// The access key to sign with.
#[derive(Clone, Copy)]
pub struct Signer<'a> {
    pub access_key_id: &'a str,
    pub secret: &'a str,
}

impl Signer<'_> {
    /// Returns the `x-amz-date` and `authorization` headers for a POST to `/`. The signature covers `headers`, whose
    /// names must be lowercase.
    pub fn post(
        &self,
        (service, region): (&str, &str),
        unix_s: i64,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> (String, String) {
        let time = format_basic(unix_s);
        let day = &time[..8];
        let mut signed: Vec<(&str, &str)> = [headers, &[("x-amz-date", time.as_str())]].concat();
        signed.sort_unstable();
        let names: Vec<&str> = signed.iter().map(|(name, _)| *name).collect();
        let names = names.join(";");
        let head: String = signed.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
        let text = |digest: [u8; 64]| String::from_utf8_lossy(&digest).into_owned();
        let canonical = format!("POST\n/\n\n{head}\n{names}\n{}", text(sha256_hex(body)));
        let scope = format!("{day}/{region}/{service}/aws4_request");
        let to_sign = format!("{ALGORITHM}\n{time}\n{scope}\n{}", text(sha256_hex(canonical.as_bytes())));
        let signature = hex::encode(derive_signing_key(self.secret, day, region, service).sign(to_sign.as_bytes()));
        let id = self.access_key_id;
        let authorization =
            format!("{ALGORITHM} Credential={id}/{scope}, SignedHeaders={names}, Signature={signature}");
        (time, authorization)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Credentials, SecretKey, SecretKeys, SignedRequest, Verifier};
    use breakwater_aws::{Identity, Principal};
    use breakwater_types::ManualClock;
    use http::HeaderMap;
    use std::sync::Arc;

    #[test]
    fn what_is_signed_here_is_verified_here() {
        let principal = Principal {
            access_key_id: "AKIDEXAMPLE".to_owned(),
            account: "111122223333".parse().unwrap(),
            arn: "arn:aws:iam::111122223333:root".to_owned(),
            identity: Identity::Root,
            session: None,
        };
        let secret = "secret".to_owned().into();
        let keys = SecretKeys::new([SecretKey { secret, principal: Arc::new(principal) }]);
        let keys: Arc<dyn Credentials> = Arc::new(keys);
        let verifier = Verifier::new("us-east-1", keys, ManualClock::new(1_800_000_000_000));
        let signer = Signer { access_key_id: "AKIDEXAMPLE", secret: "secret" };
        let signed = [("host", "127.0.0.1:8000"), ("x-amz-target", "DynamoDB_20120810.GetItem")];
        let (time, authorization) = signer.post(("dynamodb", "us-east-1"), 1_800_000_000, &signed, b"{}");
        let mut headers = HeaderMap::new();
        for (name, value) in [signed[0], signed[1], ("x-amz-date", &time), ("authorization", &authorization)] {
            headers.insert(http::HeaderName::from_bytes(name.as_bytes()).unwrap(), value.parse().unwrap());
        }
        let request = SignedRequest { method: "POST", path: "/", query: None, headers: &headers, body: b"{}" };
        assert_eq!(verifier.verify("dynamodb", false, &request).unwrap().access_key_id, "AKIDEXAMPLE");
        assert!(verifier.verify("dynamodb", false, &SignedRequest { body: b"[]", ..request }).is_err());
    }
}
