//! How a replica gets its files: rewound, or copied from its primary.

use super::{Database, State, TOOL};
use crate::ballast;
use crate::files::Primary;
use crate::server::clean;
use breakwater_engines::Programs;
use breakwater_sql::DatabaseRecord;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

const COPY: Duration = Duration::from_secs(3_600);
/// Beside the server's folder. It holds the certificate, since the copy's own folder has to be empty.
const STAGING: &str = "copy";
const DATA: &str = "data";

impl Database {
    /// Removes files that are to be replaced: a full disk has no room for both, nor for what `pg_rewind` writes.
    pub(super) async fn make_room(&mut self, record: &DatabaseRecord) -> Result<(), String> {
        self.end().await;
        self.keep(State { is_apart: true, can_rewind: false, ..self.state.clone() })?;
        let (files, port) = (self.files.clone(), record.port());
        let remove = move || {
            clean(&files, port);
            if files.exists() { fs::remove_dir_all(&files) } else { Ok(()) }
        };
        let removed = tokio::task::spawn_blocking(remove).await.map_err(|e| e.to_string())?;
        removed.map_err(|e| e.to_string())?;
        Err("its disk is full: there is no room for a copy".to_owned())
    }

    /// Makes this host's files those of the primary, from what is there where that is possible.
    pub(super) async fn copy(
        &mut self,
        programs: &Programs,
        record: &DatabaseRecord,
        primary: &Primary,
    ) -> Result<(), String> {
        self.end().await;
        let failed = |e: std::io::Error| e.to_string();
        let (files, port) = (self.files.clone(), record.port());
        tokio::task::spawn_blocking(move || clean(&files, port)).await.map_err(|e| e.to_string())?;
        // A replica's can't be: to do it, its server is started once as a primary, which writes what its source doesn't have.
        if self.state.can_rewind {
            // Interrupted, it leaves files of no use.
            self.keep(State { can_rewind: false, ..self.state.clone() })?;
            programs.certify(&self.files, &self.host.identity).map_err(failed)?;
            let source = |here: &str| format!("{} dbname=postgres", primary.conninfo(here));
            let arguments =
                |here: &str| vec!["-D".to_owned(), here.to_owned(), "--source-server".to_owned(), source(here)];
            match programs.run(&self.files, "pg_rewind", arguments, COPY).await {
                Ok(_) => {
                    self.wanted = None;
                    tracing::info!(database = self.id, "a former primary was rewound to its successor");
                    return Ok(());
                }
                Err(why) => tracing::info!(database = self.id, why, "a former primary can't be rewound: it is copied"),
            }
        }
        let _ = fs::remove_dir_all(&self.files);
        self.fetch(programs, primary).await?;
        self.install()
    }

    /// Whether the disk can hold a copy beside the files of the running server.
    pub(super) async fn has_room_for_copy(&mut self) -> Result<bool, String> {
        let size = self.value("SELECT sum(pg_database_size(oid)) FROM pg_database", TOOL).await?;
        let size: u64 = size.parse().map_err(|_| "a database's size isn't a number".to_owned())?;
        // As much again for the log that is written meanwhile.
        ballast::has_room(&self.folder, size.saturating_mul(2)).map_err(|e| e.to_string())
    }

    /// Copies the primary's files, and leaves this host's own as they are.
    pub(super) async fn fetch(&self, programs: &Programs, primary: &Primary) -> Result<(), String> {
        let failed = |e: std::io::Error| e.to_string();
        let staging = self.folder.join(STAGING);
        self.remove_staging();
        fs::create_dir_all(staging.join(DATA)).map_err(failed)?;
        for path in [staging.clone(), staging.join(DATA)] {
            // PostgreSQL refuses others.
            fs::set_permissions(&path, fs::Permissions::from_mode(0o700)).map_err(failed)?;
            programs.own(&path).map_err(failed)?;
        }
        programs.certify(&staging, &self.host.identity).map_err(failed)?;
        let arguments = |here: &str| {
            let fixed = ["-X", "stream", "-c", "fast", "-D"].map(str::to_owned);
            let target = [format!("{here}/{DATA}"), "-d".to_owned(), primary.conninfo(here)];
            fixed.into_iter().chain(target).collect()
        };
        programs.run(&staging, "pg_basebackup", arguments, COPY).await.map(drop).inspect_err(|_| self.remove_staging())
    }

    /// Puts what was fetched in the place of this host's files. Their server has ended.
    pub(super) fn install(&mut self) -> Result<(), String> {
        let _ = fs::remove_dir_all(&self.files);
        fs::rename(self.folder.join(STAGING).join(DATA), &self.files).map_err(|e| e.to_string())?;
        self.remove_staging();
        self.wanted = None;
        Ok(())
    }

    pub(super) fn remove_staging(&self) {
        let _ = fs::remove_dir_all(self.folder.join(STAGING));
    }
}
