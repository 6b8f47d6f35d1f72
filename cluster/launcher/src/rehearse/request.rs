//! The HTTP request of the load. Each uses a new connection, and resolves the name again, as separate clients do.
//!
//! Errors never repeat a URL or a header's value, which may be secret.

use super::load::{MESSAGE_BYTES_MAX, ProbeResult};
use anyhow::{Context, Result, anyhow, bail, ensure};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use breakwater_rehearsal_report::{ErrorKind, Secrets, printable};
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HOST, USER_AGENT};
use http::uri::{Authority, PathAndQuery};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request};
use http_body_util::{BodyExt, Full};
use hyper::body::Bytes;
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode, percent_encode};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

const KEY: &[u8] = b"{key}";
const ENCODED_KEY: &str = "%7Bkey%7D";
/// What a browser would encode too. Bytes outside of ASCII always are.
const ENCODED: &AsciiSet =
    &CONTROLS.add(b' ').add(b'"').add(b'<').add(b'>').add(b'`').add(b'{').add(b'}').add(b'^').add(b'|').add(b'\\');
const PUBLIC_HEADERS: [HeaderName; 4] = [ACCEPT, CONTENT_TYPE, HOST, USER_AGENT];

pub struct HttpRequest {
    /// The method and the URL, without a login and without the query's values.
    pub description: String,
    method: Method,
    host: String,
    port: u16,
    tls: Option<TlsConnector>,
    path_and_query: String,
    headers: HeaderMap,
    body: Bytes,
}

fn split_at_byte(bytes: &[u8], separator: u8) -> (&[u8], Option<&[u8]>) {
    match bytes.iter().position(|byte| *byte == separator) {
        Some(index) => (&bytes[..index], Some(&bytes[index + 1..])),
        None => (bytes, None),
    }
}

/// A server may repeat a part of a URL as it was typed, sent or decoded.
fn hide_url_part(part: &[u8], secrets: &mut Secrets) {
    secrets.add(part);
    secrets.add(percent_encode(part, ENCODED).to_string().as_bytes());
    secrets.add(&Vec::from_iter(percent_decode(part)));
}

fn describe_query(query: &[u8], secrets: &mut Secrets) -> String {
    let parameters = query.split(|byte| *byte == b'&').map(|parameter| match split_at_byte(parameter, b'=') {
        (name, Some(value)) => {
            hide_url_part(value, secrets);
            format!("{}=***", printable(name))
        }
        (value, None) => {
            hide_url_part(value, secrets);
            "***".to_owned()
        }
    });
    format!("?{}", Vec::from_iter(parameters).join("&"))
}

fn parse_headers(lines: &[Vec<u8>], secrets: &mut Secrets) -> Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    for (index, line) in lines.iter().enumerate() {
        let (name, value) = split_at_byte(line, b':');
        let value = value.and_then(|value| HeaderValue::from_bytes(value.trim_ascii()).ok());
        let Some((name, value)) = HeaderName::from_bytes(name).ok().zip(value) else {
            bail!("header {} isn't of the form `Name: value`, or has a control character", index + 1);
        };
        if !PUBLIC_HEADERS.contains(&name) {
            // The secret may be a part of the value, as in `Bearer TOKEN` or in a cookie.
            value.as_bytes().split(|byte| b" ;,=".contains(byte)).for_each(|part| secrets.add(part));
        }
        headers.try_append(name, value).context("there are too many headers")?;
    }
    Ok(headers)
}

/// Trusts the machine's certificate authorities, and the region's.
fn tls_connector(ca_file: &Path) -> Result<TlsConnector> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    roots.add_parsable_certificates(CertificateDer::pem_file_iter(ca_file).into_iter().flatten().map_while(Result::ok));
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(Arc::new(config.with_root_certificates(roots).with_no_client_auth()).into())
}

fn with_key(body: &Bytes, key: &str) -> Bytes {
    let position = |bytes: &[u8]| bytes.windows(KEY.len()).position(|window| window == KEY);
    let mut replaced = Vec::new();
    let mut rest = &body[..];
    while let Some(index) = position(rest) {
        replaced.extend([&rest[..index], key.as_bytes()].concat());
        rest = &rest[index + KEY.len()..];
    }
    if replaced.is_empty() { body.clone() } else { [&replaced[..], rest].concat().into() }
}

fn failed<E: Into<anyhow::Error>>(kind: ErrorKind) -> impl Fn(E) -> (ErrorKind, Vec<u8>) {
    move |error| (kind, format!("{:#}", error.into()).into_bytes())
}

impl HttpRequest {
    /// Adds what the URL and the headers may hold of secrets to `secrets`.
    pub fn new(
        method: &str,
        url: &[u8],
        headers: &[Vec<u8>],
        body: Vec<u8>,
        ca_file: &Path,
        secrets: &mut Secrets,
    ) -> Result<HttpRequest> {
        let method = Method::from_bytes(method.to_ascii_uppercase().as_bytes()).context("--method is invalid")?;
        let (scheme, rest) = ["http://", "https://"]
            .into_iter()
            .find_map(|scheme| Some((scheme, url.strip_prefix(scheme.as_bytes())?)))
            .context("the URL must begin with http:// or https://")?;
        let (rest, query) = split_at_byte(split_at_byte(rest, b'#').0, b'?');
        let (authority, path) = split_at_byte(rest, b'/');
        let mut parts = authority.rsplitn(2, |byte| *byte == b'@');
        let invalid_host = || anyhow!("the URL has no valid host and port");
        let authority = Authority::try_from(parts.next().unwrap_or_default()).map_err(|_| invalid_host())?;
        let has_port = authority.as_str() != authority.host();
        ensure!(!authority.host().is_empty() && has_port == authority.port_u16().is_some(), invalid_host());

        let mut headers = parse_headers(headers, secrets)?;
        if let Some(login) = parts.next() {
            let (user, password) = split_at_byte(login, b':');
            hide_url_part(password.filter(|password| !password.is_empty()).unwrap_or(user), secrets);
            let decoded = percent_decode(user).chain(*b":").chain(percent_decode(password.unwrap_or_default()));
            let encoded = BASE64_STANDARD.encode(Vec::from_iter(decoded));
            secrets.add(encoded.as_bytes());
            headers.entry(AUTHORIZATION).or_insert(HeaderValue::try_from(format!("Basic {encoded}"))?);
        }
        headers.entry(HOST).or_insert(HeaderValue::try_from(authority.as_str())?);
        headers.entry(USER_AGENT).or_insert(HeaderValue::from_static("breakwater-rehearse"));

        let path = path.unwrap_or_default();
        let mut path_and_query = format!("/{}", percent_encode(path, ENCODED));
        path_and_query.extend(query.map(|query| format!("?{}", percent_encode(query, ENCODED))));
        PathAndQuery::try_from(path_and_query.as_str()).context("the URL's path is invalid")?;
        let query = query.map_or_else(String::new, |query| describe_query(query, secrets));
        let is_https = scheme == "https://";
        Ok(HttpRequest {
            description: format!("{method} {scheme}{authority}/{}{query}", printable(path)),
            method,
            host: authority.host().trim_matches(['[', ']']).to_owned(),
            port: authority.port_u16().unwrap_or(if is_https { 443 } else { 80 }),
            tls: is_https.then(|| tls_connector(ca_file)).transpose()?,
            path_and_query,
            headers,
            body: body.into(),
        })
    }

    pub async fn send(&self, key: &str) -> ProbeResult {
        let addresses = tokio::net::lookup_host((self.host.as_str(), self.port)).await;
        let addresses = Vec::from_iter(addresses.map_err(failed(ErrorKind::Unresolved))?);
        let stream = TcpStream::connect(&addresses[..]).await.map_err(failed(ErrorKind::Connect))?;
        stream.set_nodelay(true).map_err(failed(ErrorKind::Connect))?;
        let Some(tls) = &self.tls else { return self.exchange(stream, key).await };
        let name = ServerName::try_from(self.host.clone()).map_err(failed(ErrorKind::Tls))?;
        self.exchange(tls.connect(name, stream).await.map_err(failed(ErrorKind::Tls))?, key).await
    }

    async fn exchange(&self, stream: impl AsyncRead + AsyncWrite + Send + Unpin, key: &str) -> ProbeResult {
        let request = Request::builder().method(&self.method).uri(self.path_and_query.replace(ENCODED_KEY, key));
        let mut request = request.body(Full::new(with_key(&self.body, key))).map_err(failed(ErrorKind::NotStarted))?;
        request.headers_mut().clone_from(&self.headers);
        let handshake = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await;
        let (mut sender, connection) = handshake.map_err(failed(ErrorKind::Closed))?;
        let drive = async {
            // The response and its body report the connection's errors.
            let _ = connection.await;
            std::future::pending::<Infallible>().await
        };
        let receive = async {
            let mut response = sender.send_request(request).await.map_err(failed(ErrorKind::Closed))?;
            let mut head = Vec::new();
            while let Some(frame) = response.body_mut().frame().await {
                if let Some(data) = frame.map_err(failed(ErrorKind::Closed))?.data_ref() {
                    head.extend_from_slice(&data[..data.len().min(MESSAGE_BYTES_MAX - head.len())]);
                }
            }
            match response.status().as_u16() {
                ..400 => Ok(()),
                status => Err((ErrorKind::Status(status), head)),
            }
        };
        tokio::select! {
            result = receive => result,
            never = drive => match never {},
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(url: &[u8], header: &[u8], secrets: &mut Secrets) -> Result<HttpRequest> {
        HttpRequest::new("put", url, &[header.to_vec()], Vec::new(), Path::new("/nonexistent"), secrets)
    }

    #[test]
    fn a_url_is_encoded_and_its_secrets_are_hidden() {
        let mut secrets = Secrets::default();
        let url = b"http://ann:p%40ss@[::1]:81/<b>\xff/{key}?token=a%20bcd&flag#part";
        let request = parse(url, b"Cookie: session=crumbs", &mut secrets).unwrap();
        assert_eq!(request.description, r"PUT http://[::1]:81/<b>\xff/{key}?token=***&***");
        assert_eq!(request.path_and_query, "/%3Cb%3E%FF/%7Bkey%7D?token=a%20bcd&flag");
        assert_eq!((request.host.as_str(), request.port), ("::1", 81));
        assert_eq!(request.headers[AUTHORIZATION], "Basic YW5uOnBAc3M=");
        assert_eq!(secrets.head(b"p@ss, a bcd, crumbs, YW5uOnBAc3M="), "***, ***, ***, ***");
    }

    #[test]
    fn invalid_input_is_refused_without_repeating_it() {
        let cases: [(&[u8], &[u8]); 6] = [
            (b"ftp://hidden", b"A: b"),
            (b"http:///hidden", b"A: b"),
            (b"http://ann:hidden/word@host/", b"A: b"),
            (b"http://hidden:99999/", b"A: b"),
            (b"http://host/", b"hidden"),
            (b"http://host/", b"A: hidden\r\nB: c"),
        ];
        for (url, header) in cases {
            let error = parse(url, header, &mut Secrets::default()).err().unwrap();
            assert!(!format!("{error:#}").contains("hidden"), "{error:#}");
        }
    }

    #[test]
    fn each_key_in_a_body_is_replaced() {
        assert_eq!(with_key(&Bytes::from_static(b"{key}\xff{key}{ke"), "7"), &b"7\xff7{ke"[..]);
    }
}
