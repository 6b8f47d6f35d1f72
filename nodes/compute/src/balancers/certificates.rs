//! The files with a node's certificates and private keys. They stay while a listener uses them, so that HAProxy can
//! restart without a control node.

use super::escape;
use crate::host::Host;
use anyhow::{Context, Result};
use breakwater_balancer_contract::balancers::LoadBalancer;
use breakwater_balancer_contract::tls::{CERTIFICATE_GROUP, CertificateRequest};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;
use zeroize::Zeroizing;

const SUFFIX: &str = ".pem";
/// The node doesn't follow its targets while it waits.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

pub fn file_name(certificate_id: &str) -> String {
    format!("{}{SUFFIX}", escape::name(certificate_id))
}

fn write(path: &Path, pem: &str) -> io::Result<()> {
    let temporary = path.with_file_name(format!("new{SUFFIX}"));
    let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
    file.write_all(pem.as_bytes())?;
    fs::rename(temporary, path)
}

/// The content of a certificate never changes, so each is fetched once.
pub async fn fetch_missing(host: &Host, directory: &Path, balancer: &LoadBalancer) -> Result<()> {
    let ids: Vec<String> = balancer.certificate_ids().map(str::to_owned).collect();
    for certificate_id in ids {
        let path = directory.join(file_name(&certificate_id));
        if path.exists() {
            continue;
        }
        let (account, load_balancer_id) = (balancer.account.clone(), balancer.id.clone());
        let request = CertificateRequest { account, load_balancer_id, certificate_id };
        let pem = host.control.call_group::<String>(CERTIFICATE_GROUP, &request, CALL_TIMEOUT).await;
        let pem =
            Zeroizing::new(pem.with_context(|| format!("failed to fetch certificate {}", request.certificate_id))?);
        write(&path, &pem).with_context(|| format!("failed to write {}", path.display()))?;
    }
    Ok(())
}

/// A running HAProxy has its certificates in memory.
pub fn remove_unused(directory: &Path, balancer: &LoadBalancer) -> io::Result<()> {
    let used: Vec<String> = balancer.certificate_ids().map(file_name).collect();
    for entry in fs::read_dir(directory)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if name.ends_with(SUFFIX) && !used.contains(&name) {
            fs::remove_file(directory.join(name))?;
        }
    }
    Ok(())
}
