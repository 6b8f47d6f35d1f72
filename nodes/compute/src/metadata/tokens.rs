//! IMDSv2's session tokens. A token is its expiry with a signature, so none has to be stored. A restart of the node
//! invalidates them, and clients then request new ones.

use aws_lc_rs::hmac::{self, HMAC_SHA256, Key};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE;
use breakwater_types::BootInstant;

pub struct Tokens {
    key: Key,
    started: BootInstant,
}

impl Default for Tokens {
    fn default() -> Tokens {
        Tokens { key: Key::new(HMAC_SHA256, &rand::random::<[u8; 32]>()), started: BootInstant::now() }
    }
}

impl Tokens {
    pub fn issue(&self, instance_id: &str, ttl_s: u32) -> String {
        let expiry = (self.started.elapsed().as_millis() + u128::from(ttl_s) * 1_000).to_be_bytes();
        let signature = hmac::sign(&self.key, &[&expiry, instance_id.as_bytes()].concat());
        URL_SAFE.encode([&expiry, signature.as_ref()].concat())
    }

    pub fn is_valid(&self, instance_id: &str, token: &[u8]) -> bool {
        let bytes = URL_SAFE.decode(token).unwrap_or_default();
        bytes.split_first_chunk().is_some_and(|(expiry, signature)| {
            hmac::verify(&self.key, &[expiry, instance_id.as_bytes()].concat(), signature).is_ok()
                && u128::from_be_bytes(*expiry) > self.started.elapsed().as_millis()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_valid_only_for_its_instance_and_until_it_expires() {
        let tokens = Tokens::default();
        let token = tokens.issue("i-1", 600);
        assert!(tokens.is_valid("i-1", token.as_bytes()));
        assert!(!tokens.is_valid("i-2", token.as_bytes()));
        assert!(!Tokens::default().is_valid("i-1", token.as_bytes()));
        assert!(!tokens.is_valid("i-1", tokens.issue("i-1", 0).as_bytes()));
        assert!(!tokens.is_valid("i-1", b"") && !tokens.is_valid("i-1", &token.as_bytes()[4..]));
        BootInstant::simulate_suspension(std::time::Duration::from_secs(600));
        assert!(!tokens.is_valid("i-1", token.as_bytes()));
    }
}
