//! Applies parameters, users and the certificate to a server. A rejected value is reported, and blocks nothing else.

use super::{AppliedConfig, Member, config_of};
use crate::error::CacheError;
use crate::proxy::Fence;
use crate::server::Server;
use crate::{cluster, memcached, redis};
use breakwater_cache_contract::servers::{ACTIVE_DEFRAG, CacheRecord, DATABASES, Engine};
use breakwater_supervisor::Programs;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;

const LOG_BYTES_MAX: u64 = 4 << 20;
/// The exit code of memcached for arguments that it rejects.
const EX_USAGE: i32 = 64;

/// Whether Redis has the host's current certificate.
#[derive(Default, PartialEq, Eq)]
pub(super) enum Certificate {
    #[default]
    Current,
    /// Its files couldn't be written, as on a full disk.
    NotWritten,
    NotLoaded,
}

impl Member {
    /// The log of a server that is about to start, rotated if it is large.
    fn log_file(&self) -> PathBuf {
        let [log, previous] = crate::logs::files(&self.host, &self.key);
        if fs::metadata(&log).is_ok_and(|metadata| metadata.len() > LOG_BYTES_MAX) {
            let _ = fs::rename(&log, previous);
        }
        log
    }

    /// Starts Redis, and returns the configuration that it was started with.
    pub(super) async fn launch_redis(
        &self,
        programs: &Programs,
        record: &CacheRecord,
        input: Option<&fs::File>,
    ) -> Result<(Server, AppliedConfig), CacheError> {
        let (n, host) = (self.key.1, &self.host);
        let package = host.engines.package(Engine::Redis)?;
        let (_, visible_dir) = programs.command(&self.folder, "");
        let write_config = |record: &CacheRecord| {
            let mut config = redis::config(record, n, host.address, &visible_dir);
            if record.shard.is_some() {
                config += &cluster::config(record, n, host.address, &host.published);
            }
            let written = programs.write(&self.folder, redis::CONFIG, config.as_bytes());
            written.map_err(|e| CacheError::context("failed to write the server's files", e))
        };
        let (address, log) = (SocketAddr::new(host.address, record.client_port(n)), self.log_file());
        // A Redis that can't defragment wouldn't start with that setting, so it is left to `configure`.
        let mut record = record.clone();
        record.settings.retain(|(name, _)| name != ACTIVE_DEFRAG);
        write_config(&record)?;
        match Server::start_redis(&package, &self.folder, address, &log, input).await {
            Ok(server) => return Ok((server, config_of(&record))),
            Err(CacheError::StartFailed { exit_code: Some(_), .. }) => {}
            Err(error) => return Err(error),
        }
        // One bad value makes Redis reject the file. `configure` then sets the parameters one by one, and finds that
        // value.
        record.settings.retain(|(name, _)| name == DATABASES);
        write_config(&record)?;
        Ok((Server::start_redis(&package, &self.folder, address, &log, input).await?, config_of(&record)))
    }

    /// Applies the changes that Redis accepts without a restart.
    pub(super) async fn configure(&mut self, record: &CacheRecord) -> Result<(), CacheError> {
        self.renew_certificate().await?;
        let desired = config_of(record);
        let Some((settings, memory, users)) = self.applied.as_ref().filter(|applied| **applied != desired) else {
            return Ok(());
        };
        let (session, mut rejected) = (self.session()?, self.rejected.clone());
        for (name, value) in desired.0.iter().filter(|setting| !settings.contains(setting)) {
            match session.set(name, value).await {
                Ok(()) => drop(rejected.remove(name)),
                // Defragmentation only saves memory, so the server is healthy without it.
                Err(CacheError::CommandRejected(error)) if name == ACTIVE_DEFRAG => {
                    tracing::warn!(cache = self.key.0, member = self.key.1, %error, "Redis runs without defragmentation");
                }
                Err(CacheError::CommandRejected(error)) => {
                    tracing::warn!(cache = self.key.0, member = self.key.1, name, %error, "Redis rejects a parameter");
                    rejected.insert(name.clone(), error);
                }
                Err(error) => return Err(error),
            }
        }
        if *memory != desired.1 {
            session.set("maxmemory", &desired.1.to_string()).await?;
        }
        // Redis applies this default when a user is defined.
        let changes_channels = desired.0.iter().any(|one| one.0 == "acl-pubsub-default" && !settings.contains(one));
        if *users != desired.2 || changes_channels {
            session.set_users(&desired.2).await?;
        }
        (self.applied, self.rejected) = (Some(desired), rejected);
        Ok(())
    }

    /// A full disk only delays this: the previous certificate is valid for hours, and failovers must go on.
    async fn renew_certificate(&mut self) -> Result<(), CacheError> {
        match self.host.engines.programs(Engine::Redis)?.install_certificate(&self.folder, &self.host.identity) {
            Ok(false) if self.certificate == Certificate::Current => return Ok(()),
            Ok(_) => self.certificate = Certificate::NotLoaded,
            Err(e) => {
                if std::mem::replace(&mut self.certificate, Certificate::NotWritten) != Certificate::NotWritten {
                    tracing::warn!(cache = self.key.0, error = %e, "failed to write a server's certificate, will retry");
                }
                return Ok(());
            }
        }
        self.session()?.set("tls-cert-file", "server.crt").await?;
        self.certificate = Certificate::Current;
        Ok(())
    }

    /// An error that lists the parameters that the server has rejected, if there are any.
    pub(super) fn parameter_error(&self) -> Option<CacheError> {
        let errors: Vec<&str> = self.rejected.values().map(String::as_str).collect();
        (!errors.is_empty()).then(|| CacheError::IncompatibleParameters(errors.join("; ")))
    }

    pub(super) async fn run_memcached(&mut self, record: &CacheRecord) -> Result<(), CacheError> {
        let desired = config_of(record);
        if self.applied.as_ref().is_some_and(|applied| *applied != desired) {
            self.kill().await;
        }
        // The same arguments would be rejected again.
        if let Some(error) = self.parameter_error() {
            return Err(error);
        }
        if self.server.is_some() {
            return Ok(());
        }
        let programs = self.host.engines.programs(Engine::Memcached)?;
        programs.chown(&self.folder)?;
        let (arguments, log) =
            (|_: &str| memcached::arguments(record, self.host.limits.memcached_connections()), self.log_file());
        match Server::start(&programs, &self.folder, "memcached", arguments, memcached::SOCKET, &log).await {
            Ok(server) => {
                self.server = Some(server);
                self.set_fence(Some(Fence::open()));
                self.report(|report| (report.is_running, report.problem) = (true, None));
            }
            Err(CacheError::StartFailed { exit_code: Some(EX_USAGE), .. }) => {
                // memcached doesn't name the parameter.
                let settings: Vec<String> =
                    record.settings.iter().map(|(name, value)| format!("{name}={value}")).collect();
                let error = format!("memcached doesn't start with {}; see {}", settings.join(", "), log.display());
                self.rejected.insert(String::new(), error);
            }
            Err(e) => return Err(e),
        }
        self.applied = Some(desired);
        Ok(())
    }
}
