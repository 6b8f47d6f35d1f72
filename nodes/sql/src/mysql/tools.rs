//! Runs the engine's programs for one database.

use super::config::{Options, option};
use super::dialect::Dialect;
use super::home::{self, CLIENT_CONFIG, COMMIT_TIMES, DATA, LOGS, RELAY_LOGS, RUN, SERVER_CONFIG, TEMPORARY};
use super::installation::Installation;
use super::{iam_auth, mysqlutils, plugins, sandbox};
use crate::error::SqlError;
use crate::node::Host;
use crate::storage::Storage;
use breakwater_handover::Preload;
use breakwater_sql_contract::DatabaseRecord;
use breakwater_supervisor::{Programs, User, run_command};
use std::net::{SocketAddr, SocketAddrV4};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::process::Command;

const ENV: &str = "/usr/bin/env";
/// A server that accepts clients can write only to these folders. Other programs can write to all of the server's.
const WRITABLE_WITH_CLIENTS: [&str; 6] = [DATA, RELAY_LOGS, RUN, TEMPORARY, LOGS, COMMIT_TIMES];
const WRITABLE_ALL: [&str; 1] = ["."];
/// The program that waits for the server is idle, so this must outlast the longest statement.
const REPLAY_TIMEOUT: Duration = Duration::from_secs(24 * 3_600);
/// The log doesn't record the settings that let a statement succeed, so a replay must use the most permissive ones.
const REPLAY_SETTINGS: &str =
    "sql_log_off = 1, long_query_time = 31536000, innodb_strict_mode = 0, max_heap_table_size = 4294966272";

#[derive(Clone)]
pub struct Tools {
    pub installation: Installation,
    /// They run as the database's own user.
    pub programs: Programs,
}

impl Tools {
    pub fn of(host: &Host, record: &DatabaseRecord) -> Result<Tools, SqlError> {
        let installation = Installation::find(host, record.engine, &record.version)?;
        let user = User::with_id(sandbox::user_id(&breakwater_identity::first_ca_pem(&host.identity)?, record.number));
        let programs = Programs::new(installation.prefix.join("bin"), user);
        Ok(Tools { installation, programs })
    }

    pub fn in_storage(self, storage: &Storage) -> Tools {
        Tools { programs: storage.programs(self.programs), ..self }
    }

    pub fn dialect(&self) -> Dialect {
        self.installation.dialect
    }

    /// The path under which programs see a server's folder.
    pub fn visible(&self, home: &Path) -> String {
        self.programs.command(home, ENV).1
    }

    fn confined(&self, home: &Path, writable: &[&str], environment: Vec<String>, program: &Path) -> Command {
        let (mut command, visible_home) =
            sandbox::command(&self.programs, &self.installation.prefix, home, writable, ENV);
        command.args(["-i", "-C", &visible_home, "PATH=/usr/bin:/bin", "LC_ALL=C", "TZ=UTC"]);
        command.arg(format!("TMPDIR={visible_home}/{TEMPORARY}")).args(environment).arg(program);
        command.current_dir("/").stdin(Stdio::null()).kill_on_drop(true);
        command
    }

    /// Returns the command for a program in the engine's `bin`, or at an absolute path. It runs in the server's folder,
    /// and can reach no other.
    pub fn command(&self, home: &Path, program: impl AsRef<Path>) -> Command {
        self.confined(home, &WRITABLE_ALL, Vec::new(), &self.programs.bin().join(program))
    }

    /// As [`Tools::command`], for a program that logs in as the administrator.
    pub fn client(&self, home: &Path, program: &str) -> Command {
        let mut command = self.command(home, program);
        command.arg(format!("--defaults-file={CLIENT_CONFIG}"));
        command
    }

    /// Installs the libraries that a server loads, and returns the options that locate the server's own files.
    pub fn install_libraries(&self, home: &Path) -> Result<Options, SqlError> {
        crate::files::adopt(home, DATA, &[plugins::FOLDER])?;
        home::write(&self.programs, &home.join(RUN), Preload::FILE, Preload::library())?;
        mysqlutils::install(&self.programs, home)?;
        plugins::install(&self.installation, home)?;
        Ok(vec![
            option("basedir", self.installation.prefix.display()),
            option("plugin_dir", format!("{}/{}", self.visible(home), plugins::FOLDER)),
            option("plugin_load_add", iam_auth::PLUGIN_FILE),
        ])
    }

    /// Returns the command for a server. With an `address`, processes on this host can hand over connections to it.
    pub fn server(&self, home: &Path, address: Option<SocketAddr>) -> Command {
        let visible_home = self.visible(home);
        let handover = match address {
            Some(SocketAddr::V4(server)) => Preload {
                bind_address: SocketAddrV4::new(Preload::PLACEHOLDER_IP, server.port()),
                server,
                name: breakwater_handover::name(server.into()),
                lease: None,
            }
            .environment(&format!("{visible_home}/{RUN}")),
            _ => None,
        };
        let placeholder = if handover.is_some() { format!(",{}", Preload::PLACEHOLDER_IP) } else { String::new() };
        let environment = mysqlutils::preloaded(handover.unwrap_or_default());
        let writable: &[&str] = if address.is_some() { &WRITABLE_WITH_CLIENTS } else { &WRITABLE_ALL };
        let mut command = self.confined(home, writable, environment, &self.installation.server);
        command.arg(format!("--defaults-file={visible_home}/{SERVER_CONFIG}"));
        command.args(address.map(|address| format!("--bind-address={}{placeholder}", address.ip())));
        command
    }

    /// Whether a running server has the library that syncs its relay log once before each acknowledgement. Without it,
    /// the server must sync each event.
    pub fn syncs_before_acknowledging(&self, pid: u32) -> bool {
        mysqlutils::syncs_before_acknowledging(pid)
    }

    /// Applies binary logs to the running server, with their GTIDs. `arguments` are those of `mysqlbinlog`.
    pub async fn replay(&self, home: &Path, arguments: &[String]) -> Result<(), SqlError> {
        let (decoder, client) = self.dialect().choose(("mariadb-binlog", "mariadb"), ("mysqlbinlog", "mysql"));
        // Routines must retain their comments. But MySQL rejects the decoder's own inside `CREATE TABLE ... SELECT`.
        let script = r#"set -o pipefail; decoder=$0 client=$1 config=$2 settings=$3; shift 3
            "$decoder" --no-defaults "$@" | sed '/ START TRANSACTION$/,/^COMMIT/{/^#/d}' |
                "$client" --defaults-file="$config" --binary-mode --comments --max-allowed-packet=1G \
                --init-command="SET SESSION $settings" >/dev/null"#;
        let mut command = self.command(home, "/bin/bash");
        command.args(["-c", script]).args([decoder, client].map(|name| self.programs.bin().join(name)));
        // Only a prepared XA transaction can hold a lock, and its commit would come later in the same replay.
        let own = self.dialect().choose(", innodb_lock_wait_timeout = 2, system_versioning_alter_history = KEEP", "");
        command.arg(CLIENT_CONFIG).arg(format!("{REPLAY_SETTINGS}{own}")).args(arguments);
        Ok(run_command(command, decoder, REPLAY_TIMEOUT).await.map(drop)?)
    }
}
