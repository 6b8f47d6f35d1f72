//! The installed programs of one version of MariaDB or MySQL.

use super::dialect::Dialect;
use crate::error::SqlError;
use crate::installed::Package;
use crate::installed::system::plugin_folder;
use crate::node::Host;
use breakwater_sql_contract::Engine;
use std::path::PathBuf;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Installation {
    pub dialect: Dialect,
    /// The installed version, whose minor part may differ from the requested one.
    pub version: String,
    /// The server's `basedir`. The client programs are in its `bin`.
    pub prefix: PathBuf,
    pub server: PathBuf,
    pub plugins: PathBuf,
}

impl Installation {
    /// Returns the installation with the same major version. It fails while that is being downloaded.
    pub fn find(host: &Host, engine: Engine, version: &str) -> Result<Installation, SqlError> {
        Ok(host.installed.find(engine, version)?.into())
    }
}

impl From<Package> for Installation {
    fn from(Package { engine, version, prefix, server, .. }: Package) -> Installation {
        Installation { dialect: Dialect::of(engine), version, plugins: plugin_folder(&prefix), prefix, server }
    }
}
