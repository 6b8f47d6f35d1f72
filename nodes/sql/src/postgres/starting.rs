//! Configures a database's server, starts it, and reports why it doesn't start.

use super::Postgres;
use super::replay::Replay;
use crate::database::{Database, POLL_INTERVAL, QUERY_TIMEOUT};
use crate::error::SqlError;
use crate::postgres::config::{ServerConfig, configure};
use crate::postgres::credentials;
use crate::postgres::diagnosis::{fatal_error, is_parameter_error, is_wal_removed};
use crate::postgres::limits::Limits;
use crate::postgres::rdsutils;
use crate::postgres::server::{Server, clean_up_stale_server};
use crate::run_log::RunLog;
use breakwater_supervisor::{Programs, Timeout};
use std::net::SocketAddr;
use std::time::Duration;

const START_TIMEOUT: Duration = Duration::from_secs(60);

impl Database<Postgres> {
    /// Starts the server, or reloads its configuration if that has changed.
    pub(super) async fn ensure_running(&mut self, programs: &Programs, config: ServerConfig) -> Result<(), SqlError> {
        let failed = |e: std::io::Error| SqlError::context("failed to write the server's configuration", e);
        let source = config.primary.as_ref().and_then(|primary| primary.external.as_ref());
        let is_new = credentials::install(programs, &self.files, (&self.host, &self.id), source).map_err(failed)?;
        if is_new || self.engine.config.as_ref() != Some(&config) {
            // A reload can't load the module, and the rules that rely on it would admit clients without a password.
            if self.engine.server.is_some() && rdsutils::is_pending(&self.files) {
                self.stop().await;
            }
            configure(programs, &self.files, &config).map_err(failed)?;
            if let Some(server) = &self.engine.server {
                server.reload();
            }
            self.engine.config = Some(config.clone());
        }
        if self.engine.server.is_some() {
            return Ok(());
        }
        programs.chown(&self.files).and_then(|()| crate::files::adopt(&self.files, "global", &[]))?;
        let files = self.files.clone();
        tokio::task::spawn_blocking(move || clean_up_stale_server(&files, config.port)).await?;
        let (log, address) = (self.log(), SocketAddr::new(config.address, config.port));
        self.run_log = RunLog::begin(&log);
        let pid = self.engine.server.insert(Server::start(programs, &self.files, Some(address), &log)?).pid;
        self.engine.started_limits = Limits::of(&config.settings);
        self.apply_size(pid).await?;
        (self.exited_at, self.engine.session, self.engine.idle_since, self.engine.stall) = (None, None, None, None);
        self.engine.has_checked_privileges = false;
        self.engine.replay = Replay::default();
        // A server that is still replaying after this isn't killed: the later steps watch its progress.
        let mut timeout = Timeout::for_response(START_TIMEOUT, Some(pid));
        while self.query("SELECT 1", QUERY_TIMEOUT).await.is_err() {
            self.detect_exit().await;
            if self.engine.server.is_none() {
                return Err(self.start_error(&config));
            }
            // A new copy accepts queries once it has replayed the WAL that was written during the copy.
            if timeout.has_expired() || config.primary.is_some() && is_wal_removed(&self.run_log.tail()) {
                return Err(SqlError::Timeout("the server to accept queries"));
            }
            tokio::time::sleep(POLL_INTERVAL / 10).await;
        }
        self.report(|report| (report.is_running, report.problem) = (true, None));
        Ok(())
    }

    fn start_error(&self, config: &ServerConfig) -> SqlError {
        match fatal_error(&self.run_log.tail()) {
            Some(error) if is_parameter_error(error) && !config.settings.is_empty() && self.full_since.is_none() => {
                SqlError::IncompatibleParameters(error.to_owned())
            }
            Some(error) => SqlError::StartFailed(error.to_owned()),
            None => SqlError::StartFailed("see its log".to_owned()),
        }
    }
}
