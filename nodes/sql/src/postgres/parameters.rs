//! Lists PostgreSQL's parameters, and which of them users may set. PostgreSQL itself validates most values.

mod extra;

use crate::error::SqlError;
use breakwater_sql_contract::Parameter;
use breakwater_supervisor::Programs;
use std::fs;
use std::path::Path;
use std::time::Duration;

const PROGRAM_TIMEOUT: Duration = Duration::from_secs(10);
/// The groups in which no parameter gives access to the server's files, programs or network.
const MODIFIABLE_GROUPS: [&str; 13] = [
    "Autovacuum",
    "Client Connection Defaults / Locale and Formatting",
    "Client Connection Defaults / Statement Behavior",
    "Lock Management",
    "Query Tuning",
    "Reporting and Logging / What to Log",
    "Reporting and Logging / When to Log",
    "Resource Usage",
    "Statistics",
    "Vacuuming",
    "Version and Platform Compatibility",
    "Write-Ahead Log / Checkpoints",
    "Error Handling",
];
const MODIFIABLE_NAMES: &[&str] = &[
    "authentication_timeout",
    "client_connection_check_interval",
    "commit_delay",
    "commit_siblings",
    "gin_fuzzy_search_limit",
    "hot_standby_feedback",
    "max_active_replication_origins",
    "max_connections",
    "max_logical_replication_workers",
    "max_parallel_apply_workers_per_subscription",
    "max_replication_slots",
    "max_slot_wal_keep_size",
    "max_standby_archive_delay",
    "max_standby_streaming_delay",
    "max_sync_workers_per_subscription",
    "max_wal_senders",
    "md5_password_warnings",
    "password_encryption",
    "recovery_prefetch",
    "reserved_connections",
    "scram_iterations",
    "session_preload_libraries",
    "shared_preload_libraries",
    "ssl_min_protocol_version",
    "synchronous_commit",
    "tcp_keepalives_count",
    "tcp_keepalives_idle",
    "tcp_keepalives_interval",
    "tcp_user_timeout",
    "track_commit_timestamp",
    "vacuum_defer_cleanup_age",
    "wal_buffers",
    "wal_compression",
    "wal_decode_buffer_size",
    "wal_keep_size",
    "wal_receiver_timeout",
    "wal_sender_timeout",
    "wal_skip_threshold",
    "wal_writer_delay",
    "wal_writer_flush_after",
];
/// These could prevent a server from starting, are set by this node, or affect only the superuser.
const EXCLUDED_NAMES: [&str; 9] = [
    "allow_alter_system",
    "cluster_name",
    "data_sync_retry",
    "dynamic_shared_memory_type",
    "log_line_prefix",
    "recovery_init_sync_method",
    "restart_after_crash",
    "shared_memory_type",
    // Up to version 14. Backups omit the folder that it names.
    "stats_temp_directory",
];

fn is_modifiable(name: &str, group: &str) -> bool {
    let is_allowed =
        MODIFIABLE_GROUPS.iter().any(|allowed| group.starts_with(allowed)) || MODIFIABLE_NAMES.contains(&name);
    is_allowed && !EXCLUDED_NAMES.contains(&name)
}

/// Parses a line of `postgres --describe-config`.
fn parse(line: &str) -> Option<Parameter> {
    let mut parts = line.split('\t');
    let mut next = || parts.next().map(str::to_owned);
    let (name, context, group, kind) = (next()?, next()?, next()?, next()?);
    let (_default, min, max) = (next()?, next()?, next()?);
    let description = next()?;
    // Internal parameters are fixed at compile time.
    (context != "internal").then(|| Parameter {
        is_modifiable: is_modifiable(&name, &group),
        is_static: context == "postmaster",
        kind: kind.to_lowercase(),
        range: extra::range(&name).or_else(|| (!min.is_empty()).then(|| format!("{min}-{max}"))),
        description,
        name,
    })
}

pub async fn all(programs: &Programs, folder: &Path) -> Result<Vec<Parameter>, SqlError> {
    let text = programs.run(folder, "postgres", |_| vec!["--describe-config".to_owned()], PROGRAM_TIMEOUT).await?;
    let mut all: Vec<Parameter> = text.lines().filter_map(parse).chain(extra::added()).collect();
    all.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(all)
}

/// Has PostgreSQL validate these settings in a scratch folder, without starting a server.
pub async fn check(programs: &Programs, folder: &Path, settings: &[(String, String)]) -> Result<(), SqlError> {
    settings.iter().try_for_each(|(name, value)| extra::check(name, value)).map_err(SqlError::InvalidRequest)?;
    fs::create_dir_all(folder)?;
    fs::write(folder.join("postgresql.conf"), b"")?;
    programs.chown(folder)?;
    let arguments = |visible_dir: &str| {
        let fixed = ["-D", visible_dir, "-C", "port"].map(str::to_owned);
        let each = settings.iter().flat_map(|(name, value)| ["-c".to_owned(), format!("{name}={value}")]);
        fixed.into_iter().chain(each).collect()
    };
    programs.run(folder, "postgres", arguments, PROGRAM_TIMEOUT).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_that_affect_the_host_are_not_modifiable() {
        let line =
            |name: &str, group: &str| parse(&format!("{name}\tsighup\t{group}\tINTEGER\t0\t1\t9\tCounts.\t")).unwrap();
        for (name, group) in [
            ("archive_command", "Write-Ahead Log / Archiving"),
            ("local_preload_libraries", "Client Connection Defaults / Shared Library Preloading"),
            ("ssl_passphrase_command", "Connections and Authentication / SSL"),
            ("shared_memory_type", "Resource Usage / Memory"),
        ] {
            assert!(!line(name, group).is_modifiable, "{name}");
        }
        let parameter = line("work_mem", "Resource Usage / Memory");
        assert!(parameter.is_modifiable && !parameter.is_static);
        assert_eq!((parameter.kind.as_str(), parameter.range.as_deref()), ("integer", Some("1-9")));
        assert_eq!(parse("half a line\tuser"), None);
    }
}
