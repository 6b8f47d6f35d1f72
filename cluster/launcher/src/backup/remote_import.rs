//! Serves a backup's data to hosts on other machines. They keep what they have imported, so a repeated run continues.

use super::Source;
use super::progress::{Progress, Report};
use crate::remote::Remote;
use crate::waiting::retry;
use crate::{Host, Region};
use anyhow::{Result, ensure};
use breakwater_backup_contract::{Item, Pending, serve_connection};
use breakwater_membership::HostRequest;
use breakwater_types::NodeName;
use std::time::{Duration, Instant};

const REPORT_INTERVAL: Duration = Duration::from_secs(30);
/// How many imports of a host may fail.
const RETRIES_MAX: usize = 10;

/// Lets the host's node start. Returns what it still lacks.
pub fn order(remote: &Remote, source: &Source, host: &NodeName) -> Result<Vec<Pending>> {
    let imports = &source.manifest.description.imports;
    let mut items = imports.get(host).cloned().unwrap_or_default();
    // One control node passes the chunks on to all blob-nodes.
    if imports.iter().any(|(other, items)| other < host && items.iter().any(|it| it.item == Item::Blobs)) {
        items.retain(|it| it.item != Item::Blobs);
    }
    remote.call_host(host, HostRequest::Restore(items))
}

/// Fails if no host has read anything for `timeout`.
pub fn run(region: &Region, remote: &Remote, source: &Source, timeout: Duration, report: Report<'_>) -> Result<()> {
    let progress = &Progress::new(report, "sent", None);
    let serve = |host: &Host| {
        let name = &host.name;
        let pending = || retry(timeout, || order(remote, source, name));
        let mut connections_left = pending()?.len() + RETRIES_MAX;
        let mut advanced = (0, Instant::now());
        let mut reported_at = Instant::now();
        std::thread::scope(|scope| {
            while let Some(Pending { item, .. }) = pending()?.first() {
                if let Some(stream) = retry(timeout, || remote.accept_import(name))? {
                    ensure!(connections_left > 0, "{name} fails to restore {item}: its log has the reason");
                    connections_left -= 1;
                    stream.set_read_timeout(Some(timeout))?;
                    stream.set_write_timeout(Some(timeout))?;
                    scope.spawn(move || {
                        serve_connection(&stream, Box::new(|request, output| source.send(request, output, progress)))
                    });
                }
                if advanced.0 != progress.bytes() {
                    advanced = (progress.bytes(), Instant::now());
                }
                ensure!(advanced.1.elapsed() < timeout, "timed out waiting for {name} to restore {item}");
                if advanced.1.max(reported_at).elapsed() > REPORT_INTERVAL {
                    report(&format!("waiting for {name} to restore {item}"));
                    reported_at = Instant::now();
                }
            }
            Ok(())
        })
    };
    region.each(&Vec::from_iter(&region.hosts), serve)
}
