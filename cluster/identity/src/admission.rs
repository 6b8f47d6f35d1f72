//! Which holders of a valid certificate belong to the region. Every host has a copy, in `admission.json`.
//!
//! A restore draws a new epoch, and the replacement of a host raises its generation. Certificates state both, unless both
//! are zero. A previous control host can still sign certificates, but only with the numbers of its own copy.

use crate::IdentityError;
use crate::files::{file_error, write_secret};
use crate::name::PeerIdentity;
use breakwater_types::NodeName;
use rustls_pki_types::CertificateDer;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

pub(crate) const ADMISSION: &str = "admission.json";
const SCHEME: &str = "breakwater-host://";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Admission {
    pub epoch: u64,
    pub generations: BTreeMap<NodeName, u32>,
}

/// The epoch and the generation in a certificate.
fn stated(der: &CertificateDer<'_>) -> Option<(u64, u32)> {
    let (_, certificate) = X509Certificate::from_der(der).ok()?;
    certificate.subject_alternative_name().ok()??.value.general_names.iter().find_map(|name| {
        let GeneralName::URI(uri) = name else { return None };
        let (epoch, generation) = uri.strip_prefix(SCHEME)?.strip_prefix("epoch-")?.split_once('/')?;
        Some((epoch.parse().ok()?, generation.parse().ok()?))
    })
}

impl Admission {
    pub fn read(dir: &Path) -> Result<Admission, IdentityError> {
        let path = dir.join(ADMISSION);
        match std::fs::read(&path) {
            Ok(text) => serde_json::from_slice(&text).map_err(|error| file_error(&path)(error.into())),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Admission::default()),
            Err(error) => Err(file_error(&path)(error)),
        }
    }

    pub fn write(&self, dir: &Path) -> Result<(), IdentityError> {
        let path = dir.join(ADMISSION);
        write_secret(&path, &serde_json::to_vec_pretty(self).map_err(|error| file_error(&path)(error.into()))?)
    }

    fn generation_of(&self, holder: &PeerIdentity) -> u32 {
        self.generations.get(holder.agents_host().as_ref().unwrap_or(&holder.name)).copied().unwrap_or(0)
    }

    /// The name with which a new certificate states its epoch and generation.
    pub fn uri(&self, holder: &PeerIdentity) -> Option<String> {
        let generation = self.generation_of(holder);
        (self.epoch != 0 || generation != 0).then(|| format!("{SCHEME}epoch-{}/{generation}", self.epoch))
    }

    pub fn admits(&self, certificate: &CertificateDer<'_>) -> bool {
        let (epoch, generation) = stated(certificate).unwrap_or((0, 0));
        let holder = PeerIdentity::from_certificate(certificate);
        epoch == self.epoch && holder.is_ok_and(|holder| generation >= self.generation_of(&holder))
    }
}
