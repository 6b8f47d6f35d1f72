//! Clock jumps: requests are rejected for their timestamp, and accepted again once the clock is corrected.

use super::*;
use aws_credential_types::Credentials as AwsCredentials;
use aws_sigv4::http_request::{SignableBody, SignableRequest, SigningSettings, sign};
use aws_sigv4::sign::v4::SigningParams;
use breakwater_types::{AccountId, Clock, ManualClock};
use http::Request;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use zeroize::Zeroizing;

const NOW_S: i64 = 1_795_448_000;
const HOUR_MS: i64 = 3_600_000;

struct Fixture {
    clock: Arc<ManualClock>,
    keys: Arc<SecretKeys>,
    token: String,
}

impl Fixture {
    /// Creates a session that expires in an hour.
    fn new() -> Fixture {
        let keys = Arc::new(SecretKeys::new([]));
        keys.sessions().replace([(1, Zeroizing::new(vec![7; 32]))]);
        let session = breakwater_aws::Session {
            access_key_id: "ASIAONE".to_owned(),
            secret: "secret".to_owned(),
            account: AccountId::new("111122223333").unwrap(),
            arn: "arn:aws:sts::111122223333:assumed-role/r/s".to_owned(),
            role: Some(("r".to_owned(), "arn:aws:iam::111122223333:role/r".to_owned())),
            user_id: "AROA:s".to_owned(),
            issued_unix_s: NOW_S,
            expires_unix_s: NOW_S + 3_600,
            mfa_unix_s: None,
            policies: vec![],
            policy_arns: vec![],
            tags: vec![],
            source_identity: None,
            more: Default::default(),
        };
        let token = keys.sessions().seal(&session).unwrap();
        Fixture { clock: ManualClock::new(NOW_S * 1_000), keys, token }
    }

    /// Verifies a request signed at the given client time. Returns the error code or "OK".
    fn call(&self, client_unix_s: i64) -> String {
        let mut request = Request::builder().method("POST").uri("http://h/").header("host", "h").body(()).unwrap();
        let identity = AwsCredentials::new("ASIAONE", "secret", Some(self.token.clone()), None, "test").into();
        let at = SystemTime::UNIX_EPOCH + Duration::from_secs(client_unix_s.unsigned_abs());
        let params = SigningParams::builder().identity(&identity).region("us-east-1").name("dynamodb").time(at);
        let params = params.settings(SigningSettings::default()).build().unwrap().into();
        let signable =
            SignableRequest::new("POST", "http://h/", [("host", "h")].into_iter(), SignableBody::Bytes(b"")).unwrap();
        sign(signable, &params).unwrap().into_parts().0.apply_to_request_http1x(&mut request);
        let signed = SignedRequest { method: "POST", path: "/", query: None, headers: request.headers(), body: b"" };
        let verifier = Verifier::new("us-east-1", self.keys.clone(), self.clock.clone());
        verifier.verify("dynamodb", false, &signed).map_or_else(|e| e.code.into_owned(), |_| "OK".to_owned())
    }
}

#[test]
fn a_clock_jump_rejects_requests_until_it_is_corrected() {
    let fixture = Fixture::new();
    assert_eq!(fixture.call(NOW_S), "OK");
    // When the node's clock is wrong, clients get an error about the time, not about their key.
    for jump in [HOUR_MS / 2, -HOUR_MS / 2, 48 * HOUR_MS, -48 * HOUR_MS] {
        fixture.clock.jump_ms(jump);
        assert_eq!(fixture.call(NOW_S), "InvalidSignatureException", "{jump} ms");
        fixture.clock.jump_ms(-jump);
        assert_eq!(fixture.call(NOW_S), "OK", "{jump} ms");
    }
    // A jump within the allowed skew has no effect.
    for jump in [14 * 60_000, -14 * 60_000] {
        fixture.clock.jump_ms(jump);
        assert_eq!(fixture.call(NOW_S), "OK", "{jump} ms");
        fixture.clock.jump_ms(-jump);
    }
}

#[test]
fn a_session_expires_by_the_nodes_clock() {
    let fixture = Fixture::new();
    fixture.clock.advance_ms(HOUR_MS - 1_000);
    assert_eq!(fixture.call(fixture.clock.unix_s()), "OK");
    fixture.clock.advance_ms(1_000);
    for said in [0, -600, 600] {
        assert_eq!(fixture.call(fixture.clock.unix_s() + said), "ExpiredTokenException", "{said} s");
    }
    // A node whose clock is a day behind rejects current requests.
    fixture.clock.jump_ms(-24 * HOUR_MS);
    assert_eq!(fixture.call(NOW_S + 3_600), "InvalidSignatureException");
}
