//! Join tokens: `bw1.KIND.CA.SECRET`, with the SHA-256 of the CA's certificate.

use crate::{TokenRecord, sha256_hex};
use anyhow::{Context, Result, bail};
use aws_lc_rs::hmac;
use breakwater_types::NodeKind;
use serde::{Deserialize, Serialize};

const PREFIX: &str = "bw1";
const ID_DIGITS: usize = 12;

/// It has neither `Debug` nor `Display`, so that it can't reach a log.
#[derive(Clone, Serialize, Deserialize)]
pub struct Token {
    pub kind: NodeKind,
    pub ca_fingerprint: String,
    secret: String,
}

impl Token {
    pub fn generate(kind: NodeKind, ca_fingerprint: &str) -> Token {
        Token { kind, ca_fingerprint: ca_fingerprint.to_owned(), secret: hex::encode(rand::random::<[u8; 32]>()) }
    }

    /// Only printable ASCII counts, so line ends, a byte-order mark and UTF-16 make no difference.
    pub fn parse(file: &[u8]) -> Result<Token> {
        let text = String::from_iter(file.iter().filter(|byte| byte.is_ascii_graphic()).map(|byte| char::from(*byte)));
        let is_digest = |part: &str| hex::decode(part).is_ok_and(|bytes| bytes.len() == 32);
        match text.split('.').collect::<Vec<_>>()[..] {
            [PREFIX, kind, ca, secret] if is_digest(ca) && is_digest(secret) => Ok(Token {
                kind: kind.parse().ok().context("the token is for an unknown kind of host")?,
                ca_fingerprint: ca.to_owned(),
                secret: secret.to_owned(),
            }),
            _ => bail!("it doesn't contain one complete token, which begins with \"{PREFIX}.\""),
        }
    }

    pub fn reveal(&self) -> String {
        format!("{PREFIX}.{}.{}.{}", self.kind, self.ca_fingerprint, self.secret)
    }

    pub(crate) fn hash(&self) -> String {
        sha256_hex(self.reveal().as_bytes())
    }

    /// It isn't secret.
    pub fn id(&self) -> String {
        self.hash()[..ID_DIGITS].to_owned()
    }

    pub fn record(&self, expires_unix_s: Option<i64>) -> TokenRecord {
        TokenRecord { kind: self.kind, sha256: self.hash(), expires_unix_s, is_revoked: false }
    }

    /// Shows that one end of a TLS connection has the token. `binding` is unique to that connection.
    pub fn proof(&self, binding: &[u8]) -> String {
        hex::encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, self.secret.as_bytes()), binding))
    }
}
