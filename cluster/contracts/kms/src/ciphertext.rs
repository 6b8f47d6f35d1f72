//! The header of a symmetric key's ciphertext, which names the key and the key material that decrypt it.
//!
//! `format 1 (1) | key id (16) | number of the material (4, big-endian) | the kms-node's output`. The header is
//! authenticated with the ciphertext.

use uuid::Uuid;

pub const HEADER_BYTES: usize = 21;
const FORMAT: u8 = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    pub key: Uuid,
    pub material: u32,
}

impl Header {
    pub fn to_bytes(self) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        bytes[0] = FORMAT;
        bytes[1..17].copy_from_slice(self.key.as_bytes());
        bytes[17..].copy_from_slice(&self.material.to_be_bytes());
        bytes
    }

    /// Returns none if the bytes are not one of our ciphertexts.
    pub fn read(ciphertext: &[u8]) -> Option<Header> {
        let (header, _) = ciphertext.split_first_chunk::<HEADER_BYTES>()?;
        let (format, rest) = header.split_first()?;
        let (key, material) = rest.split_first_chunk::<16>()?;
        let material = u32::from_be_bytes(material.try_into().ok()?);
        (*format == FORMAT).then(|| Header { key: Uuid::from_bytes(*key), material })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_read_as_written() {
        let header = Header { key: Uuid::from_u128(0x1234_5678), material: 7 };
        let mut bytes = header.to_bytes().to_vec();
        assert_eq!(Header::read(&bytes), Some(header));
        assert_eq!(Header::read(&bytes[..20]), None);
        bytes[0] = 2;
        assert_eq!((Header::read(&bytes), Header::read(&[])), (None, None));
    }
}
