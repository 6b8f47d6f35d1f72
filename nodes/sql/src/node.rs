//! Builds a sql-node, runs it, and ends it in order.

use crate::database;
use crate::handler::EnginesHandler;
use crate::installed::Installed;
use crate::logins;
use crate::metrics::{self, Measured, ServerMetrics};
use crate::parameters;
use crate::region::Region;
use crate::session::{Session, name, position, quoted};
use crate::settings::Settings;
use anyhow::{Context, Result};
use breakwater_bootstrap::JoiningNode;
use breakwater_metrics::{MetricSender, Minute, publish};
use breakwater_net::Listener;
use breakwater_node::{Pages, Shutdown};
use breakwater_sql_contract::{ArchiveRecord, Parameter, Report};
use breakwater_supervisor::{Programs, supervise_all};
use breakwater_transport::Kind;
use breakwater_types::NodeKind;
use parking_lot::Mutex;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

const START_MAX: Duration = Duration::from_secs(3_600);
const CHECKPOINT_MAX: Duration = Duration::from_secs(60);
const ARCHIVE_MAX: Duration = Duration::from_secs(50);
const ARCHIVE_EVERY: Duration = Duration::from_millis(50);

/// What the databases of a host share.
pub struct Host {
    pub region: Region,
    pub address: IpAddr,
    pub data: PathBuf,
    pub identity: PathBuf,
    pub log: PathBuf,
    /// By PostgreSQL's version.
    pub programs: Mutex<BTreeMap<String, Programs>>,
    /// The databases of which a read replica on this host is taking a copy.
    pub copying: Mutex<BTreeSet<String>>,
    pub reports: Mutex<BTreeMap<String, Report>>,
    /// Up to where the log of each database is kept by control nodes.
    pub archived: Mutex<BTreeMap<String, u64>>,
    pub measured: Mutex<Measured>,
    /// Parameters are checked one after another, in one folder.
    pub checks: tokio::sync::Mutex<()>,
    /// Somebody waits for that.
    pub archive_wanted: Notify,
}

impl Host {
    /// Where the server of a database has its files.
    pub fn folder(&self, id: &str) -> PathBuf {
        self.data.join(id)
    }

    /// Of the same major version: a server may have got a newer minor one with the host's packages.
    pub fn programs(&self, version: &str) -> Option<Programs> {
        let major = |version: &str| version.split('.').next().map(str::to_owned);
        let all = self.programs.lock();
        all.iter().find(|(has, _)| major(has) == major(version)).map(|(_, programs)| programs.clone())
    }

    pub fn versions(&self) -> Vec<String> {
        self.programs.lock().keys().cloned().collect()
    }

    pub async fn parameters(&self, version: &str) -> Result<Vec<Parameter>, String> {
        let programs = self.programs(version).ok_or("this host doesn't have that version")?;
        parameters::all(&programs, &self.data).await
    }

    pub async fn check(&self, version: &str, settings: &[(String, String)]) -> Result<(), String> {
        let programs = self.programs(version).ok_or("this host doesn't have that version")?;
        let _one = self.checks.lock().await;
        parameters::check(&programs, &self.data.join("check"), settings).await
    }

    async fn session(&self, id: &str) -> Result<Session, String> {
        let (_, record) = self.region.databases.get(id)?.ok_or("there is no such database")?;
        Session::open(&self.folder(id).join("pg"), record.port(), "postgres").await
    }

    /// What PostgreSQL keeps of a user's password.
    pub async fn verifier(&self, id: &str, user: &str) -> Result<Option<String>, String> {
        let find = format!("SELECT rolpassword FROM pg_authid WHERE NOT rolsuper AND rolname = {}", quoted(user));
        let rows = self.session(id).await?.ask(&find, CHECKPOINT_MAX).await?;
        Ok(rows.into_iter().next().and_then(|row| row.into_iter().next()?))
    }

    pub async fn set_verifier(&self, id: &str, user: &str, verifier: &str) -> Result<(), String> {
        if self.verifier(id, user).await?.is_none() {
            return Err("there is no such user with a password".to_owned());
        }
        let change = format!("ALTER ROLE {} PASSWORD {}", name(user), quoted(verifier));
        self.session(id).await?.ask(&change, CHECKPOINT_MAX).await.map(|_| ())
    }

    pub async fn checkpoint(&self, id: &str) -> Result<(), String> {
        let session = self.session(id).await?;
        session.ask("CHECKPOINT", CHECKPOINT_MAX).await.map(|_| ())
    }

    /// Returns the present time, and commits a transaction after it. A restore to that time stops at this commit, which shows
    /// that no log is missing, and precedes whatever isn't transactional, such as the removal of files by `DROP DATABASE`.
    pub async fn mark_time(&self, id: &str) -> Result<i64, String> {
        let session = self.session(id).await?;
        let mark =
            "SELECT ceil(extract(epoch FROM clock_timestamp()) * 1000)::bigint, pg_current_xact_id(), pg_sleep(0.002)";
        let rows = session.ask(mark, CHECKPOINT_MAX).await?;
        rows.first().and_then(|row| row.first()?.as_ref()?.parse().ok()).ok_or_else(|| "not a time".to_owned())
    }

    /// As [`Host::mark_time`], but None if the disk has no room to rebuild the database beside its server.
    pub async fn mark_snapshot_time(&self, id: &str) -> Result<Option<i64>, String> {
        let unix_ms = self.mark_time(id).await?;
        let session = self.session(id).await?;
        let rows = session.ask("SELECT sum(pg_database_size(oid)) FROM pg_database", CHECKPOINT_MAX).await?;
        let bytes: u64 = crate::keeping::number(rows.first().and_then(|row| row.first()))?;
        let has_room = crate::ballast::has_room(&self.data, bytes.saturating_mul(2)).map_err(|e| e.to_string())?;
        Ok(has_room.then_some(unix_ms))
    }

    /// Returns when all that was written before is kept by control nodes.
    pub async fn archive(&self, id: &str) -> Result<ArchiveRecord, String> {
        let now = self.mark_time(id).await?;
        let session = self.session(id).await?;
        let rows = session.ask("SELECT pg_switch_wal()", CHECKPOINT_MAX).await?;
        let end = rows.first().and_then(|row| position(row.first()?.as_ref()?)).ok_or("not a position")?;
        let limit = Instant::now() + ARCHIVE_MAX;
        while self.archived.lock().get(id).is_none_or(|kept| *kept < end) {
            if Instant::now() > limit {
                return Err("its log isn't kept in time".to_owned());
            }
            self.archive_wanted.notify_waiters();
            tokio::time::sleep(ARCHIVE_EVERY).await;
        }
        Ok(ArchiveRecord { until_unix_ms: now, position: end })
    }
}

pub async fn run(settings: Settings, shutdown: Shutdown) -> Result<()> {
    let common = &settings.common;
    let pages = Pages::new(json!({"name": common.name, "kind": "sql", "zone": common.zone}));
    breakwater_net::set_source(common.address);
    pages.serve(common.at(common.metrics_port)).await.context("metrics port")?;
    pages.serve_admin(&common.run_dir.join("sql-node.sock")).context("admin socket")?;
    let (stop, stopping) = watch::channel(false);
    let host = tokio::select! {
        started = start(&settings, &pages, stopping.clone()) => started?,
        () = shutdown.asked() => return Ok(()),
    };
    let databases = tokio::spawn(tend_databases(host, stopping));
    pages.ready();
    tracing::info!("ready");
    shutdown.asked().await;
    pages.not_ready("stopping");
    stop.send_replace(true);
    // Each ends in order, or by force, within a bound of its own.
    let _ = databases.await;
    Ok(())
}

async fn start(settings: &Settings, pages: &Pages, stopping: watch::Receiver<bool>) -> Result<Arc<Host>> {
    let common = &settings.common;
    let joining = JoiningNode::with_certificate(common, NodeKind::Sql, &[], pages).await?;
    joining.wait_for_control_store(pages).await?;
    let (transport, meta) = (joining.transport.clone(), joining.meta.clone());
    let region = Region::new(transport.clone(), meta, joining.control.clone());
    for mirror in [&region.databases.mirror, &region.backups, &region.peers.nodes] {
        mirror.filled(Instant::now() + START_MAX).await;
    }
    let mut installed = Installed::new(settings.postgresql.clone());
    let host = Arc::new(Host {
        region,
        address: common.address,
        data: common.data_dir.clone(),
        identity: common.identity_dir.clone(),
        log: common.run_dir.with_file_name("log"),
        programs: Mutex::new(installed.scan()),
        copying: Mutex::default(),
        reports: Mutex::default(),
        archived: Mutex::default(),
        measured: Mutex::default(),
        checks: tokio::sync::Mutex::default(),
        archive_wanted: Notify::new(),
    });
    pages.set_status({
        let host = host.clone();
        move || json!({"databases": &*host.reports.lock(), "postgresql": host.versions()})
    });
    let callers = [NodeKind::Control, NodeKind::Sql];
    transport.register(Kind::Engines, &callers, Arc::new(EnginesHandler(host.clone())));
    pages.register(|registry| registry.register_collector(Box::new(ServerMetrics(host.clone()))));
    let minute = Arc::new(Minute::default());
    publish(MetricSender::new(transport, joining.control.clone()), common.clock(), minute.clone());
    tokio::spawn(installed.watch(host.clone()));
    tokio::spawn(metrics::run(host.clone(), minute));
    let logins = Listener::bind(common.at(logins::PORT)).await.context("port for tokens")?;
    tokio::spawn(logins::run(host.clone(), logins));
    joining.serve(stopping).await?;
    joining.announce().await?;
    Ok(host)
}

/// Each database of this host has a task, until it is deleted or this node stops.
async fn tend_databases(host: Arc<Host>, stopping: watch::Receiver<bool>) {
    let wanted = || {
        let kept = std::fs::read_dir(&host.data).into_iter().flatten().flatten();
        let kept = kept.filter_map(|entry| entry.file_name().into_string().ok()).filter(|name| name.starts_with("db-"));
        // What was deleted while this host was away is still to be removed.
        host.region.here().into_iter().chain(kept).collect()
    };
    let tend = |id: String| {
        let (host, stopping) = (host.clone(), stopping.clone());
        async move { database::tend(host, &id, stopping).await }
    };
    supervise_all(host.region.databases.mirror.changed(), stopping.clone(), wanted, tend).await;
}
