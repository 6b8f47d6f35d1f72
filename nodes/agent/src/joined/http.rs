//! Single HTTP requests to the pages and admin sockets of nodes.

use super::CALL_TIMEOUT;
use super::host::Host;
use anyhow::{Context, Result, ensure};
use breakwater_hosts_contract::{COMMAND_PATH, Command};
use breakwater_types::NodeKind;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::timeout;

const RESPONSE_BYTES_MAX: u64 = 16 << 20;
pub const PAGE_TIMEOUT: Duration = Duration::from_secs(4);

/// Returns the status and the body. Each of `headers` ends with CRLF. HTTP/1.0 rules out a chunked response.
pub async fn exchange(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    path: &str,
    headers: &str,
    body: Option<&str>,
) -> Result<(u16, String)> {
    ensure!(path.starts_with('/') && path.bytes().all(|byte| byte.is_ascii_graphic()), "the path is invalid");
    let (method, body) = body.map_or(("GET", ""), |body| ("POST", body));
    let request = format!("{method} {path} HTTP/1.0\r\n{headers}Content-Length: {}\r\n\r\n{body}", body.len());
    stream.write_all(request.as_bytes()).await?;
    stream.flush().await?;
    let mut response = String::new();
    stream.take(RESPONSE_BYTES_MAX).read_to_string(&mut response).await?;
    let parse = |(head, body): (&str, &str)| Some((head.split(' ').nth(1)?.parse().ok()?, body.to_owned()));
    response.split_once("\r\n\r\n").and_then(parse).context("the response is incomplete")
}

pub async fn status_at(page: SocketAddr) -> Result<Value> {
    let fetch = async { exchange(TcpStream::connect(page).await?, "/status", "", None).await };
    Ok(serde_json::from_str(&timeout(PAGE_TIMEOUT, fetch).await??.1)?)
}

impl Host {
    /// `program` is the host's kind, or the agent.
    pub async fn request(
        &self,
        program: NodeKind,
        path: &str,
        body: Option<&str>,
        limit: Duration,
    ) -> Result<(u16, String)> {
        let socket = self.settings.run_dir().join(format!("{}.sock", program.binary()));
        let response =
            timeout(limit, async { exchange(UnixStream::connect(socket).await?, path, "", body).await }).await;
        response.ok().and_then(Result::ok).with_context(|| format!("the node of {} doesn't respond", self.me.name))
    }

    pub async fn node_status(&self) -> Result<Value> {
        Ok(serde_json::from_str(&self.request(self.me.kind, "/status", None, PAGE_TIMEOUT).await?.1)?)
    }

    pub async fn action<T: DeserializeOwned>(&self, path: &str, body: &str) -> Result<T> {
        let (status, response) = self.request(self.me.kind, path, Some(body), CALL_TIMEOUT).await?;
        ensure!(status != 404, "the node of {} is still starting", self.me.name);
        ensure!(status == 200, "{}", response.trim());
        Ok(serde_json::from_str(&response)?)
    }

    pub async fn command<T: DeserializeOwned>(&self, command: &Command) -> Result<T> {
        self.action(COMMAND_PATH, &serde_json::to_string(command)?).await
    }
}
