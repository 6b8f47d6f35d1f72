//! The files of a server that a sql-node writes: settings, and who may connect.

use crate::logins::PORT;
use crate::restore::LOG;
use crate::session::SUPERUSER;
use breakwater_handover::Preload;
use breakwater_supervisor::Programs;
use std::fs;
use std::io;
use std::net::IpAddr;
use std::path::Path;

/// What holds for all servers. Replicas notice a dead primary, and try again, within seconds.
const COMMON: &str = "\
unix_socket_directories = 'pg_stat_tmp'
ssl = on
ssl_cert_file = 'server.crt'
ssl_key_file = 'server.key'
ssl_ca_file = 'ca.crt'
password_encryption = 'scram-sha-256'
shared_buffers = '32MB'
max_connections = 100
wal_level = replica
wal_log_hints = on
max_wal_senders = 20
max_replication_slots = 20
max_slot_wal_keep_size = '4GB'
max_prepared_transactions = 0
max_wal_size = '512MB'
min_wal_size = '64MB'
wal_keep_size = '256MB'
wal_receiver_status_interval = 1s
wal_retrieve_retry_interval = 200ms
wal_receiver_timeout = 2s
wal_sender_timeout = 2s
recovery_init_sync_method = syncfs
hot_standby = on
jit = off
log_line_prefix = '%m [%p] %q%u@%d '
";

/// The supervisor by the socket, other sql-nodes by their certificates. Clients follow.
const ACCESS: &str = "\
local   all          rdsadmin        peer map=supervisor
hostssl replication  rdsadmin   all  cert map=nodes
hostssl postgres     rdsadmin   all  cert map=nodes
host    all          rdsadmin   all  reject
";

/// What follows from a database's record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wanted {
    pub address: IpAddr,
    pub port: u16,
    /// The replica that each write waits for, by its name.
    pub standby: Option<String>,
    /// Where a replica receives from.
    pub primary: Option<Primary>,
    /// It is to become what a log in its folder makes of it.
    pub recovery: Option<Recovery>,
    pub settings: Vec<(String, String)>,
    /// The database whose users may have tokens as passwords.
    pub tokens: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovery {
    /// A time. None: all of the log.
    pub until: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Primary {
    pub address: IpAddr,
    pub port: u16,
    /// What the replica is called there.
    pub name: String,
    /// Only a standby's connection times out within seconds, for failovers. On a busy host that would abort other streams.
    pub is_standby: bool,
}

/// A value ends with its line, whatever stands in quotes.
fn quoted(value: &str) -> String {
    let value = value.replace('\\', "\\\\").replace('\'', "''");
    format!("'{}'", value.replace(|c: char| c.is_control(), " "))
}

impl Primary {
    /// The same primary, with the timeouts that suit a copy.
    pub fn for_copy(&self) -> Primary {
        Primary { is_standby: false, ..self.clone() }
    }

    /// For PostgreSQL's programs, which find the certificate in the folder `here`.
    pub fn conninfo(&self, here: &str) -> String {
        let timeouts = match self.is_standby {
            true => "connect_timeout=3",
            false => {
                "connect_timeout=20 options=-cwal_sender_timeout=60s keepalives_idle=20 keepalives_interval=10 keepalives_count=4"
            }
        };
        format!(
            "host={} port={} user={SUPERUSER} application_name={} {timeouts} sslmode=verify-ca sslrootcert={here}/ca.crt \
             sslcert={here}/server.crt sslkey={here}/server.key",
            self.address, self.port, self.name
        )
    }
}

impl Wanted {
    fn is_on(&self, name: &str) -> Option<bool> {
        self.settings.iter().find(|(known, _)| known == name).map(|(_, value)| value == "1")
    }

    /// Everybody else, with a password. Tokens travel as they are, so they need TLS.
    fn clients(&self) -> String {
        let tokens = self.tokens.as_ref().map(|database| {
            format!(
                "hostssl all +rds_iam all ldap ldapserver={} ldapport={PORT} ldapprefix=\"{database}/\"\nhost    all +rds_iam     all  reject\n",
                self.address
            )
        });
        let kind = if self.is_on("rds.force_ssl") == Some(false) { "host   " } else { "hostssl" };
        format!("{}{kind} all          all        all  scram-sha-256\n", tokens.unwrap_or_default())
    }

    /// `here`: how the server names its folder.
    fn text(&self, here: &str) -> String {
        let mut text = COMMON.to_owned();
        let mut set = |name: &str, value: &str| text.push_str(&format!("{name} = {}\n", quoted(value)));
        // A person's first: ours count where both are there.
        for (name, value) in &self.settings {
            set(name, value);
        }
        if self.is_on("rds.logical_replication") == Some(true) {
            set("wal_level", "logical");
        }
        // There it takes connections that this host has accepted for it.
        set("listen_addresses", &format!("{}, {}", self.address, Preload::NOWHERE));
        set("port", &self.port.to_string());
        let standby = self.standby.as_ref().map(|name| format!("\"{name}\""));
        set("synchronous_standby_names", &standby.unwrap_or_default());
        if let Some(primary) = &self.primary {
            set("primary_conninfo", &primary.conninfo(here));
            if !primary.is_standby {
                set("wal_receiver_timeout", "20s");
            }
        }
        if let Some(recovery) = &self.recovery {
            // Nobody connects before it is what it is to be.
            set("listen_addresses", "");
            // It would refuse to go on where its source had a parameter higher.
            set("hot_standby", "off");
            // A status above 125 aborts the recovery. A lower one, as from a full disk, would pass for the end of the log.
            set("restore_command", &format!("test -f {LOG}/%f || exit 1; cp {LOG}/%f \"%p\" || exit 255"));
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

/// The name of who runs this, as PostgreSQL finds it: by the user's number. A service and a container may have no `USER`.
fn user_name() -> io::Result<String> {
    let found = std::process::Command::new("id").arg("-un").output()?;
    if !found.status.success() {
        return Err(io::Error::other("PostgreSQL needs a user with a name, and the one that runs this node has none"));
    }
    Ok(String::from_utf8_lossy(&found.stdout).trim().to_owned())
}

/// Writes all of them but for the certificate.
pub fn configure(programs: &Programs, folder: &Path, wanted: &Wanted) -> io::Result<()> {
    let (_, here) = programs.command(folder, "postgres");
    programs.write(folder, "postgresql.conf", wanted.text(&here).as_bytes())?;
    // Copies have that of their source there.
    programs.write(folder, "postgresql.auto.conf", b"")?;
    programs.write(folder, "pg_hba.conf", format!("{ACCESS}{}", wanted.clients()).as_bytes())?;
    let me = user_name()?;
    let names =
        format!("supervisor root {SUPERUSER}\nsupervisor \"{me}\" {SUPERUSER}\nnodes /^sql-node-.*$ {SUPERUSER}\n");
    programs.write(folder, "pg_ident.conf", names.as_bytes())?;
    for (name, is_wanted) in
        [("standby.signal", wanted.primary.is_some()), ("recovery.signal", wanted.recovery.is_some())]
    {
        match (is_wanted, folder.join(name).exists()) {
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
    fn settings_are_text_and_ours_come_last() {
        let settings = vec![("work_mem".to_owned(), "4MB'\nport = 1".to_owned()), ("port".to_owned(), "1".to_owned())];
        let wanted = Wanted {
            address: [127, 0, 0, 1].into(),
            port: 25_433,
            standby: Some("g1_b".to_owned()),
            primary: None,
            recovery: None,
            settings,
            tokens: None,
        };
        let text = wanted.text("/x");
        assert!(text.contains("synchronous_standby_names = '\"g1_b\"'\n"));
        assert!(text.rfind("port = '25433'") > text.rfind("port = '1'"));
        assert!(text.contains("work_mem = '4MB'' port = 1'\n"));
        assert!(wanted.clients().starts_with("hostssl "));
        let open = Wanted { settings: vec![("rds.force_ssl".to_owned(), "0".to_owned())], ..wanted };
        assert!(open.clients().starts_with("host "));
    }
}
