//! Generates SSH keys, parses public ones, and computes the fingerprints that EC2 shows.
//!
//! Sources: RFC 4253, section 6.6 (public keys), RFC 4716 (their SSH2 file format), RFC 8017, appendix A.1 (RSA in
//! DER), and OpenSSH's PROTOCOL.key.

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use aws_lc_rs::encoding::{AsDer as _, Pkcs8V1Der};
use aws_lc_rs::rsa::{KeyPair as RsaKeyPair, KeySize};
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use md5::{Digest as _, Md5};

const RSA: &[u8] = b"ssh-rsa";
const ED25519: &[u8] = b"ssh-ed25519";
const RSA_MODULUS_BYTES: std::ops::RangeInclusive<usize> = 128..=1_025;

const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;
const SEQUENCE: u8 = 0x30;
/// The contents of the `AlgorithmIdentifier` for rsaEncryption.
const RSA_ALGORITHM: &[u8] = &[0x06, 0x09, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01, 0x01, 0x05, 0x00];

#[derive(Debug, PartialEq, Eq)]
pub enum SshPublicKey {
    /// Signed big-endian integers, as both SSH and DER encode them.
    Rsa {
        exponent: Vec<u8>,
        modulus: Vec<u8>,
    },
    Ed25519([u8; 32]),
}

pub struct GeneratedKey {
    pub public: SshPublicKey,
    pub fingerprint: String,
    pub private_pem: String,
}

fn ssh_strings(strings: &[&[u8]]) -> Vec<u8> {
    strings.iter().flat_map(|string| [&(string.len() as u32).to_be_bytes()[..], string].concat()).collect()
}

fn take_ssh_string<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, rest) = input.split_first_chunk::<4>()?;
    let (string, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    *input = rest;
    Some(string)
}

/// `contents` is shorter than 64 KiB.
fn der(tag: u8, contents: &[u8]) -> Vec<u8> {
    let header = match (contents.len() as u16).to_be_bytes() {
        [0, low @ ..=0x7f] => vec![tag, low],
        [0, low] => vec![tag, 0x81, low],
        [high, low] => vec![tag, 0x82, high, low],
    };
    [&header, contents].concat()
}

fn take_der<'a>(input: &mut &'a [u8], tag: u8) -> Option<&'a [u8]> {
    let (length, rest) = match input.strip_prefix(&[tag])? {
        [low @ ..=0x7f, rest @ ..] | [0x81, low, rest @ ..] => (usize::from(*low), rest),
        [0x82, high, low, rest @ ..] => (usize::from(u16::from_be_bytes([*high, *low])), rest),
        _ => return None,
    };
    let (contents, rest) = rest.split_at_checked(length)?;
    *input = rest;
    Some(contents)
}

fn pem(label: &str, contents: &[u8]) -> String {
    let lines: Vec<String> = contents.chunks(48).map(|chunk| BASE64_STANDARD.encode(chunk)).collect();
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", lines.join("\n"))
}

fn colon_hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(":")
}

impl SshPublicKey {
    /// Reads a line of `authorized_keys`, an SSH2 public key file, or an RSA `SubjectPublicKeyInfo` in base64 or PEM.
    pub fn parse(text: &str) -> Option<SshPublicKey> {
        let text = text.trim();
        if text.starts_with("ssh-") {
            return Self::from_blob(&BASE64_STANDARD.decode(text.split_ascii_whitespace().nth(1)?).ok()?);
        }
        let joined = text.replace("\\\r\n", "").replace("\\\n", "");
        let body = joined.lines().map(str::trim).filter(|line| !line.starts_with("----") && !line.contains(':'));
        let bytes = BASE64_STANDARD.decode(body.collect::<String>()).ok()?;
        Self::from_blob(&bytes).or_else(|| Self::from_key_info(&bytes))
    }

    fn rsa(exponent: &[u8], modulus: &[u8]) -> Option<SshPublicKey> {
        let is_valid = (1..=8).contains(&exponent.len()) && RSA_MODULUS_BYTES.contains(&modulus.len());
        is_valid.then(|| SshPublicKey::Rsa { exponent: exponent.to_vec(), modulus: modulus.to_vec() })
    }

    fn from_blob(mut blob: &[u8]) -> Option<SshPublicKey> {
        let key = match take_ssh_string(&mut blob)? {
            RSA => Self::rsa(take_ssh_string(&mut blob)?, take_ssh_string(&mut blob)?)?,
            ED25519 => SshPublicKey::Ed25519(take_ssh_string(&mut blob)?.try_into().ok()?),
            _ => return None,
        };
        blob.is_empty().then_some(key)
    }

    fn from_key_info(mut input: &[u8]) -> Option<SshPublicKey> {
        let mut info = take_der(&mut input, SEQUENCE)?;
        take_der(&mut info, SEQUENCE).filter(|algorithm| *algorithm == RSA_ALGORITHM)?;
        Self::from_pkcs1(take_der(&mut info, BIT_STRING)?.strip_prefix(&[0])?)
    }

    fn from_pkcs1(mut input: &[u8]) -> Option<SshPublicKey> {
        let mut numbers = take_der(&mut input, SEQUENCE)?;
        let modulus = take_der(&mut numbers, INTEGER)?;
        Self::rsa(take_der(&mut numbers, INTEGER)?, modulus)
    }

    fn blob(&self) -> Vec<u8> {
        match self {
            SshPublicKey::Rsa { exponent, modulus } => ssh_strings(&[RSA, exponent, modulus]),
            SshPublicKey::Ed25519(point) => ssh_strings(&[ED25519, point]),
        }
    }

    /// EC2's `KeyType`.
    pub fn key_type(&self) -> &'static str {
        match self {
            SshPublicKey::Rsa { .. } => "rsa",
            SshPublicKey::Ed25519(_) => "ed25519",
        }
    }

    /// Without a comment.
    pub fn openssh(&self) -> String {
        format!("ssh-{} {}", self.key_type(), BASE64_STANDARD.encode(self.blob()))
    }

    /// The fingerprint of an imported key.
    pub fn fingerprint(&self) -> String {
        match self {
            SshPublicKey::Rsa { exponent, modulus } => {
                let numbers = der(SEQUENCE, &[der(INTEGER, modulus), der(INTEGER, exponent)].concat());
                let info = [der(SEQUENCE, RSA_ALGORITHM), der(BIT_STRING, &[&[0], &numbers[..]].concat())].concat();
                colon_hex(&Md5::digest(der(SEQUENCE, &info)))
            }
            SshPublicKey::Ed25519(_) => BASE64_STANDARD.encode(digest(&SHA256, &self.blob())),
        }
    }
}

/// It takes up to a second of CPU time.
pub fn generate_rsa() -> Option<GeneratedKey> {
    let pair = RsaKeyPair::generate(KeySize::Rsa2048).ok()?;
    let pkcs8: Pkcs8V1Der<'_> = pair.as_der().ok()?;
    let mut info = take_der(&mut &pkcs8.as_ref()[..], SEQUENCE)?;
    take_der(&mut info, INTEGER)?;
    take_der(&mut info, SEQUENCE)?;
    Some(GeneratedKey {
        public: SshPublicKey::from_pkcs1(pair.public_key().as_ref())?,
        fingerprint: colon_hex(digest(&SHA1_FOR_LEGACY_USE_ONLY, pkcs8.as_ref()).as_ref()),
        private_pem: pem("RSA PRIVATE KEY", take_der(&mut info, OCTET_STRING)?),
    })
}

pub fn generate_ed25519() -> Option<GeneratedKey> {
    let mut seed = [0; 32];
    aws_lc_rs::rand::fill(&mut seed).ok()?;
    let point: [u8; 32] = Ed25519KeyPair::from_seed_unchecked(&seed).ok()?.public_key().as_ref().try_into().ok()?;
    let public = SshPublicKey::Ed25519(point);
    let check = rand::random::<[u8; 4]>();
    let mut private = [&check[..], &check, &ssh_strings(&[ED25519, &point, &[seed, point].concat(), b""])].concat();
    private.extend((1..).take(private.len().next_multiple_of(8) - private.len()));
    let (unencrypted, key_count) = (ssh_strings(&[b"none", b"none", b""]), 1_u32.to_be_bytes());
    let file = [&b"openssh-key-v1\0"[..], &unencrypted, &key_count, &ssh_strings(&[&public.blob(), &private])].concat();
    Some(GeneratedKey { fingerprint: public.fingerprint(), public, private_pem: pem("OPENSSH PRIVATE KEY", &file) })
}

/// A target of `tests/fuzz`. An imported key is the same in `authorized_keys`.
pub fn fuzz_key_pair(data: &[u8]) {
    let Some(key) = SshPublicKey::parse(&String::from_utf8_lossy(data)) else { return };
    assert!(!key.fingerprint().is_empty());
    assert_eq!(SshPublicKey::parse(&key.openssh()), Some(key));
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{Rng, SeedableRng};

    #[test]
    fn generated_keys_are_read_back_in_each_format() {
        for key in [generate_rsa().unwrap().public, generate_ed25519().unwrap().public] {
            let body = BASE64_STANDARD.encode(key.blob());
            let ssh2 =
                format!("---- BEGIN SSH2 PUBLIC KEY ----\nComment: a\\\nb\n{body}\n---- END SSH2 PUBLIC KEY ----");
            for text in [format!("{} user@host\n", key.openssh()), ssh2] {
                assert_eq!(SshPublicKey::parse(&text).as_ref(), Some(&key), "{text}");
            }
        }
    }

    #[test]
    fn a_damaged_key_is_rejected_or_is_a_key() {
        let mut random = rand::rngs::StdRng::seed_from_u64(34);
        let blob = SshPublicKey::Rsa { exponent: vec![1, 0, 1], modulus: vec![0x7f; 128] }.blob();
        let info = der(SEQUENCE, &[der(SEQUENCE, RSA_ALGORITHM), der(BIT_STRING, &[0; 200])].concat());
        for round in 0..20_000 {
            let mut bytes = if round % 2 == 0 { blob.clone() } else { info.clone() };
            bytes[random.random_range(0..32)] = random.random();
            bytes.truncate(random.random_range(0..2 * bytes.len()));
            if let Some(key) = SshPublicKey::parse(&BASE64_STANDARD.encode(&bytes)) {
                assert_eq!(SshPublicKey::parse(&key.openssh()), Some(key));
            }
        }
    }
}
