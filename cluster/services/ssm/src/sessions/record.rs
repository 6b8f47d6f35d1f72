//! The records of active sessions, and of those that have ended.

use crate::prelude::*;
use breakwater_meta::{Op, prefix_end};
use breakwater_resources::Versioned;
use breakwater_types::{AccountId, NodeName};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

/// `ACCOUNT/ID` follows it.
pub const ACTIVE_PREFIX: &str = "ssm/session/";
/// `ACCOUNT/` and [`Session::sort_key`] follow it.
const HISTORY_PREFIX: &str = "ssm/session-history/";
pub const HISTORY_RETENTION_MS: i64 = 30 * 24 * 3_600_000;

pub const SESSION: ResourceKind = ResourceKind {
    key_prefix: |_, scope| active_key(&scope.account, ""),
    format_arn: |_, scope, id| Arn::new(scope, "ssm", &format!("session/{id}")),
    ..ResourceKind::untagged(&API, "session")
};

#[derive(Clone, Serialize, Deserialize)]
pub struct Session {
    pub account: AccountId,
    pub id: String,
    pub instance_id: String,
    pub host: NodeName,
    /// The ARN of the caller who started it.
    pub owner: String,
    pub reason: Option<String>,
    pub token_sha256: [u8; 32],
    pub started_unix_ms: i64,
    pub ended_unix_ms: Option<i64>,
    /// Why it ended, unless its client or TerminateSession ended it.
    pub details: Option<String>,
}

pub fn active_key(account: &AccountId, id: &str) -> Vec<u8> {
    format!("{ACTIVE_PREFIX}{account}/{id}").into_bytes()
}

pub fn history_key(account: &AccountId, sort_key: &str) -> Vec<u8> {
    format!("{HISTORY_PREFIX}{account}/{sort_key}").into_bytes()
}

pub fn hash_token(token: &str) -> [u8; 32] {
    Sha256::digest(token).into()
}

fn newest_first(unix_ms: i64) -> String {
    format!("{:016x}", i64::MAX - unix_ms.max(0))
}

impl Session {
    pub fn has_token(&self, token: &str) -> bool {
        self.token_sha256.ct_eq(&hash_token(token)).into()
    }

    pub fn sort_key(&self) -> String {
        format!("{}-{}", newest_first(self.started_unix_ms), self.id)
    }

    pub fn status(&self) -> &'static str {
        if self.ended_unix_ms.is_some() { "Terminated" } else { "Connected" }
    }

    pub fn describe(&self) -> Value {
        json!({
            "SessionId": self.id,
            "Target": self.instance_id,
            "Status": self.status(),
            "StartDate": seconds(self.started_unix_ms),
            "EndDate": self.ended_unix_ms.map(seconds),
            "Owner": self.owner,
            "Reason": self.reason,
            "Details": self.details,
            "OutputUrl": {},
            "AccessType": "Standard",
        })
    }
}

/// Returns the writes that move a session to its account's history. They also delete what has expired there, so no task
/// has to scan it.
pub fn archive(active: &Versioned<Session>, now_unix_ms: i64, details: Option<String>) -> Result<Vec<Op>, AwsError> {
    let ended = Session { ended_unix_ms: Some(now_unix_ms), details, token_sha256: [0; 32], ..active.record.clone() };
    let key = |sort_key: &str| history_key(&ended.account, sort_key);
    let start = key(&newest_first(now_unix_ms - HISTORY_RETENTION_MS));
    Ok(vec![
        active.delete(),
        put(key(&ended.sort_key()), &ended)?,
        Op::DeleteRange { start, end: prefix_end(&key("")) },
    ])
}
