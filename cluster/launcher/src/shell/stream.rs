//! A session's bytes over HTTP. Each request names its offset, so it is repeated until a control node responds.

use crate::pages;
use crate::signed_calls::error_message;
use base64::prelude::{BASE64_STANDARD, Engine};
use breakwater_commands_contract::sessions::POLL_WAIT;
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::io::{self, Read};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

const REQUEST_TIMEOUT: Duration = POLL_WAIT.saturating_add(Duration::from_secs(8));
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Long enough for the control nodes to elect a leader.
const RETRY_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_DELAY: Duration = Duration::from_millis(200);

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    Ended(String),
    #[error("{0}")]
    Unavailable(String),
}

#[derive(Clone)]
pub struct Stream {
    address: SocketAddr,
    path: String,
    headers: [(&'static str, String); 1],
}

fn invalid_response() -> Error {
    Error::Unavailable("The region's response is invalid.".to_owned())
}

impl Stream {
    pub fn new(address: SocketAddr, path: String, token: &str) -> Stream {
        Stream { address, path, headers: [("Authorization", format!("Bearer {token}"))] }
    }

    fn post_once(&self, verb: &str, body: &str, timeout: Duration) -> Result<Value, Error> {
        match pages::post(self.address, &format!("{}/{verb}", self.path), &self.headers, body, timeout) {
            Ok((200, response)) => serde_json::from_str(&response).map_err(|_| invalid_response()),
            Ok((410, response)) => Err(Error::Ended(error_message(&response))),
            Ok((_, response)) => Err(Error::Unavailable(error_message(&response))),
            Err(_) => Err(Error::Unavailable("The region doesn't respond.".to_owned())),
        }
    }

    fn post(&self, verb: &str, request: &Value) -> Result<Value, Error> {
        let (body, mut first_failure) = (request.to_string(), None);
        loop {
            match self.post_once(verb, &body, REQUEST_TIMEOUT) {
                Err(Error::Unavailable(_))
                    if first_failure.get_or_insert_with(Instant::now).elapsed() < RETRY_TIMEOUT =>
                {
                    std::thread::sleep(RETRY_DELAY);
                }
                result => return result,
            }
        }
    }

    /// Blocks while the shell doesn't read.
    pub fn write_all(&self, offset: u64, bytes: &[u8]) -> Result<(), Error> {
        let mut sent = 0;
        while let Some(rest @ [_, ..]) = bytes.get(sent..) {
            let request = json!({"Offset": offset + sent as u64, "Data": BASE64_STANDARD.encode(rest)});
            let next = self.post("write", &request)?["Offset"].as_u64();
            sent = next.and_then(|next| next.checked_sub(offset)).ok_or_else(invalid_response)? as usize;
        }
        Ok(())
    }

    fn read(&self, offset: u64) -> Result<Vec<u8>, Error> {
        let response = self.post("read", &json!({"Offset": offset}))?;
        response["Data"].as_str().and_then(|text| BASE64_STANDARD.decode(text).ok()).ok_or_else(invalid_response)
    }

    pub fn into_reader(self) -> Reader {
        Reader { stream: self, offset: 0, buffer: VecDeque::new() }
    }

    /// Ends the session, if the region responds.
    pub fn close(&self) {
        let _ = self.post_once("close", "", CLOSE_TIMEOUT);
    }
}

/// The instance's output. It never reports the end of the file: a session that has ended is an error.
pub struct Reader {
    stream: Stream,
    /// The offset of the byte after the buffer.
    offset: u64,
    buffer: VecDeque<u8>,
}

impl Read for Reader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.buffer.is_empty() {
            self.buffer = self.stream.read(self.offset).map_err(io::Error::other)?.into();
            self.offset += self.buffer.len() as u64;
        }
        self.buffer.read(into)
    }
}
