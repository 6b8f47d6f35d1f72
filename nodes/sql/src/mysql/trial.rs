//! Starts a server without a region, for `breakwater doctor`.

use super::config::ServerConfig;
use super::server::Server;
use super::tools::Tools;
use super::{creation, home, metrics, sandbox};
use crate::error::SqlError;
use crate::installed::Package;
use breakwater_sql_contract::{DatabaseRecord, Master, Secret};
use breakwater_supervisor::{Programs, User};
use std::path::Path;

/// Creates a database in a new folder, starts it confined and with a node's configuration and libraries, and reads its
/// metrics. `cache` is the folder of the templates.
pub async fn run(package: &Package, cache: &Path, home: &Path) -> Result<(), SqlError> {
    let secret = hex::encode(rand::random::<[u8; 16]>());
    let programs = Programs::new(package.bin(), User::with_id(sandbox::user_id(secret.as_bytes(), 0)));
    let tools = Tools { installation: package.clone().into(), programs };
    let host = "sql-node-a1".parse().expect("the name is valid");
    let master = Master { name: String::new(), verifier: String::new() };
    let record = DatabaseRecord {
        internal_secret: Some(Secret(secret)),
        ..DatabaseRecord::new("trial", host, package.engine, package.version.clone(), master)
    };
    home::create(&tools.programs, home)?;
    creation::create(&[cache], &tools, home, &record).await?;
    let mut server = Server::start(&tools, home, &record, &ServerConfig::default(), &home.join("server.log")).await?;
    let result = async {
        let mut session = server.wait_until_ready(home, &record).await?;
        metrics::query(&mut session, home, true).await.map_err(|error| SqlError::context("it has no metrics", error))
    };
    let result = result.await.map(drop);
    server.kill().await;
    result
}
