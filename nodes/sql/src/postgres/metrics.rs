//! Samples a PostgreSQL server.

use super::external_lag::ExternalLags;
use super::session::Session;
use super::version::major_version;
use crate::error::SqlError;
use crate::metrics::{QUERY_TIMEOUT, Sample};
use crate::node::Host;
use breakwater_sql_contract::DatabaseRecord;
use std::path::Path;

/// Each metric's name and SQL expression.
const METRICS: [(&str, &str); 10] = [
    ("DatabaseConnections", "(SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend')"),
    (
        "ReplicaLag",
        // A replica that has replayed everything has no lag, however old the last commit is. One that waits on purpose
        // lags by at most its delay.
        "CASE WHEN NOT pg_is_in_recovery() THEN 0
              WHEN pg_last_wal_receive_lsn() = pg_last_wal_replay_lsn() THEN 0
              WHEN EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'RecoveryApplyDelay')
              THEN extract(epoch FROM least(clock_timestamp() - pg_last_xact_replay_timestamp(),
                                            current_setting('recovery_min_apply_delay')::interval))
              ELSE coalesce(extract(epoch FROM clock_timestamp() - pg_last_xact_replay_timestamp()), 0) END",
    ),
    ("TransactionLogsDiskUsage", "(SELECT sum(size) FROM pg_ls_waldir())"),
    ("MaximumUsedTransactionIDs", "(SELECT max(age(datfrozenxid)) FROM pg_database)"),
    (
        "OldestReplicationSlotLag",
        "CASE WHEN pg_is_in_recovery() THEN 0
              ELSE coalesce((SELECT max(pg_current_wal_lsn() - restart_lsn) FROM pg_replication_slots), 0) END",
    ),
    ("CommitThroughput", "(SELECT sum(xact_commit) FROM pg_stat_database)"),
    ("ReadIOPS", "(SELECT sum(blks_read) FROM pg_stat_database)"),
    ("WriteIOPS", "written.pages + (SELECT wal_write FROM pg_stat_wal)"),
    ("ReadThroughput", "(SELECT sum(blks_read) FROM pg_stat_database) * current_setting('block_size')::int"),
    (
        "WriteThroughput",
        "written.pages * current_setting('block_size')::int
              + (SELECT wal_bytes FROM pg_stat_wal)",
    ),
];

/// The SQL expressions for [`Sample::io`]. PostgreSQL counts and times the same writes only for its WAL.
const IO_TOTALS: [&str; 4] = [
    "(SELECT sum(blk_read_time) FROM pg_stat_database)",
    "(SELECT sum(blks_read) FROM pg_stat_database)",
    "(SELECT wal_write_time + wal_sync_time FROM pg_stat_wal)",
    "(SELECT wal_write FROM pg_stat_wal)",
];

/// Provides the columns that `pg_stat_wal` has in versions 14 to 17. Version 13 has no statistics of its WAL, so its
/// metrics count only the writes of pages.
fn wal_statistics(major: Option<u32>) -> String {
    let query = match major {
        Some(..14) => "VALUES (0, 0, 0, 0)",
        Some(14..18) | None => return String::new(),
        Some(18..) => {
            "SELECT sum(writes), (SELECT wal_bytes FROM pg_catalog.pg_stat_wal), sum(write_time), sum(fsync_time)
             FROM pg_stat_io WHERE object = 'wal'"
        }
    };
    format!("WITH pg_stat_wal (wal_write, wal_bytes, wal_write_time, wal_sync_time) AS ({query})")
}

/// The query for `written.pages`. Version 17 has removed these columns of `pg_stat_bgwriter`.
fn written_pages(major: Option<u32>) -> &'static str {
    if major < Some(17) {
        "SELECT buffers_checkpoint + buffers_clean + buffers_backend FROM pg_stat_bgwriter"
    } else {
        "SELECT sum(writes + coalesce(extends, 0)) FROM pg_stat_io WHERE object = 'relation'"
    }
}

/// Returns the values of [`METRICS`] and [`IO_TOTALS`].
pub async fn query(session: &Session, files: &Path) -> Result<Vec<Option<String>>, SqlError> {
    let all: Vec<&str> = METRICS.iter().map(|(_, sql)| *sql).chain(IO_TOTALS).collect();
    let major = major_version(files);
    let with = wal_statistics(major);
    let query = format!("{with} SELECT {} FROM ({}) AS written (pages)", all.join(", "), written_pages(major));
    session.query(&query, QUERY_TIMEOUT).await?.into_iter().next().ok_or(SqlError::UnexpectedResponse("a row"))
}

pub async fn sample(host: &Host, record: &DatabaseRecord, lags: &mut ExternalLags) -> Result<Sample, SqlError> {
    let files = host.storage(&record.id)?.files();
    let session = Session::open(&files, record.port(), "postgres").await?;
    let row = query(&session, &files).await?;
    let lag = lags.measure(host, record).await?;
    let values = METRICS.iter().zip(&row).map(|((name, _), value)| {
        (*name, lag.filter(|_| *name == "ReplicaLag").or_else(|| value.as_ref()?.parse().ok()).unwrap_or_default())
    });
    let total = |n: usize| row.get(METRICS.len() + n)?.as_ref()?.parse().ok();
    let pid_file = std::fs::read_to_string(files.join("postmaster.pid")).unwrap_or_default();
    Ok(Sample {
        values: values.collect(),
        pid: pid_file.lines().next().and_then(|line| line.trim().parse().ok()),
        io: Some(std::array::from_fn(|n| total(n).unwrap_or_default())),
    })
}
