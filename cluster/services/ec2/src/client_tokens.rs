//! Makes a request with a `ClientToken` idempotent: its response is stored in the same transaction as its effects.

use breakwater_aws::{AwsError, Call};
use breakwater_meta::{Compare, MetaClient, Op};
use breakwater_resources::{Expire, Expiring, Platform, Store, Task, put};
use serde::{Deserialize, Serialize};
use serde_json::Value;

const TOKEN_CHARS_MAX: usize = 64;
const RETENTION_MS: i64 = 24 * 3_600_000;

#[derive(Serialize, Deserialize)]
struct TokenRecord {
    request_digest: Vec<u8>,
    /// As JSON.
    response: String,
    created_unix_ms: i64,
}

pub struct ClientToken {
    key: Vec<u8>,
    request_digest: Vec<u8>,
}

impl ClientToken {
    pub fn new(call: &Call, operation: &str, token: &str, request_digest: &[u8]) -> Result<ClientToken, AwsError> {
        if token.len() > TOKEN_CHARS_MAX || !token.is_ascii() {
            let message = format!("A client token has at most {TOKEN_CHARS_MAX} ASCII characters.");
            return Err(crate::errors::invalid_value(message));
        }
        let key = format!("{}/ec2/client-token/{operation}/{}", call.scope.key_prefix(), hex::encode(token));
        Ok(ClientToken { key: key.into_bytes(), request_digest: request_digest.to_vec() })
    }

    /// Returns the response to an earlier request with this token.
    pub async fn earlier_response(&self, meta: &MetaClient, call: &Call) -> Result<Option<Value>, AwsError> {
        let store = Store { meta, conflict: crate::API.conflict };
        let Some(stored) = store.find::<TokenRecord>(call, self.key.clone()).await? else { return Ok(None) };
        if stored.record.request_digest != self.request_digest {
            let message = "The client token was already used with different parameters.";
            return Err(AwsError::client("IdempotentParameterMismatch", message));
        }
        serde_json::from_str(&stored.record.response).map(Some).map_err(AwsError::internal)
    }

    pub fn is_unused(&self) -> Compare {
        Compare::Absent(self.key.clone())
    }

    pub fn remember(&self, response: &Value, now_unix_ms: i64) -> Result<Op, AwsError> {
        let (request_digest, response) = (self.request_digest.clone(), response.to_string());
        put(self.key.clone(), &TokenRecord { request_digest, response, created_unix_ms: now_unix_ms })
    }
}

impl Expiring for TokenRecord {
    const TASK: &'static str = "ec2.expire_client_tokens";
    const PREFIX: &'static str = "ec2/client-token/";

    fn has_expired(&self, now_unix_ms: i64) -> bool {
        self.created_unix_ms + RETENTION_MS < now_unix_ms
    }
}

pub fn expiry(platform: &Platform) -> impl Task + use<> {
    Expire::<TokenRecord>::new(platform.clock.clone())
}
