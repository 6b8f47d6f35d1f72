//! Reads nodes' pages and calls their admin sockets: HTTP/1.1, one request a connection.

use anyhow::{Context, Result};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

const ANSWER_BYTES_MAX: u64 = 16 << 20;

/// `head` are the request's first lines, the one that names the host among them.
fn exchange(mut stream: impl Read + Write, head: &str, body: &str) -> Result<(u16, String)> {
    write!(stream, "{head}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len())?;
    let mut answer = Vec::new();
    stream.take(ANSWER_BYTES_MAX).read_to_end(&mut answer)?;
    let answer = String::from_utf8_lossy(&answer);
    let (head, body) = answer.split_once("\r\n\r\n").context("no HTTP answer")?;
    let status = head.split(' ').nth(1).and_then(|s| s.parse().ok()).context("no HTTP status")?;
    Ok((status, body.to_owned()))
}

fn connect(address: SocketAddr, timeout: Duration) -> Result<TcpStream> {
    let timeout = breakwater_runtime::load::stretch(timeout);
    let stream = TcpStream::connect_timeout(&address, timeout)?;
    stream.set_read_timeout(Some(timeout))?;
    stream.set_write_timeout(Some(timeout))?;
    Ok(stream)
}

pub fn get(address: SocketAddr, path: &str, timeout: Duration) -> Result<(u16, String)> {
    exchange(connect(address, timeout)?, &format!("GET {path} HTTP/1.1\r\nHost: node"), "")
}

/// Of an AWS service.
pub fn post(
    address: SocketAddr,
    path: &str,
    headers: &[(&str, String)],
    body: &str,
    timeout: Duration,
) -> Result<(u16, String)> {
    let headers: String = headers.iter().map(|(name, value)| format!("\r\n{name}: {value}")).collect();
    exchange(connect(address, timeout)?, &format!("POST {path} HTTP/1.1\r\nHost: {address}{headers}"), body)
}

/// Why an admin action wasn't done.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    /// In words for people.
    #[error("{0}")]
    Refused(String),
    /// No process listens at the socket, or the answer is incomplete.
    #[error("no answer")]
    NoAnswer(#[source] anyhow::Error),
}

/// Calls an admin action of the process behind the socket.
pub fn admin(socket: &Path, path: &str, body: &str) -> Result<String, AdminError> {
    admin_within(socket, path, body, Duration::from_secs(5))
}

/// Like [`admin`], for an action that takes longer.
pub fn admin_within(socket: &Path, path: &str, body: &str, timeout: Duration) -> Result<String, AdminError> {
    let ask = || {
        let stream = UnixStream::connect(socket)?;
        stream.set_read_timeout(Some(breakwater_runtime::load::stretch(timeout)))?;
        exchange(stream, &format!("POST {path} HTTP/1.1\r\nHost: node"), body)
    };
    match ask().map_err(AdminError::NoAnswer)? {
        (200, answer) => Ok(answer),
        (_, why) => Err(AdminError::Refused(why.trim().to_owned())),
    }
}
