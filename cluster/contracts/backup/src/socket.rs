//! Blocking calls over a Unix socket. A frame is `type (1) | length (4) | payload`. A response is any number of data frames,
//! and then a JSON value or an error, so a stream that broke off never passes for a complete one.

use crate::Request;
use anyhow::{Context, Result, ensure};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::fs;
use std::io::{self, BufRead, BufWriter, ErrorKind, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::time::Duration;

/// In a host's run folder.
pub const BACKUP_SOCKET: &str = "backup.sock";
const DATA: u8 = 0;
const VALUE: u8 = 1;
const ERROR: u8 = 2;
const DATA_BYTES_MAX: usize = 256 << 10;
const FRAME_BYTES_MAX: usize = 256 << 20;
const RETRY_DELAY: Duration = Duration::from_millis(100);

fn write_frame(mut stream: &UnixStream, kind: u8, payload: &[u8]) -> io::Result<()> {
    let [a, b, c, d] = u32::try_from(payload.len()).map_err(io::Error::other)?.to_be_bytes();
    // Programs take the kind `BrokenPipe` for a closed standard output, and exit with success.
    stream.write_all(&[kind, a, b, c, d]).and_then(|()| stream.write_all(payload)).map_err(io::Error::other)
}

fn read_frame(mut stream: &UnixStream) -> io::Result<(u8, Vec<u8>)> {
    let explain = |error: io::Error| match error.kind() {
        ErrorKind::UnexpectedEof => io::Error::other("the connection was closed"),
        ErrorKind::WouldBlock => io::Error::new(ErrorKind::TimedOut, "timed out waiting for a response"),
        _ => error,
    };
    let mut header = [0; 5];
    stream.read_exact(&mut header).map_err(explain)?;
    let [kind, length @ ..] = header;
    let length = u32::from_be_bytes(length) as usize;
    if length > FRAME_BYTES_MAX {
        return Err(io::Error::other("a frame is too long"));
    }
    let mut payload = vec![0; length];
    stream.read_exact(&mut payload).map_err(explain)?;
    Ok((kind, payload))
}

struct DataWriter<'a>(&'a UnixStream);

impl Write for DataWriter<'_> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let data = &data[..data.len().min(DATA_BYTES_MAX)];
        write_frame(self.0, DATA, data).map(|()| data.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Handles the requests of one connection.
pub type Handler<'a> = Box<dyn FnMut(Request, &mut dyn Write) -> Result<Value> + Send + 'a>;

/// Returns when the connection is closed.
pub fn serve_connection(stream: &UnixStream, mut handler: Handler<'_>) {
    while let Ok((_, request)) = read_frame(stream) {
        let mut respond = || {
            let request = serde_json::from_slice(&request).context("the request is from another build")?;
            let mut output = BufWriter::with_capacity(DATA_BYTES_MAX, DataWriter(stream));
            let value = handler(request, &mut output)?;
            output.flush()?;
            anyhow::Ok(value)
        };
        // A failure to write means that the next read fails too.
        let _ = match respond() {
            Ok(value) => write_frame(stream, VALUE, value.to_string().as_bytes()),
            Err(error) => write_frame(stream, ERROR, format!("{error:#}").as_bytes()),
        };
    }
}

/// Binds a non-blocking socket that only its owner can use.
pub fn bind(path: &Path) -> Result<UnixListener> {
    let _ = fs::remove_file(path);
    let listener = UnixListener::bind(path).with_context(|| format!("failed to listen at {}", path.display()))?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o600))?;
    listener.set_nonblocking(true)?;
    // With a permissive umask, another user may have connected before the mode was set.
    while listener.accept().is_ok() {}
    Ok(listener)
}

/// Serves a node's socket. Each connection has a thread, which may block on the current runtime.
pub fn serve(run_dir: &Path, new_handler: impl Fn() -> Handler<'static> + Send + 'static) -> Result<()> {
    let listener = tokio::net::UnixListener::from_std(bind(&run_dir.join(BACKUP_SOCKET))?)?;
    tokio::spawn(async move {
        loop {
            let started = listener.accept().await.and_then(|(stream, _)| {
                let stream = stream.into_std()?;
                stream.set_nonblocking(false)?;
                let runtime = tokio::runtime::Handle::current();
                let handler = new_handler();
                std::thread::Builder::new().name("backup".to_owned()).spawn(move || {
                    let _context = runtime.enter();
                    serve_connection(&stream, handler);
                })
            });
            if let Err(error) = started {
                tracing::warn!(%error, "failed to accept a backup's connection, will retry");
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    });
    Ok(())
}

/// Reading from it yields the data of the last request's response.
pub struct Client {
    stream: UnixStream,
    data: io::Cursor<Vec<u8>>,
    result: Option<Result<Vec<u8>, String>>,
}

impl Client {
    pub fn connect(socket: &Path) -> io::Result<Client> {
        UnixStream::connect(socket).map(Client::new)
    }

    pub fn new(stream: UnixStream) -> Client {
        Client { stream, data: io::Cursor::default(), result: None }
    }

    /// `timeout` limits each wait for a part of the response.
    pub fn send(&mut self, request: &Request, timeout: Duration) -> io::Result<()> {
        self.result = None;
        self.stream.set_read_timeout(Some(timeout))?;
        write_frame(&self.stream, VALUE, &serde_json::to_vec(request)?)
    }

    /// Returns the value that follows the data.
    pub fn receive<T: DeserializeOwned>(&mut self) -> Result<T> {
        ensure!(self.fill_buf()?.is_empty(), "the response has more data than expected");
        let value = self.result.as_ref().and_then(|result| result.as_ref().ok()).context("the response is missing")?;
        serde_json::from_slice(value).context("the response is from another build")
    }

    pub fn call<T: DeserializeOwned>(&mut self, request: &Request, timeout: Duration) -> Result<T> {
        self.send(request, timeout)?;
        self.receive()
    }
}

impl BufRead for Client {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.result.is_none() && self.data.fill_buf()?.is_empty() {
            match read_frame(&self.stream)? {
                (DATA, data) => self.data = io::Cursor::new(data),
                (VALUE, value) => self.result = Some(Ok(value)),
                (_, error) => self.result = Some(Err(String::from_utf8_lossy(&error).into_owned())),
            }
        }
        match &self.result {
            Some(Err(error)) => Err(io::Error::other(error.clone())),
            _ => self.data.fill_buf(),
        }
    }

    fn consume(&mut self, count: usize) {
        self.data.consume(count);
    }
}

impl Read for Client {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.fill_buf()?;
        self.data.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(60);

    #[test]
    fn a_stream_ends_with_its_value_or_its_error() {
        let (client, server) = UnixStream::pair().unwrap();
        let handler: Handler<'static> = Box::new(|request, output| {
            output.write_all(&vec![7; DATA_BYTES_MAX * 2 + 1])?;
            ensure!(matches!(request, Request::Survey), "refused");
            Ok(5.into())
        });
        std::thread::spawn(move || serve_connection(&server, handler));
        let mut client = Client::new(client);
        client.send(&Request::Pause, TIMEOUT).unwrap();
        assert_eq!(client.read_to_end(&mut Vec::new()).unwrap_err().to_string(), "refused");
        client.send(&Request::Survey, TIMEOUT).unwrap();
        assert_eq!(client.read_to_end(&mut Vec::new()).unwrap(), DATA_BYTES_MAX * 2 + 1);
        assert_eq!(client.receive::<u32>().unwrap(), 5);
    }

    #[test]
    fn a_closed_connection_is_not_the_end_of_the_data() {
        let (client, server) = UnixStream::pair().unwrap();
        write_frame(&server, DATA, b"part").unwrap();
        drop(server);
        assert!(Client::new(client).read_to_end(&mut Vec::new()).is_err());
    }
}
