//! `host-agent node-label NODE LABEL FILE`: writes the label of a Kubernetes node to a file, as the setting `zone`.
//!
//! Before Kubernetes 1.35, a pod can learn its zone only from the API. The chart runs this as an init container, so that the
//! host itself has no credentials for Kubernetes.

use super::{CALL_TIMEOUT, http};
use anyhow::{Context, Result, bail, ensure};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use serde_json::Value;
use std::ffi::OsString;
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

pub const SUBCOMMAND: &str = "node-label";
const CREDENTIALS: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

async fn read_node(name: &str) -> Result<Value> {
    let server = std::env::var("KUBERNETES_SERVICE_HOST").context("this is no pod")?;
    let port: u16 = std::env::var("KUBERNETES_SERVICE_PORT")?.parse()?;
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_file_iter(format!("{CREDENTIALS}/ca.crt"))?.flatten());
    let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
    let config = config.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth();
    let tcp = TcpStream::connect((&*server, port)).await?;
    let stream = TlsConnector::from(Arc::new(config)).connect(ServerName::try_from(server.clone())?, tcp).await?;
    let token = std::fs::read_to_string(format!("{CREDENTIALS}/token"))?;
    let headers = format!("Host: {server}\r\nAuthorization: Bearer {}\r\n", token.trim());
    let (status, body) = http::exchange(stream, &format!("/api/v1/nodes/{name}"), &headers, None).await?;
    ensure!(status == 200, "Kubernetes responded with the status {status}");
    Ok(serde_json::from_str(&body)?)
}

pub fn run(arguments: &[OsString]) -> Result<()> {
    let [Some(name), Some(label), Some(file)] = Vec::from_iter(arguments.iter().map(|it| it.to_str()))[..] else {
        bail!("usage: host-agent {SUBCOMMAND} NODE LABEL FILE");
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let node = runtime.block_on(async { tokio::time::timeout(CALL_TIMEOUT, read_node(name)).await? });
    let zone = &node.with_context(|| format!("failed to read the node {name}"))?["metadata"]["labels"][label];
    ensure!(zone.is_string(), "the node {name} has no label {label}");
    Ok(std::fs::write(file, format!("zone = {zone}\n"))?)
}
