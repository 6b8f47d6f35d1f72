//! Configures a database's server, starts it, and reports why it doesn't start.

use super::{Database, EVERY, QUERY};
use crate::diagnosis::{RunLog, fatal_error, is_parameter_error, is_wal_removed};
use crate::files::{Wanted, configure};
use crate::server::{Server, clean};
use breakwater_sql_contract::INCOMPATIBLE_PARAMETERS;
use breakwater_supervisor::Programs;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::Instant;

const START_TIMEOUT: Duration = Duration::from_secs(60);

impl Database {
    /// Starts the server, or has it read its settings, where these are other ones than before.
    pub(super) async fn run(&mut self, programs: &Programs, wanted: Wanted) -> Result<(), String> {
        let failed = |e: std::io::Error| format!("its files can't be written: {e}");
        let is_new = programs.install_certificate(&self.files, &self.host.identity).map_err(failed)?;
        if is_new || self.wanted.as_ref() != Some(&wanted) {
            configure(programs, &self.files, &wanted).map_err(failed)?;
            if let Some(server) = &self.server {
                server.reload();
            }
            self.wanted = Some(wanted.clone());
        }
        if self.server.is_some() {
            return Ok(());
        }
        let files = self.files.clone();
        tokio::task::spawn_blocking(move || clean(&files, wanted.port)).await.map_err(|e| e.to_string())?;
        let (log, address) = (self.log(), SocketAddr::new(wanted.address, wanted.port));
        self.run_log = RunLog::begin(&log);
        self.server = Some(Server::start(programs, &self.files, Some(address), &log)?);
        (self.ended, self.session, self.silent, self.stall) = (None, None, None, None);
        let limit = Instant::now() + START_TIMEOUT;
        while self.ask("SELECT 1", QUERY).await.is_err() {
            self.note_end().await;
            if self.server.is_none() {
                return Err(self.start_error(&wanted));
            }
            // A copy takes queries once it has what was written while it was made.
            if Instant::now() > limit || wanted.primary.is_some() && is_wal_removed(&self.run_log.tail()) {
                return Err("the server starts, and takes no queries yet".to_owned());
            }
            tokio::time::sleep(EVERY / 10).await;
        }
        self.report(|report| (report.is_running, report.problem) = (true, None));
        Ok(())
    }

    fn start_error(&self, wanted: &Wanted) -> String {
        match fatal_error(&self.run_log.tail()) {
            Some(error) if is_parameter_error(error) && !wanted.settings.is_empty() && self.full.is_none() => {
                format!("{INCOMPATIBLE_PARAMETERS}{error}")
            }
            Some(error) => format!("the server doesn't start: {error}"),
            None => "the server doesn't start: see its log".to_owned(),
        }
    }
}
