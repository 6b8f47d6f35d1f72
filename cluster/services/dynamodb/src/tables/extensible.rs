//! `#[serde(with = "extensible")]` stores a field as a record of its own, so that its type may get fields at its end.
//! A field that an earlier build didn't store has its default value.

use breakwater_meta::records::{from_stored, to_stored};
use serde::de::{DeserializeOwned, Error as _};
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub fn serialize<T: Serialize, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
    to_stored(value).map_err(S::Error::custom)?.serialize(serializer)
}

pub fn deserialize<'de, T: DeserializeOwned + Default, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    let stored = Vec::<u8>::deserialize(deserializer)?;
    if stored.is_empty() { Ok(T::default()) } else { from_stored(&stored).map_err(D::Error::custom) }
}
