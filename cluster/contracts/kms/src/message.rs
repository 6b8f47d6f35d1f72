//! What kms-nodes are asked and answer. Members are added at the end of an enum only: nodes of two builds talk to each other.

use crate::spec::{Algorithm, KeySpec};
use serde::{Deserialize, Serialize};
use zeroize::{Zeroize, ZeroizeOnDrop};

/// Bytes that are somebody's secret, wiped when they aren't needed any more.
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
    /// New material.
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
    /// So many random bytes, in plain and encrypted.
    DataKey {
        with: Material,
        bytes: u32,
        context: Vec<u8>,
    },
    /// A key pair, its private half in plain and encrypted.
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
    /// Of another kms-node, which starts.
    RootKey,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KmsResponse {
    /// The public half in DER, empty for symmetric keys.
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
    /// It isn't what was encrypted under this key and context. The reason is never reported.
    InvalidCiphertext,
}

/// Of a host that starts, for its own stores.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StoreKeyRequest {
    /// A new key, from a kms-node that has this root key.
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
    /// It has another root key, or the sealed key is another host's, or damaged.
    Refused(String),
}
