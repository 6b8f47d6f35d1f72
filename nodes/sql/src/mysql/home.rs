//! A server's folder. All paths here are relative to it.

use crate::files::remove_tree;
use breakwater_supervisor::Programs;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::{fs, io};

/// The data directory, with the binary logs. Copies and backups contain nothing else.
pub const DATA: &str = "data";
pub const RELAY_LOGS: &str = "relay";
/// What this node writes for each start: configuration, credentials and libraries.
pub const RUN: &str = "run";
pub const TEMPORARY: &str = "tmp";
/// The general log and the slow query log.
pub const LOGS: &str = "logs";
/// The preloaded library records MariaDB's commit times here.
pub const COMMIT_TIMES: &str = "commit-times";

pub const SERVER_CONFIG: &str = "run/server.cnf";
/// With this file, the engine's programs log in as the administrator.
pub const CLIENT_CONFIG: &str = "run/client.cnf";
pub const INIT_FILE: &str = "run/init.sql";
pub const SOCKET: &str = "run/socket";
pub const PID_FILE: &str = "run/pid";
/// It exists while commits wait for a standby. The preloaded library requests barriers in it.
pub const BARRIERS: &str = "run/barriers";
/// The server was last started to replicate as a standby.
pub const IS_STANDBY: &str = "run/is-standby";
/// The preloaded library creates it when a standby is sent a statement that it can't repeat exactly.
pub const NEEDS_COPY: &str = "run/needs-copy";
pub const CA: &str = "run/ca.crt";
/// The CA of a source in another region.
pub const SOURCE_CA: &str = "run/source-ca.crt";
pub const BINARY_LOG_INDEX: &str = "data/binlog.index";
/// MySQL's UUID. A server that starts without this file gets a new one.
pub const IDENTITY: &str = "data/auto.cnf";

/// Creates the folders that are missing, except for [`DATA`].
pub fn create(programs: &Programs, home: &Path) -> io::Result<()> {
    if let Some(parent) = home.parent() {
        fs::create_dir_all(parent)?;
    }
    for path in ["", RELAY_LOGS, RUN, TEMPORARY, LOGS, COMMIT_TIMES].map(|name| home.join(name)) {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&path)?;
        programs.chown(&path)?;
    }
    Ok(())
}

/// Removes a file or a folder, if it exists.
pub fn remove(path: &Path) -> io::Result<()> {
    let result = if path.is_dir() { remove_tree(path) } else { fs::remove_file(path) };
    result.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// Writes a file for the server, unless it is current. That lets a server restart on a full disk.
pub fn write(programs: &Programs, home: &Path, name: &str, content: &[u8]) -> io::Result<()> {
    match fs::read(home.join(name)).is_ok_and(|existing| existing == content) {
        true => Ok(()),
        false => programs.write(home, name, content),
    }
}
