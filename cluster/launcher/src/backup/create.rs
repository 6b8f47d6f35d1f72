//! Takes one backup.

use super::progress::{Progress, Report};
use super::{Description, Location, coverage};
use crate::Region;
use crate::faults::now_unix_ms;
use crate::region::{create_folder, host_plans, write_private};
use crate::status::format_bytes;
use crate::survey::{self, Survey};
use crate::waiting::retry;
use anyhow::{Context, Result, anyhow, bail, ensure};
use breakwater_backup_contract::{Client, Export, Inventory, Item, Pending, Request, Resource};
use breakwater_identity::{RegionKeys, write_secret};
use breakwater_repository::{Key, Manifest, Repository, Stream, Writer};
use breakwater_runtime::load;
use breakwater_types::{NodeKind, NodeName, rfc3339_ms};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// It outlasts an election.
const PAUSE_RETRY_TIMEOUT: Duration = Duration::from_secs(10);
/// It outlasts a failover.
const RESOURCE_RETRY_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// MySQL and some volumes are copied on their host before the first byte is sent.
const DATA_TIMEOUT: Duration = Duration::from_secs(3_600);
/// A backup begins again if a resource is deleted before its turn, but not forever.
const ATTEMPTS_MAX: usize = 3;

pub fn default_key(root: &Path) -> PathBuf {
    root.join("operator/backup.key")
}

/// A schedule stores it.
#[derive(Serialize, Deserialize)]
pub struct Job {
    pub location: Location,
    pub key: PathBuf,
    pub keep: Option<NonZeroUsize>,
    pub allows_incomplete: bool,
    #[serde(skip)]
    pub rewrites: bool,
}

/// The context of an error that came after the backup with this name was stored.
#[derive(Debug)]
pub(super) struct PruneFailed(String);

impl fmt::Display for PruneFailed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the backup {} is stored, but deleting unused data failed", self.0)
    }
}

/// A copy of the region's folder has another path, and so can't delete pieces that this region is about to reuse.
fn series(region: &Region) -> Result<String> {
    let path = super::folder(region).join("series");
    if !path.exists() {
        write_private(&path, format!("{:016x}", rand::random::<u64>()).as_bytes())?;
    }
    let identity = [fs::read(&path)?, path.canonicalize()?.into_os_string().into_encoded_bytes()].concat();
    Ok(crate::public_keys::sha256_hex(&identity)[..16].to_owned())
}

fn is_full(error: &anyhow::Error) -> bool {
    error
        .downcast_ref::<io::Error>()
        .is_some_and(|it| matches!(it.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded))
}

impl Job {
    /// Returns a summary.
    pub fn run(&self, region: &Region, report: Report<'_>) -> Result<String> {
        let began = Instant::now();
        super::restore::must_be_finished(region)?;
        let is_running = region.hosts.iter().any(|host| !region.driver.is_down(host));
        ensure!(is_running, "the region isn't running: {} starts it", region.hints.command("up"));
        create_folder(&super::folder(region))?;
        let lock = File::create(super::folder(region).join("lock"))?;
        if lock.try_lock().is_err() {
            report("waiting for another backup of this region");
            lock.lock()?;
        }
        let repository = self.open(region, report)?;
        let mut writer = Writer::new(&repository, &series(region)?, self.rewrites)?;
        let mut expired = writer.backups()?;
        let stored = self.store(region, &mut writer, report).and_then(|manifest| {
            let time =
                rfc3339_ms(manifest.description.began_unix_ms).replace(['-', ':', 'Z'], "").replace(['T', '.'], "-");
            Ok((writer.commit(&time, &manifest)?, manifest))
        });
        let (id, manifest) = match stored {
            Ok(stored) => stored,
            // After other errors, the pieces stay for the next attempt.
            Err(error) if is_full(&error) => {
                let _ = writer.prune(&[]);
                return Err(error.context("the target is full; its earlier backups are unchanged"));
            }
            Err(error) => return Err(error),
        };
        manifest.description.omissions.iter().for_each(|omission| report(&format!("not in the backup: {omission}")));
        coverage::unknown_files(region)
            .iter()
            .for_each(|name| report(&format!("not in the backup: the unknown file {name}")));
        let written = format_bytes(writer.written_bytes());
        expired.truncate(self.keep.map_or(0, |keep| (expired.len() + 1).saturating_sub(keep.get())));
        // Otherwise an outage, or a loss, would push the only backup that has a resource out of the target.
        if !manifest.description.omissions.is_empty() {
            let is_complete =
                |id| repository.manifest::<Description>(id).is_ok_and(|it| it.description.omissions.is_empty());
            let backups = writer.backups()?;
            let last_complete = backups.iter().rev().find(|id| is_complete(id));
            expired.retain(|id| Some(id) != last_complete);
        }
        expired.iter().for_each(|id| report(&format!("deleting the backup {}", id.time)));
        writer.prune(&expired).with_context(|| PruneFailed(id.time.clone()))?;
        let size = format_bytes(manifest.streams.values().map(|stream| stream.bytes).sum());
        let seconds = began.elapsed().as_secs_f64();
        Ok(format!(
            "The backup {} is in {} ({seconds:.1} s): {size} of data, {written} written.",
            id.time, self.location
        ))
    }

    fn open(&self, region: &Region, report: Report<'_>) -> Result<Repository> {
        let is_inside = match &self.location {
            Location::Folder(path) => {
                let existing = path.ancestors().find_map(|ancestor| ancestor.canonicalize().ok());
                existing.zip(region.root.canonicalize().ok()).is_some_and(|(path, root)| path.starts_with(root))
            }
            Location::S3(bucket) => {
                bucket.endpoint.replace("https:", "http:").replace("localhost", "127.0.0.1") == region.endpoint()
            }
        };
        ensure!(!is_inside, "{} is part of the region, and would be lost with it", self.location);
        if self.key == default_key(&region.root) && !self.key.exists() {
            let is_empty = Repository::backups_in(&*self.location.target()?)?.is_empty();
            ensure!(
                is_empty,
                "{} already has backups: name their key with --key, or choose another target",
                self.location
            );
            write_secret(&self.key, Key::generate().as_bytes())?;
            let path = self.key.display();
            report(&format!("created the key {path}. KEEP A COPY ELSEWHERE: without it, no backup can be restored"));
        }
        self.location.open(&self.key)
    }

    fn store(&self, region: &Region, writer: &mut Writer<'_>, report: Report<'_>) -> Result<Manifest<Description>> {
        let mut attempt = 0;
        loop {
            attempt += 1;
            let began_unix_ms = now_unix_ms();
            let (mut survey, inventory, omissions) = retry(PAUSE_RETRY_TIMEOUT, || take_images(region))?;
            survey.absent.values().for_each(|reason| report(&format!("{reason}; its peers have its data")));
            let description = Description {
                began_unix_ms,
                format: inventory.format,
                settings: region.settings.clone(),
                has_public_addresses: inventory.has_public_addresses,
                keys: match &region.remote {
                    Some(remote) => remote.region_keys(&region.hosts)?,
                    None => RegionKeys::read(&region.root, &host_plans(&region.hosts))?,
                },
                roster: region.remote.as_ref().map(|remote| remote.describe()).transpose()?.map(|it| it.view.roster),
                files: coverage::read_files(&region.root)?,
                imports: BTreeMap::new(),
                resources: inventory.resources.iter().map(|it| (it.item.to_string(), it.description.clone())).collect(),
                omissions,
            };
            let manifest = Manifest { description, streams: BTreeMap::new() };
            let mut copy = Copy { region, writer, manifest, progress: Progress::new(report, "read", None) };
            let mut is_outdated = false;
            for resource in &inventory.resources {
                report(&format!("copying the {}", resource.description));
                is_outdated = !copy.resource(resource, self.allows_incomplete)? && attempt < ATTEMPTS_MAX;
                if is_outdated {
                    report("it has changed meanwhile, so the backup begins again");
                    break;
                }
            }
            if !is_outdated {
                report("copying the control store, tables, queues, logs, metrics and objects");
                copy.groups(&mut survey)?;
                copy.blobs(&mut survey)?;
                return Ok(copy.manifest);
            }
        }
    }
}

/// Has all nodes take images of their replicas at one instant. Also returns what those lack.
fn take_images(region: &Region) -> Result<(Survey, Inventory, Vec<String>)> {
    let mut survey = Survey::connect(region, &[]);
    // A node that serves clients must pause with the others.
    for (name, reason) in &survey.absent {
        ensure!(
            region.node_status(region.host(name.as_str())?).is_none_or(|status| status["ready"] != true),
            "{reason}"
        );
    }
    let mut prepared = survey.call_each::<()>(&Request::Prepare);
    survey.reports = survey.call_all(&Request::Pause)?;
    survey.call_all::<()>(&Request::Resume)?;
    let inventory = survey.inventory()?;
    let groups = survey::groups(&survey.reports);
    for (store, ids) in survey::stores(&inventory) {
        let has_quorum = ids.iter().all(|id| groups.get(id).is_some_and(survey::Group::has_quorum));
        ensure!(has_quorum, "{store} lacks a majority of its replicas: {} shows why", region.hints.command("status"));
    }
    prepared.remove(&survey.control_host()?).transpose()?;
    let failures = prepared.into_values().filter_map(Result::err);
    let events = failures.map(|error| format!("the last audit events of {error:#}"));
    let replicas =
        inventory.external_replicas.iter().map(|name| format!("the {name}, which replicates another region's"));
    let omissions = events.chain(replicas).collect();
    Ok((survey, inventory, omissions))
}

struct Copy<'a, 'b> {
    region: &'a Region,
    writer: &'a mut Writer<'b>,
    manifest: Manifest<Description>,
    progress: Progress<'a>,
}

impl Copy<'_, '_> {
    /// The outer error is the target's, and the inner one the node's.
    fn item(&mut self, client: &mut Client, item: &Item) -> Result<Result<(Stream, Export)>> {
        if let Err(error) = client.send(&Request::Read(item.clone()), DATA_TIMEOUT) {
            return Ok(Err(error.into()));
        }
        let stream = self.writer.store(client, &|bytes| self.progress.add(bytes))?;
        Ok(stream.map_err(anyhow::Error::from).and_then(|stream| Ok((stream, client.receive()?))))
    }

    fn add_import(&mut self, host: &NodeName, item: Item, detail: impl ToString) {
        self.manifest
            .description
            .imports
            .entry(host.clone())
            .or_default()
            .push(Pending { item, detail: detail.to_string() });
    }

    fn groups(&mut self, survey: &mut Survey) -> Result<()> {
        let sources = Vec::from_iter(survey::groups(&survey.reports).into_iter().map(|(id, it)| (id, it.host.clone())));
        for (id, host) in sources {
            let (stream, _) = self.item(survey.client(&host)?, &Item::Group(id))?.context(host)?;
            self.manifest.streams.insert(Item::Group(id).to_string(), stream);
        }
        for (host, node) in &survey.reports {
            self.add_import(host, Item::Disk, node.disk);
            node.replicas.iter().for_each(|replica| self.add_import(host, Item::Group(replica.group), replica.member));
        }
        Ok(())
    }

    fn blobs(&mut self, survey: &mut Survey) -> Result<()> {
        let source = survey.control_host()?;
        let (stream, export) = self.item(survey.client(&source)?, &Item::Blobs)?.context(source)?;
        let Export::Sent { lost, .. } = export else { bail!("unexpected response to a request for the objects") };
        self.manifest
            .description
            .omissions
            .extend(lost.iter().map(|name| format!("the {name}, which the region has lost")));
        self.manifest.streams.insert(Item::Blobs.to_string(), stream);
        for host in self.region.hosts.iter().filter(|host| host.kind == NodeKind::Control) {
            self.add_import(&host.name, Item::Blobs, "");
        }
        Ok(())
    }

    /// Tries all of its hosts, because it may have failed over. The errors are as for [`Copy::item`].
    fn read_from_primary(&mut self, resource: &Resource) -> Result<Result<(Stream, Export)>> {
        let deadline = Instant::now() + load::stretch(RESOURCE_RETRY_TIMEOUT);
        loop {
            let is_last_round = Instant::now() > deadline;
            let mut errors = Vec::new();
            for name in &resource.hosts {
                let copied = match self.region.backup_client(self.region.host(name.as_str())?) {
                    Ok(mut client) => self.item(&mut client, &resource.item)?.context(name.clone()),
                    Err(error) => Err(error),
                };
                match copied {
                    Ok(copied) => return Ok(Ok(copied)),
                    Err(error) => errors.push(format!("{error:#}")),
                }
            }
            if is_last_round {
                return Ok(Err(anyhow!(errors.join("; "))));
            }
            std::thread::sleep(RETRY_DELAY);
        }
    }

    /// Returns false if the resource no longer fits its record in the images.
    fn resource(&mut self, resource: &Resource, allows_incomplete: bool) -> Result<bool> {
        let name = &resource.description;
        let (reason, fits) = match self.read_from_primary(resource)? {
            Ok((_, Export::Sent { detail, .. })) if resource.slots.as_ref().is_some_and(|slots| *slots != detail) => {
                ("which was resharded meanwhile".to_owned(), false)
            }
            Ok((stream, Export::Sent { detail, .. })) => {
                self.add_import(
                    resource.copies.first().context("a resource has no primary")?,
                    resource.item.clone(),
                    detail,
                );
                self.manifest.streams.insert(resource.item.to_string(), stream);
                return Ok(true);
            }
            Ok((_, Export::NotCreated)) => return Ok(true),
            Ok((_, Export::Deleted)) => ("which was deleted meanwhile".to_owned(), false),
            Ok((_, Export::Lost)) => ("which the region has lost".to_owned(), true),
            Err(error) if allows_incomplete => (format!("which couldn't be read ({error})"), true),
            Err(error) => {
                bail!("failed to copy the {name}: {error}. With --allow-incomplete, the backup leaves it out")
            }
        };
        self.manifest.description.omissions.push(format!("the {name}, {reason}"));
        Ok(fits)
    }
}
