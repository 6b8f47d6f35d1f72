//! The requests and responses of kms-nodes. Add variants only at the end of an enum: two builds talk during an upgrade.

use crate::spec::{Algorithm, KeySpec};
use serde::{Deserialize, Serialize};
use zeroize::{Zeroize, ZeroizeOnDrop};

/// Secret bytes, which are zeroed when dropped.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
pub struct Secret(pub Vec<u8>);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Secret({} bytes)", self.0.len())
    }
}

/// Key material as it exists outside of kms-nodes: sealed under the root key, for this key and number alone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Material {
    pub key: [u8; 16],
    pub number: u32,
    pub spec: KeySpec,
    pub sealed: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KmsRequest {
    /// Generates key material.
    Generate {
        key: [u8; 16],
        number: u32,
        spec: KeySpec,
    },
    Encrypt {
        with: Material,
        algorithm: Algorithm,
        plaintext: Secret,
        context: Vec<u8>,
    },
    Decrypt {
        with: Material,
        algorithm: Algorithm,
        ciphertext: Vec<u8>,
        context: Vec<u8>,
    },
    /// The plaintext in between never leaves the kms-node.
    ReEncrypt {
        from: Box<KmsRequest>,
        with: Material,
        algorithm: Algorithm,
        context: Vec<u8>,
    },
    /// Generates random bytes, and returns them in plaintext and encrypted.
    DataKey {
        with: Material,
        bytes: u32,
        context: Vec<u8>,
    },
    /// Generates a key pair, and returns its private key in plaintext and encrypted.
    DataKeyPair {
        with: Material,
        spec: KeySpec,
        context: Vec<u8>,
    },
    Sign {
        with: Material,
        algorithm: Algorithm,
        message: Vec<u8>,
        is_digest: bool,
    },
    Verify {
        with: Material,
        algorithm: Algorithm,
        message: Vec<u8>,
        is_digest: bool,
        signature: Vec<u8>,
    },
    Mac {
        with: Material,
        message: Vec<u8>,
    },
    VerifyMac {
        with: Material,
        message: Vec<u8>,
        mac: Vec<u8>,
    },
    Random {
        bytes: u32,
    },
    /// A starting kms-node requests the root key from a running one.
    RootKey,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KmsResponse {
    /// The public key is in DER, and is empty for symmetric keys.
    Generated {
        sealed: Vec<u8>,
        public: Vec<u8>,
    },
    Bytes(Secret),
    DataKey {
        plain: Secret,
        sealed: Vec<u8>,
    },
    DataKeyPair {
        private: Secret,
        sealed: Vec<u8>,
        public: Vec<u8>,
    },
    Valid(bool),
    /// The ciphertext was not encrypted with this key and context. The reason is never reported.
    InvalidCiphertext,
}

/// A starting node requests the key that wraps the keys of its stores.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StoreKeyRequest {
    /// Generates a key, if the kms-node has this root key.
    New {
        root: Option<String>,
    },
    Open {
        sealed: Vec<u8>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StoreKeyResponse {
    New {
        plain: Secret,
        sealed: Vec<u8>,
    },
    Opened(Secret),
    /// The kms-node has another root key, or the sealed key is damaged or belongs to another host.
    Refused(String),
}
