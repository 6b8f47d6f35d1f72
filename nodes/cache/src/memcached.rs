//! memcached: its arguments, and the one question of ElastiCache's clients that it doesn't know: which nodes its cluster has.

use crate::door::{Door, Gate};
use crate::node::Host;
use breakwater_cache_contract::servers::{CacheRecord, Published};
use breakwater_net::Listener;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{Mutex, Semaphore};

pub const SOCKET: &str = "memcached.sock";
const BUFFER_BYTES: usize = 16 << 10;
/// Of a command; longer ones are passed on as they come.
const LINE_BYTES_MAX: usize = 8 << 10;
const PAUSE: Duration = Duration::from_millis(50);
/// The first byte of the binary protocol.
const BINARY: u8 = 0x80;
const QUESTIONS: [&[u8]; 2] = [b"config get cluster", b"get AmazonElastiCache:cluster"];

pub fn arguments(record: &CacheRecord) -> Vec<String> {
    let megabytes = (record.memory_bytes >> 20).max(1).to_string();
    let mut arguments: Vec<String> =
        ["-s", SOCKET, "-a", "0700", "-U", "0", "-m", &megabytes].map(str::to_owned).to_vec();
    for (name, value) in &record.settings {
        match (name.as_str(), value.as_str()) {
            ("max_item_size", value) => arguments.extend(["-I".to_owned(), value.to_owned()]),
            ("chunk_size_growth_factor", value) => arguments.extend(["-f".to_owned(), value.to_owned()]),
            ("error_on_memory_exhausted", "1") => arguments.push("-M".to_owned()),
            ("cas_disabled", "1") => arguments.push("-C".to_owned()),
            _ => {}
        }
    }
    arguments
}

#[derive(Debug, PartialEq, Eq)]
enum Part {
    /// For the server.
    Bytes(Vec<u8>),
    NodeRequest,
}

enum State {
    Line(Vec<u8>),
    /// So many bytes of a value are still to come.
    Value(u64),
    /// Nothing is looked for any more, or not before the next line.
    Passing {
        binary: bool,
    },
}

/// What a client sends, cut into commands.
struct Commands(State);

/// The bytes that follow a command, with their line's end.
fn value_bytes(line: &[u8]) -> u64 {
    let mut words = line.split(|byte| *byte == b' ').filter(|word| !word.is_empty());
    let place = match words.next() {
        Some(b"set" | b"add" | b"replace" | b"append" | b"prepend" | b"cas") => 3,
        Some(b"ms") => 1,
        _ => return 0,
    };
    let bytes = words.nth(place).and_then(|word| std::str::from_utf8(word).ok()?.parse::<u32>().ok());
    // A command that the server refuses is followed by nothing.
    bytes.map_or(0, |bytes| u64::from(bytes) + 2)
}

impl Commands {
    fn new() -> Self {
        Commands(State::Line(Vec::new()))
    }

    fn take(&mut self, mut chunk: &[u8]) -> Vec<Part> {
        let (mut parts, mut bytes) = (Vec::new(), Vec::new());
        while !chunk.is_empty() {
            match &mut self.0 {
                State::Passing { binary: true } => {
                    bytes.extend_from_slice(chunk);
                    break;
                }
                State::Passing { binary: false } => {
                    let end = chunk.iter().position(|byte| *byte == b'\n').map(|end| end + 1);
                    let (now, rest) = chunk.split_at(end.unwrap_or(chunk.len()));
                    bytes.extend_from_slice(now);
                    chunk = rest;
                    if end.is_some() {
                        self.0 = State::Line(Vec::new());
                    }
                }
                State::Value(left) => {
                    let now = usize::try_from(*left).unwrap_or(usize::MAX).min(chunk.len());
                    bytes.extend_from_slice(&chunk[..now]);
                    chunk = &chunk[now..];
                    *left -= now as u64;
                    if *left == 0 {
                        self.0 = State::Line(Vec::new());
                    }
                }
                State::Line(line) => {
                    if line.is_empty() && chunk[0] == BINARY {
                        self.0 = State::Passing { binary: true };
                        continue;
                    }
                    let end = chunk.iter().position(|byte| *byte == b'\n').map(|end| end + 1);
                    let (now, rest) = chunk.split_at(end.unwrap_or(chunk.len()));
                    line.extend_from_slice(now);
                    chunk = rest;
                    if end.is_none() {
                        if line.len() > LINE_BYTES_MAX {
                            bytes.append(line);
                            self.0 = State::Passing { binary: false };
                        }
                        continue;
                    }
                    let command = line.trim_ascii();
                    let value = value_bytes(command);
                    if QUESTIONS.contains(&command) {
                        if !bytes.is_empty() {
                            parts.push(Part::Bytes(std::mem::take(&mut bytes)));
                        }
                        parts.push(Part::NodeRequest);
                    } else {
                        bytes.extend_from_slice(line);
                    }
                    self.0 = if value > 0 { State::Value(value) } else { State::Line(Vec::new()) };
                }
            }
        }
        if !bytes.is_empty() {
            parts.push(Part::Bytes(bytes));
        }
        parts
    }
}

/// The cluster's nodes, as clients find them at the edge.
fn nodes(record: &CacheRecord, published: &Published) -> Vec<u8> {
    let node = |n: u8| {
        let at = published.advertised(record, n.into());
        format!("{0}|{0}|{1}", at.ip(), at.port())
    };
    let nodes: Vec<String> = record.members.iter().map(|member| node(member.n)).collect();
    let text = format!("{}\n{}\n", record.version, nodes.join(" "));
    format!("CONFIG cluster 0 {}\r\n{text}\r\nEND\r\n", text.len()).into_bytes()
}

/// As [`Door::serve`], for clients that may ask for the cluster's nodes.
pub async fn serve(door: Arc<Door>, listener: Listener, host: Arc<Host>, id: String) {
    let places = Arc::new(Semaphore::new(host.connections_max));
    loop {
        let Ok(place) = places.clone().acquire_owned().await else { return };
        let Ok((client, _)) = listener.accept().await else {
            tokio::time::sleep(PAUSE).await;
            continue;
        };
        let (door, host, id) = (door.clone(), host.clone(), id.clone());
        tokio::spawn(async move {
            let _place = place;
            let Some((gate, server)) = door.server().await else { return };
            let answer = || {
                let record = host.caches.get(&id).ok().flatten().map(|(_, record)| record);
                record.map(|record| nodes(&record, &host.published)).unwrap_or_default()
            };
            if door.tls.is_none() {
                return pass(client, server, &gate, answer).await;
            }
            if let Some(client) = door.secured(client).await {
                pass(client, server, &gate, answer).await;
            }
        });
    }
}

async fn pass(
    client: impl AsyncRead + AsyncWrite,
    server: impl AsyncRead + AsyncWrite,
    gate: &Gate,
    answer: impl Fn() -> Vec<u8>,
) {
    let (mut from_client, to_client) = tokio::io::split(client);
    let (mut from_server, mut to_server) = tokio::io::split(server);
    let to_client = Mutex::new(to_client);
    let questions = async {
        let (mut commands, mut buffer) = (Commands::new(), vec![0; BUFFER_BYTES]);
        loop {
            let bytes = from_client.read(&mut buffer).await?;
            if bytes == 0 {
                return to_server.shutdown().await;
            }
            for part in commands.take(&buffer[..bytes]) {
                match part {
                    Part::Bytes(bytes) => to_server.write_all(&bytes).await?,
                    Part::NodeRequest => to_client.lock().await.write_all(&answer()).await?,
                }
            }
        }
    };
    let answers = async {
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            let bytes = from_server.read(&mut buffer).await?;
            if bytes == 0 {
                return to_client.lock().await.shutdown().await;
            }
            to_client.lock().await.write_all(&buffer[..bytes]).await?;
        }
    };
    tokio::select! {
        () = gate.ended() => {}
        _ = async { tokio::try_join!(questions, answers) } => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const ASKS: &[u8] = b"config get cluster\r\n";

    /// What the server gets, and how often the cluster's nodes were asked for.
    fn take(chunks: &[&[u8]]) -> (Vec<u8>, usize) {
        let mut commands = Commands::new();
        let parts: Vec<Part> = chunks.iter().flat_map(|chunk| commands.take(chunk)).collect();
        let asked = parts.iter().filter(|part| **part == Part::NodeRequest).count();
        let bytes = parts.into_iter().filter_map(|part| if let Part::Bytes(bytes) = part { Some(bytes) } else { None });
        (bytes.flatten().collect(), asked)
    }

    #[test]
    fn the_question_is_none_within_a_value() {
        assert_eq!(take(&[b"get a\r\n", ASKS, b"get AmazonElastiCache:cluster\r\n"]), (b"get a\r\n".to_vec(), 2));
        for command in ["set a 0 0 18\r\n", "ms a 18 T0\r\n", "cas a 0 0 18 5 noreply\r\n"] {
            let sent = [command.as_bytes(), ASKS].concat();
            assert_eq!(take(&[&sent]), (sent.clone(), 0), "{command}");
        }
        let binary = [&[BINARY][..], ASKS].concat();
        assert_eq!(take(&[&binary]), (binary.clone(), 0));
    }

    proptest! {
        #[test]
        fn all_else_passes_however_it_is_cut(
            text in "(get [a-z]{1,3}\r\n|set a 0 0 2\r\nhi\r\n|config\r\n|x{0,5}\n){0,20}", at in 0usize..200,
        ) {
            let at = at.min(text.len());
            let (first, second) = text.as_bytes().split_at(at);
            let whole = take(&[text.as_bytes()]);
            let halves = take(&[first, second]);
            prop_assert!(whole == halves && text.as_bytes().starts_with(&whole.0) && whole.1 == 0);
        }
    }
}
