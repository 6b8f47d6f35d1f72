//! Controls a replica's two threads: the receiver, which writes the relay log, and the applier.

use super::dialect::Dialect;
use super::gtid::Position;
use super::home::{CA, SOURCE_CA};
use super::running::Running;
use super::session::{Session, quoted};
use crate::database::{QUERY_TIMEOUT, SLOW_OPERATION_TIMEOUT};
use crate::error::SqlError;
use breakwater_sql_contract::Secret;
use breakwater_supervisor::Activity;
use breakwater_types::NodeName;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;
use tokio::time::Instant;

/// The source has removed a binary log that the replica needs, or lacks the replica's transactions.
const CANNOT_SERVE: &str = "1236";
/// Only a standby must detect a dead source within seconds. On a busy host that would interrupt other streams.
const STANDBY_TIMEOUT_S: u32 = 2;
const REPLICA_TIMEOUT_S: u32 = 20;
const LOGIN: [&str; 2] = ["USER", "PASSWORD"];
const CAUGHT_UP_LAG: Duration = Duration::from_secs(1);
const USER_CHANGE_TIMEOUT: Duration = Duration::from_secs(5);
/// How often the locks of an applier that stands still are checked. InnoDB doesn't update a list that is read constantly.
const LOCK_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// How long a standby may be idle with transactions to apply. A copy for a read replica blocks it briefly.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// Whether a transaction waits for a lock that only a prepared one can have: those have no session, and all others with
/// locks wait too, for a lock or for their turn to commit. MySQL names a blocker only if the performance schema is on.
const IS_BLOCKED_BY_PREPARED: &str = "SELECT coalesce(max(trx_state = 'LOCK WAIT') AND max(trx_mysql_thread_id = 0)
        AND min(trx_mysql_thread_id = 0 OR trx_state = 'LOCK WAIT'
            OR coalesce(state, '') LIKE 'Waiting for pr% transaction to commit'), 0)
    FROM information_schema.innodb_trx LEFT JOIN information_schema.processlist ON id = trx_mysql_thread_id
    WHERE trx_lock_structs > 0";

/// A server to replicate from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upstream {
    pub address: SocketAddr,
    /// None for the endpoint of a source in another account or region.
    pub node: Option<NodeName>,
    pub user: String,
    pub password: Secret,
    /// The CA of the server's region.
    pub ca_pem: String,
    /// The replica is the standby, and acknowledges what it receives.
    pub is_for_standby: bool,
    pub delay_s: u64,
}

impl Upstream {
    /// Returns the server's position, and so also shows that it is running.
    pub async fn position(&self, dialect: Dialect) -> Result<Position, SqlError> {
        let query = async {
            let login = (self.user.as_str(), self.password.0.as_str());
            let mut session = Session::remote(dialect, self.address, login, self.ca_pem.clone().into_bytes()).await?;
            session.position(dialect.logged_position(), 3 * QUERY_TIMEOUT).await
        };
        query.await.map_err(|error| SqlError::context("the source is unreachable", error))
    }

    /// The file, in the server's folder, that must contain `ca_pem`.
    pub fn ca_file(&self) -> &'static str {
        if self.node.is_some() { CA } else { SOURCE_CA }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Receiver {
    #[default]
    Stopped,
    Connecting,
    Streaming,
}

/// The result of `SHOW REPLICA STATUS`.
#[derive(Clone, Debug, Default)]
pub struct Status {
    pub receiver: Receiver,
    pub is_applying: bool,
    /// The errors' numbers. Their texts may contain users' data.
    pub receiver_error: Option<String>,
    pub applier_error: Option<String>,
    /// The complete transactions in the relay logs.
    pub received: Position,
    pub lag: Option<Duration>,
    pub is_delaying: bool,
}

impl Status {
    fn parse(dialect: Dialect, row: &BTreeMap<String, String>) -> Result<Status, SqlError> {
        let column = |mariadb, mysql| row.get(dialect.choose::<&str>(mariadb, mysql)).map(String::as_str);
        let error = |name: &str| row.get(name).filter(|number| *number != "0").cloned();
        let seconds = column("Seconds_Behind_Master", "Seconds_Behind_Source").and_then(|text| text.parse().ok());
        Ok(Status {
            receiver: match column("Slave_IO_Running", "Replica_IO_Running") {
                Some("Yes") => Receiver::Streaming,
                Some("No") | None => Receiver::Stopped,
                Some(_) => Receiver::Connecting,
            },
            is_applying: column("Slave_SQL_Running", "Replica_SQL_Running") == Some("Yes"),
            receiver_error: error("Last_IO_Errno"),
            applier_error: error("Last_SQL_Errno"),
            received: Position::parse(dialect, column("Gtid_IO_Pos", "Retrieved_Gtid_Set").unwrap_or_default())?,
            lag: seconds.map(Duration::from_secs),
            is_delaying: row.contains_key("SQL_Remaining_Delay"),
        })
    }

    pub async fn read(session: &mut Session) -> Result<Status, SqlError> {
        Status::parse(session.dialect, &session.named_row("SHOW REPLICA STATUS", QUERY_TIMEOUT).await?)
    }

    pub fn source_cannot_serve(&self) -> bool {
        // MySQL reports the source's error under a number of its own.
        self.receiver == Receiver::Stopped && matches!(self.receiver_error.as_deref(), Some(CANNOT_SERVE | "13114"))
    }

    pub fn was_stopped_by_user(&self) -> bool {
        self.receiver == Receiver::Stopped
            && !self.is_applying
            && self.applier_error.is_none()
            && !self.source_cannot_serve()
    }
}

/// What this node knows about a replica's stream.
#[derive(Default)]
pub struct Stream {
    /// The server that the threads were started for.
    pub upstream: Option<Upstream>,
    pub status: Status,
    /// When the source was seen to have all of the replica's transactions. None after each loss of the connection.
    pub verified_at: Option<Instant>,
    /// Since when the source's primary has lacked some of them.
    pub ahead_since: Option<Instant>,
    /// Since when a read replica has waited for its source's standby to catch up.
    pub waiting_since: Option<Instant>,
    /// Since when only one of the two threads has been stopped, without an error.
    pub half_stopped_since: Option<Instant>,
    /// The position at which the applier stands still, and since when.
    pub standstill: Option<(Position, Instant)>,
    backlog: Option<Backlog>,
}

/// Transactions have been received, and the applier has completed none.
struct Backlog {
    position: Position,
    checked_at: Instant,
    idle_since: Instant,
    is_blocked: bool,
}

impl Stream {
    /// A user's procedure stops and starts the threads one after the other. A restart in between would undo the stop.
    pub fn may_be_changed_by_user(&mut self) -> bool {
        let status = &self.status;
        let is_half_stopped = status.is_applying == (status.receiver == Receiver::Stopped)
            && status.applier_error.is_none()
            && !status.source_cannot_serve();
        self.half_stopped_since = is_half_stopped.then(|| self.half_stopped_since.unwrap_or_else(Instant::now));
        self.half_stopped_since.is_some_and(|since| since.elapsed() < USER_CHANGE_TIMEOUT)
    }

    pub fn is_streaming(&self) -> bool {
        self.status.receiver == Receiver::Streaming && self.status.is_applying && self.verified_at.is_some()
    }

    pub fn has_caught_up(&self) -> bool {
        self.is_streaming() && self.status.lag.is_some_and(|lag| lag <= CAUGHT_UP_LAG)
    }
}

impl Running {
    pub async fn read_status(&mut self) -> Result<(), SqlError> {
        self.stream.status = Status::read(self.session().await?).await?;
        if self.stream.status.receiver != Receiver::Streaming {
            self.stream.verified_at = None;
        }
        Ok(())
    }

    /// Whether the applier will never continue. To find a row in a table without a key, it locks others than its source did.
    /// If a prepared XA transaction has one of those, that transaction's commit is further on in the relay log.
    pub async fn is_applier_blocked(&mut self, received: &Position, is_standby: bool) -> Result<bool, SqlError> {
        let now = Instant::now();
        let unchanged = self.stream.backlog.take().filter(|backlog| backlog.position == self.position);
        if self.position.includes(self.dialect, received) {
            return Ok(false);
        }
        let Some(mut backlog) = unchanged else {
            self.stream.backlog =
                Some(Backlog { position: self.position.clone(), checked_at: now, idle_since: now, is_blocked: false });
            return Ok(false);
        };
        if !is_standby || Activity::of(self.server.pid).is_working() {
            backlog.idle_since = now;
        }
        if !backlog.is_blocked && now - backlog.checked_at > LOCK_CHECK_INTERVAL {
            backlog.checked_at = now;
            backlog.is_blocked = now - backlog.idle_since > IDLE_MAX || self.waits_for_prepared_transaction().await?;
        }
        Ok(self.stream.backlog.insert(backlog).is_blocked)
    }

    pub async fn waits_for_prepared_transaction(&mut self) -> Result<bool, SqlError> {
        Ok(self.session().await?.value(IS_BLOCKED_BY_PREPARED, QUERY_TIMEOUT).await? == "1"
            && !self.query("XA RECOVER").await?.is_empty())
    }

    /// From here on the server acknowledges nothing, which fences its primary.
    pub async fn stop_receiver(&mut self) -> Result<(), SqlError> {
        self.stream.upstream = None;
        self.read_status().await?;
        if self.stream.status.receiver != Receiver::Stopped {
            self.session().await?.query("STOP REPLICA IO_THREAD", SLOW_OPERATION_TIMEOUT).await?;
            self.read_status().await?;
        }
        Ok(())
    }

    /// Stops both threads, and discards the relay logs.
    pub async fn reset_stream(&mut self) -> Result<(), SqlError> {
        self.stream.upstream = None;
        let session = self.session().await?;
        if session.dialect == Dialect::Mysql {
            // With half a transaction in the relay log, the applier would wait a minute for the rest.
            session.kill_sessions("user = 'system user'", QUERY_TIMEOUT).await?;
        }
        let acknowledges = session.dialect.acknowledges_variable();
        let sql = format!("STOP REPLICA; RESET REPLICA ALL; SET GLOBAL {acknowledges} = 0");
        session.query(&sql, SLOW_OPERATION_TIMEOUT).await?;
        (self.stream.status, self.stream.verified_at) = (Status::default(), None);
        Ok(())
    }

    /// Starts both threads after a reset.
    pub async fn start_stream(&mut self, upstream: &Upstream) -> Result<(), SqlError> {
        let Upstream { address, user, password, is_for_standby, delay_s, .. } = upstream;
        let (dialect, ca) = (self.dialect, Path::new("..").join(upstream.ca_file()));
        let options = [
            ("HOST", quoted(&address.ip().to_string())),
            ("PORT", address.port().to_string()),
            ("USER", quoted(user)),
            ("PASSWORD", quoted(&password.0)),
            ("SSL", "1".to_owned()),
            ("SSL_CA", quoted(&ca.to_string_lossy())),
            ("SSL_VERIFY_SERVER_CERT", "0".to_owned()),
            ("CONNECT_RETRY", "1".to_owned()),
            ("HEARTBEAT_PERIOD", "0.5".to_owned()),
            ("DELAY", delay_s.to_string()),
        ];
        let prefix = dialect.choose("MASTER", "SOURCE");
        // MySQL stores a login in a table that users can read. One that is passed to `START REPLICA` stays in memory.
        let is_private = |name: &str| dialect == Dialect::Mysql && LOGIN.contains(&name);
        let (private, stored): (Vec<_>, Vec<_>) = options.into_iter().partition(|(name, _)| is_private(name));
        let login: String = private.iter().map(|(name, value)| format!(" {name} = {value}")).collect();
        let options: Vec<_> = stored.iter().map(|(name, value)| format!("{prefix}_{name} = {value}")).collect();
        let options = options.join(", ");
        let timeout_s = if *is_for_standby { STANDBY_TIMEOUT_S } else { REPLICA_TIMEOUT_S };
        let change = match dialect {
            Dialect::Mariadb => format!(
                "SET GLOBAL slave_net_timeout = {timeout_s}; SET GLOBAL gtid_slave_pos = @@global.gtid_binlog_pos;
                 CHANGE MASTER TO {options}, MASTER_USE_GTID = slave_pos"
            ),
            Dialect::Mysql => format!(
                "SET GLOBAL replica_net_timeout = {timeout_s};
                 CHANGE REPLICATION SOURCE TO {options}, SOURCE_AUTO_POSITION = 1, SOURCE_RETRY_COUNT = 4294967295"
            ),
        };
        let acknowledges = format!("SET GLOBAL {} = {}", dialect.acknowledges_variable(), u8::from(*is_for_standby));
        let sql = format!("{acknowledges}; {change}; START REPLICA{login}");
        self.session().await?.query(&sql, SLOW_OPERATION_TIMEOUT).await?;
        self.stream.upstream = Some(upstream.clone());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(receiver: &str, applier: &str, receiver_error: &str) -> Status {
        let row = [("Slave_IO_Running", receiver), ("Slave_SQL_Running", applier), ("Last_IO_Errno", receiver_error)];
        Status::parse(Dialect::Mariadb, &row.map(|(name, value)| (name.to_owned(), value.to_owned())).into()).unwrap()
    }

    #[test]
    fn a_stop_by_the_user_differs_from_a_refusal_by_the_source() {
        assert!(status("No", "No", "0").was_stopped_by_user());
        let refused = status("No", "Yes", "1236");
        assert!(refused.source_cannot_serve() && !refused.was_stopped_by_user());
        assert_eq!(status("Preparing", "Yes", "2003").receiver, Receiver::Connecting);
    }
}
