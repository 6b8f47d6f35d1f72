//! The configuration files that a sql-node writes for a server: settings and client authentication.

use crate::postgres::credentials::{FOLDER, SOURCE_CA, SOURCE_PASSWORD};
use crate::postgres::iam_auth::PORT;
use crate::postgres::limits::{SENDERS_MIN, number};
use crate::postgres::rdsutils;
use crate::postgres::restore::WAL_FOLDER;
use crate::postgres::session::SUPERUSER;
use crate::postgres::version::major_version;
use breakwater_handover::Preload;
use breakwater_sql_contract::{ExternalSource, REPLICATION_ROLES, replication_role};
use breakwater_supervisor::Programs;
use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;

/// The settings of all servers. Replicas detect a dead primary and reconnect within seconds.
const COMMON: &str = "\
unix_socket_directories = 'pg_stat_tmp'
ssl = on
ssl_cert_file = 'pg_stat_tmp/server.crt'
ssl_key_file = 'pg_stat_tmp/server.key'
ssl_ca_file = 'pg_stat_tmp/ca.crt'
password_encryption = 'scram-sha-256'
shared_buffers = '32MB'
max_connections = 100
wal_level = replica
wal_log_hints = on
max_slot_wal_keep_size = '4GB'
max_prepared_transactions = 0
max_wal_size = '512MB'
min_wal_size = '64MB'
wal_keep_size = '256MB'
wal_receiver_status_interval = 1s
wal_retrieve_retry_interval = 200ms
wal_receiver_timeout = 2s
wal_sender_timeout = 2s
hot_standby = on
jit = off
track_io_timing = on
log_line_prefix = '%m [%p] %q%u@%d '
";
/// Version 13 lacks these.
const COMMON_FROM_14: &str = "recovery_init_sync_method = syncfs\ntrack_wal_io_timing = on\n";

/// The supervisor logs in through the socket, and replicas and programs with their servers' certificates. The rules
/// for clients follow.
const ACCESS: &str = "\
local   all          rdsadmin        peer map=supervisor
hostssl replication  rdsadmin   all  cert map=servers
hostssl postgres     rdsadmin   all  cert map=servers
host    all          rdsadmin   all  reject
";

/// A server's configuration, derived from the database's record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerConfig {
    pub address: IpAddr,
    pub port: u16,
    /// The name of the synchronous standby.
    pub standby: Option<String>,
    /// The server that a replica streams from.
    pub primary: Option<Primary>,
    /// The server replays the archived WAL in its folder.
    pub recovery: Option<Recovery>,
    pub settings: Vec<(String, String)>,
    /// The database's id, if IAM authentication is enabled.
    pub tokens: Option<String>,
    /// A regular expression for the certificates that log in as the superuser.
    pub certificate_names: String,
    pub is_encrypted: bool,
    /// The numbers of the roles with which replicas in other accounts and regions may connect.
    pub replication_roles: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovery {
    /// The target time. None replays all WAL.
    pub until: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Primary {
    pub address: IpAddr,
    pub port: u16,
    /// The replica's `application_name`.
    pub name: String,
    /// Only a standby's connection times out within seconds, for failovers. On a busy host that would abort other
    /// streams.
    pub is_standby: bool,
    /// The login at a source in another account or region. Without it the replica uses its own certificate.
    pub external: Option<ExternalSource>,
}

/// Quotes a value. Control characters are replaced, because a line break ends a value even inside quotes.
fn quoted(value: &str) -> String {
    let value = value.replace('\\', "\\\\").replace('\'', "''");
    format!("'{}'", value.replace(|c: char| c.is_control(), " "))
}

impl Primary {
    /// For a replica that is about to be promoted, and must receive nothing more.
    pub fn none() -> Primary {
        Primary {
            address: Ipv4Addr::UNSPECIFIED.into(),
            port: 0,
            name: String::new(),
            is_standby: true,
            external: None,
        }
    }

    /// The same primary, with the timeouts that suit a copy.
    pub fn for_copy(&self) -> Primary {
        Primary { is_standby: false, ..self.clone() }
    }

    /// The connection string for PostgreSQL's programs, which find the certificate in `visible_dir`.
    pub fn conninfo(&self, visible_dir: &str) -> String {
        let timeouts = match self.is_standby {
            true => "connect_timeout=3 options=-cwal_sender_timeout=2s",
            false => {
                "connect_timeout=20 options=-cwal_sender_timeout=60s keepalives_idle=20 keepalives_interval=10 keepalives_count=4"
            }
        };
        let dir = format!("{visible_dir}/{FOLDER}");
        let login = match &self.external {
            None => {
                format!("user={SUPERUSER} sslrootcert={dir}/ca.crt sslcert={dir}/server.crt sslkey={dir}/server.key")
            }
            // A certificate file that doesn't exist keeps libpq from using the one in the user's home folder.
            Some(source) => format!(
                "user={} passfile={dir}/{SOURCE_PASSWORD} channel_binding=require sslrootcert={dir}/{SOURCE_CA} \
                 sslcert={dir}/none",
                replication_role(source.role.unwrap_or_default())
            ),
        };
        let Primary { address, port, name, .. } = self;
        format!("host={address} port={port} application_name={name} {timeouts} sslmode=verify-ca {login}")
    }
}

impl ServerConfig {
    fn is_on(&self, name: &str) -> Option<bool> {
        self.settings.iter().find(|(setting, _)| setting == name).map(|(_, value)| value == "1")
    }

    /// The rules for replication roles, which never get an SQL session. Copies of a database contain its roles, so a
    /// role can replicate only where the record lists it.
    fn external_replicas(&self) -> String {
        let all: Vec<String> = (0..REPLICATION_ROLES).map(replication_role).collect();
        let allow = |role: &u8| format!("hostssl replication {} all scram-sha-256\n", replication_role(*role));
        let allowed: String = self.replication_roles.iter().map(allow).collect();
        format!("{allowed}host all {} all reject\n", all.join(","))
    }

    /// The rules for clients, which log in with a password. IAM tokens are sent in clear text, so they require TLS.
    fn clients(&self, module_checks_logins: bool) -> String {
        let kind = if self.is_on("rds.force_ssl") == Some(false) { "host   " } else { "hostssl" };
        let tokens = self.tokens.as_ref().map(|database| {
            if module_checks_logins {
                // The module requires a token or a password of these roles: see `rdsutils/login.rs`.
                return format!("{kind} all +rds_iam     all  trust\n");
            }
            format!(
                "hostssl all +rds_iam all ldap ldapserver={} ldapport={PORT} ldapprefix=\"{database}/\"\nhost    all +rds_iam     all  reject\n",
                self.address
            )
        });
        // This method accepts SCRAM passwords too.
        let is_md5 =
            |(name, value): &(String, String)| name == "password_encryption" && value.eq_ignore_ascii_case("md5");
        let method = if self.settings.iter().any(is_md5) { "md5" } else { "scram-sha-256" };
        format!("{}{kind} all          all        all  {method}\n", tokens.unwrap_or_default())
    }

    /// Returns `postgresql.conf`. `visible_dir` is the path under which the server sees its folder.
    fn text(&self, visible_dir: &str, major: Option<u32>) -> String {
        let is_from_14 = major != Some(13);
        let mut text = format!("{COMMON}{}", if is_from_14 { COMMON_FROM_14 } else { "" });
        let mut set = |name: &str, value: &str| text.push_str(&format!("{name} = {}\n", quoted(value)));
        // The user's settings come first, so that ours override them.
        for (name, value) in &self.settings {
            set(name, value);
        }
        for name in ["max_wal_senders", "max_replication_slots"] {
            set(name, &number(&self.settings, name).unwrap_or(0).max(SENDERS_MIN).to_string());
        }
        if self.is_on("rds.logical_replication") == Some(true) {
            set("wal_level", "logical");
        }
        if let Some(database) = &self.tokens {
            set("rds.iam_host", &self.address.to_string());
            set("rds.iam_port", &PORT.to_string());
            set("rds.iam_prefix", &format!("{database}/"));
        }
        if self.is_encrypted && is_from_14 {
            // FUSE doesn't pass `syncfs` on to the disk.
            set("recovery_init_sync_method", "fsync");
        }
        // The server receives handed-over connections on the placeholder address.
        set("listen_addresses", &format!("{}, {}", self.address, Preload::PLACEHOLDER_IP));
        set("port", &self.port.to_string());
        let standby = self.standby.as_ref().map(|name| format!("\"{name}\""));
        set("synchronous_standby_names", &standby.unwrap_or_default());
        if let Some(primary) = &self.primary {
            if *primary != Primary::none() && primary.external.as_ref().is_none_or(|source| source.role.is_some()) {
                set("primary_conninfo", &primary.conninfo(visible_dir));
            }
            if primary.external.is_some() {
                // The replica asks an idle source for a message after half of this, which bounds the lag it reports.
                set("wal_receiver_timeout", "10s");
                set("wal_retrieve_retry_interval", "1s");
            } else if !primary.is_standby {
                set("wal_receiver_timeout", "20s");
            } else {
                set("wal_receiver_timeout", "2s");
                // A failover waits for the replay.
                set("recovery_min_apply_delay", "0");
            }
        }
        if let Some(recovery) = &self.recovery {
            // No client may connect before the recovery is complete.
            set("listen_addresses", "");
            // A hot standby would stop if one of the source's limits was higher than its own.
            set("hot_standby", "off");
            // A status above 125 aborts the recovery. A lower one, as from a full disk, would pass for the end of the
            // log.
            set(
                "restore_command",
                &format!("test -f {WAL_FOLDER}/%f || exit 1; cp {WAL_FOLDER}/%f \"%p\" || exit 255"),
            );
            // No replica needs the replayed segments, and they would become part of a snapshot.
            set("wal_keep_size", "0");
            set("wal_recycle", "off");
            set("recovery_target_action", "promote");
            if let Some(until) = &recovery.until {
                set("recovery_target_time", until);
            }
        }
        text
    }
}

/// Returns this process's user name by its uid, as PostgreSQL does. `USER` may be unset in a service or a container.
fn user_name() -> io::Result<String> {
    let output = std::process::Command::new("id").arg("-un").output()?;
    if !output.status.success() {
        return Err(io::Error::other("this node's user has no name, which PostgreSQL requires"));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Writes all configuration files except the certificate.
pub fn configure(programs: &Programs, folder: &Path, config: &ServerConfig) -> io::Result<()> {
    let (_, visible_dir) = programs.command(folder, "postgres");
    let mut text = config.text(&visible_dir, major_version(folder));
    if rdsutils::install_commit_module(programs, folder)? {
        text = rdsutils::preload(&text, rdsutils::COMMIT_MODULE);
    }
    let has_module = rdsutils::install(programs, folder)?;
    let module_checks_logins = has_module && major_version(folder) >= Some(rdsutils::ADMIN_OPTION_FROM);
    let text = if has_module { rdsutils::preload(&text, rdsutils::MODULE) } else { text };
    programs.write(folder, "postgresql.conf", text.as_bytes())?;
    // A copy contains its source's version of this file.
    programs.write(folder, "postgresql.auto.conf", b"")?;
    programs.write(
        folder,
        "pg_hba.conf",
        format!("{ACCESS}{}{}", config.external_replicas(), config.clients(module_checks_logins)).as_bytes(),
    )?;
    let me = user_name()?;
    let servers = &config.certificate_names;
    let names =
        format!("supervisor root {SUPERUSER}\nsupervisor \"{me}\" {SUPERUSER}\nservers /{servers} {SUPERUSER}\n");
    programs.write(folder, "pg_ident.conf", names.as_bytes())?;
    for (name, is_needed) in
        [("standby.signal", config.primary.is_some()), ("recovery.signal", config.recovery.is_some())]
    {
        match (is_needed, folder.join(name).exists()) {
            (true, false) => programs.write(folder, name, b"")?,
            (false, true) => fs::remove_file(folder.join(name))?,
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_settings_are_quoted_and_cannot_override_ours() {
        let settings = vec![("work_mem".to_owned(), "4MB'\nport = 1".to_owned()), ("port".to_owned(), "1".to_owned())];
        let config = ServerConfig {
            address: [127, 0, 0, 1].into(),
            port: 25_433,
            standby: Some("g1_b".to_owned()),
            primary: None,
            recovery: None,
            settings,
            tokens: None,
            certificate_names: String::new(),
            is_encrypted: false,
            replication_roles: Vec::new(),
        };
        let text = config.text("/x", Some(15));
        assert!(text.contains("synchronous_standby_names = '\"g1_b\"'\n"));
        assert!(text.rfind("port = '25433'") > text.rfind("port = '1'"));
        assert!(text.contains("work_mem = '4MB'' port = 1'\n"));
        assert!(config.clients(false).starts_with("hostssl "));
        let open = ServerConfig { settings: vec![("rds.force_ssl".to_owned(), "0".to_owned())], ..config };
        assert!(open.clients(false).starts_with("host "));
    }
}
