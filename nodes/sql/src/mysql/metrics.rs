//! Samples a MariaDB or MySQL server. No query here takes a lock that a commit holds while it waits for the standby.

use super::accounts::IS_INTERNAL;
use super::dialect::Dialect;
use super::home::DATA;
use super::server::{IS_CLIENT, recorded_pid};
use super::session::Session;
use super::stream::Status;
use crate::error::SqlError;
use crate::metrics::{QUERY_TIMEOUT, Sample};
use crate::node::Host;
use breakwater_sql_contract::DatabaseRecord;
use std::fs;
use std::path::Path;

const STATUS: &str = "SHOW GLOBAL STATUS WHERE variable_name IN ('Innodb_data_reads', 'Innodb_data_writes',
    'Innodb_data_read', 'Innodb_data_written', 'Innodb_log_writes', 'Innodb_os_log_written')";
/// As in RDS, this is the lag of a replica that isn't replicating.
const LAG_WHEN_STOPPED: f64 = -1.0;

/// `SHOW BINARY LOGS` would wait behind the commits.
fn binary_log_bytes(home: &Path) -> Result<u64, SqlError> {
    let is_log = |name: &str| name.strip_prefix("binlog.").is_some_and(|number| number.parse::<u64>().is_ok());
    let files = fs::read_dir(home.join(DATA))?.flatten().filter(|file| file.file_name().to_str().is_some_and(is_log));
    Ok(files.filter_map(|file| file.metadata().ok()).map(|metadata| metadata.len()).sum())
}

pub async fn sample(host: &Host, record: &DatabaseRecord) -> Result<Sample, SqlError> {
    let home = host.storage(&record.id)?.files();
    let is_replica = record.source.is_some() || record.group.primary != host.region.me;
    query(&mut Session::open(&home, record).await?, &home, is_replica).await
}

pub async fn query(session: &mut Session, home: &Path, is_replica: bool) -> Result<Sample, SqlError> {
    let count = format!(
        "SELECT count(*) FROM information_schema.processlist
         WHERE {IS_CLIENT} AND NOT {IS_INTERNAL} AND user <> 'unauthenticated user'"
    );
    let connections = session.value(&count, QUERY_TIMEOUT).await?;
    let rows = session.query(STATUS, QUERY_TIMEOUT).await?;
    let total = |name: &str| {
        let row = rows.iter().find(|row| row.first().and_then(Option::as_deref) == Some(name));
        row.and_then(|row| row.get(1)?.as_ref()?.parse::<f64>().ok()).unwrap_or_default()
    };
    // MySQL includes the redo log in the totals of the data.
    let redo = |name| if session.dialect == Dialect::Mariadb { total(name) } else { 0.0 };
    let mut values = vec![
        ("DatabaseConnections", connections.parse().map_err(|_| SqlError::UnexpectedResponse("a number"))?),
        ("BinLogDiskUsage", binary_log_bytes(home)? as f64),
        ("ReadIOPS", total("Innodb_data_reads")),
        ("WriteIOPS", total("Innodb_data_writes") + redo("Innodb_log_writes")),
        ("ReadThroughput", total("Innodb_data_read")),
        ("WriteThroughput", total("Innodb_data_written") + redo("Innodb_os_log_written")),
    ];
    if is_replica {
        let lag = Status::read(session).await?.lag;
        values.push(("ReplicaLag", lag.map_or(LAG_WHEN_STOPPED, |lag| lag.as_secs_f64())));
    }
    Ok(Sample { values, pid: recorded_pid(home), io: None })
}
