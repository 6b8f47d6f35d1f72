//! Redis: its configuration, and the commands of the cache-node itself.

use crate::server::dial;
use breakwater_cache_contract::servers::{CacheRecord, INTERNAL_USER, User};
use std::io;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::sync::Mutex;

pub const SOCKET: &str = "redis.sock";
pub const CONFIG: &str = "redis.conf";
/// What it has saved at its last end.
pub const DUMP: &str = "dump.rdb";
const PATIENCE: Duration = Duration::from_secs(2);
/// Until a copy begins: another one may be under way.
const COPY_BEGINS: Duration = Duration::from_secs(60);
const READ_BYTES: usize = 256 << 10;

/// Commands that clients don't have. They are renamed, so that they are unknown commands as at AWS, and denied to all users:
/// the new names are no secret, because SLOWLOG and MONITOR show them.
const OURS: [&str; 12] = [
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

/// Taken from every user after what is given: who could do these would be above the cache's rules.
const DENIED: &str = "-psync -replconf -acl|setuser -acl|deluser -acl|load -acl|save -acl|list -acl|getuser -acl|log \
    -cluster|addslots -cluster|addslotsrange -cluster|bumpepoch -cluster|delslots -cluster|delslotsrange -cluster|failover \
    -cluster|flushslots -cluster|forget -cluster|links -cluster|meet -cluster|replicate -cluster|reset -cluster|saveconfig \
    -cluster|set-config-epoch -cluster|setslot";

/// Replicas notice a dead primary within seconds, and go on where they were.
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
repl-backlog-size 16mb
repl-timeout 5
repl-ping-replica-period 1
";

/// What a command is called that clients don't have.
pub fn our_name(command: &str) -> String {
    format!("{command}.INTERNAL")
}

/// A user's rules, as `ACL SETUSER` and the configuration have them.
fn rules(user: &User) -> Vec<String> {
    let mut rules = vec!["reset".to_owned(), if user.is_enabled { "on" } else { "off" }.to_owned()];
    match user.passwords.is_empty() {
        true => rules.push("nopass".to_owned()),
        false => rules.extend(user.passwords.iter().map(|hash| format!("#{hash}"))),
    }
    rules.extend(user.access.split_whitespace().map(str::to_owned));
    rules.extend(DENIED.split_whitespace().map(str::to_owned));
    rules.extend(OURS.map(|command| format!("-{command}")));
    rules
}

/// Within double quotes, as its configuration has them.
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

/// `here`: how the server names its folder.
pub fn config(record: &CacheRecord, n: u8, address: IpAddr, here: &str) -> String {
    let mut text = String::new();
    let mut set = |name: &str, value: &str| text.push_str(&format!("{name} {}\n", quoted(value)));
    // Also where the files of the certificate are.
    set("dir", here);
    for (name, value) in &record.settings {
        set(name, value);
    }
    set("maxmemory", &record.memory_bytes.to_string());
    set("bind", &address.to_string());
    set("bind-source-addr", &address.to_string());
    set("replica-announce-ip", &address.to_string());
    set("tls-port", &record.replica_port(n).to_string());
    set("unixsocket", SOCKET);
    set("masteruser", INTERNAL_USER);
    set("masterauth", &record.secret);
    text.push_str(COMMON);
    for command in OURS {
        text.push_str(&format!("rename-command {command} {}\n", our_name(command)));
    }
    text.push_str(&format!("user {INTERNAL_USER} on >{} ~* &* +@all\n", record.secret));
    // Others are told to the server that runs: one that it can't make must not keep it from starting.
    text + "user default off\n"
}

/// The cache-node's own connection to a server.
pub struct Session {
    /// None once it is closed, or a reply has been missed: what comes next belongs to another command.
    connection: Mutex<Option<BufReader<UnixStream>>>,
}

/// All that a server has, as it saves it, while it goes on.
pub struct Copy {
    connection: BufReader<UnixStream>,
    /// What it ends with.
    end: Vec<u8>,
    held: Vec<u8>,
    is_synced: bool,
}

impl Copy {
    /// The next part, with so many bytes but for the last one. Empty after that.
    pub async fn piece(&mut self, bytes: usize) -> Result<Vec<u8>, String> {
        while !self.is_synced && self.held.len() < bytes + self.end.len() {
            self.held.reserve(READ_BYTES);
            let read = tokio::time::timeout(PATIENCE, self.connection.read_buf(&mut self.held)).await;
            if read.map_err(|_| "the copy has stopped")?.map_err(|e| e.to_string())? == 0 {
                return Err("the server has ended the copy".to_owned());
            }
            if self.held.ends_with(&self.end) {
                self.held.truncate(self.held.len() - self.end.len());
                self.is_synced = true;
            }
        }
        let rest = self.held.split_off(bytes.min(self.held.len()));
        Ok(std::mem::replace(&mut self.held, rest))
    }
}

/// `name:value` of what `INFO` says.
pub fn field<'t>(info: &'t str, name: &str) -> Option<&'t str> {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}

pub fn number(info: &str, name: &str) -> u64 {
    field(info, name).and_then(|value| value.trim().parse().ok()).unwrap_or_default()
}

/// The texts of an answer: one, or those of a list.
pub type Texts = Vec<String>;

/// As Redis's protocol has a command.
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

/// As [`Texts`], where they may be keys or values, or the server's error.
type Reply = Result<Vec<Vec<u8>>, String>;

/// Reads one reply. After an `io::Error` the connection can't be used any more.
async fn read_reply(connection: &mut BufReader<UnixStream>) -> io::Result<Reply> {
    let (mut texts, mut left) = (Vec::new(), 1_u64);
    while left > 0 {
        left -= 1;
        let mut line = String::new();
        connection.read_line(&mut line).await?;
        let (Some(kind), text) = (line.chars().next(), line.get(1..).unwrap_or_default().trim_end()) else {
            return Err(io::Error::other("the server has closed the connection"));
        };
        let malformed = || io::Error::other(format!("not an answer: {line:?}"));
        let count = || text.parse::<i64>().map_err(|_| malformed());
        match kind {
            '+' | ':' => texts.push(text.as_bytes().to_vec()),
            '-' => return Ok(Err(text.to_owned())),
            // None where it is negative.
            '*' => left += u64::try_from(count()?).unwrap_or_default(),
            '$' => {
                let Ok(bytes) = usize::try_from(count()?) else { continue };
                let mut value = vec![0; bytes + 2];
                connection.read_exact(&mut value).await?;
                value.truncate(bytes);
                texts.push(value);
            }
            _ => return Err(malformed()),
        }
    }
    Ok(Ok(texts))
}

impl Session {
    pub async fn open(folder: &Path, secret: &str) -> Result<Session, String> {
        let stream = tokio::time::timeout(PATIENCE, dial(folder, SOCKET)).await;
        let stream = stream.map_err(|e| e.to_string())?.map_err(|e| e.to_string())?;
        let session = Session { connection: Mutex::new(Some(BufReader::new(stream))) };
        session.ask(&["AUTH", INTERNAL_USER, secret], PATIENCE).await?;
        Ok(session)
    }

    /// Whether another one is needed.
    pub async fn is_lost(&self) -> bool {
        self.connection.lock().await.is_none()
    }

    async fn ask(&self, words: &[&str], limit: Duration) -> Result<Texts, String> {
        self.ask_parts(words, limit).await.map(texts)
    }

    /// Words and answers may be keys, which are any bytes.
    pub async fn ask_parts(&self, words: &[impl AsRef<[u8]>], limit: Duration) -> Reply {
        self.exchange(&encode(words), 1, limit).await
    }

    /// Commands that the server does one after another, without waiting for the answers between them. The first error counts.
    pub async fn all(&self, commands: &[Vec<&str>]) -> Result<(), String> {
        let bytes: Vec<u8> = commands.iter().flat_map(|words| encode(words)).collect();
        self.exchange(&bytes, commands.len(), PATIENCE).await.map(|_| ())
    }

    /// Sends `count` commands. Returns the first error, or else the last reply.
    async fn exchange(&self, commands: &[u8], count: usize, limit: Duration) -> Reply {
        let mut held = self.connection.lock().await;
        let mut connection = held.take().ok_or("the connection to the server is lost")?;
        let asked = async {
            connection.get_mut().write_all(commands).await?;
            let mut outcome = Ok(Vec::new());
            for _ in 0..count {
                outcome = outcome.and(read_reply(&mut connection).await?);
            }
            io::Result::Ok(outcome)
        };
        let answered = tokio::time::timeout(limit, asked).await;
        let reply = answered.map_err(|_| "the server doesn't answer in time")?.map_err(|e| e.to_string())?;
        *held = Some(connection);
        reply
    }

    pub async fn command(&self, words: &[&str]) -> Result<Texts, String> {
        self.ask(words, PATIENCE).await
    }

    /// One of those that clients don't have.
    async fn ours(&self, command: &str, words: &[&str]) -> Result<Texts, String> {
        let name = our_name(command);
        let words: Vec<&str> = std::iter::once(name.as_str()).chain(words.iter().copied()).collect();
        self.ask(&words, PATIENCE).await
    }

    pub async fn info(&self, section: &str) -> Result<String, String> {
        Ok(self.ask(&["INFO", section], PATIENCE).await?.concat())
    }

    pub async fn follow(&self, address: IpAddr, port: u16) -> Result<(), String> {
        self.ours("REPLICAOF", &[&address.to_string(), &port.to_string()]).await.map(|_| ())
    }

    pub async fn lead(&self) -> Result<(), String> {
        self.ours("REPLICAOF", &["NO", "ONE"]).await.map(|_| ())
    }

    pub async fn set(&self, name: &str, value: &str) -> Result<(), String> {
        self.ours("CONFIG", &["SET", name, value]).await.map(|_| ())
    }

    /// These users and no others, beside the members.
    pub async fn set_users(&self, users: &[User]) -> Result<(), String> {
        for user in users {
            let rules = rules(user);
            let words: Vec<&str> =
                ["ACL", "SETUSER", &user.name].into_iter().chain(rules.iter().map(String::as_str)).collect();
            if let Err(why) = self.ask(&words, PATIENCE).await {
                tracing::warn!(user = user.name, why, "Redis doesn't take a user's rules: the user can't log in");
                self.ask(&["ACL", "SETUSER", &user.name, "reset"], PATIENCE).await?;
            }
        }
        let known = self.ask(&["ACL", "USERS"], PATIENCE).await?;
        for name in known.iter().filter(|name| *name != INTERNAL_USER && !users.iter().any(|user| user.name == **name))
        {
            self.ask(&["ACL", "DELUSER", name], PATIENCE).await?;
        }
        Ok(())
    }

    /// As a replica gets it, so that nothing is written to this host's disk.
    pub async fn copy(self) -> Result<Copy, String> {
        self.ask(&["REPLCONF", "capa", "eof"], PATIENCE).await?;
        let mut connection = self.connection.into_inner().ok_or("the connection to the server is lost")?;
        let begins = async {
            let words = encode(&[our_name("SYNC")]);
            connection.get_mut().write_all(&words).await.map_err(|e| e.to_string())?;
            loop {
                let mut line = String::new();
                if connection.read_line(&mut line).await.map_err(|e| e.to_string())? == 0 {
                    return Err("the server has closed the connection".to_owned());
                }
                // Until it is ready it sends empty lines.
                if let Some(end) = line.trim_end().strip_prefix("$EOF:") {
                    return Ok(end.as_bytes().to_vec());
                }
                if !line.trim_end().is_empty() {
                    return Err(format!("the server gives no copy: {}", line.trim_end()));
                }
            }
        };
        let end =
            tokio::time::timeout(COPY_BEGINS, begins).await.map_err(|_| "the copy doesn't begin".to_owned())??;
        Ok(Copy { connection, end, held: Vec::new(), is_synced: false })
    }

    /// The server ends without an answer. False if it refuses because it failed to save: it then keeps running.
    pub async fn shut_down(&self, saves: bool) -> bool {
        let reply = self.ours("SHUTDOWN", &[if saves { "SAVE" } else { "NOSAVE" }]).await;
        !reply.is_err_and(|why| why.contains("Errors trying to SHUTDOWN"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_stay_values() {
        assert_eq!(quoted("a\"b\\c\nport 1"), r#""a\"b\\c\x0aport 1""#);
    }

    #[test]
    fn a_users_rules_end_with_what_nobody_has() {
        let user = User {
            name: "app".to_owned(),
            is_enabled: true,
            passwords: vec!["ab".repeat(32)],
            access: "~app:* +@all".to_owned(),
        };
        let all = rules(&user).join(" ");
        assert!(all.starts_with(&format!("reset on #{} ~app:* +@all -psync", "ab".repeat(32))), "{all}");
        assert!(rules(&User { passwords: vec![], ..user }).contains(&"nopass".to_owned()));
    }

    async fn answer(connection: &mut BufReader<UnixStream>) -> Result<Texts, String> {
        read_reply(connection).await.map_err(|e| e.to_string())?.map(texts)
    }

    #[tokio::test]
    async fn answers_are_texts_lists_of_them_or_errors() {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        let mut ours = BufReader::new(ours);
        theirs.write_all(b"+OK\r\n*3\r\n$2\r\na\n\r\n:5\r\n$-1\r\n-NOPERM no\r\n*0\r\n!\r\n").await.unwrap();
        drop(theirs);
        assert_eq!(answer(&mut ours).await, Ok(vec!["OK".to_owned()]));
        assert_eq!(answer(&mut ours).await, Ok(vec!["a\n".to_owned(), "5".to_owned()]));
        assert_eq!(answer(&mut ours).await, Err("NOPERM no".to_owned()));
        assert_eq!(answer(&mut ours).await, Ok(vec![]));
        assert!(answer(&mut ours).await.is_err() && answer(&mut ours).await.is_err());
        assert_eq!(encode(&["SET", "a b"]), b"*2\r\n$3\r\nSET\r\n$3\r\na b\r\n");
    }

    #[tokio::test]
    async fn a_session_survives_an_error_reply_but_not_a_closed_connection() {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        let session = Session { connection: Mutex::new(Some(BufReader::new(ours))) };
        theirs.write_all(b"-ERR first\r\n-ERR second\r\n+PONG\r\n").await.unwrap();
        assert_eq!(session.all(&[vec!["A"], vec!["B"]]).await, Err("ERR first".to_owned()));
        assert_eq!(session.command(&["PING"]).await, Ok(vec!["PONG".to_owned()]));
        drop(theirs);
        assert!(session.command(&["PING"]).await.is_err() && session.is_lost().await);
    }

    #[tokio::test]
    async fn a_copy_ends_where_it_says_however_it_comes() {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        let mut copy =
            Copy { connection: BufReader::new(ours), end: b"-end-".to_vec(), held: Vec::new(), is_synced: false };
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
    fn fields_of_info_are_whole_names() {
        let info = "# Replication\r\nmaster_link_status:up\r\nslave_repl_offset:14\r\n";
        assert_eq!((field(info, "master_link_status"), field(info, "master_link")), (Some("up"), None));
        assert_eq!((number(info, "slave_repl_offset"), number(info, "x")), (14, 0));
    }
}
