//! Creates an empty data directory.
//!
//! Initializing one takes up to half a minute, so the first of each version is stored as a template, which all hosts of
//! a machine share. A template has no secrets, and only the nodes' user can change it.

use super::config::Options;
use super::dialect::Dialect;
use super::home::{self, DATA, RUN, TEMPORARY};
use super::tools::Tools;
use super::{parameters, time_zones};
use crate::error::SqlError;
use crate::files::blocking;
use breakwater_sql_contract::DatabaseRecord;
use breakwater_supervisor::{Programs, run_command};
use rustix::fs::{FlockOperation, flock};
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::Instant;

const TEMPLATES: &str = "templates";
/// Raise this when [`initialize`] produces different files.
const TEMPLATE_REVISION: u32 = 1;
/// The host that holds a template's lock may be frozen.
const LOCK_TIMEOUT: Duration = Duration::from_secs(60);
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long a program may make no progress.
const PROGRAM_TIMEOUT: Duration = Duration::from_secs(120);
/// Nothing needs to be durable before the server's shutdown.
const OPTIONS: [&str; 4] = [
    "--innodb-use-native-aio=0",
    "--innodb-buffer-pool-size=32M",
    "--innodb-flush-log-at-trx-commit=0",
    "--skip-log-bin",
];
const MYSQL_OPTIONS: [&str; 6] = [
    "--initialize-insecure",
    "--innodb-redo-log-capacity=16M",
    "--character-set-server=utf8mb4",
    "--auto-generate-certs=0",
    "--caching-sha2-password-auto-generate-rsa-keys=0",
    "--loose-sha256-password-auto-generate-rsa-keys=0",
];
const MARIADB_OPTIONS: [&str; 2] = ["--innodb-log-file-size=16M", "--skip-name-resolve"];
/// The account that remains is locked, and owns the system views.
const MARIADB_REMOVE_ACCOUNTS: &str =
    "DELETE FROM mysql.global_priv WHERE user <> 'mariadb.sys';\nDELETE FROM mysql.proxies_priv;\n";

/// MySQL can't change this after the initialization. MariaDB's system tables are the same for both values.
fn lower_case_table_names(dialect: Dialect, settings: &Options) -> u8 {
    u8::from(dialect == Dialect::Mysql && parameters::value(dialect, settings, "lower_case_table_names") == "1")
}

async fn initialize(tools: &Tools, home: &Path, lower_case_table_names: u8) -> Result<(), SqlError> {
    let (dialect, installation, visible) = (tools.dialect(), &tools.installation, tools.visible(home));
    let zones = blocking(time_zones::statements);
    if zones.is_empty() {
        tracing::warn!("found no time zone files, so new databases lack named time zones: install tzdata");
    }
    let script = format!("{RUN}/creation.sql");
    let remove_accounts = dialect.choose(MARIADB_REMOVE_ACCOUNTS, "DROP USER root@localhost;\n");
    let sql = format!("START TRANSACTION;\n{zones}COMMIT;\n{remove_accounts}");
    home::write(&tools.programs, home, &script, sql.as_bytes())?;
    let command = |program: &Path| {
        let mut command = tools.command(home, program);
        command.arg("--no-defaults").arg(format!("--basedir={}", installation.prefix.display()));
        command.args([format!("--datadir={visible}/{DATA}"), format!("--tmpdir={visible}/{TEMPORARY}")]);
        command.args(OPTIONS).args(dialect.choose(&MARIADB_OPTIONS[..], &MYSQL_OPTIONS[..]));
        command
    };
    let mut server = command(&installation.server);
    if dialect == Dialect::Mariadb {
        let mut installer = command(Path::new("mariadb-install-db"));
        installer.args(["--skip-test-db", "--auth-root-authentication-method=normal"]);
        run_command(installer, "mariadb-install-db", PROGRAM_TIMEOUT).await?;
        server.arg("--bootstrap").stdin(File::open(home.join(&script))?);
    } else {
        server.arg(format!("--lower-case-table-names={lower_case_table_names}"));
        server.arg(format!("--init-file={visible}/{script}"));
    }
    run_command(server, dialect.choose("mariadbd", "mysqld"), PROGRAM_TIMEOUT).await?;
    // Each server needs a UUID of its own.
    Ok(home::remove(&home.join(home::IDENTITY))?)
}

/// Copies folders and regular files, and transfers them to the user of `owner`.
fn copy_tree(from: &Path, to: &Path, owner: Option<&Programs>) -> io::Result<()> {
    let kind = fs::symlink_metadata(from)?.file_type();
    if kind.is_dir() {
        DirBuilder::new().mode(0o700).create(to)?;
        for entry in fs::read_dir(from)? {
            let name = entry?.file_name();
            copy_tree(&from.join(&name), &to.join(&name), owner)?;
        }
    } else if kind.is_file() {
        fs::copy(from, to)?;
    } else {
        return Err(io::Error::other(format!("{} isn't a regular file", from.display())));
    }
    owner.map_or(Ok(()), |programs| programs.chown(to))
}

/// The location of a template, which may not exist yet. No other process uses it while this exists.
struct Template {
    /// Holds at most one complete template, so that an upgrade of the engine replaces it.
    folder: PathBuf,
    name: String,
    lock: File,
}

impl Template {
    fn open_folder(folder: &Path) -> io::Result<File> {
        // The servers' users must be able to read the engines that are downloaded into the same cache.
        folder.ancestors().nth(2).map_or(Ok(()), breakwater_supervisor::downloads::create_readable)?;
        DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        let opened = File::open(folder)?;
        let metadata = opened.metadata()?;
        if metadata.uid() != rustix::process::geteuid().as_raw() || metadata.mode() & 0o022 != 0 {
            return Err(io::Error::other("other users can change the folder"));
        }
        rustix::fs::access(folder, rustix::fs::Access::WRITE_OK)?;
        Ok(opened)
    }

    async fn lock(caches: &[&Path], tools: &Tools, lower_case_table_names: u8) -> io::Result<Template> {
        let (engine, version) = (tools.dialect().engine(), &tools.installation.version);
        let family =
            format!("{TEMPLATES}/{}-{}-{lower_case_table_names}", engine.name(), engine.major_version(version));
        let open = |cache: &Path| Template::open_folder(&cache.join(&family)).map(|lock| (cache.join(&family), lock));
        let (folder, lock) = caches.iter().find_map(|cache| open(cache).ok()).ok_or(io::ErrorKind::PermissionDenied)?;
        let deadline = Instant::now() + LOCK_TIMEOUT;
        while let Err(error) = flock(&lock, FlockOperation::NonBlockingLockExclusive) {
            if error != rustix::io::Errno::WOULDBLOCK || Instant::now() > deadline {
                return Err(error.into());
            }
            tokio::time::sleep(LOCK_POLL_INTERVAL).await;
        }
        let modified = |path: &Path| fs::metadata(path).map_or(0, |metadata| metadata.mtime());
        let inputs = [&tools.installation.server, Path::new(time_zones::FOLDER)].map(modified);
        Ok(Template { folder, name: format!("{version}-{TEMPLATE_REVISION}-{}-{}", inputs[0], inputs[1]), lock })
    }

    fn path(&self) -> PathBuf {
        self.folder.join(&self.name)
    }

    /// A template gets its name only when it is complete on disk.
    fn store(&self, data: &Path) -> io::Result<()> {
        let partial = self.folder.join("partial");
        home::remove(&partial)?;
        for previous in fs::read_dir(&self.folder)?.collect::<io::Result<Vec<_>>>()? {
            fs::rename(previous.path(), &partial)?;
            self.lock.sync_all()?;
            home::remove(&partial)?;
        }
        copy_tree(data, &partial, None).inspect_err(|_| drop(home::remove(&partial)))?;
        rustix::fs::syncfs(&self.lock)?;
        fs::rename(partial, self.path())
    }
}

/// Creates the data directory in the server folder `home`. It has no binary log, no GTIDs and no account that can log in.
/// The template is in the first of the `caches` that can be used.
pub async fn create(caches: &[&Path], tools: &Tools, home: &Path, record: &DatabaseRecord) -> Result<(), SqlError> {
    let data = home.join(DATA);
    let lower_case_table_names = lower_case_table_names(tools.dialect(), &record.settings);
    let template = Template::lock(caches, tools, lower_case_table_names).await;
    let template =
        template.inspect_err(|error| tracing::warn!(%error, "failed to open template, initializing instead"));
    if let Some(path) = template.as_ref().ok().map(Template::path).filter(|path| path.exists()) {
        let copied = blocking(|| copy_tree(&path, &data, Some(&tools.programs)));
        return copied.map_err(|error| SqlError::context("failed to copy the template of a database", error));
    }
    initialize(tools, home, lower_case_table_names).await?;
    if let Ok(Err(error)) = template.map(|template| blocking(|| template.store(&data))) {
        tracing::warn!(%error, "failed to store template, the next database will be initialized too");
    }
    Ok(())
}
