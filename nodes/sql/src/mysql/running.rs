//! Starts a database's server, and tracks what has been applied to it since.

use super::accounts::{self, Account};
use super::barriers::{Barrier, delay_responses};
use super::config::{Options, ServerConfig, option};
use super::dialect::Dialect;
use super::gtid::Position;
use super::server::Server;
use super::session::{Rows, Session};
use super::stalls::Stall;
use super::stream::Stream;
use super::tools::Tools;
use super::{Mysql, archive, events, home, iam_auth, logs, parameters, relay_logs, tls};
use crate::database::{Database, QUERY_TIMEOUT};
use crate::error::SqlError;
use crate::run_log::RunLog;
use breakwater_sql_contract::DatabaseRecord;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::Instant;

/// A certificate is renewed hours before it expires.
const CERTIFICATE_CHECK_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Primary,
    Replica,
    /// A previous primary, whose recovery rolls back the transactions that it never acknowledged.
    Rewinding,
}

/// What users may do. A server starts closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    Closed,
    ReadOnly,
    ReadWrite,
}

pub struct Running {
    pub server: Server,
    _iam_auth: iam_auth::Listener,
    session: Option<Session>,
    pub home: PathBuf,
    /// The record as of the last step.
    pub record: DatabaseRecord,
    pub dialect: Dialect,
    settings: Options,
    accounts: Vec<Account>,
    certificate_checked_at: Instant,
    /// The server hasn't loaded the certificate in its folder yet.
    has_new_certificate: bool,
    /// None if a change may or may not have taken effect.
    pub access: Option<Access>,
    pub waits: Option<bool>,
    /// The transactions that the server had committed when it was last observed.
    pub position: Position,
    /// A user has reset the binary log, so the position no longer describes the data.
    pub was_reset: bool,
    /// The master user's password verifier, as last applied.
    pub verifier: String,
    pub barrier: Option<Barrier>,
    pub delays_responses_since: Option<Instant>,
    pub event_runs: events::Runs,
    pub stall: Stall,
    pub stream: Stream,
    pub tasks: Option<archive::Tasks>,
}

impl Running {
    pub async fn session(&mut self) -> Result<&mut Session, SqlError> {
        let session = match self.session.take().filter(|session| !session.is_closed()) {
            Some(session) => session,
            None => Session::open(&self.home, &self.record).await?,
        };
        Ok(self.session.insert(session))
    }

    pub async fn query(&mut self, sql: &str) -> Result<Rows, SqlError> {
        self.session().await?.query(sql, QUERY_TIMEOUT).await
    }

    pub async fn stop(mut self) {
        // In MariaDB, disconnecting a client whose commit waits would acknowledge the other commits in its group.
        let is_safe = self.commits_complete().await.unwrap_or(false);
        self.server.stop(self.session.filter(|_| is_safe)).await;
    }

    /// Reads the server's position. The query takes no lock that a waiting commit holds.
    pub async fn observe(&mut self) -> Result<(), SqlError> {
        let expression = self.dialect.applied_position();
        let position = self.session().await?.position(expression, QUERY_TIMEOUT).await?;
        self.was_reset |= !position.follows(&self.position);
        self.position = position;
        Ok(())
    }

    /// Sets whether commits wait for a standby. Turning that off completes those that are waiting.
    pub async fn set_waits(&mut self, waits: bool) -> Result<(), SqlError> {
        if self.waits != Some(waits) {
            self.waits = None;
            delay_responses(&self.home, waits)?;
            self.query(&format!("SET GLOBAL {} = {}", self.dialect.waits_variable(), u8::from(waits))).await?;
            self.waits = Some(waits);
        }
        Ok(())
    }

    /// Opens the server to users. Only the server that accepts writes runs scheduled events.
    pub async fn open(&mut self, access: Access) -> Result<(), SqlError> {
        if self.access == Some(access) {
            return Ok(());
        }
        let setting = |name| parameters::value(self.dialect, &self.record.settings, name);
        let writes = match access {
            Access::ReadWrite => format!("read_only = 0, GLOBAL event_scheduler = {}", setting("event_scheduler")),
            Access::Closed | Access::ReadOnly => "read_only = 1, GLOBAL event_scheduler = OFF".to_owned(),
        };
        let online = self.dialect.choose("", ", GLOBAL offline_mode = OFF");
        let sql = format!(
            "SET GLOBAL {writes}; SET GLOBAL max_user_connections = {}{online}",
            setting("max_user_connections")
        );
        self.access = None;
        self.query(&sql).await?;
        self.access = Some(access);
        Ok(())
    }
}

impl Database<Mysql> {
    pub(super) fn running(&mut self) -> Result<&mut Running, SqlError> {
        self.engine.running.as_mut().ok_or(SqlError::NotRunning)
    }

    pub(super) async fn ensure_running(
        &mut self,
        tools: &Tools,
        record: &DatabaseRecord,
        role: Role,
    ) -> Result<(), SqlError> {
        if let Some(running) = &mut self.engine.running {
            running.record.clone_from(record);
            return Ok(());
        }
        let (dialect, waits) = (tools.dialect(), role == Role::Primary && record.group.standby.is_some());
        self.prepare_relay_logs(dialect, record, role).await?;
        home::create(&tools.programs, &self.files)?;
        delay_responses(&self.files, waits)?;
        tls::install(&self.host, tools, &self.files, record)?;
        let iam_auth = iam_auth::Listener::start(self.host.clone(), self.id.clone(), &tools.programs, &self.files)?;
        let mut overrides = tls::options(&tools.visible(&self.files));
        overrides.push(option(dialect.waits_variable(), u8::from(waits)));
        if dialect == Dialect::Mariadb && role != Role::Primary {
            // What a replica logs by itself would otherwise take the number of its source's next transaction.
            overrides.push(option("gtid_domain_id", rand::random_range(1..=u32::MAX)));
        }
        if dialect == Dialect::Mariadb && role == Role::Rewinding {
            // Which of these selects the recovery of a replica depends on the patch level.
            overrides.extend([option("init_rpl_role", "SLAVE"), option(dialect.acknowledges_variable(), 1)]);
        }
        let address = Some(SocketAddr::new(self.host.address, record.port()));
        let config = ServerConfig { address, settings: record.settings.clone(), overrides };
        self.run_log = RunLog::begin(&self.log());
        let mut server = Server::start(tools, &self.files, record, &config, &self.log()).await?;
        self.exited_at = None;
        let ready = self.unless_superseded(record, record, server.wait_until_ready(&self.files, record)).await;
        let mut session = match ready.and_then(|result| result) {
            Ok(session) => session,
            Err(error) => {
                server.kill().await;
                self.exited_at = Some(Instant::now());
                self.report(|report| report.is_running = false);
                return Err(error);
            }
        };
        if tools.syncs_before_acknowledging(server.pid) {
            session.query("SET GLOBAL sync_relay_log = 0", QUERY_TIMEOUT).await?;
        }
        self.apply_size(server.pid).await?;
        self.engine.running = Some(Running {
            server,
            _iam_auth: iam_auth,
            session: Some(session),
            home: self.files.clone(),
            record: record.clone(),
            dialect,
            settings: config.settings,
            accounts: Vec::new(),
            certificate_checked_at: Instant::now(),
            has_new_certificate: false,
            access: Some(Access::Closed),
            waits: Some(waits),
            position: Position::default(),
            was_reset: false,
            verifier: String::new(),
            barrier: None,
            delays_responses_since: None,
            event_runs: events::Runs::default(),
            stall: Stall::default(),
            stream: Stream::default(),
            tasks: None,
        });
        Ok(())
    }

    /// Records what a standby has acknowledged, before a start can discard any of it.
    async fn prepare_relay_logs(&self, dialect: Dialect, record: &DatabaseRecord, role: Role) -> Result<(), SqlError> {
        let (folder, home) = (self.folder.clone(), self.files.clone());
        let is_standby = role == Role::Replica && record.source.is_none();
        let prepare = move || {
            if is_standby {
                relay_logs::require(&folder, &relay_logs::received(&home)?)?;
            }
            match dialect {
                Dialect::Mariadb if is_standby => relay_logs::save(&home),
                Dialect::Mariadb => relay_logs::discard(&home),
                Dialect::Mysql => Ok(()),
            }
        };
        Ok(tokio::task::spawn_blocking(prepare).await??)
    }

    /// Brings the replication accounts in line with the record.
    pub(super) async fn update_accounts(&mut self, record: &DatabaseRecord) -> Result<(), SqlError> {
        let desired = accounts::desired(record, &self.host.region.me)?;
        let running = self.running()?;
        if running.accounts != desired {
            running.accounts.retain(|account| desired.contains(account));
            let unchanged = running.accounts.clone();
            accounts::apply(running.session().await?, record, &desired, |account| unchanged.contains(account)).await?;
            running.accounts = desired;
        }
        Ok(())
    }

    /// Applies a renewed certificate and changed dynamic parameters, and starts the work on the binary logs.
    pub(super) async fn maintain(&mut self, tools: &Tools, record: &DatabaseRecord) -> Result<(), SqlError> {
        let running = self.engine.running.as_mut().ok_or(SqlError::NotRunning)?;
        let is_primary = self.state.is_primary;
        running.tasks.get_or_insert_with(|| {
            archive::Tasks::start(self.host.clone(), tools.clone(), self.storage.clone(), self.id.clone(), is_primary)
        });
        if running.certificate_checked_at.elapsed() > CERTIFICATE_CHECK_INTERVAL {
            running.has_new_certificate |= tls::install(&self.host, tools, &self.files, record)?;
            running.certificate_checked_at = Instant::now();
        }
        if running.has_new_certificate {
            running.query(running.dialect.choose("FLUSH LOCAL SSL", "ALTER INSTANCE RELOAD TLS")).await?;
            running.has_new_certificate = false;
        }
        logs::limit_sizes(running).await;
        if running.settings != record.settings {
            let previous = running.settings.clone();
            parameters::apply(running.session().await?, &previous, &record.settings).await?;
            running.settings.clone_from(&record.settings);
            // Two of the parameters depend on the access.
            if let Some(access) = running.access.take_if(|access| *access != Access::Closed) {
                running.open(access).await?;
            }
        }
        Ok(())
    }
}
