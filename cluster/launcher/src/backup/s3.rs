//! A bucket of any S3 service as the target of backups, with path-style requests.

use crate::public_keys::sha256_hex;
use crate::signed_calls::{Credentials, Unsigned};
use anyhow::{Context, Result, anyhow, ensure};
use breakwater_repository::Target;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use ureq::Agent;
use ureq::tls::{Certificate, RootCerts, TlsConfig};

const ATTEMPTS_MAX: u32 = 6;
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(250);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(300);
/// The manifest of seven terabytes is smaller.
const RESPONSE_BYTES_MAX: u64 = 1 << 30;
const IDLE_CONNECTIONS_MAX: usize = 8;
const IN_QUERY: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
const IN_PATH: &AsciiSet = &IN_QUERY.remove(b'/');

#[derive(Clone, Serialize, Deserialize)]
pub struct Bucket {
    pub endpoint: String,
    pub region: String,
    pub name: String,
    /// It is empty, or ends with a slash.
    pub prefix: String,
    pub credentials: Credentials,
    /// CAs that are trusted besides the system's.
    pub ca_bundle: Option<PathBuf>,
}

pub struct S3 {
    bucket: Bucket,
    host: String,
    agent: Agent,
}

/// The texts of all elements with this name. There are none unless the body is XML.
fn elements(body: &[u8], name: &str) -> Vec<String> {
    let text = String::from_utf8_lossy(body);
    let Ok(document) = roxmltree::Document::parse(&text) else { return Vec::new() };
    document
        .descendants()
        .filter(|node| node.has_tag_name(name))
        .filter_map(|node| node.text())
        .map(str::to_owned)
        .collect()
}

impl S3 {
    pub fn new(bucket: Bucket) -> Result<S3> {
        let host = ["https://", "http://"].iter().find_map(|scheme| bucket.endpoint.strip_prefix(scheme));
        let host = host.filter(|host| !host.contains(['/', '@', '?', ' ']));
        let host = host.context("--s3-endpoint takes a URL such as https://HOST:PORT")?.to_owned();
        let mut roots = rustls_native_certs::load_native_certs().certs;
        if let Some(file) = &bucket.ca_bundle {
            roots.extend(CertificateDer::pem_file_iter(file).context("failed to read AWS_CA_BUNDLE")?.flatten());
        }
        let roots = Vec::from_iter(roots.iter().map(|der| Certificate::from_der(der).to_owned()));
        let tls = TlsConfig::builder()
            .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
            .root_certs(RootCerts::new_with_certs(&roots));
        let config = Agent::config_builder()
            .tls_config(tls.build())
            .http_status_as_error(false)
            .max_redirects(0)
            .max_idle_connections_per_host(IDLE_CONNECTIONS_MAX)
            .timeout_connect(Some(RESPONSE_TIMEOUT))
            .timeout_recv_response(Some(RESPONSE_TIMEOUT))
            .timeout_global(Some(REQUEST_TIMEOUT));
        Ok(S3 { bucket, host, agent: config.build().into() })
    }

    fn attempt(&self, method: &str, path: &str, query: &str, body: &[u8]) -> Result<(u16, Vec<u8>)> {
        let Bucket { endpoint, region, credentials, .. } = &self.bucket;
        let body_sha256 = &sha256_hex(body);
        let headers = vec![("x-amz-content-sha256", body_sha256.clone())];
        let headers =
            credentials.sign(region, "s3", Unsigned { method, host: &self.host, path, query, headers, body_sha256 });
        let url = format!("{endpoint}{path}{}{query}", if query.is_empty() { "" } else { "?" });
        let request = http::Request::builder().method(method).uri(url).header("host", &self.host);
        let request = headers.into_iter().fold(request, |request, (name, value)| request.header(name, value));
        let mut response =
            if method == "PUT" { self.agent.run(request.body(body)?) } else { self.agent.run(request.body(())?) }?;
        Ok((response.status().as_u16(), response.body_mut().with_config().limit(RESPONSE_BYTES_MAX).read_to_vec()?))
    }

    /// Without a name, the request is for the bucket. Returns None if the object doesn't exist.
    fn call(&self, method: &str, name: Option<&str>, query: &str, body: &[u8]) -> Result<Option<Vec<u8>>> {
        let key = name.map_or(String::new(), |name| format!("/{}{name}", self.bucket.prefix));
        let path = utf8_percent_encode(&format!("/{}{key}", self.bucket.name), IN_PATH).to_string();
        let mut attempts = 0;
        loop {
            let (error, is_transient) = match self.attempt(method, &path, query, body) {
                Ok((200..=299, body)) => return Ok(Some(body)),
                Ok((404, body)) if method != "PUT" && elements(&body, "Code") == ["NoSuchKey"] => return Ok(None),
                Ok((status, body)) => {
                    let reason = ["Code", "Message"].map(|name| elements(&body, name)).concat().join(": ");
                    let is_transient =
                        matches!(status, 408 | 429 | 500 | 502..=504) || reason.starts_with("RequestTimeout:");
                    (anyhow!("status {status} {reason}"), is_transient)
                }
                Err(error) => (error, true),
            };
            if !is_transient || attempts + 1 == ATTEMPTS_MAX {
                return Err(error.context(format!("{method} {}{path} failed", self.bucket.endpoint)));
            }
            std::thread::sleep(FIRST_RETRY_DELAY * (1 << attempts));
            attempts += 1;
        }
    }
}

impl Target for S3 {
    fn put(&self, name: &str, data: &[u8]) -> Result<()> {
        self.call("PUT", Some(name), "", data).map(drop)
    }

    fn flush(&self) -> Result<()> {
        Ok(())
    }

    fn get(&self, name: &str) -> Result<Option<Vec<u8>>> {
        self.call("GET", Some(name), "", &[])
    }

    fn list(&self, folder: &str) -> Result<Vec<(String, u64)>> {
        let prefix = &self.bucket.prefix;
        let first = format!("list-type=2&prefix={}", utf8_percent_encode(&format!("{prefix}{folder}/"), IN_QUERY));
        let mut query = first.clone();
        let mut names = Vec::new();
        loop {
            let page = self.call("GET", None, &query, &[])?.context("the bucket doesn't exist")?;
            let (keys, sizes) = (elements(&page, "Key"), elements(&page, "Size"));
            ensure!(keys.len() == sizes.len(), "{} lists objects without their sizes", self.bucket.endpoint);
            for (key, size) in keys.iter().zip(sizes) {
                let size: u64 = size.parse().context("an object's size isn't a number")?;
                names.extend(key.strip_prefix(prefix).map(|name| (name.to_owned(), size)));
            }
            // With an incomplete list of backups, pieces that are needed would be deleted.
            if elements(&page, "IsTruncated") == ["false"] {
                return Ok(names);
            }
            let token = elements(&page, "NextContinuationToken").concat();
            let next = format!("continuation-token={}&{first}", utf8_percent_encode(&token, IN_QUERY));
            ensure!(
                !token.is_empty() && next != query,
                "{} doesn't respond like S3's ListObjectsV2",
                self.bucket.endpoint
            );
            query = next;
        }
    }

    fn delete(&self, name: &str) -> Result<()> {
        self.call("DELETE", Some(name), "", &[]).map(drop)
    }
}
