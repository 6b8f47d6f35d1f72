//! Creates a region's folder from a backup.
//!
//! The folder has a marker until every host has its data. Until then the edge hasn't run, so no client can have written
//! anything, and a repeated restore discards the folder. A folder without the marker is never touched.

use super::progress::Report;
use super::{Source, import};
use crate::region::{create_folder, host_plans, write_private};
use crate::{Host, Region, Settings, StartOptions, names, sandbox};
use anyhow::{Context, Result, ensure};
use breakwater_backup_contract::{Item, Restore};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::Path;

const MARKER: &str = "restoring";

pub(super) fn of_host(region: &Region, host: &Host) -> Restore {
    let dir = host.dir(&region.root);
    Restore::new(&dir.join("data"), &dir.join("run"))
}

pub fn is_unfinished(root: &Path) -> bool {
    root.join(MARKER).exists()
}

pub fn must_be_finished(region: &Region) -> Result<()> {
    let wipe = region.hints.command("down --wipe");
    ensure!(
        !is_unfinished(&region.root),
        "the region's restore hasn't finished: repeat it, or remove the region with {wipe}"
    );
    Ok(())
}

/// Lets the hosts of a restored region run tasks and instances. Every start calls it, in case the first was interrupted.
pub fn release_hosts(region: &Region) -> Result<()> {
    let mut restored = region.hosts.iter().map(|host| of_host(region, host)).filter(Restore::is_running);
    restored.try_for_each(|restore| restore.finish()).context("failed to finish the restore")
}

fn lock(root: &Path) -> Result<File> {
    create_folder(root)?;
    let marker = File::create(root.join(MARKER)).with_context(|| format!("failed to write in {}", root.display()))?;
    ensure!(marker.try_lock().is_ok(), "another restore of this region is running");
    Ok(marker)
}

pub struct Restoring {
    source: Source,
    _lock: File,
}

pub struct Request<'a> {
    pub name: &'a str,
    pub options: &'a StartOptions,
    /// The region is one of many copies, which mustn't compete for the addresses of databases and caches.
    pub is_copy: bool,
    pub open: &'a dyn Fn(Settings) -> Result<Region>,
}

impl Request<'_> {
    fn settings(&self, source: &Source) -> Result<Settings> {
        let description = &source.manifest.description;
        ensure!(
            description.roster.is_none(),
            "the backup is of a region on several machines: `region create --from` restores it"
        );
        let stored = &description.settings;
        let mut settings =
            self.options.applied_to(Settings { name: self.name.to_owned(), host_commands: false, ..stored.clone() });
        let fixed = |it: &Settings| {
            format!("--region {} --account {} --dynamo-nodes {}", it.region, it.account, it.dynamo_nodes_per_zone)
        };
        ensure!(fixed(&settings) == fixed(stored), "the backup has {}, which a restore can't change", fixed(stored));
        let has_servers =
            description.imports.values().flatten().any(|it| matches!(it.item, Item::Database(_) | Item::Cache(_)));
        if !description.has_public_addresses && (self.is_copy || !has_servers) {
            settings.network = Settings::new(self.name).network;
        }
        Ok(settings)
    }
}

impl Restoring {
    /// It changes nothing unless the backup is intact, and the region can start.
    pub fn begin(source: Source, request: &Request<'_>, report: Report<'_>) -> Result<Restoring> {
        names::must_fit("a region", request.name)?;
        let settings = request.settings(&source)?;
        let previous = (request.open)(settings.clone())?;
        let root = &previous.root;
        let must_be_new = || {
            let is_new = is_unfinished(root) || fs::read_dir(root).into_iter().flatten().next().is_none();
            let [up, wipe] = ["up", "down --wipe"].map(|words| previous.hints.command(words));
            ensure!(
                is_new,
                "the region {:?} exists. {up} starts it. To restore, choose another --name, or remove it with {wipe}",
                request.name
            );
            Ok(())
        };
        must_be_new()?;
        source.verify(report)?;
        let unfinished = is_unfinished(root).then(|| lock(root)).transpose()?;
        if unfinished.is_some() {
            report("discarding the unfinished restore");
            discard(&previous)?;
        }
        let region = (request.open)(settings.clone())?;
        names::sockets_must_fit(&region)?;
        let description = &source.manifest.description;
        let network = format!("127.{}.0.0/16", description.settings.network);
        let keeps_addresses = region.settings.network == description.settings.network;
        ensure!(
            keeps_addresses || !description.has_public_addresses,
            "the backup's instances or load balancers have addresses in {network}, where another region of this machine runs. \
             Stop that one, or restore on another machine"
        );
        region.ports_must_be_free()?;
        if region.settings.network != settings.network {
            report(&format!("another region runs in {network}, so databases and caches get new addresses"));
        }
        must_be_new()?;
        let restoring = Restoring { _lock: unfinished.map_or_else(|| lock(root), Ok)?, source };
        restoring.write_files(&region)?;
        Ok(restoring)
    }

    fn write_files(&self, region: &Region) -> Result<()> {
        let description = &self.source.manifest.description;
        description.write_files(&region.root)?;
        // `up` writes it again, readable for all users.
        let _ = fs::remove_file(region.ca_pem());
        write_private(&region.root.join("region.json"), &serde_json::to_vec_pretty(&region.settings)?)?;
        let region = region.reopen()?;
        description.keys.restore(&region.root, &host_plans(&region.hosts))?;
        for host in &region.hosts {
            of_host(&region, host).begin(description.imports.get(&host.name).map_or(&[], Vec::as_slice))?;
        }
        Ok(())
    }

    /// Whether the region has the name of the one that was backed up.
    pub fn keeps_name(&self, region: &Region) -> bool {
        self.source.manifest.description.settings.name == region.settings.name
    }

    pub fn items(&self) -> BTreeSet<Item> {
        self.source.manifest.description.imports.values().flatten().map(|pending| pending.item.clone()).collect()
    }

    /// Starts all hosts but the edge, and returns when they have their data. `unseal` requests the operators' shares.
    pub fn import(self, region: &Region, unseal: &dyn Fn() -> Result<()>, report: Report<'_>) -> Result<()> {
        let needs_shares = self.source.manifest.description.keys.needs_shares();
        import::run(region, &self.source, &|| if needs_shares { unseal() } else { Ok(()) }, report)?;
        let folder = File::open(&region.root)?;
        rustix::fs::syncfs(&folder)?;
        fs::remove_file(region.root.join(MARKER))?;
        Ok(folder.sync_all()?)
    }
}

fn discard(region: &Region) -> Result<()> {
    region.driver.kill_at_once(&Vec::from_iter(&region.hosts))?;
    for entry in fs::read_dir(&region.root)? {
        match entry?.path() {
            path if path.is_dir() => sandbox::remove_all(&path)?,
            path if !path.ends_with(MARKER) => fs::remove_file(path)?,
            _ => {}
        }
    }
    Ok(())
}
