//! The compressed form in which vulnerabilities and findings are stored. Both repeat much text.

use flate2::Compression;
use flate2::read::{ZlibDecoder, ZlibEncoder};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::{self, Read};

const UNPACKED_BYTES_MAX: u64 = 64 << 20;

pub fn pack<T: Serialize + ?Sized>(value: &T) -> io::Result<Vec<u8>> {
    let plain = postcard::to_stdvec(value).map_err(io::Error::other)?;
    let mut packed = Vec::new();
    ZlibEncoder::new(&plain[..], Compression::new(3)).read_to_end(&mut packed)?;
    Ok(packed)
}

pub fn unpack<T: DeserializeOwned>(packed: &[u8]) -> io::Result<T> {
    let mut plain = Vec::new();
    ZlibDecoder::new(packed).take(UNPACKED_BYTES_MAX).read_to_end(&mut plain)?;
    postcard::from_bytes(&plain).map_err(io::Error::other)
}
