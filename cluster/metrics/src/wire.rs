//! The encoding of metrics messages between nodes: a format number, then postcard.

use serde::Serialize;
use serde::de::DeserializeOwned;

const FORMAT: u8 = 1;

pub fn to_message<T: Serialize>(value: &T) -> Result<Vec<u8>, String> {
    postcard::to_extend(value, vec![FORMAT]).map_err(|e| e.to_string())
}

pub fn from_message<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    match bytes.split_first() {
        Some((&FORMAT, rest)) => postcard::from_bytes(rest).map_err(|e| e.to_string()),
        _ => Err("unknown message format".to_owned()),
    }
}
