//! Sends messages to subscribers over http and https.

use breakwater_types::NodeName;
use http::header::{ACCEPT_ENCODING, CONTENT_TYPE, HOST, USER_AGENT};
use http::{Request, Uri};
use http_body_util::Full;
use hyper::body::Bytes;
use hyper_util::rt::TokioIo;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio_rustls::TlsConnector;

/// The time for one attempt, from connecting to the response.
pub const SEND_TIMEOUT: Duration = Duration::from_secs(15);
const AGENT: &str = "Amazon Simple Notification Service Agent";

/// Returns the region's host that has an address, if there is one.
pub type HostOf = Arc<dyn Fn(IpAddr) -> Option<NodeName> + Send + Sync>;

pub struct Sender {
    system_roots: RootCertStore,
    ca_file: Option<PathBuf>,
    host_of: HostOf,
}

/// The reason why an attempt to deliver failed.
#[derive(Debug, PartialEq, Eq)]
pub enum SendError {
    /// A retry may succeed.
    Transient(String),
    Permanent(String),
}

fn transient(e: impl std::fmt::Display) -> SendError {
    SendError::Transient(e.to_string())
}

fn permanent(e: impl std::fmt::Display) -> SendError {
    SendError::Permanent(e.to_string())
}

/// Parses an endpoint. It must have the given scheme, a host, and no user name.
pub fn parse_url(endpoint: &str, scheme: &str) -> Option<Uri> {
    let uri: Uri = endpoint.parse().ok()?;
    let is_plain = uri.authority().is_some_and(|authority| !authority.as_str().contains('@'));
    (uri.scheme_str() == Some(scheme) && is_plain && uri.host().is_some_and(|host| !host.is_empty())).then_some(uri)
}

/// Closes the connection when the request is dropped.
struct ConnectionTask(JoinHandle<()>);

impl Drop for ConnectionTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Sender {
    /// `ca_file` has the region's certificate authority. It is trusted in addition to the system's roots.
    pub fn new(ca_file: Option<PathBuf>, host_of: HostOf) -> Self {
        let mut system_roots = RootCertStore::empty();
        system_roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        Sender { system_roots, ca_file, host_of }
    }

    /// It reads the file each time, because the authority can be rotated.
    fn tls(&self) -> Result<TlsConnector, SendError> {
        let mut roots = self.system_roots.clone();
        if let Some(file) = &self.ca_file {
            roots.add_parsable_certificates(CertificateDer::pem_file_iter(file).map_err(transient)?.flatten());
        }
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        Ok(Arc::new(config.map_err(transient)?.with_root_certificates(roots).with_no_client_auth()).into())
    }

    /// Excludes metadata services and the region's own hosts, which users could otherwise reach through SNS.
    fn is_allowed(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        let is_routable = match address {
            IpAddr::V4(ip) => !ip.is_link_local() && !ip.is_multicast() && !ip.is_unspecified() && !ip.is_broadcast(),
            IpAddr::V6(ip) => !ip.is_unicast_link_local() && !ip.is_multicast() && !ip.is_unspecified(),
        };
        is_routable && (self.host_of)(address).is_none()
    }

    async fn connect(&self, uri: &Uri) -> Result<TcpStream, SendError> {
        let host = uri.host().unwrap_or_default();
        let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        let port = uri.port_u16().unwrap_or(if uri.scheme_str() == Some("https") { 443 } else { 80 });
        let mut last_error = transient("the host has no allowed address");
        for address in tokio::net::lookup_host((host, port)).await.map_err(transient)? {
            if !self.is_allowed(address.ip()) {
                continue;
            }
            match TcpStream::connect(address).await {
                Ok(stream) => return Ok(stream),
                Err(e) => last_error = transient(e),
            }
        }
        Err(last_error)
    }

    async fn send<S>(&self, stream: S, request: Request<Full<Bytes>>) -> Result<(), SendError>
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(transient)?;
        let _connection_task = ConnectionTask(tokio::spawn(async move {
            // `send_request` reports the errors of the connection.
            let _ = connection.await;
        }));
        let status = sender.send_request(request).await.map_err(transient)?.status();
        match status.as_u16() {
            200..=299 => Ok(()),
            // The body is left out of the error, because it may contain secrets.
            429 | 500.. => Err(transient(format_args!("status {status}"))),
            _ => Err(permanent(format_args!("status {status}"))),
        }
    }

    /// `headers` are sent in addition to those that every request has.
    pub async fn post(
        &self,
        uri: &Uri,
        headers: &[(&'static str, String)],
        content_type: &str,
        body: String,
    ) -> Result<(), SendError> {
        let authority = uri.authority().map_or("", http::uri::Authority::as_str);
        let path = uri.path_and_query().map_or("/", http::uri::PathAndQuery::as_str);
        let mut request = Request::post(path).header(HOST, authority).header(USER_AGENT, AGENT);
        request = request.header(ACCEPT_ENCODING, "gzip,deflate").header(CONTENT_TYPE, content_type);
        for (name, value) in headers {
            request = request.header(*name, value);
        }
        let request = request.body(Full::from(body)).map_err(permanent)?;
        let exchange = async {
            let stream = self.connect(uri).await?;
            if uri.scheme_str() != Some("https") {
                return self.send(stream, request).await;
            }
            let name = ServerName::try_from(uri.host().unwrap_or_default().to_owned()).map_err(permanent)?;
            let stream = self.tls()?.connect(name, stream).await.map_err(transient)?;
            self.send(stream, request).await
        };
        tokio::time::timeout(SEND_TIMEOUT, exchange).await.map_err(|_| transient("timed out"))?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_urls_of_their_protocol() {
        assert!(
            parse_url("http://127.0.0.1:9000/x?y", "http").is_some()
                && parse_url("https://a.example", "https").is_some()
        );
        for bad in ["https://a", "http://", "a", "", "http://user@a/", "ftp://a"] {
            assert!(parse_url(bad, "http").is_none(), "{bad}");
        }
    }

    #[test]
    fn hosts_of_the_region_and_metadata_services_are_not_allowed() {
        let ours: IpAddr = [127, 77, 1, 11].into();
        let host_of = move |ip| (ip == ours).then(|| "control-node-a1".parse().unwrap());
        let sender = Sender::new(None, Arc::new(host_of));
        let is_allowed = |address: &str| sender.is_allowed(address.parse().unwrap());
        assert!(is_allowed("127.0.0.1") && is_allowed("203.0.113.7"));
        for address in ["127.77.1.11", "::ffff:127.77.1.11", "169.254.169.254", "0.0.0.0", "fe80::1"] {
            assert!(!is_allowed(address), "{address}");
        }
    }
}
