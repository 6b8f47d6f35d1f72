//! One stored backup.

use super::progress::{Progress, Report};
use super::{Description, Location};
use anyhow::{Context, Result, bail, ensure};
use breakwater_backup_contract::{Item, Request};
use breakwater_repository::{BackupId, Manifest, Repository};
use breakwater_types::formats;
use serde_json::Value;
use std::io::Write;
use std::path::Path;

pub struct Source {
    pub(super) repository: Repository,
    pub id: BackupId,
    pub manifest: Manifest<Description>,
}

impl Source {
    /// Without a name, it is the newest.
    pub fn open(location: &Location, key: &Path, name: Option<&str>) -> Result<Source> {
        let repository = location.open(key)?;
        let id = repository.backups()?.into_iter().rfind(|id| name.is_none_or(|name| id.time == name));
        let id = id.with_context(|| {
            format!("{location} has no {}", name.map_or("backups".to_owned(), |it| format!("backup {it}")))
        })?;
        let manifest: Manifest<Description> = repository.manifest(&id)?;
        let format = manifest.description.format;
        ensure!(format <= formats::NEWEST, "the backup has the storage format {format}, which needs a newer build");
        Ok(Source { repository, id, manifest })
    }

    /// Leaves out the data of a database, cache or volume. The restored region has lost it.
    pub fn skip(&mut self, name: &str) -> Result<()> {
        let Description { imports, omissions, .. } = &mut self.manifest.description;
        let items = imports.values().flatten().map(|pending| &pending.item);
        let optional = items.filter(|item| matches!(item, Item::Database(_) | Item::Cache(_) | Item::Volume(_)));
        let names = Vec::from_iter(optional.map(Item::to_string));
        ensure!(names.iter().any(|it| it == name), "{name} isn't one of the items that can be skipped: {names:?}");
        imports.values_mut().for_each(|items| items.retain(|pending| pending.item.to_string() != name));
        omissions.push(format!("{name}, because of --skip"));
        self.manifest.streams.remove(name);
        Ok(())
    }

    /// Responds to a node that is being restored.
    pub(super) fn send(&self, request: Request, output: &mut dyn Write, progress: &Progress<'_>) -> Result<Value> {
        let Request::Read(item) = request else { bail!("unsupported request") };
        let stream =
            self.manifest.streams.get(&item.to_string()).with_context(|| format!("the backup has no {item}"))?;
        self.repository.read(&self.id, stream, output, &|bytes| progress.add(bytes)).map(|()| Value::Null)
    }

    pub fn bytes(&self) -> u64 {
        self.manifest.streams.values().map(|stream| stream.bytes).sum()
    }

    /// Reads and authenticates every byte.
    pub fn verify(&self, report: Report<'_>) -> Result<()> {
        let description = &self.manifest.description;
        report(&format!("verifying the backup {} of the region {:?}", self.id.time, description.settings.name));
        description.omissions.iter().for_each(|omission| report(&format!("not in the backup: {omission}")));
        let progress = Progress::new(report, "verified", Some(self.bytes()));
        for (item, stream) in &self.manifest.streams {
            let read = self.repository.read(&self.id, stream, &mut std::io::sink(), &|bytes| progress.add(bytes));
            read.with_context(|| format!("failed to read {item}"))?;
        }
        Ok(())
    }
}
