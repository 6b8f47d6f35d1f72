//! memcached's arguments, and a proxy that adds ElastiCache's Auto Discovery command, which lists a cluster's nodes.

use crate::node::Host;
use crate::proxy::{Fence, Proxy, accept_clients};
use breakwater_cache_contract::servers::{CacheRecord, Engine, Published};
use breakwater_net::{Listener, Stream};
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::Mutex;

pub const SOCKET: &str = "memcached.sock";
pub const SOCKET_ARGUMENTS: [&str; 6] = ["-s", SOCKET, "-a", "0700", "-U", "0"];
const BUFFER_BYTES: usize = 16 << 10;
/// Longer command lines are passed through without inspection.
const LINE_BYTES_MAX: usize = 8 << 10;
/// The first byte of the binary protocol.
const BINARY: u8 = 0x80;
const DISCOVERY_COMMANDS: [&[u8]; 2] = [b"config get cluster", b"get AmazonElastiCache:cluster"];

pub fn arguments(record: &CacheRecord, connections_max: usize) -> Vec<String> {
    let megabytes = (record.memory_bytes >> 20).max(1).to_string();
    let mut arguments = SOCKET_ARGUMENTS.map(str::to_owned).to_vec();
    arguments.extend(["-m".to_owned(), megabytes, "-c".to_owned(), connections_max.to_string()]);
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
    /// Bytes to forward to the server.
    Bytes(Vec<u8>),
    Discovery,
}

enum State {
    Line(Vec<u8>),
    /// This many bytes of a value remain.
    Value(u64),
    /// Bytes are forwarded without inspection until the next line, or permanently for the binary protocol.
    Passthrough {
        binary: bool,
    },
}

/// Splits a client's stream into commands.
struct CommandParser(State);

/// The length of the data block after a command, including its line ending.
fn value_bytes(line: &[u8]) -> u64 {
    let mut words = line.split(|byte| *byte == b' ').filter(|word| !word.is_empty());
    let length_index = match words.next() {
        Some(b"set" | b"add" | b"replace" | b"append" | b"prepend" | b"cas") => 3,
        Some(b"ms") => 1,
        _ => return 0,
    };
    let bytes = words.nth(length_index).and_then(|word| std::str::from_utf8(word).ok()?.parse::<u32>().ok());
    // A malformed command has no data block.
    bytes.map_or(0, |bytes| u64::from(bytes) + 2)
}

impl CommandParser {
    fn new() -> Self {
        CommandParser(State::Line(Vec::new()))
    }

    fn parse(&mut self, mut chunk: &[u8]) -> Vec<Part> {
        let (mut parts, mut bytes) = (Vec::new(), Vec::new());
        while !chunk.is_empty() {
            match &mut self.0 {
                State::Passthrough { binary: true } => {
                    bytes.extend_from_slice(chunk);
                    break;
                }
                State::Passthrough { binary: false } => {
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
                        self.0 = State::Passthrough { binary: true };
                        continue;
                    }
                    let end = chunk.iter().position(|byte| *byte == b'\n').map(|end| end + 1);
                    let (now, rest) = chunk.split_at(end.unwrap_or(chunk.len()));
                    line.extend_from_slice(now);
                    chunk = rest;
                    if end.is_none() {
                        if line.len() > LINE_BYTES_MAX {
                            bytes.append(line);
                            self.0 = State::Passthrough { binary: false };
                        }
                        continue;
                    }
                    let command = line.trim_ascii();
                    let value = value_bytes(command);
                    if DISCOVERY_COMMANDS.contains(&command) {
                        if !bytes.is_empty() {
                            parts.push(Part::Bytes(std::mem::take(&mut bytes)));
                        }
                        parts.push(Part::Discovery);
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

/// The Auto Discovery response, with the nodes' endpoints at the edge.
fn nodes(record: &CacheRecord, published: &Published) -> Vec<u8> {
    let node = |n: u8| {
        let at = published.advertised(record, n.into());
        format!("{0}|{0}|{1}", at.ip(), at.port())
    };
    let nodes: Vec<String> = record.members.iter().map(|member| node(member.n)).collect();
    let text = format!("{}\n{}\n", record.version, nodes.join(" "));
    format!("CONFIG cluster 0 {}\r\n{text}\r\nEND\r\n", text.len()).into_bytes()
}

/// Like [`Proxy::serve`], but also responds to Auto Discovery commands.
pub async fn serve(proxy: Arc<Proxy>, listener: Listener, host: Arc<Host>, id: String) {
    let limit = host.limits.for_server(Engine::Memcached);
    accept_clients(listener, limit, |client| serve_client(proxy.clone(), client, host.clone(), id.clone())).await;
}

async fn serve_client(proxy: Arc<Proxy>, client: Stream, host: Arc<Host>, id: String) {
    let Some((fence, server)) = proxy.server().await else { return };
    let discovery_response = || {
        let record = host.caches.get(&id).ok().flatten().map(|(_, record)| record);
        record.map(|record| nodes(&record, &host.published)).unwrap_or_default()
    };
    if proxy.tls.is_none() {
        return relay(client, server, &fence, discovery_response).await;
    }
    if let Some(client) = proxy.accept_tls(client).await {
        relay(client, server, &fence, discovery_response).await;
    }
}

async fn relay(
    client: impl AsyncRead + AsyncWrite,
    server: impl AsyncRead + AsyncWrite,
    fence: &Fence,
    discovery_response: impl Fn() -> Vec<u8>,
) {
    let (mut from_client, to_client) = tokio::io::split(client);
    let (mut from_server, mut to_server) = tokio::io::split(server);
    let to_client = Mutex::new(to_client);
    let requests = async {
        let (mut commands, mut buffer) = (CommandParser::new(), vec![0; BUFFER_BYTES]);
        loop {
            let bytes = from_client.read(&mut buffer).await?;
            if bytes == 0 {
                return to_server.shutdown().await;
            }
            for part in commands.parse(&buffer[..bytes]) {
                match part {
                    Part::Bytes(bytes) => to_server.write_all(&bytes).await?,
                    Part::Discovery => to_client.lock().await.write_all(&discovery_response()).await?,
                }
            }
        }
    };
    let responses = async {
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
        () = fence.closed() => {}
        _ = async { tokio::try_join!(requests, responses) } => {}
    }
}

/// A target of `tests/fuzz`. What reaches the server doesn't depend on how the network splits a client's commands.
pub fn fuzz_memcached(data: &[u8]) {
    let forwarded = |chunk_bytes: usize| {
        let mut parser = CommandParser::new();
        let parts = data.chunks(chunk_bytes).flat_map(|chunk| parser.parse(chunk));
        let bytes = parts.flat_map(|part| match part {
            Part::Bytes(bytes) => bytes.into_iter().map(Some).collect(),
            Part::Discovery => vec![None],
        });
        bytes.collect::<Vec<_>>()
    };
    let in_one_chunk = forwarded(usize::MAX);
    // A longer line is inspected only if it arrives at once.
    if data.len() <= LINE_BYTES_MAX {
        assert_eq!(forwarded(3), in_one_chunk);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const DISCOVERY: &[u8] = b"config get cluster\r\n";

    /// Returns the bytes for the server, and the number of discovery commands.
    fn parse(chunks: &[&[u8]]) -> (Vec<u8>, usize) {
        let mut commands = CommandParser::new();
        let parts: Vec<Part> = chunks.iter().flat_map(|chunk| commands.parse(chunk)).collect();
        let discoveries = parts.iter().filter(|part| **part == Part::Discovery).count();
        let bytes = parts.into_iter().filter_map(|part| if let Part::Bytes(bytes) = part { Some(bytes) } else { None });
        (bytes.flatten().collect(), discoveries)
    }

    #[test]
    fn a_discovery_command_inside_a_value_is_data() {
        assert_eq!(parse(&[b"get a\r\n", DISCOVERY, b"get AmazonElastiCache:cluster\r\n"]), (b"get a\r\n".to_vec(), 2));
        for command in ["set a 0 0 18\r\n", "ms a 18 T0\r\n", "cas a 0 0 18 5 noreply\r\n"] {
            let sent = [command.as_bytes(), DISCOVERY].concat();
            assert_eq!(parse(&[&sent]), (sent.clone(), 0), "{command}");
        }
        let binary = [&[BINARY][..], DISCOVERY].concat();
        assert_eq!(parse(&[&binary]), (binary.clone(), 0));
    }

    proptest! {
        #[test]
        fn other_commands_pass_however_they_are_split(
            text in "(get [a-z]{1,3}\r\n|set a 0 0 2\r\nhi\r\n|config\r\n|x{0,5}\n){0,20}", at in 0usize..200,
        ) {
            let at = at.min(text.len());
            let (first, second) = text.as_bytes().split_at(at);
            let unsplit = parse(&[text.as_bytes()]);
            let halves = parse(&[first, second]);
            prop_assert!(unsplit == halves && text.as_bytes().starts_with(&unsplit.0) && unsplit.1 == 0);
        }
    }
}
