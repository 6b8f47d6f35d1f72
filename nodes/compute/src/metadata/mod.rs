//! The instance metadata service. The connection identifies the instance; nothing in a request does.

mod credentials;
mod documents;
mod forwarding;
mod tokens;

use crate::host::{Host, RunningInstance};
use breakwater_compute_contract::instances::{Instance, Tags};
use breakwater_compute_contract::networks::NetworkInterface;
use bytes::Bytes;
use documents::Facts;
use forwarding::Route;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, header};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;

const TOKEN_PATH: &str = "/latest/api/token";
const TOKEN_HEADER: &str = "x-aws-ec2-metadata-token";
const TTL_HEADER: &str = "x-aws-ec2-metadata-token-ttl-seconds";
const TTL_S: std::ops::RangeInclusive<u32> = 1..=21_600;
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(300);
const HEADER_BYTES_MAX: usize = 16 << 10;

#[derive(Default)]
pub struct State {
    tokens: tokens::Tokens,
    credentials: credentials::Cache,
}

/// Serves HTTP on a connection that an instance made to `METADATA_ADDRESS`.
pub async fn serve(host: Arc<Host>, instance: RunningInstance, stream: TcpStream) {
    let record = host.view.get::<Instance>(&instance.account, &instance.id);
    // With a limit of one hop, a token doesn't reach containers inside the instance.
    if let Err(error) = stream.set_ttl(record.map_or(1, |record| record.metadata.hop_limit.max(1)).into()) {
        tracing::debug!(%error, instance = instance.id, "failed to set the hop limit, closing the connection");
        return;
    }
    let Ok(source) = stream.peer_addr() else { return };
    let service = service_fn(|request: Request<Incoming>| {
        let (host, instance) = (host.clone(), instance.clone());
        async move {
            let (head, body) = request.into_parts();
            let response =
                respond(&host, &instance, source.port(), &head.method, head.uri.path(), &head.headers, body).await;
            Ok::<_, Infallible>(response.unwrap_or_else(error_response))
        }
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT).max_buf_size(HEADER_BYTES_MAX);
    let served = tokio::time::timeout(CONNECTION_TIMEOUT, http.serve_connection(TokioIo::new(stream), service)).await;
    if let Ok(Err(error)) = served {
        tracing::debug!(%error, instance = instance.id, "metadata connection failed");
    }
}

async fn respond(
    host: &Arc<Host>,
    running: &RunningInstance,
    source_port: u16,
    method: &Method,
    path: &str,
    headers: &HeaderMap,
    body: Incoming,
) -> Result<Response<Full<Bytes>>, StatusCode> {
    let instance = host.view.get::<Instance>(&running.account, &running.id);
    let instance = instance.filter(|instance| instance.metadata.is_enabled).ok_or(StatusCode::FORBIDDEN)?;
    let tokens = &host.metadata.tokens;
    match (method, path) {
        (&Method::PUT, TOKEN_PATH) => {
            if headers.contains_key("x-forwarded-for") {
                return Err(StatusCode::FORBIDDEN);
            }
            let ttl_s = headers.get(TTL_HEADER).and_then(|value| value.to_str().ok()?.parse().ok());
            let ttl_s = ttl_s.filter(|ttl_s| TTL_S.contains(ttl_s)).ok_or(StatusCode::BAD_REQUEST)?;
            let mut response = text_response(tokens.issue(&instance.id, ttl_s));
            response.headers_mut().insert(TTL_HEADER, ttl_s.into());
            Ok(response)
        }
        (&Method::GET | &Method::HEAD, path) if path != TOKEN_PATH => {
            let is_admitted = match headers.get(TOKEN_HEADER) {
                Some(token) => tokens.is_valid(&instance.id, token.as_bytes()),
                None => !instance.metadata.requires_token,
            };
            if !is_admitted {
                return Err(StatusCode::UNAUTHORIZED);
            }
            document(host, instance, path, headers.contains_key(TOKEN_HEADER)).await.map(text_response)
        }
        (&Method::POST, path) => {
            let route = Route::find(path).ok_or(StatusCode::METHOD_NOT_ALLOWED)?;
            if !headers.get(TOKEN_HEADER).is_some_and(|token| tokens.is_valid(&instance.id, token.as_bytes())) {
                return Err(StatusCode::UNAUTHORIZED);
            }
            let (status, text) = route.forward(host, running, source_port, body).await?;
            let mut response = text_response(text);
            *response.status_mut() = status;
            Ok(response)
        }
        _ => Err(StatusCode::METHOD_NOT_ALLOWED),
    }
}

async fn document(host: &Arc<Host>, instance: Instance, path: &str, has_token: bool) -> Result<Vec<u8>, StatusCode> {
    let (view, account) = (&host.view, instance.account.clone());
    let role = match path.contains("/iam") {
        true => credentials::current(host, &instance, has_token).await.map_err(|_| StatusCode::SERVICE_UNAVAILABLE)?,
        false => None,
    };
    let interface: Option<NetworkInterface> = view.get(&account, &instance.interface_id);
    let interface = interface.ok_or(StatusCode::SERVICE_UNAVAILABLE)?;
    let facts = Facts {
        region: host.settings.common.region.clone(),
        subnet: view.get(&account, &interface.subnet_id),
        vpc: view.get(&account, &interface.vpc_id),
        groups: interface.group_ids.iter().filter_map(|id| view.get(&account, id)).collect(),
        tags: view.get::<Tags>(&account, &instance.id).map(|record| record.tags).unwrap_or_default(),
        role,
        interface,
        instance,
    };
    documents::find(&facts, path).ok_or(StatusCode::NOT_FOUND)
}

fn text_response(body: impl Into<Bytes>) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body.into()));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    headers.insert(header::SERVER, HeaderValue::from_static("EC2ws"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

fn error_response(status: StatusCode) -> Response<Full<Bytes>> {
    let mut response = text_response(format!("{status}\n"));
    *response.status_mut() = status;
    response
}
