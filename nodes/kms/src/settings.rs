//! A kms-node's settings.

use breakwater_node::{Common, Named, Source};
use std::path::PathBuf;

#[derive(Clone, Debug)]
pub struct Settings {
    pub common: Common,
    /// The other kms-nodes, which supply the root key if this host can't unseal it.
    pub peers: Vec<Named>,
    /// The PKCS#11 token that seals the root key on this host.
    pub token: Option<TokenSettings>,
}

#[derive(Clone, Debug)]
pub struct TokenSettings {
    pub module: PathBuf,
    pub label: String,
    pub pin_file: PathBuf,
}

impl Settings {
    pub fn read(source: &mut Source) -> Self {
        let common = Common::read(source);
        source.check(!common.control.is_empty(), "control: at least one control node is required");
        let module: Option<PathBuf> = source.optional("pkcs11_module", "library of a PKCS#11 token");
        let label: Option<String> = source.optional("pkcs11_token", "the token's label");
        let pin_file: Option<PathBuf> = source.optional("pkcs11_pin_file", "file with the token's user PIN");
        let is_set = [module.is_some(), label.is_some(), pin_file.is_some()];
        source.check(
            is_set.iter().all(|is| *is == is_set[0]),
            "pkcs11_module, pkcs11_token, pkcs11_pin_file: all or none",
        );
        let token = module.zip(label).zip(pin_file).map(|((module, label), pin_file)| TokenSettings {
            module,
            label,
            pin_file,
        });
        Settings { peers: source.or("peers", vec![], "the other kms-nodes, as name=address:port,…"), token, common }
    }
}
