//! Installs the module that gives the master user RDS's rights (see `rdsutils/lib.rs`) in a server's folder, with the
//! files of the extensions that it allows, and the module that protects commits (see `pgcommit/lib.rs`).

use crate::postgres::version::major_version;
use breakwater_supervisor::Programs;
use rustix::fs::StatVfsMountFlags;
use std::fs;
use std::io;
use std::ops::RangeInclusive;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// The module for each major version whose binary interface it implements.
const LIBRARIES: [(u32, &[u8]); 4] = [
    (15, include_bytes!(concat!(env!("OUT_DIR"), "/rdsutils-15.so"))),
    (16, include_bytes!(concat!(env!("OUT_DIR"), "/rdsutils-16.so"))),
    (17, include_bytes!(concat!(env!("OUT_DIR"), "/rdsutils-17.so"))),
    (18, include_bytes!(concat!(env!("OUT_DIR"), "/rdsutils-18.so"))),
];
/// From this version on a role needs ADMIN OPTION to manage another one, and the module authenticates `rds_iam`.
pub const ADMIN_OPTION_FROM: u32 = 16;
/// From this version on, a setting names the folders of extensions.
const CONTROL_PATH_FROM: u32 = 18;
const FOLDER: &str = "rds";
/// The module's path, relative to the server's folder.
pub const MODULE: &str = "rds/rdsutils.so";
pub const COMMIT_MODULE: &str = "rds/pgcommit.so";
const COMMIT_LIBRARY: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/pgcommit.so"));
const COMMIT_VERSIONS: RangeInclusive<u32> = 13..=18;

/// The extensions that RDS offers and PostgreSQL doesn't trust. Missing on purpose: pageinspect and pg_walinspect read
/// raw files, earthdistance's script can be made to run a user's expressions, and refint builds unsafe SQL.
const EXTENSIONS: [&str; 17] = [
    "amcheck",
    "autoinc",
    "bloom",
    "dblink",
    "dict_xsyn",
    "insert_username",
    "intagg",
    "moddatetime",
    "pg_buffercache",
    "pg_freespacemap",
    "pg_prewarm",
    "pg_stat_statements",
    "pg_visibility",
    "pgrowlocks",
    "pgstattuple",
    "postgres_fdw",
    "sslinfo",
];

/// Statements that are appended to scripts, because the objects of a trusted extension belong to the superuser.
const GRANTS: [(&str, &str); 8] = [
    (
        "amcheck--1.2--1.3.sql",
        "GRANT EXECUTE ON FUNCTION bt_index_check(regclass), bt_index_check(regclass, boolean),
           bt_index_parent_check(regclass), bt_index_parent_check(regclass, boolean),
           bt_index_parent_check(regclass, boolean, boolean),
           verify_heapam(regclass, boolean, boolean, text, bigint, bigint) TO rds_superuser;",
    ),
    (
        "amcheck--1.3--1.4.sql",
        "GRANT EXECUTE ON FUNCTION bt_index_check(regclass, boolean, boolean),
           bt_index_parent_check(regclass, boolean, boolean, boolean) TO rds_superuser;",
    ),
    ("amcheck--1.4--1.5.sql", "GRANT EXECUTE ON FUNCTION gin_index_check(regclass) TO rds_superuser;"),
    ("dblink--1.2.sql", "GRANT USAGE ON FOREIGN DATA WRAPPER dblink_fdw TO rds_superuser WITH GRANT OPTION;"),
    // These write a file and start a process.
    (
        "pg_prewarm--1.1--1.2.sql",
        "REVOKE ALL ON FUNCTION autoprewarm_dump_now(), autoprewarm_start_worker() FROM PUBLIC;",
    ),
    (
        "pg_stat_statements--1.6--1.7.sql",
        "GRANT EXECUTE ON FUNCTION pg_stat_statements_reset(oid, oid, bigint) TO rds_superuser WITH GRANT OPTION;",
    ),
    (
        "pg_stat_statements--1.10--1.11.sql",
        "GRANT EXECUTE ON FUNCTION pg_stat_statements_reset(oid, oid, bigint, boolean)
           TO rds_superuser WITH GRANT OPTION;",
    ),
    ("postgres_fdw--1.0.sql", "GRANT USAGE ON FOREIGN DATA WRAPPER postgres_fdw TO rds_superuser WITH GRANT OPTION;"),
];

/// The major version of the server in this folder, if it can load modules from there.
fn version_for_modules(folder: &Path) -> Option<u32> {
    let can_load = cfg!(target_pointer_width = "64")
        && rustix::fs::statvfs(folder).is_ok_and(|disk| !disk.f_flag.contains(StatVfsMountFlags::NOEXEC));
    major_version(folder).filter(|_| can_load)
}

/// The major version and the module of the server in this folder, if it can load one.
fn library_for(folder: &Path) -> Option<(u32, &'static [u8])> {
    let major = version_for_modules(folder)?;
    LIBRARIES.into_iter().find(|(version, _)| *version == major)
}

/// Whether [`install`] would add the module to a folder that doesn't have it.
pub fn is_pending(folder: &Path) -> bool {
    !folder.join(MODULE).exists() && library_for(folder).is_some()
}

/// Returns whether the server can load the module. On a full disk it uses the copy that it already has.
///
/// Data that has been served with the module must not be served without it, because users' event triggers would then
/// run as the superuser. Copies and backups of such data contain the module's file.
pub fn install(programs: &Programs, folder: &Path) -> io::Result<bool> {
    let has_module = || folder.join(MODULE).exists();
    let Some((major, library)) = library_for(folder) else {
        let message = "the database needs rdsutils, which can't be loaded on a 32-bit host or from a noexec mount";
        return if has_module() { Err(io::Error::other(message)) } else { Ok(false) };
    };
    match write(programs, folder, Path::new(MODULE), library).and_then(|()| trust(programs, folder, major)) {
        Err(error) if !has_module() => return Err(error),
        Err(error) => tracing::warn!(%error, "failed to update rdsutils, using the existing files"),
        Ok(()) => {}
    }
    Ok(true)
}

/// Like [`install`], for [`COMMIT_MODULE`].
pub fn install_commit_module(programs: &Programs, folder: &Path) -> io::Result<bool> {
    if !version_for_modules(folder).is_some_and(|major| COMMIT_VERSIONS.contains(&major)) {
        return Ok(false);
    }
    match write(programs, folder, Path::new(COMMIT_MODULE), COMMIT_LIBRARY) {
        Err(error) if !folder.join(COMMIT_MODULE).exists() => return Err(error),
        Err(error) => tracing::warn!(%error, "failed to update pgcommit, using the existing file"),
        Ok(()) => {}
    }
    Ok(true)
}

/// Puts a module before the libraries that `postgresql.conf` preloads. The last line for a setting counts.
pub fn preload(config: &str, module: &str) -> String {
    let mut values = config.lines().filter_map(|line| line.strip_prefix("shared_preload_libraries = '"));
    let others = values.next_back().and_then(|value| value.strip_suffix('\'')).unwrap_or_default().trim();
    let separator = if others.is_empty() { "" } else { "," };
    format!("{config}shared_preload_libraries = '{module}{separator}{others}'\n")
}

/// Where the extensions of a server's program are: with Debian's layout, with conda-forge's, after `make install`, and
/// with Fedora's.
fn extension_folders(server: &Path, major: u32) -> impl Iterator<Item = PathBuf> {
    let layouts = [
        (5, format!("share/postgresql/{major}")),
        (2, "share".into()),
        (2, "share/postgresql".into()),
        (2, "share/pgsql".into()),
    ];
    layouts
        .into_iter()
        .filter_map(|(levels, share)| Some(server.ancestors().nth(levels)?.join(share).join("extension")))
}

/// What is appended to the copy of an installed file. None if it doesn't belong to one of the [`EXTENSIONS`].
fn addition(file: &str) -> Option<&'static str> {
    match file.strip_suffix(".control") {
        Some(extension) => EXTENSIONS.contains(&extension).then_some("trusted = true"),
        None => {
            let grant = GRANTS.iter().find(|(script, _)| *script == file).map_or("", |(_, grant)| grant);
            EXTENSIONS.contains(&file.strip_suffix(".sql")?.split_once("--")?.0).then_some(grant)
        }
    }
}

/// Copies the files of the installed [`EXTENSIONS`]: the control files marked as trusted, and the scripts with [`GRANTS`].
fn trust(programs: &Programs, folder: &Path, major: u32) -> io::Result<()> {
    let server = programs.bin().join("postgres").canonicalize()?;
    let Some(installed) = extension_folders(&server, major).find(|path| path.join("plpgsql.control").exists()) else {
        return Ok(());
    };
    let copies = match major < CONTROL_PATH_FROM {
        true => Path::new(FOLDER).join(installed.strip_prefix("/").unwrap_or(&installed)),
        false => Path::new(FOLDER).join("extension"),
    };
    for entry in fs::read_dir(&installed)? {
        let file = entry?.file_name();
        let Some(addition) = file.to_str().and_then(addition) else { continue };
        let text = fs::read_to_string(installed.join(&file))?;
        write(programs, folder, &copies.join(file), format!("{text}\n{addition}\n").as_bytes())?;
    }
    Ok(())
}

/// Writes a file and its folders within the server's folder, unless it is current.
fn write(programs: &Programs, folder: &Path, path: &Path, content: &[u8]) -> io::Result<()> {
    if fs::read(folder.join(path)).is_ok_and(|existing| existing == content) {
        return Ok(());
    }
    let mut parent = folder.to_owned();
    for name in path.parent().into_iter().flatten() {
        parent.push(name);
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&parent)?;
        programs.chown(&parent)?;
    }
    programs.write(folder, &path.to_string_lossy(), content)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_module_is_loaded_before_the_libraries_of_the_user() {
        let last = |config: &str| preload(config, MODULE).lines().next_back().unwrap().to_owned();
        for config in ["port = '1'\n", "shared_preload_libraries = ''\n"] {
            assert_eq!(last(config), "shared_preload_libraries = 'rds/rdsutils.so'");
        }
        assert_eq!(
            last("shared_preload_libraries = 'a'\nshared_preload_libraries = 'auto_explain'\nport = '1'\n"),
            "shared_preload_libraries = 'rds/rdsutils.so,auto_explain'"
        );
    }

    #[test]
    fn extensions_are_found_beside_the_programs() {
        for (server, major, expected) in [
            ("/usr/lib/postgresql/15/bin/postgres", 15, "/usr/share/postgresql/15/extension"),
            ("/usr/bin/postgres", 18, "/usr/share/pgsql/extension"),
            ("/engines/postgres-17.10/bin/postgres", 17, "/engines/postgres-17.10/share/extension"),
        ] {
            assert!(extension_folders(Path::new(server), major).any(|folder| folder == Path::new(expected)));
        }
    }

    #[test]
    fn only_the_files_of_listed_extensions_are_copied() {
        assert_eq!((addition("bloom.control"), addition("bloom--1.0.sql")), (Some("trusted = true"), Some("")));
        assert!(GRANTS.iter().all(|(script, grant)| addition(script) == Some(grant)));
        assert_eq!(["file_fdw.control", "file_fdw--1.0.sql", "bloom"].map(addition), [None; 3]);
    }
}
