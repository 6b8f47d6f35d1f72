//! Starts a sql-node, runs it, and shuts it down gracefully.

use crate::cpu::CpuLimits;
use crate::database::Database;
use crate::error::SqlError;
use crate::handler::EnginesHandler;
use crate::installed::Installed;
use crate::metrics::{self, MetricValues, ServerMetrics};
use crate::mysql::Mysql;
use crate::postgres::Postgres;
use crate::postgres::iam_auth;
use crate::region::Region;
use crate::settings::Settings;
use crate::storage::{MYSQL_FOLDER, Storage};
use anyhow::{Context, Result};
use breakwater_backup_contract::Restore;
use breakwater_bootstrap::JoiningNode;
use breakwater_metrics::{MetricSender, Minute, publish};
use breakwater_net::Listener;
use breakwater_node::{Pages, Shutdown};
use breakwater_sql_contract::{Engine, EngineVersion, Report};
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

const RETRY_DELAY: Duration = Duration::from_secs(1);
const START_TIMEOUT: Duration = Duration::from_secs(3_600);

/// The state that all databases on a host share.
pub struct Host {
    pub region: Region,
    pub address: IpAddr,
    pub data: PathBuf,
    pub restore: Restore,
    pub identity: PathBuf,
    pub log: PathBuf,
    pub installed: Arc<Installed>,
    /// The databases of which a read replica on this host is taking a copy.
    pub copying: Mutex<BTreeSet<String>>,
    /// The storage of the encrypted databases that are mounted.
    pub unlocked: Mutex<BTreeMap<String, Storage>>,
    pub reports: Mutex<BTreeMap<String, Report>>,
    /// The WAL position up to which each database is archived.
    pub archived: Mutex<BTreeMap<String, u64>>,
    pub metric_values: Mutex<MetricValues>,
    /// Serializes parameter checks, which share one folder.
    pub check_lock: tokio::sync::Mutex<()>,
    /// Wakes the archivers when a caller is waiting for them.
    pub archive_requested: Notify,
    pub cpu: CpuLimits,
    pub power: crate::power::Power,
    pub lags: crate::database::Lags,
    pub live_servers: crate::mysql::LiveServers,
}

impl Host {
    /// The folder of a database on this host.
    pub fn folder(&self, id: &str) -> PathBuf {
        self.data.join(id)
    }

    pub fn unencrypted_storage(&self, id: &str, engine: Engine) -> Storage {
        Storage::unencrypted(self.folder(id), self.log.clone(), engine)
    }

    /// Fails if the database is encrypted and not mounted.
    pub fn storage(&self, id: &str) -> Result<Storage, SqlError> {
        match self.region.databases.get(id)?.map(|(_, record)| record) {
            Some(record) if record.encryption.is_some() => {
                self.unlocked.lock().get(id).cloned().ok_or(SqlError::Locked)
            }
            record => Ok(self.unencrypted_storage(id, record.map(|record| record.engine).unwrap_or_default())),
        }
    }

    /// The folders for templates: the one that the machine's hosts share, and this host's own.
    pub fn caches(&self) -> [&std::path::Path; 2] {
        [self.installed.folder(), &self.data]
    }

    pub fn engine_versions(&self) -> Vec<EngineVersion> {
        self.installed.versions()
    }

    /// Returns PostgreSQL's programs of the same major version. It fails while they are being downloaded.
    pub fn programs(&self, version: &str) -> Result<Programs, SqlError> {
        self.installed.postgres(version)
    }

    /// The versions of the system's PostgreSQL, which are all that control nodes of earlier builds may offer.
    pub fn versions(&self) -> Vec<String> {
        let system = self.installed.system_versions().into_iter();
        system.filter(|system| system.engine == Engine::Postgres).map(|system| system.version).collect()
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
    let databases = tokio::spawn(supervise_databases(host.clone(), stopping));
    pages.ready();
    tracing::info!("ready");
    shutdown.asked().await;
    pages.not_ready("stopping");
    stop.send_replace(true);
    // Each server stops gracefully, or is killed after its own timeout.
    let _ = databases.await;
    host.cpu.remove_all();
    Ok(())
}

async fn start(settings: &Settings, pages: &Pages, stopping: watch::Receiver<bool>) -> Result<Arc<Host>> {
    let common = &settings.common;
    let joining = JoiningNode::with_certificate(common, NodeKind::Sql, &[], pages).await?;
    joining.wait_for_control_store(pages).await?;
    let (transport, meta) = (joining.transport.clone(), joining.meta.clone());
    let region = Region::new(transport.clone(), meta, joining.control.clone());
    for mirror in [&region.databases.mirror, &region.backups, &region.peers.nodes] {
        mirror.filled(Instant::now() + START_TIMEOUT).await;
    }
    let host = Arc::new(Host {
        region,
        address: common.address,
        data: common.data_dir.clone(),
        restore: Restore::new(&common.data_dir, &common.run_dir),
        identity: common.identity_dir.clone(),
        log: common.run_dir.with_file_name("log"),
        installed: Installed::start(settings.engines.clone()),
        copying: Mutex::default(),
        unlocked: Mutex::default(),
        reports: Mutex::default(),
        archived: Mutex::default(),
        metric_values: Mutex::default(),
        lags: Default::default(),
        live_servers: Default::default(),
        check_lock: tokio::sync::Mutex::default(),
        archive_requested: Notify::new(),
        power: crate::power::Power { zone: common.zone.clone(), clock: common.clock() },
        cpu: CpuLimits::new(common.name.to_string(), common.run_dir.clone()),
    });
    pages.set_status({
        let host = host.clone();
        move || json!({"databases": &*host.reports.lock(), "postgresql": host.versions()})
    });
    let rehearsals = host.region.rehearsals.clone();
    pages.action(breakwater_rehearsal::LIST_PATH, move |_| std::future::ready(Ok(json!(rehearsals.switches()))));
    let callers = [NodeKind::Control, NodeKind::Sql];
    transport.register(Kind::Engines, &callers, Arc::new(EnginesHandler(host.clone())));
    pages.register(|registry| registry.register_collector(Box::new(ServerMetrics(host.clone()))));
    let minute = Arc::new(Minute::default());
    publish(MetricSender::new(transport, joining.control.clone()), common.clock(), minute.clone());
    tokio::spawn(metrics::run(host.clone(), minute));
    let iam_auth = Listener::bind(common.at(iam_auth::PORT)).await.context("IAM authentication port")?;
    tokio::spawn(iam_auth::run(host.clone(), iam_auth));
    crate::database::region_backup::serve(host.clone(), &common.run_dir)?;
    joining.serve(stopping).await?;
    joining.announce().await?;
    Ok(host)
}

/// Runs a task for each database on this host, until the database is deleted or this node stops.
async fn supervise_databases(host: Arc<Host>, stopping: watch::Receiver<bool>) {
    let desired = || {
        let on_disk = std::fs::read_dir(&host.data).into_iter().flatten().flatten();
        let on_disk =
            on_disk.filter_map(|entry| entry.file_name().into_string().ok()).filter(|name| name.starts_with("db-"));
        // Databases that were deleted while this host was down still have files to remove.
        host.region.local_databases().into_iter().chain(on_disk).collect()
    };
    let supervise = |id: String| supervise_database(host.clone(), id, stopping.clone());
    supervise_all(host.region.databases.mirror.changed(), stopping.clone(), desired, supervise).await;
}

/// Returns a database's engine. The mirror may be stale, so only the control store can show that it has been deleted.
async fn engine_of(host: &Host, id: &str) -> Result<Engine, SqlError> {
    let databases = &host.region.databases;
    if databases.get(id)?.is_none() {
        databases.read(id).await?;
    }
    // Both dialects remove their files in the same way.
    let by_files = || if host.folder(id).join(MYSQL_FOLDER).exists() { Engine::Mysql } else { Engine::Postgres };
    Ok(databases.get(id)?.map_or_else(by_files, |(_, record)| record.engine))
}

async fn supervise_database(host: Arc<Host>, id: String, stopping: watch::Receiver<bool>) {
    match engine_of(&host, &id).await {
        Ok(Engine::Postgres) => Database::<Postgres>::new(host, &id, Engine::Postgres).supervise(stopping).await,
        Ok(engine) => Database::<Mysql>::new(host, &id, engine).supervise(stopping).await,
        Err(error) => {
            tracing::warn!(database = id, %error, "failed to read the database's record, will retry");
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}
