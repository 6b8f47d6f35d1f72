//! The wire forms of values in the requests and responses of modelled services.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};

/// Bytes that are base64 on the wire.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Blob(pub Vec<u8>);

impl<'de> Deserialize<'de> for Blob {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        BASE64_STANDARD.decode(text).map(Blob).map_err(serde::de::Error::custom)
    }
}

impl Blob {
    pub fn text(bytes: &[u8]) -> String {
        BASE64_STANDARD.encode(bytes)
    }

    pub fn read(text: &str) -> Option<Blob> {
        BASE64_STANDARD.decode(text).ok().map(Blob)
    }
}

/// Converts a time to seconds, the unit that responses use.
pub fn seconds(unix_ms: i64) -> Value {
    json!(unix_ms as f64 / 1_000.0)
}
