//! The HTTP client for package sources. Its errors name hosts, but never paths, queries or credentials.

use super::sources::PackageSource;
use super::url::Url;
use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use http::{HeaderMap, Request, Response, header};
use http_body_util::Empty;
use hyper::body::Incoming;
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
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const REDIRECTS_MAX: usize = 8;

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

pub struct Client {
    tls: TlsConnector,
}

impl Client {
    /// Trusts the machine's certificate authorities, and those in these files.
    pub fn new(authorities: &[PathBuf]) -> Client {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        roots.add_parsable_certificates(
            authorities.iter().flat_map(CertificateDer::pem_file_iter).flatten().map_while(Result::ok),
        );
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let Ok(config) = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions() else {
            unreachable!("the default provider supports the default versions")
        };
        Client { tls: Arc::new(config.with_root_certificates(roots).with_no_client_auth()).into() }
    }

    /// Follows redirects, and returns the last URL with its response. The caller bounds the time.
    pub async fn get(
        &self,
        source: &PackageSource,
        url: &Url,
        headers: &HeaderMap,
    ) -> Result<(Url, Response<Incoming>)> {
        let mut url = url.clone();
        for _ in 0..=REDIRECTS_MAX {
            ensure!(url.is_https || !source.base.is_https, "{} refers from HTTPS to HTTP", source.base.host);
            let response = self.get_once(source, &url, headers).await.with_context(|| url.authority())?;
            if !matches!(response.status().as_u16(), 301..=303 | 307 | 308) {
                return Ok((url, response));
            }
            let location = response.headers().get(header::LOCATION).and_then(|value| value.to_str().ok());
            url = location.and_then(|location| url.resolve(location)).context("a redirect has no valid location")?;
        }
        bail!("{} redirects more than {REDIRECTS_MAX} times", source.base.host)
    }

    async fn get_once(&self, source: &PackageSource, url: &Url, headers: &HeaderMap) -> Result<Response<Incoming>> {
        ensure!(bare_host(url).parse().map_or(true, is_allowed), "the address isn't allowed");
        let proxy = source.proxies.choose(url).map(parse_proxy).transpose()?;
        let mut stream: Box<dyn Stream> = Box::new(connect(proxy.as_ref().unwrap_or(url)).await?);
        let mut request = Request::get(&url.target);
        if let Some(proxy) = &proxy {
            stream = self.secure(proxy, stream).await?;
            let authority = format!("{}:{}", url.host, url.port);
            let mut to_proxy = match url.is_https {
                true => Request::connect(&authority).header(header::HOST, &authority),
                false => Request::get(url.origin() + &url.target),
            };
            if let Some(login) = &proxy.authorization {
                to_proxy = to_proxy.header(header::PROXY_AUTHORIZATION, login);
            }
            if url.is_https {
                let response = send(stream, to_proxy).await?;
                ensure!(response.status().is_success(), "the machine's proxy returned {}", response.status());
                stream = Box::new(TokioIo::new(hyper::upgrade::on(response).await?));
            } else {
                request = to_proxy;
            }
        }
        request = request.header(header::HOST, url.authority()).header(header::USER_AGENT, "breakwater");
        let of_source = source.base.authorization.as_ref().filter(|_| url.origin() == source.base.origin());
        if let Some(login) = url.authorization.as_ref().or(of_source) {
            request = request.header(header::AUTHORIZATION, login);
        }
        let request = headers.iter().fold(request, |request, (name, value)| request.header(name, value));
        send(self.secure(url, stream).await?, request).await
    }

    async fn secure(&self, url: &Url, stream: Box<dyn Stream>) -> Result<Box<dyn Stream>> {
        if !url.is_https {
            return Ok(stream);
        }
        Ok(Box::new(self.tls.connect(ServerName::try_from(bare_host(url).to_owned())?, stream).await?))
    }
}

fn parse_proxy(text: &str) -> Result<Url> {
    let url = if text.contains("://") { Url::parse(text) } else { Url::parse(&format!("http://{text}")) };
    url.context("the machine's proxy isn't an HTTP or HTTPS URL")
}

fn bare_host(url: &Url) -> &str {
    url.host.trim_matches(['[', ']'])
}

/// A source's link or redirect must not lead to the metadata service of the cloud that this machine may be in.
fn is_allowed(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(ip) => !ip.is_link_local() && !ip.is_unspecified(),
        IpAddr::V6(ip) => !ip.is_unicast_link_local() && !ip.is_unspecified(),
    }
}

async fn connect(url: &Url) -> Result<TcpStream> {
    let mut last_error = anyhow::anyhow!("the host has no allowed address");
    let addresses = tokio::net::lookup_host((bare_host(url), url.port)).await?;
    for address in addresses.filter(|address| is_allowed(address.ip())) {
        match timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => last_error = error.into(),
            Err(elapsed) => last_error = elapsed.into(),
        }
    }
    Err(last_error.context("failed to connect"))
}

/// The connection closes when the response has been read or dropped.
async fn send(stream: Box<dyn Stream>, request: http::request::Builder) -> Result<Response<Incoming>> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    // The response and its body report the connection's errors.
    tokio::spawn(connection.with_upgrades());
    Ok(sender.send_request(request.body(Empty::<Bytes>::new())?).await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_local_addresses_are_not_allowed() {
        let allows = |address: &str| is_allowed(address.parse().unwrap());
        assert!(["127.0.0.1", "10.0.0.1", "2001:db8::1"].into_iter().all(allows));
        assert!(!["169.254.0.1", "::ffff:169.254.0.1", "fe80::1", "0.0.0.0"].into_iter().any(allows));
    }
}
