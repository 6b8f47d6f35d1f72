//! Starts a server without a region, for `breakwater doctor`.

use super::config::{ServerConfig, configure};
use super::creation::{INITDB_TIMEOUT, initdb};
use super::metrics;
use super::server::Server;
use super::session::Session;
use crate::error::SqlError;
use breakwater_supervisor::{Programs, Timeout};
use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

/// It only names the socket in the server's folder.
const PORT: u16 = 5_432;
const START_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Creates a database in a new folder, starts it with a node's configuration and modules, and reads its metrics.
pub async fn run(programs: &Programs, version: &str, folder: &Path) -> Result<(), SqlError> {
    fs::create_dir(folder)?;
    programs.chown(folder)?;
    initdb(programs, folder, version, false, INITDB_TIMEOUT).await?;
    let config = ServerConfig {
        address: Ipv4Addr::LOCALHOST.into(),
        port: PORT,
        standby: None,
        primary: None,
        recovery: None,
        settings: Vec::new(),
        tokens: None,
        certificate_names: "^$".to_owned(),
        is_encrypted: false,
        replication_roles: Vec::new(),
    };
    configure(programs, folder, &config)?;
    programs.write(folder, "postgresql.auto.conf", b"listen_addresses = ''\nssl = off\n")?;
    let log = folder.join("server.log");
    let mut server = Server::start(programs, folder, None, &log)?;
    let result = query(&mut server, folder, &log).await;
    // Only a graceful stop releases the shared memory.
    server.stop().await;
    result
}

async fn query(server: &mut Server, folder: &Path, log: &Path) -> Result<(), SqlError> {
    let mut timeout = Timeout::for_progress(START_TIMEOUT, Some(server.pid));
    let session = loop {
        match Session::open(folder, PORT, "postgres").await {
            Ok(session) => break session,
            Err(error) if timeout.has_expired() => return Err(error),
            Err(_) if server.is_running() => tokio::time::sleep(POLL_INTERVAL).await,
            Err(_) => {
                let log = fs::read_to_string(log)?;
                let reason = log.lines().find(|line| line.contains("FATAL")).or(log.lines().next_back());
                return Err(SqlError::StartFailed(reason.unwrap_or("no reason given").to_owned()));
            }
        }
    };
    metrics::query(&session, folder).await.map(drop).map_err(|error| SqlError::context("it has no metrics", error))
}
