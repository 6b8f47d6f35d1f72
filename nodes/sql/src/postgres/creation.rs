//! Creates an empty database.

use super::Postgres;
use crate::database::{Database, STAGING};
use crate::error::SqlError;
use crate::files::remove_tree;
use crate::postgres::session::SUPERUSER;
use crate::postgres::version::lacks_icu;
use breakwater_requirements::is_older;
use breakwater_sql_contract::DatabaseRecord;
use breakwater_supervisor::{Programs, SupervisorError};
use std::fs;
use std::path::Path;
use std::time::Duration;

/// How long `initdb` may make no progress. This is multiplied by the number of the attempt.
pub const INITDB_TIMEOUT: Duration = Duration::from_secs(60);
/// The first major version in which ICU can provide a database's default collation.
const ICU_VERSION_MIN: &str = "15";

pub async fn initdb(
    programs: &Programs,
    folder: &Path,
    version: &str,
    syncs: bool,
    timeout: Duration,
) -> Result<String, SupervisorError> {
    // Unlike the locale en_US.UTF-8, ICU is installed with the builds that use it.
    let has_icu = !is_older(version, ICU_VERSION_MIN) && !lacks_icu(programs.bin());
    let collation: &[&str] = if has_icu { &["--locale-provider=icu", "--icu-locale=en-US"] } else { &[] };
    let arguments = |visible_dir: &str| {
        let fixed = ["--auth-local=peer", "--auth-host=reject", "--encoding=UTF8", "--locale=C.UTF-8"];
        let fixed = fixed.into_iter().chain(["--data-checksums", "-U", SUPERUSER, "-D", visible_dir]);
        let optional = collation.iter().copied().chain((!syncs).then_some("--no-sync"));
        fixed.chain(optional).map(str::to_owned).collect()
    };
    programs.run(folder, "initdb", arguments, timeout).await.map_err(|error| match error {
        // The last lines only report that it cleans up.
        SupervisorError::ProgramFailed { program, first_line, .. } => {
            SupervisorError::program_failed(&program, &first_line)
        }
        error => error,
    })
}

impl Database<Postgres> {
    pub(super) async fn run_initdb(&mut self, programs: &Programs, record: &DatabaseRecord) -> Result<(), SqlError> {
        self.remove_staging();
        // Each attempt has its own folder, because the `initdb` of a node that was killed may still be writing.
        let folder = self.storage.root.join(STAGING).join(format!("{:016x}", rand::random::<u64>()));
        fs::create_dir_all(&folder)?;
        programs.chown(&folder)?;
        // Syncing each file through FUSE takes much longer than syncing the disk once.
        let is_encrypted = self.mount.is_some();
        let timeout = INITDB_TIMEOUT * (self.engine.creation_timeouts + 1);
        let initdb = initdb(programs, &folder, &record.version, !is_encrypted, timeout);
        let result = self.unless_superseded(record, record, initdb).await?;
        self.engine.creation_timeouts += u32::from(matches!(result, Err(SupervisorError::ProgramTimeout(_))));
        result?;
        let _ = remove_tree(&self.files);
        fs::rename(&folder, &self.files)?;
        self.remove_staging();
        if is_encrypted {
            self.sync_disk().await?;
        } else {
            fs::File::open(&self.storage.root)?.sync_all()?;
        }
        Ok(())
    }
}
