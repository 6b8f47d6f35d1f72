//! The DynamoDB client of DAX nodes. It sends HTTPS requests to the data nodes' front doors, signed with the cluster's
//! role.

use breakwater_node::Named;
use breakwater_signatures::Signer;
use breakwater_types::{Region, SharedClock};
use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE, HOST};
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::ClientConfig;
use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::time_provider::TimeProvider;
use serde_json::Value;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;

const JSON: &str = "application/x-amz-json-1.0";
const TARGET: &str = "DynamoDB_20120810";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// A data node responds within ten seconds.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(12);
/// A read that takes longer than this is retried on another data node.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// A data node that timed out is tried last for this long.
const SLOW_DURATION: Duration = Duration::from_secs(5);
const RESPONSE_BYTES_MAX: usize = 64 << 20;
const IDLE_MAX: usize = 256;

/// Temporary credentials of a cluster's role.
#[derive(Clone)]
pub struct Role {
    pub access_key_id: String,
    pub secret: String,
    pub token: String,
    pub expires_unix_s: i64,
}

#[derive(Debug)]
pub enum Failure {
    /// DynamoDB returned an error, with this status and body.
    Refused(u16, Value),
    /// A write may or may not have been applied.
    Unknown(String),
    /// No data node accepted the request.
    Unavailable(String),
}

type Sender = SendRequest<Full<Bytes>>;

pub struct DynamoDb {
    /// The front doors, nearest first.
    fronts: watch::Sender<Vec<Named>>,
    region: Region,
    clock: SharedClock,
    /// The CA in it is read for each connection, because it can be rotated.
    identity_dir: PathBuf,
    idle: Mutex<Vec<(SocketAddr, Sender)>>,
    /// The time at which each slow front door last timed out.
    slow: Mutex<HashMap<SocketAddr, Instant>>,
}

/// Certificates are validated against the node's clock.
#[derive(Debug)]
struct NodeTime(SharedClock);

impl TimeProvider for NodeTime {
    fn current_time(&self) -> Option<UnixTime> {
        u64::try_from(self.0.unix_s()).ok().map(|seconds| UnixTime::since_unix_epoch(Duration::from_secs(seconds)))
    }
}

/// Front doors present certificates from the region's CA.
fn tls(identity_dir: &Path, clock: &SharedClock) -> anyhow::Result<TlsConnector> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_file_iter(identity_dir.join("ca.pem"))? {
        roots.add(certificate?)?;
    }
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut config = ClientConfig::builder_with_details(provider, Arc::new(NodeTime(clock.clone())))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(TlsConnector::from(Arc::new(config)))
}

impl DynamoDb {
    pub fn new(identity_dir: &Path, fronts: Vec<Named>, region: Region, clock: SharedClock) -> anyhow::Result<Self> {
        tls(identity_dir, &clock)?;
        let identity_dir = identity_dir.to_owned();
        let fronts = watch::Sender::new(fronts);
        Ok(DynamoDb { fronts, region, clock, identity_dir, idle: Mutex::default(), slow: Mutex::default() })
    }

    /// Returns the data nodes, which change when one is added or removed.
    pub fn fronts(&self) -> watch::Receiver<Vec<Named>> {
        self.fronts.subscribe()
    }

    pub fn set_fronts(&self, fronts: Vec<Named>) {
        if *self.fronts.borrow() == fronts {
            return;
        }
        self.idle.lock().retain(|(address, _)| fronts.iter().any(|front| front.address == *address));
        self.fronts.send_replace(fronts);
    }

    fn is_slow(&self, address: SocketAddr) -> bool {
        self.slow.lock().get(&address).is_some_and(|since| since.elapsed() < SLOW_DURATION)
    }

    /// Marks a front door as slow, and drops the idle connections to it.
    fn avoid(&self, address: SocketAddr) {
        self.slow.lock().insert(address, Instant::now());
        self.idle.lock().retain(|(other, _)| *other != address);
    }

    async fn connect(&self, front: &Named) -> Result<Sender, String> {
        let name = ServerName::try_from(front.name.to_string()).map_err(|e| e.to_string())?;
        let stream = breakwater_net::connect(front.address).await.map_err(|e| e.to_string())?;
        let tls = tls(&self.identity_dir, &self.clock).map_err(|e| e.to_string())?;
        let stream = tls.connect(name, stream).await.map_err(|e| e.to_string())?;
        let (sender, connection) = handshake(TokioIo::new(stream)).await.map_err(|e| e.to_string())?;
        tokio::spawn(async move {
            // The connection's errors reach the sender, so they are ignored here.
            let _ = connection.await;
        });
        Ok(sender)
    }

    /// Returns an idle connection, or a new one to the first reachable front door. Those in `tried` are skipped.
    async fn connection(&self, tried: &mut Vec<SocketAddr>) -> Result<(SocketAddr, Sender), String> {
        while let Some((address, sender)) = self.idle.lock().pop() {
            if sender.is_ready() && !sender.is_closed() && !tried.contains(&address) {
                return Ok((address, sender));
            }
        }
        let mut fronts = self.fronts.borrow().clone();
        fronts.retain(|front| !tried.contains(&front.address));
        fronts.sort_by_key(|front| self.is_slow(front.address));
        let mut reason = "no data node is reachable".to_owned();
        for front in fronts {
            match tokio::time::timeout(CONNECT_TIMEOUT, self.connect(&front)).await {
                Ok(Ok(sender)) => return Ok((front.address, sender)),
                Ok(Err(e)) => reason = format!("{}: {e}", front.name),
                Err(_) => self.avoid(front.address),
            }
            tried.push(front.address);
        }
        Err(reason)
    }

    fn request(
        &self,
        role: &Role,
        operation: &str,
        address: SocketAddr,
        body: &Bytes,
    ) -> http::Result<Request<Full<Bytes>>> {
        let (host, target) = (address.to_string(), format!("{TARGET}.{operation}"));
        let signer = Signer { access_key_id: &role.access_key_id, secret: &role.secret };
        let signed = [
            ("content-type", JSON),
            ("host", host.as_str()),
            ("x-amz-security-token", role.token.as_str()),
            ("x-amz-target", target.as_str()),
        ];
        let (time, authorization) = signer.post(("dynamodb", self.region.as_str()), self.clock.unix_s(), &signed, body);
        Request::post("/")
            .header(HOST, &host)
            .header(CONTENT_TYPE, JSON)
            .header("x-amz-date", time)
            .header("x-amz-security-token", &role.token)
            .header("x-amz-target", &target)
            .header(AUTHORIZATION, authorization)
            .body(Full::new(body.clone()))
    }

    /// Calls an operation. A read is retried on another data node if one fails or is slow.
    pub async fn call(&self, role: &Role, operation: &str, reads: bool, request: &Value) -> Result<Value, Failure> {
        let body = Bytes::from(serde_json::to_vec(request).map_err(|e| Failure::Unavailable(e.to_string()))?);
        let (mut tried, mut may_retry) = (Vec::new(), true);
        loop {
            let (address, mut sender) = self.connection(&mut tried).await.map_err(Failure::Unavailable)?;
            let request =
                self.request(role, operation, address, &body).map_err(|e| Failure::Unavailable(e.to_string()))?;
            tried.push(address);
            let exchange = async {
                let response = sender.send_request(request).await?;
                let status = response.status();
                let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect().await;
                Ok::<_, hyper::Error>((status, body.map(|body| body.to_bytes()).map_err(|e| e.to_string())))
            };
            let can_retry_elsewhere = reads && tried.len() < self.fronts.borrow().len();
            match tokio::time::timeout(if can_retry_elsewhere { READ_TIMEOUT } else { RESPONSE_TIMEOUT }, exchange)
                .await
            {
                Ok(Ok((status, Ok(body)))) => {
                    let mut idle = self.idle.lock();
                    if idle.len() < IDLE_MAX {
                        idle.push((address, sender));
                    }
                    drop(idle);
                    let response: Value = serde_json::from_slice(&body).map_err(|e| Failure::Unknown(e.to_string()))?;
                    return match status {
                        StatusCode::OK => Ok(response),
                        status => Err(Failure::Refused(status.as_u16(), response)),
                    };
                }
                // The connection was closed before the request was sent. The front door may have restarted, so it is
                // tried again.
                Ok(Err(e)) if e.is_canceled() && may_retry => {
                    may_retry = false;
                    self.idle.lock().retain(|(other, _)| *other != address);
                    tried.pop();
                }
                Ok(Err(e)) if reads || e.is_canceled() => {
                    tracing::debug!(%address, error = %e, "failed to call data node, will try another")
                }
                Ok(Err(e)) => return Err(Failure::Unknown(e.to_string())),
                Ok(Ok((_, Err(_)))) if reads => {}
                Ok(Ok((_, Err(e)))) => return Err(Failure::Unknown(e)),
                Err(_) => {
                    self.avoid(address);
                    if !can_retry_elsewhere {
                        return Err(Failure::Unknown("the data node timed out".to_owned()));
                    }
                }
            }
        }
    }
}
