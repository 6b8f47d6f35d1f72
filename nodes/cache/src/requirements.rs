//! Reports to `breakwater doctor` whether this machine can run caches.

use crate::error::CacheError;
use crate::installed::{ENGINES, Package};
use crate::memcached;
use crate::redis::{self, Session};
use crate::server::{Server, dial};
use crate::settings::Settings;
use breakwater_cache_contract::servers::{Engine, User, VALKEY_PREFIX};
use breakwater_node::Source;
use breakwater_requirements::{Feature, Problem, Report, has_trials, is_older};
use std::fs;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The first major versions of Redis, Valkey and memcached that weren't tested.
const UNTESTED_FROM: [&str; 3] = ["9", "10", "1.7"];
const LOG: &str = "server.log";
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);

/// The trials run in `run_dir`.
pub fn run_step() -> ExitCode {
    let settings = Settings::read(&mut Source::from_process());
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
        return ExitCode::FAILURE;
    };
    breakwater_requirements::print(&ENGINES.map(|engine| runtime.block_on(report(&settings, engine))))
}

async fn report(settings: &Settings, engine: Engine) -> Report {
    let mut report = Report::new(if engine == Engine::Redis { Feature::Redis } else { Feature::Memcached });
    let package = match Package::find(engine, &settings.programs, "") {
        Ok(package) => package,
        Err(problem) => return Report { problems: vec![problem], ..report },
    };
    let [redis, valkey, memcached] = UNTESTED_FROM;
    let (name, version, untested) = match package.version.strip_prefix(VALKEY_PREFIX) {
        Some(version) => ("Valkey", version, valkey),
        None if engine == Engine::Redis => ("Redis", &*package.version, redis),
        None => ("memcached", &*package.version, memcached),
    };
    let caveat = if is_older(version, untested) { "" } else { ", which is newer than the versions that were tested" };
    report.notes.push(format!("{name} {version} at {}{caveat}", package.path().display()));
    if has_trials() {
        let folder = settings.common.run_dir.join(package.program);
        if let Err(error) = try_server(engine, &package, &folder).await {
            let log = fs::read_to_string(folder.join(LOG)).unwrap_or_default();
            let last_line = log.lines().next_back().filter(|_| matches!(error, CacheError::StartFailed { .. }));
            let reason = last_line.map_or_else(|| error.to_string(), str::to_owned);
            report.problems.push(Problem::new(format!("{} fails: {reason}", package.path().display())));
        }
        // The caller removes `run_dir` too.
        let _ = fs::remove_dir_all(folder);
    }
    report
}

/// Starts a server with a node's configuration and without any port, and stores a key in it.
async fn try_server(engine: Engine, package: &Package, folder: &Path) -> Result<(), CacheError> {
    let Package { program, programs, .. } = package;
    fs::create_dir(folder)?;
    programs.chown(folder)?;
    let log = folder.join(LOG);
    if engine == Engine::Memcached {
        let arguments = |_: &str| memcached::SOCKET_ARGUMENTS.map(str::to_owned).to_vec();
        let _server = Server::start(programs, folder, program, arguments, memcached::SOCKET, &log).await?;
        let (mut connection, mut reply) = (dial(folder, memcached::SOCKET).await?, [0; 6]);
        connection.write_all(b"set key 0 0 1\r\n1\r\n").await?;
        let read = tokio::time::timeout(REPLY_TIMEOUT, connection.read_exact(&mut reply)).await;
        read.map_err(|_| CacheError::Timeout("a reply from the server"))??;
        return (&reply == b"STORED").then_some(()).ok_or(CacheError::UnexpectedResponse("STORED"));
    }
    let secret = format!("{:032x}", rand::random::<u128>());
    // Replication would need a certificate.
    programs.write(folder, redis::CONFIG, (redis::fixed_config(&secret) + "tls-replication no\n").as_bytes())?;
    let arguments = |visible_dir: &str| vec![format!("{visible_dir}/{}", redis::CONFIG)];
    let _server = Server::start(programs, folder, program, arguments, redis::SOCKET, &log).await?;
    let session = Session::open(folder, &secret).await?;
    let user =
        User { name: "default".to_owned(), is_enabled: true, passwords: Vec::new(), access: "~* +@all".to_owned() };
    session.set_users(&[user]).await?;
    session.all(&[vec!["AUTH", "default", "none"], vec!["SET", "key", "1"]]).await
}
