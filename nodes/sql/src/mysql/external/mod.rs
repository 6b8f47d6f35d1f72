//! Replicas in other accounts and regions, which reach only their source's endpoint.
//!
//! Their first copy passes through a private server, which has no port.

mod clone;
mod dump;
mod rows;

use super::config::{Options, ServerConfig};
use super::dialect::Dialect;
use super::server::Server;
use super::session::Session;
use super::stream::Upstream;
use super::tools::Tools;
use super::{creation, home};
use crate::error::SqlError;
use crate::node::Host;
use breakwater_sql_contract::DatabaseRecord;
use std::path::Path;

pub fn user(role: u8) -> String {
    format!("rdsrepl{role}")
}

/// The privileges with which such a replica copies and follows its source. MariaDB shows triggers, events and views
/// that call functions only with the last three. MySQL's `SYSTEM_USER` protects the account from the master user.
pub fn privileges(dialect: Dialect) -> &'static str {
    dialect.choose(
        "REPLICATION SLAVE, SELECT, SHOW VIEW, TRIGGER, EVENT, EXECUTE",
        "REPLICATION SLAVE, BACKUP_ADMIN, SYSTEM_USER",
    )
}

async fn connect(dialect: Dialect, source: &Upstream) -> Result<Session, SqlError> {
    let login = (source.user.as_str(), source.password.0.as_str());
    Session::remote(dialect, source.address, login, source.ca_pem.clone().into_bytes()).await
}

struct PrivateServer<'a> {
    tools: &'a Tools,
    home: &'a Path,
    record: &'a DatabaseRecord,
    log: &'a Path,
}

impl PrivateServer<'_> {
    async fn start(&self, overrides: Options) -> Result<(Server, Session), SqlError> {
        let config = ServerConfig { address: None, settings: self.record.settings.clone(), overrides };
        let mut server = Server::start(self.tools, self.home, self.record, &config, self.log).await?;
        let session = server.wait_until_ready(self.home, self.record).await?;
        Ok((server, session))
    }
}

/// As [`super::archive::fetch_copy`], through the source's endpoint.
pub async fn fetch_copy(
    host: &Host,
    tools: &Tools,
    home: &Path,
    record: &DatabaseRecord,
    source: &Upstream,
    log: &Path,
) -> Result<(), SqlError> {
    creation::create(&host.caches(), tools, home, record).await?;
    home::write(&tools.programs, home, source.ca_file(), source.ca_pem.as_bytes())?;
    let private = PrivateServer { tools, home, record, log };
    match tools.dialect() {
        Dialect::Mariadb => dump::copy(&private, source).await,
        Dialect::Mysql => clone::copy(&private, source).await,
    }
}
