//! Redis's configuration, and the commands that the cache-node sends to it.

use crate::error::CacheError;
use crate::server::dial;
use breakwater_cache_contract::servers::{CacheRecord, INTERNAL_USER};
use breakwater_supervisor::Timeout;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::sync::Mutex;

pub const SOCKET: &str = "redis.sock";
pub const CONFIG: &str = "redis.conf";
/// The data that the server saved at its last shutdown.
pub const DUMP: &str = "dump.rdb";
const COMMAND_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a copy may take to start. Another one may be in progress.
const SYNC_START_TIMEOUT: Duration = Duration::from_secs(60);
const READ_BYTES: usize = 256 << 10;

/// The commands that are unavailable to clients. They are renamed, so that they are unknown commands as on AWS. They
/// are also denied to all users, because SLOWLOG and MONITOR reveal the new names.
pub const INTERNAL_COMMANDS: [&str; 12] = [
    "BGREWRITEAOF",
    "BGSAVE",
    "CONFIG",
    "DEBUG",
    "FAILOVER",
    "MIGRATE",
    "MODULE",
    "REPLICAOF",
    "SAVE",
    "SHUTDOWN",
    "SLAVEOF",
    "SYNC",
];

/// A cache's parameters follow these, and so override them.
const DEFAULTS: &str = "\
cluster-require-full-coverage no
repl-backlog-size 16mb
";

/// Replicas detect a dead primary within seconds, and resume with a partial resynchronization.
const COMMON: &str = "\
port 0
protected-mode no
daemonize no
tls-auth-clients yes
tls-replication yes
tls-ca-cert-file ca.crt
tls-cert-file server.crt
tls-key-file server.key
save \"\"
appendonly no
repl-diskless-sync yes
repl-diskless-sync-delay 0
repl-diskless-load swapdb
repl-timeout 5
repl-ping-replica-period 1
";

/// The file to which a server writes its data before it renames that to [`DUMP`].
pub fn temporary_dump(pid: u32) -> String {
    format!("temp-{pid}.rdb")
}

/// The name to which an internal command is renamed.
pub fn internal_name(command: &str) -> String {
    format!("{command}.INTERNAL")
}

/// Quotes a value for the configuration file.
fn quoted(value: &str) -> String {
    let mut quoted = String::from("\"");
    for byte in value.bytes() {
        match byte {
            b'"' | b'\\' => quoted.extend(['\\', char::from(byte)]),
            0x20..=0x7e => quoted.push(char::from(byte)),
            _ => quoted.push_str(&format!("\\x{byte:02x}")),
        }
    }
    quoted + "\""
}

/// Returns the configuration file. `visible_dir` is the path under which the server sees its folder.
pub fn config(record: &CacheRecord, n: u8, address: IpAddr, visible_dir: &str) -> String {
    let mut text = DEFAULTS.to_owned();
    let mut set = |name: &str, value: &str| text.push_str(&format!("{name} {}\n", quoted(value)));
    // The certificate's files are also in this folder.
    set("dir", visible_dir);
    for (name, value) in &record.settings {
        set(name, value);
    }
    set("maxmemory", &record.memory_bytes.to_string());
    set("bind", &address.to_string());
    set("bind-source-addr", &address.to_string());
    set("replica-announce-ip", &address.to_string());
    set("tls-port", &record.replica_port(n).to_string());
    set("masteruser", INTERNAL_USER);
    set("masterauth", &record.secret);
    if record.is_encrypted_at_rest() {
        // A crash report has the arguments of the last command.
        set("crash-log-enabled", "no");
    }
    text + &fixed_config(&record.secret)
}

/// Returns the part of the configuration that all servers have. `secret` is the internal user's password.
pub fn fixed_config(secret: &str) -> String {
    let mut text = format!("{COMMON}unixsocket {SOCKET}\n");
    for command in INTERNAL_COMMANDS {
        text.push_str(&format!("rename-command {command} {}\n", internal_name(command)));
    }
    text.push_str(&format!("user {INTERNAL_USER} on >{secret} ~* &* +@all\n"));
    // The other users are created after the start, so that invalid rules can't prevent it.
    text + "user default off\n"
}

/// The cache-node's own connection to a server.
pub struct Session {
    /// None once the connection is closed or a reply was missed, because later replies would be matched to the wrong
    /// command.
    connection: Mutex<Option<BufReader<UnixStream>>>,
    server_pid: Option<u32>,
    folder: PathBuf,
    secret: String,
}

/// An RDB file that a running server streams.
pub struct RdbStream {
    connection: BufReader<UnixStream>,
    /// The marker that terminates the stream.
    end: Vec<u8>,
    buffer: Vec<u8>,
    is_complete: bool,
    server_pid: Option<u32>,
}

impl RdbStream {
    /// Returns the next piece, which has `bytes` bytes unless it is the last one. Returns an empty piece at the end.
    pub async fn piece(&mut self, bytes: usize) -> Result<Vec<u8>, CacheError> {
        while !self.is_complete && self.buffer.len() < bytes + self.end.len() {
            self.buffer.reserve(READ_BYTES);
            let timeout = Timeout::for_response(COMMAND_TIMEOUT, self.server_pid);
            let read = timeout.run(self.connection.read_buf(&mut self.buffer)).await;
            if read.ok_or(CacheError::Timeout("more data of the copy"))?? == 0 {
                return Err(CacheError::ConnectionLost);
            }
            if self.buffer.ends_with(&self.end) {
                self.buffer.truncate(self.buffer.len() - self.end.len());
                self.is_complete = true;
            }
        }
        let rest = self.buffer.split_off(bytes.min(self.buffer.len()));
        Ok(std::mem::replace(&mut self.buffer, rest))
    }
}

/// The value of a `name:value` line in the output of `INFO`.
pub fn field<'t>(info: &'t str, name: &str) -> Option<&'t str> {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}

pub fn number(info: &str, name: &str) -> u64 {
    field(info, name).and_then(|value| value.trim().parse().ok()).unwrap_or_default()
}

/// The strings of a reply: a single one, or the elements of an array.
pub type Texts = Vec<String>;

/// Encodes a command in RESP.
fn encode(words: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let mut command = format!("*{}\r\n", words.len()).into_bytes();
    for word in words.iter().map(AsRef::as_ref) {
        command.extend([format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"].concat());
    }
    command
}

fn texts(parts: Vec<Vec<u8>>) -> Texts {
    parts.iter().map(|part| String::from_utf8_lossy(part).into_owned()).collect()
}

/// Like [`Texts`], but binary-safe for keys and values.
type Reply = Result<Vec<Vec<u8>>, CacheError>;

/// Reads one reply. After an `io::Error` the connection can't be used any more.
async fn read_reply(connection: &mut (impl AsyncBufRead + Unpin)) -> io::Result<Reply> {
    let (mut texts, mut left) = (Vec::new(), 1_u64);
    while left > 0 {
        left -= 1;
        let mut line = String::new();
        connection.read_line(&mut line).await?;
        let (Some(kind), text) = (line.chars().next(), line.get(1..).unwrap_or_default().trim_end()) else {
            return Err(io::Error::other("the server has closed the connection"));
        };
        let malformed = || io::Error::other(format!("malformed reply: {line:?}"));
        let count = || text.parse::<i64>().map_err(|_| malformed());
        match kind {
            '+' | ':' => texts.push(text.as_bytes().to_vec()),
            '-' => return Ok(Err(CacheError::from_reply(text))),
            // A negative count is a null array.
            '*' => left = left.saturating_add(u64::try_from(count()?).unwrap_or_default()),
            '$' => {
                let Ok(bytes) = u64::try_from(count()?) else { continue };
                // The buffer grows with what arrives, so that a wrong length can't exhaust the memory.
                let mut value = Vec::new();
                (&mut *connection).take(bytes).read_to_end(&mut value).await?;
                // This fails if the value was cut short.
                connection.read_exact(&mut [0; 2]).await?;
                texts.push(value);
            }
            _ => return Err(malformed()),
        }
    }
    Ok(Ok(texts))
}

impl Session {
    pub async fn open(folder: &Path, secret: &str) -> Result<Session, CacheError> {
        let stream = Timeout::for_response(COMMAND_TIMEOUT, None).run(dial(folder, SOCKET)).await;
        let stream = stream.ok_or(CacheError::Timeout("a connection to the server"))??;
        let server_pid = stream.peer_cred()?.pid().and_then(|pid| u32::try_from(pid).ok());
        let connection = Mutex::new(Some(BufReader::new(stream)));
        let session = Session { connection, server_pid, folder: folder.to_owned(), secret: secret.to_owned() };
        session.call(&["AUTH", INTERNAL_USER, secret], COMMAND_TIMEOUT).await?;
        Ok(session)
    }

    /// Opens another connection to the same server.
    pub async fn another(&self) -> Result<Session, CacheError> {
        Session::open(&self.folder, &self.secret).await
    }

    /// Whether the connection is lost, so that a new session is needed.
    pub async fn is_lost(&self) -> bool {
        self.connection.lock().await.is_none()
    }

    async fn call(&self, words: &[&str], timeout: Duration) -> Result<Texts, CacheError> {
        self.call_binary(words, timeout).await.map(texts)
    }

    /// Sends a command whose arguments and reply may be arbitrary bytes, such as keys.
    pub async fn call_binary(&self, words: &[impl AsRef<[u8]>], timeout: Duration) -> Reply {
        self.exchange(&encode(words), 1, timeout).await
    }

    /// Sends the commands as a pipeline, and returns the first error.
    pub async fn all(&self, commands: &[Vec<&str>]) -> Result<(), CacheError> {
        self.pipeline(commands).await.map(|_| ())
    }

    /// Like [`Session::all`], but returns the strings of all replies.
    pub async fn pipeline(&self, commands: &[Vec<&str>]) -> Result<Texts, CacheError> {
        let bytes: Vec<u8> = commands.iter().flat_map(|words| encode(words)).collect();
        self.exchange(&bytes, commands.len(), COMMAND_TIMEOUT).await.map(texts)
    }

    /// Sends `count` commands. Returns the first error, or else the strings of all replies.
    async fn exchange(&self, commands: &[u8], count: usize, timeout: Duration) -> Reply {
        let mut slot = self.connection.lock().await;
        let mut connection = slot.take().ok_or(CacheError::ConnectionLost)?;
        let round_trip = async {
            connection.get_mut().write_all(commands).await?;
            let mut outcome = Ok(Vec::new());
            for _ in 0..count {
                let reply = read_reply(&mut connection).await?;
                outcome = outcome.and_then(|mut strings| {
                    strings.extend(reply?);
                    Ok(strings)
                });
            }
            io::Result::Ok(outcome)
        };
        let result = Timeout::for_response(timeout, self.server_pid).run(round_trip).await;
        let reply = result.ok_or(CacheError::Timeout("a reply from the server"))??;
        *slot = Some(connection);
        reply
    }

    pub async fn command(&self, words: &[&str]) -> Result<Texts, CacheError> {
        self.call(words, COMMAND_TIMEOUT).await
    }

    /// Sends a last command whose reply is an array of arrays, and returns the strings of each.
    pub async fn rows(self, words: &[&str]) -> Result<Vec<Texts>, CacheError> {
        let mut connection = self.connection.into_inner().ok_or(CacheError::ConnectionLost)?;
        let round_trip = async {
            connection.get_mut().write_all(&encode(words)).await?;
            let mut header = String::new();
            connection.read_line(&mut header).await?;
            let count = header.trim_end().strip_prefix('*').and_then(|count| count.parse::<usize>().ok());
            let mut rows = Vec::new();
            for _ in 0..count.ok_or(CacheError::UnexpectedResponse("an array"))? {
                rows.push(texts(read_reply(&mut connection).await??));
            }
            Ok(rows)
        };
        let result = Timeout::for_response(COMMAND_TIMEOUT, self.server_pid).run(round_trip).await;
        result.ok_or(CacheError::Timeout("a reply from the server"))?
    }

    /// Sends one of the [`INTERNAL_COMMANDS`].
    async fn internal_command(&self, command: &str, words: &[&str]) -> Result<Texts, CacheError> {
        let name = internal_name(command);
        let words: Vec<&str> = std::iter::once(name.as_str()).chain(words.iter().copied()).collect();
        self.call(&words, COMMAND_TIMEOUT).await
    }

    pub async fn info(&self, section: &str) -> Result<String, CacheError> {
        Ok(self.call(&["INFO", section], COMMAND_TIMEOUT).await?.concat())
    }

    pub async fn replicate(&self, address: IpAddr, port: u16) -> Result<(), CacheError> {
        self.internal_command("REPLICAOF", &[&address.to_string(), &port.to_string()]).await.map(|_| ())
    }

    pub async fn stop_replicating(&self) -> Result<(), CacheError> {
        self.internal_command("REPLICAOF", &["NO", "ONE"]).await.map(|_| ())
    }

    pub async fn set(&self, name: &str, value: &str) -> Result<(), CacheError> {
        self.internal_command("CONFIG", &["SET", name, value]).await.map(|_| ())
    }

    /// Requests the data as a diskless replica would, so that nothing is written to this host's disk.
    pub async fn copy(self) -> Result<RdbStream, CacheError> {
        self.call(&["REPLCONF", "capa", "eof"], COMMAND_TIMEOUT).await?;
        let mut connection = self.connection.into_inner().ok_or(CacheError::ConnectionLost)?;
        let read_marker = async {
            let words = encode(&[internal_name("SYNC")]);
            connection.get_mut().write_all(&words).await?;
            loop {
                let mut line = String::new();
                if connection.read_line(&mut line).await? == 0 {
                    return Err(CacheError::ConnectionLost);
                }
                // The server sends empty lines until it is ready.
                if let Some(end) = line.trim_end().strip_prefix("$EOF:") {
                    return Ok(end.as_bytes().to_vec());
                }
                if !line.trim_end().is_empty() {
                    return Err(CacheError::context(
                        "failed to start a copy",
                        CacheError::from_reply(line.trim_end().trim_start_matches('-')),
                    ));
                }
            }
        };
        let end = Timeout::for_response(SYNC_START_TIMEOUT, self.server_pid)
            .run(read_marker)
            .await
            .ok_or(CacheError::Timeout("the copy to start"))??;
        Ok(RdbStream { connection, end, buffer: Vec::new(), is_complete: false, server_pid: self.server_pid })
    }

    /// Shuts the server down, which sends no reply. Returns false if it refuses because it failed to save; it then
    /// keeps running.
    pub async fn shut_down(&self, saves: bool) -> bool {
        let reply = self.internal_command("SHUTDOWN", &[if saves { "SAVE" } else { "NOSAVE" }]).await;
        !matches!(reply, Err(CacheError::CommandRejected(_)))
    }
}

/// A target of `tests/fuzz`, for a server's replies and the lines of `CLUSTER NODES` in them.
pub fn fuzz_redis(mut data: &[u8]) {
    let Ok(Ok(parts)) = futures::executor::block_on(read_reply(&mut data)) else { return };
    let again = futures::executor::block_on(read_reply(&mut &encode(&parts)[..]));
    assert!(matches!(again, Ok(Ok(again)) if again == parts));
    for node in texts(parts).concat().lines().filter_map(crate::cluster::parse_node) {
        assert!(node.slots.iter().all(|(first, last)| first <= last));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_escaped() {
        assert_eq!(quoted("a\"b\\c\nport 1"), r#""a\"b\\c\x0aport 1""#);
    }

    async fn next_reply(connection: &mut BufReader<UnixStream>) -> Result<Texts, CacheError> {
        read_reply(connection).await?.map(texts)
    }

    #[tokio::test]
    async fn strings_arrays_and_errors_are_parsed() {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        let mut ours = BufReader::new(ours);
        theirs.write_all(b"+OK\r\n*3\r\n$2\r\na\n\r\n:5\r\n$-1\r\n-NOPERM no\r\n*0\r\n!\r\n").await.unwrap();
        drop(theirs);
        assert_eq!(next_reply(&mut ours).await.unwrap(), vec!["OK".to_owned()]);
        assert_eq!(next_reply(&mut ours).await.unwrap(), vec!["a\n".to_owned(), "5".to_owned()]);
        assert!(matches!(next_reply(&mut ours).await, Err(CacheError::ServerUnavailable(text)) if text == "NOPERM no"));
        assert!(next_reply(&mut ours).await.unwrap().is_empty());
        assert!(next_reply(&mut ours).await.is_err() && next_reply(&mut ours).await.is_err());
        assert_eq!(encode(&["SET", "a b"]), b"*2\r\n$3\r\nSET\r\n$3\r\na b\r\n");
    }

    #[tokio::test]
    async fn a_session_survives_an_error_reply_but_not_a_closed_connection() {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        let connection = Mutex::new(Some(BufReader::new(ours)));
        let session = Session { connection, server_pid: None, folder: PathBuf::new(), secret: String::new() };
        theirs.write_all(b"-ERR first\r\n-ERR second\r\n+PONG\r\n").await.unwrap();
        let pipeline = session.all(&[vec!["A"], vec!["B"]]).await;
        assert!(matches!(pipeline, Err(CacheError::CommandRejected(text)) if text == "ERR first"));
        assert_eq!(session.command(&["PING"]).await.unwrap(), vec!["PONG".to_owned()]);
        drop(theirs);
        assert!(session.command(&["PING"]).await.is_err() && session.is_lost().await);
    }

    #[tokio::test]
    async fn an_rdb_stream_ends_at_its_marker_however_it_is_split() {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        let mut copy = RdbStream {
            connection: BufReader::new(ours),
            end: b"-end-".to_vec(),
            buffer: Vec::new(),
            is_complete: false,
            server_pid: None,
        };
        tokio::spawn(async move {
            for part in [&b"abcdef-e"[..], b"ghi", b"j-en", b"d-"] {
                theirs.write_all(part).await.unwrap();
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        });
        let mut pieces = Vec::new();
        loop {
            let piece = copy.piece(5).await.unwrap();
            if piece.is_empty() {
                break;
            }
            pieces.push(String::from_utf8(piece).unwrap());
        }
        assert_eq!(pieces, ["abcde", "f-egh", "ij"]);
    }

    #[test]
    fn info_fields_match_by_full_name() {
        let info = "# Replication\r\nmaster_link_status:up\r\nslave_repl_offset:14\r\n";
        assert_eq!((field(info, "master_link_status"), field(info, "master_link")), (Some("up"), None));
        assert_eq!((number(info, "slave_repl_offset"), number(info, "x")), (14, 0));
    }
}
