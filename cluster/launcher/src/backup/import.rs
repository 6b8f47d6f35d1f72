//! Serves a backup's data to the nodes of a region that is being restored.

use super::Source;
use super::progress::{Progress, Report};
use super::restore::of_host;
use crate::region::create_folder;
use crate::waiting::RestartCounts;
use crate::{Host, Region};
use anyhow::{Result, bail, ensure};
use breakwater_backup_contract::{RESTORE_SOCKET, bind, serve_connection};
use breakwater_runtime::load;
use breakwater_types::NodeKind;
use std::os::unix::net::UnixListener;
use std::thread::{self, Scope};
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(5);
const CHECK_INTERVAL: Duration = Duration::from_millis(300);
const REPORT_DELAY: Duration = Duration::from_secs(5);
/// A database's engine may have to be downloaded first.
const STALL_TIMEOUT: Duration = Duration::from_secs(600);
/// How many imports of a host may fail.
const RETRIES_MAX: usize = 3;

struct Importer<'a> {
    host: &'a Host,
    listener: UnixListener,
    connections_left: usize,
}

struct Server<'a> {
    region: &'a Region,
    source: &'a Source,
    progress: Progress<'a>,
    report: Report<'a>,
}

/// `started` is called once the hosts have been started. After an error, no host is running.
pub fn run(region: &Region, source: &Source, started: &dyn Fn() -> Result<()>, report: Report<'_>) -> Result<()> {
    let imports = &source.manifest.description.imports;
    let streams =
        imports.values().flatten().filter_map(|pending| source.manifest.streams.get(&pending.item.to_string()));
    let total = streams.map(|stream| stream.bytes).sum();
    let server = Server { region, source, progress: Progress::new(report, "sent", Some(total)), report };
    report("sending each host its data");
    let mut importers = Vec::new();
    for host in region.hosts.iter().filter(|host| host.kind != NodeKind::Edge) {
        let run_dir = host.dir(&region.root).join("run");
        create_folder(&run_dir)?;
        let connections_left = imports.get(&host.name).map_or(0, Vec::len) + RETRIES_MAX;
        importers.push(Importer { host, listener: bind(&run_dir.join(RESTORE_SOCKET))?, connections_left });
    }
    thread::scope(|scope| {
        let started =
            importers.iter().try_for_each(|importer| region.driver.start(importer.host)).and_then(|()| started());
        // Killing the hosts also ends the threads that serve them.
        let served = started.and_then(|()| server.serve(scope, &mut importers));
        served.inspect_err(|_| drop(region.driver.kill_at_once(&Vec::from_iter(&region.hosts))))
    })
}

impl<'a> Server<'a> {
    /// Why a host's import may not advance.
    fn obstacle(&self, host: &Host) -> Result<String> {
        let Some(status) = self.region.node_status(host) else { return Ok(format!("{} (not running)", host.name)) };
        let mut name = host.name.to_string();
        if matches!(host.kind, NodeKind::Sql | NodeKind::Cache | NodeKind::Compute) {
            let items =
                Vec::from_iter(of_host(self.region, host).all()?.iter().map(|pending| pending.item.to_string()));
            name = format!("{} on {name}", items.join(", "));
        }
        if let Some(reason) = status["unavailable"].as_str() {
            bail!("failed to restore {name}, which can't run instances: {reason}. --skip leaves volumes out");
        }
        let problems = crate::recovery::servers(&status).filter_map(|server| server["problem"].as_str());
        let reasons = Vec::from_iter(status["reason"].as_str().into_iter().chain(problems));
        Ok(if reasons.is_empty() { name } else { format!("{name} ({})", reasons.join("; ")) })
    }

    fn serve<'scope>(&'scope self, scope: &'scope Scope<'scope, '_>, importers: &mut Vec<Importer<'a>>) -> Result<()> {
        let mut advanced = (0, Instant::now());
        let mut reported = String::new();
        while !importers.is_empty() {
            let check_at = Instant::now() + CHECK_INTERVAL;
            while Instant::now() < check_at {
                for importer in importers.iter_mut() {
                    let Ok((stream, _)) = importer.listener.accept() else { continue };
                    ensure!(
                        importer.connections_left > 0,
                        "failed to restore the data of {}",
                        self.obstacle(importer.host)?
                    );
                    importer.connections_left -= 1;
                    scope.spawn(move || {
                        serve_connection(
                            &stream,
                            Box::new(|request, output| self.source.send(request, output, &self.progress)),
                        )
                    });
                }
                thread::sleep(POLL_INTERVAL);
            }
            importers.retain(|importer| !of_host(self.region, importer.host).all().is_ok_and(|items| items.is_empty()));
            if advanced.0 != self.progress.bytes() {
                advanced = (self.progress.bytes(), Instant::now());
            }
            if advanced.1.elapsed() > REPORT_DELAY && !importers.is_empty() {
                let started = Vec::from_iter(self.region.hosts.iter().filter(|host| host.kind != NodeKind::Edge));
                if let Some((host, error)) = self.region.crash_loop(&started, &RestartCounts::new()) {
                    bail!("{} doesn't start: {error}", host.name);
                }
                let waiting = importers.iter().map(|it| self.obstacle(it.host)).collect::<Result<Vec<_>>>()?.join(", ");
                ensure!(advanced.1.elapsed() < load::stretch(STALL_TIMEOUT), "timed out waiting for {waiting}");
                if waiting != reported {
                    (self.report)(&format!("waiting for {waiting}"));
                    reported = waiting;
                }
            }
        }
        Ok(())
    }
}
