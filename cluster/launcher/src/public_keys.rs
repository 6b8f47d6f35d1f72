//! The public keys that digests of trails are verified with: CloudTrail's ListPublicKeys, as the administrator.

use crate::Region;
use crate::signed_calls::error_message;
use anyhow::{Context, Result, bail};
use aws_lc_rs::digest;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use data_encoding::HEXLOWER;
use serde::Deserialize;
use std::collections::BTreeMap;
use time::OffsetDateTime;

const TARGET: &str = "com.amazonaws.cloudtrail.v20131101.CloudTrail_20131101.ListPublicKeys";

/// By fingerprint, PKCS #1 in DER.
pub type PublicKeys = BTreeMap<String, Vec<u8>>;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Answer {
    public_key_list: Vec<PublicKey>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct PublicKey {
    value: String,
    fingerprint: String,
}

pub fn sha256_hex(bytes: &[u8]) -> String {
    HEXLOWER.encode(digest::digest(&digest::SHA256, bytes).as_ref())
}

fn read(answer: &str) -> Result<PublicKeys> {
    let answer: Answer = serde_json::from_str(answer).context("the answer of ListPublicKeys can't be read")?;
    let decoded = |key: PublicKey| Ok((key.fingerprint, STANDARD.decode(key.value)?));
    answer.public_key_list.into_iter().map(decoded).collect()
}

impl Region {
    /// All that the region has ever signed with.
    pub fn public_keys(&self) -> Result<PublicKeys> {
        // A day more: this machine's clock may be behind that of a node.
        let body =
            serde_json::json!({ "StartTime": 0, "EndTime": OffsetDateTime::now_utc().unix_timestamp() + 86_400 });
        match self.client(self.admin()?.into()).call("cloudtrail", TARGET, &body) {
            Ok((200, answer)) => read(&answer),
            Ok((_, answer)) => bail!("the region refuses to list its public keys: {}", error_message(&answer)),
            Err(_) => {
                bail!("no control node lists the region's public keys: {} shows why", self.hints.command("status"))
            }
        }
    }
}
