//! PROXY headers that an edge has signed. On several machines an address proves nothing, because other processes and
//! masqueraded pods share it.
//!
//! The header has one extension: `target | time (8) | public key (32) | signature (64)`. The signature covers all bytes
//! before it. Each edge has its own key, so revoking an edge changes no other host's secret.

use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use breakwater_net::proxy;
use parking_lot::RwLock;
use std::io;
use std::net::{SocketAddr, SocketAddrV4};
use std::sync::OnceLock;
use std::time::SystemTime;
use tokio::io::AsyncRead;
use tokio::sync::watch;

/// The first type that the protocol leaves to applications.
const EXTENSION: u8 = 0xE0;
const PROOF_BYTES: usize = 8 + 32 + 64;
/// Where a header for IPv4 ends without extensions. The endpoint range has no other addresses.
const ADDRESSES_END: usize = 28;
/// As for certificates.
const CLOCK_SKEW_S_MAX: u64 = 300;

static OWN_KEY: OnceLock<Ed25519KeyPair> = OnceLock::new();
static EDGE_KEYS: RwLock<Option<watch::Receiver<Vec<String>>>> = RwLock::new(None);

/// A connection as the edge has accepted it.
#[derive(Debug, PartialEq, Eq)]
pub struct Forwarded {
    pub source: SocketAddr,
    pub destination: SocketAddrV4,
    /// The id of a load balancer, or empty.
    pub target: String,
}

fn now_s() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |elapsed| elapsed.as_secs())
}

/// Makes this process sign its headers.
pub fn sign_with(key: Ed25519KeyPair) {
    OWN_KEY.get_or_init(|| key);
}

/// Makes this process accept the headers of these public keys, in hexadecimal.
pub fn trust(keys: watch::Receiver<Vec<String>>) {
    *EDGE_KEYS.write() = Some(keys);
}

pub fn is_enabled() -> bool {
    EDGE_KEYS.read().is_some()
}

/// Without [`sign_with`], it is a plain header.
pub fn header(source: SocketAddr, destination: SocketAddr, target: &str) -> Vec<u8> {
    let plain = proxy::header(source, destination);
    match OWN_KEY.get() {
        Some(key) => sign(plain, target, key, now_s()),
        None => plain,
    }
}

fn sign(mut header: Vec<u8>, target: &str, key: &Ed25519KeyPair, now_s: u64) -> Vec<u8> {
    let length = target.len() + PROOF_BYTES;
    header.push(EXTENSION);
    header.extend((length as u16).to_be_bytes());
    let body_length = (header.len() - 16 + length) as u16;
    header[14..16].copy_from_slice(&body_length.to_be_bytes());
    header.extend([target.as_bytes(), &now_s.to_be_bytes(), key.public_key().as_ref()].concat());
    let signature = key.sign(&header);
    [&header, signature.as_ref()].concat()
}

fn verify(header: &[u8], keys: &[String], now_s: u64) -> Option<Forwarded> {
    let source = proxy::parse(header).ok()?.filter(SocketAddr::is_ipv4)?;
    let (signed, signature) = header.split_last_chunk::<64>()?;
    let (rest, key) = signed.split_last_chunk::<32>()?;
    let (rest, time) = rest.split_last_chunk::<8>()?;
    let (&[.., a, b, c, d, _, _, high, low], [EXTENSION, _, _, target @ ..]) =
        rest.split_first_chunk::<ADDRESSES_END>()?
    else {
        return None;
    };
    let is_valid = keys.contains(&hex::encode(key))
        && u64::from_be_bytes(*time).abs_diff(now_s) <= CLOCK_SKEW_S_MAX
        && UnparsedPublicKey::new(&ED25519, key).verify(signed, signature).is_ok();
    let destination = SocketAddrV4::new([a, b, c, d].into(), u16::from_be_bytes([high, low]));
    is_valid.then(|| Forwarded { source, destination, target: String::from_utf8_lossy(target).into_owned() })
}

/// Takes a header off a connection. The caller bounds the time.
pub async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Forwarded> {
    let header = proxy::read_bytes(stream).await?;
    let verified = EDGE_KEYS.read().as_ref().and_then(|keys| verify(&header, &keys.borrow(), now_s()));
    verified
        .ok_or_else(|| io::Error::new(io::ErrorKind::PermissionDenied, "no edge has recently signed this PROXY header"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unchanged_and_recent_header_of_a_known_edge_is_accepted() {
        let key = Ed25519KeyPair::generate().unwrap();
        let keys = [hex::encode(key.public_key())];
        let source = "192.0.2.7:4000".parse().unwrap();
        let destination: SocketAddrV4 = "10.213.144.1:443".parse().unwrap();
        let plain = proxy::header(source, destination.into());
        let header = sign(plain.clone(), "shop", &key, 1_000);
        assert_eq!(verify(&header, &keys, 1_300), Some(Forwarded { source, destination, target: "shop".to_owned() }));
        assert_eq!(verify(&header, &keys, 1_301), None);
        assert_eq!(verify(&header, &[], 1_000), None);
        assert_eq!(verify(&plain, &keys, 1_000), None);
        for index in 0..header.len() {
            let mut changed = header.clone();
            changed[index] ^= 1;
            assert_eq!(verify(&changed, &keys, 1_000), None, "byte {index}");
            assert_eq!(verify(&header[..index], &keys, 1_000), None, "{index} bytes");
        }
    }
}
