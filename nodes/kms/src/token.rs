//! A PKCS#11 token that seals this host's root key under an AES key which never leaves it.

use crate::settings::TokenSettings;
use anyhow::{Context, Result, bail};
use breakwater_identity::RootKey;
use cryptoki::context::{CInitializeArgs, CInitializeFlags, Pkcs11};
use cryptoki::mechanism::Mechanism;
use cryptoki::mechanism::aead::GcmParams;
use cryptoki::object::{Attribute, KeyType, ObjectClass, ObjectHandle};
use cryptoki::session::{Session, UserType};
use cryptoki::types::AuthPin;
use zeroize::Zeroizing;

/// The label of the key in the token.
const LABEL: &[u8] = b"breakwater-root";
const NONCE_BYTES: usize = 12;
const TAG_BITS: u64 = 128;
const BOUND_TO: &[u8] = b"breakwater kms root key";

fn with_session<T>(settings: &TokenSettings, action: impl FnOnce(&Session) -> Result<T>) -> Result<T> {
    let module = Pkcs11::new(&settings.module).with_context(|| settings.module.display().to_string())?;
    module.initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK)).context("the PKCS#11 module")?;
    let done = in_token(&module, settings, action);
    // The next call initializes the module again.
    let _ = module.finalize();
    done
}

fn in_token<T>(module: &Pkcs11, settings: &TokenSettings, action: impl FnOnce(&Session) -> Result<T>) -> Result<T> {
    let slots = module.get_slots_with_initialized_token()?;
    let is_named = |slot: &&_| module.get_token_info(**slot).is_ok_and(|token| token.label() == settings.label);
    let slot = slots.iter().find(is_named).with_context(|| format!("there is no token {:?}", settings.label))?;
    let path = &settings.pin_file;
    let pin = std::fs::read_to_string(path).map(Zeroizing::new).with_context(|| path.display().to_string())?;
    let session = module.open_rw_session(*slot)?;
    session.login(UserType::User, Some(&AuthPin::from(pin.trim()))).context("the token refuses the PIN")?;
    action(&session)
}

fn key(session: &Session) -> Result<Option<ObjectHandle>> {
    let found = session.find_objects(&[Attribute::Class(ObjectClass::SECRET_KEY), Attribute::Label(LABEL.to_vec())])?;
    Ok(found.first().copied())
}

fn generate_key(session: &Session) -> Result<ObjectHandle> {
    let attributes = [
        Attribute::Class(ObjectClass::SECRET_KEY),
        Attribute::KeyType(KeyType::AES),
        Attribute::ValueLen(32.into()),
        Attribute::Label(LABEL.to_vec()),
        Attribute::Token(true),
        Attribute::Private(true),
        Attribute::Sensitive(true),
        Attribute::Extractable(false),
        Attribute::Encrypt(true),
        Attribute::Decrypt(true),
    ];
    Ok(session.generate_key(&Mechanism::AesKeyGen, &attributes)?)
}

/// Returns `nonce | ciphertext`. The first call generates the token's key. This blocks, as [`unseal`] does.
pub fn seal(settings: &TokenSettings, root: &RootKey) -> Result<Vec<u8>> {
    with_session(settings, |session| {
        let key = match key(session)? {
            Some(key) => key,
            None => generate_key(session)?,
        };
        let mut nonce = [0; NONCE_BYTES];
        if aws_lc_rs::rand::fill(&mut nonce).is_err() {
            bail!("failed to generate a nonce");
        }
        let mut sealed = nonce.to_vec();
        let mechanism = Mechanism::AesGcm(GcmParams::new(&mut nonce, BOUND_TO, TAG_BITS.into())?);
        sealed.extend(session.encrypt(&mechanism, key, root.as_bytes())?);
        Ok(sealed)
    })
}

pub fn unseal(settings: &TokenSettings, sealed: &[u8]) -> Result<RootKey> {
    let (nonce, sealed) = sealed.split_first_chunk::<NONCE_BYTES>().context("the sealed root key is truncated")?;
    with_session(settings, |session| {
        let key = key(session)?.context("the token doesn't have the key that sealed the root key")?;
        let mut nonce = *nonce;
        let mechanism = Mechanism::AesGcm(GcmParams::new(&mut nonce, BOUND_TO, TAG_BITS.into())?);
        let root = Zeroizing::new(session.decrypt(&mechanism, key, sealed)?);
        Ok(RootKey::from_bytes(&root)?)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::{Path, PathBuf};
    use std::process::Command;

    const MODULE: &str = "/usr/lib/softhsm/libsofthsm2.so";

    /// Creates a temporary token, if SoftHSM2 is installed (Debian's package softhsm2).
    fn token(dir: &Path) -> Option<TokenSettings> {
        if !Path::new(MODULE).exists() {
            return None;
        }
        let tokens = dir.join("tokens");
        std::fs::create_dir_all(&tokens).unwrap();
        std::fs::write(dir.join("conf"), format!("directories.tokendir = {}\n", tokens.display())).unwrap();
        std::fs::write(dir.join("pin"), "9876\n").unwrap();
        let output = Command::new("softhsm2-util")
            .args(["--init-token", "--free", "--label", "test", "--so-pin", "1234", "--pin", "9876"])
            .env("SOFTHSM2_CONF", dir.join("conf"))
            .output()
            .unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Some(TokenSettings { module: MODULE.into(), label: "test".to_owned(), pin_file: dir.join("pin") })
    }

    fn scratch() -> PathBuf {
        let dir = std::env::temp_dir().join(format!("breakwater-token-{}", std::process::id()));
        let _ = std::fs::remove_dir_all(&dir);
        std::fs::create_dir_all(&dir).unwrap();
        dir
    }

    /// The module reads its settings from the environment, so the test runs itself in a separate process.
    #[test]
    fn only_the_token_unseals_what_it_sealed() {
        const INNER: &str = "BREAKWATER_TEST_TOKEN_DIR";
        if let Ok(dir) = std::env::var(INNER) {
            let settings = TokenSettings {
                module: MODULE.into(),
                label: "test".to_owned(),
                pin_file: Path::new(&dir).join("pin"),
            };
            let root = RootKey::from_bytes(&[5; 32]).unwrap();
            let sealed = seal(&settings, &root).unwrap();
            assert_eq!(unseal(&settings, &sealed).unwrap().id(), root.id());
            assert_ne!(seal(&settings, &root).unwrap(), sealed);
            let mut changed = sealed.clone();
            changed[20] ^= 1;
            assert!(unseal(&settings, &changed).is_err() && unseal(&settings, &sealed[..8]).is_err());
            let other = TokenSettings { label: "other".to_owned(), ..settings };
            assert!(unseal(&other, &sealed).unwrap_err().to_string().contains("no token"));
            return;
        }
        let dir = scratch();
        if token(&dir).is_some() {
            let test = "token::tests::only_the_token_unseals_what_it_sealed";
            let done = Command::new(std::env::current_exe().unwrap())
                .args(["--exact", test])
                .env("SOFTHSM2_CONF", dir.join("conf"))
                .env(INNER, &dir)
                .output()
                .unwrap();
            assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stdout));
        }
        std::fs::remove_dir_all(&dir).unwrap();
    }
}
