//! `breakwater backup`.

use super::RegionArgs;
use super::output::{print, say, step};
use crate::backup::{Description, Job, Location, S3Options, Source, default_key, schedule};
use crate::status::format_bytes;
use anyhow::{Context, Result, ensure};
use breakwater_types::rfc3339;
use clap::{Args, Subcommand};
use serde_json::json;
use std::num::NonZeroUsize;
use std::path::PathBuf;

#[derive(Args)]
#[command(subcommand_negates_reqs = true)]
pub struct Backup {
    #[command(subcommand)]
    command: Option<Command>,
    /// A folder, or s3://BUCKET/PREFIX.
    #[arg(required = true)]
    target: Option<String>,
    /// Afterwards, delete all but the newest N backups of this region in the target.
    #[arg(long, value_name = "N")]
    keep: Option<NonZeroUsize>,
    /// Repeat this backup while the region runs, such as every 30m, 6h or 1d.
    #[arg(long, value_name = "INTERVAL", value_parser = schedule::parse_interval)]
    every: Option<i64>,
    /// Leave out databases, caches and volumes that can't be read, instead of failing.
    #[arg(long)]
    allow_incomplete: bool,
    /// Write all data again, even if the target has it. This repairs damaged files.
    #[arg(long)]
    full: bool,
    #[command(flatten)]
    access: Access,
}

#[derive(Args)]
struct Access {
    /// The key of the backups [default: operator/backup.key in the region's folder, which the first backup creates].
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    #[command(flatten)]
    s3: S3Options,
}

impl Access {
    fn resolve(&self, target: &str, args: &RegionArgs) -> Result<(Location, PathBuf)> {
        let key = self.key.clone().unwrap_or(default_key(&args.folder()?));
        Ok((Location::parse(target, &self.s3)?, std::path::absolute(key)?))
    }
}

#[derive(Subcommand)]
enum Command {
    /// Lists the backups in a target, the oldest first.
    List {
        /// A folder, or s3://BUCKET/PREFIX.
        target: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        access: Access,
    },
    /// Reads all of a backup, and fails if any part is missing or was altered.
    Verify {
        /// A folder, or s3://BUCKET/PREFIX.
        target: String,
        /// The backup, as `backup list` names it [default: the newest].
        #[arg(long, value_name = "NAME")]
        backup: Option<String>,
        #[command(flatten)]
        access: Access,
    },
    /// Shows the schedule that --every has set.
    Schedule {
        /// Remove the schedule.
        #[arg(long)]
        off: bool,
    },
}

impl Backup {
    pub fn run(&self, args: &RegionArgs) -> Result<()> {
        let has_own_options =
            self.target.is_some() || self.access.key.is_some() || self.keep.is_some() || self.every.is_some();
        ensure!(self.command.is_none() || !has_own_options, "list, verify and schedule must directly follow `backup`");
        match &self.command {
            None => self.create(args),
            Some(Command::List { target, json, access }) => list(&access.resolve(target, args)?, *json),
            Some(Command::Verify { target, backup, access }) => {
                let (location, key) = access.resolve(target, args)?;
                let source = Source::open(&location, &key, backup.as_deref())?;
                source
                    .verify(&step)
                    .context("the verification failed (the next backup replaces the damaged files that it needs)")?;
                Ok(print(&format!("The backup {} is intact: {}.", source.id.time, format_bytes(source.bytes())))?)
            }
            Some(Command::Schedule { off }) => {
                let region = args.existing()?;
                if *off {
                    schedule::clear(&region)?;
                }
                Ok(print(&schedule::describe(&region)?)?)
            }
        }
    }

    fn create(&self, args: &RegionArgs) -> Result<()> {
        let region = args.existing()?;
        ensure!(
            region.remote.is_none() || self.every.is_none(),
            "on several machines, use a timer of the workstation instead of --every"
        );
        let (location, key) = self.access.resolve(self.target.as_ref().context("the target is missing")?, args)?;
        let job = Job { location, key, keep: self.keep, allows_incomplete: self.allow_incomplete, rewrites: self.full };
        say(&job.run(&region, &step)?);
        if let Some(interval_s) = self.every {
            schedule::set(&region, job, interval_s)?;
            say(&schedule::describe(&region)?);
        }
        Ok(())
    }
}

fn list((location, key): &(Location, PathBuf), is_json: bool) -> Result<()> {
    let repository = location.open(key)?;
    let row =
        |[name, time, region, size, note]: [&str; 5]| format!("{name:<20} {time:<21} {region:<16} {size:>9}  {note}");
    let mut rows = vec![row(["BACKUP", "BEGAN", "REGION", "SIZE", ""])];
    let mut backups = Vec::new();
    let mut failure = None;
    for id in repository.backups()? {
        let manifest = match repository.manifest::<Description>(&id) {
            Ok(manifest) => manifest,
            Err(error) => {
                rows.push(row([&id.time, "-", "-", "-", "unreadable"]));
                failure = Some(error);
                continue;
            }
        };
        let Description { began_unix_ms, settings, resources, omissions, .. } = manifest.description;
        let bytes = manifest.streams.values().map(|stream| stream.bytes).sum();
        let began = rfc3339(began_unix_ms / 1_000);
        let note = if omissions.is_empty() { "" } else { "incomplete" };
        rows.push(row([&id.time, &began, &settings.name, &format_bytes(bytes), note]));
        backups.push(json!({
            "name": id.time, "series": id.series, "began": began, "region": settings.name, "bytes": bytes,
            "items": resources, "omissions": omissions,
        }));
    }
    ensure!(rows.len() > 1, "{location} has no backups");
    print(&if is_json { json!({ "backups": backups }).to_string() } else { rows.join("\n") })?;
    failure.map_or(Ok(()), Err)
}
