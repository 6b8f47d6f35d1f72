//! `breakwater restore`, and `up --from`.

use super::output::step;
use super::up::Start;
use super::{RegionArgs, identity, kms};
use crate::backup::restore::{Request, Restoring};
use crate::backup::{Location, S3Options, Source};
use crate::remote::founding::Backup;
use crate::{Region, recovery};
use anyhow::{Context, Result, ensure};
use breakwater_backup_contract::Item;
use clap::Args;
use std::collections::BTreeSet;
use std::path::PathBuf;

#[derive(Args)]
pub struct Restore {
    /// The folder or s3://BUCKET/PREFIX that has the backup.
    #[arg(value_name = "TARGET", requires = "key")]
    from: String,
    #[command(flatten)]
    start: Start,
    #[command(flatten)]
    source: SourceOptions,
}

#[derive(Args)]
#[command(next_help_heading = "Options for starting from a backup")]
pub struct SourceOptions {
    /// The key of the backup.
    #[arg(long, value_name = "FILE", requires = "from")]
    key: Option<PathBuf>,
    /// The backup, as `backup list` names it [default: the newest].
    #[arg(long, value_name = "NAME", requires = "from")]
    backup: Option<String>,
    /// Leave out the data of a database, cache or volume that can't be restored. `backup list --json` names the items.
    #[arg(long, value_name = "ITEM", requires = "from")]
    skip: Vec<String>,
    #[command(flatten)]
    s3: S3Options,
}

impl Restore {
    pub fn run(&self, args: &RegionArgs) -> Result<()> {
        self.start.run(args, &|| self.source.begin(&self.from, &self.start, false, args).map(Some))
    }
}

impl SourceOptions {
    pub fn open(&self, target: &str) -> Result<(Backup, Source)> {
        let key = self.key.as_ref().context("--key is missing")?;
        let location = Location::parse(target, &self.s3)?;
        let mut source = Source::open(&location, key, self.backup.as_deref())?;
        self.skip.iter().try_for_each(|item| source.skip(item))?;
        Ok((
            Backup {
                location,
                key: std::path::absolute(key)?,
                name: source.id.time.clone(),
                skipped: self.skip.clone(),
            },
            source,
        ))
    }

    pub fn begin(&self, target: &str, start: &Start, is_copy: bool, args: &RegionArgs) -> Result<Restoring> {
        ensure!(!args.docker, "a backup can be restored only as a region of processes");
        let (_, source) = self.open(target)?;
        let request =
            Request { name: &args.name, options: &start.options, is_copy, open: &|settings| args.open(settings) };
        Restoring::begin(source, &request, &|line| start.report(line))
    }
}

/// Returns what the hosts have imported.
pub fn import(region: &Region, restoring: Restoring, start: &Start) -> Result<BTreeSet<Item>> {
    let items = restoring.items();
    // Under another name, the profiles may still belong to the original region.
    let keeps_name = restoring.keeps_name(region);
    let imported = restoring.import(region, &|| kms::unseal_when_waiting(region), &|line| start.report(line));
    imported.context("the restore failed, and can be repeated")?;
    if keeps_name { identity::write_profiles(region).map(|()| items) } else { Ok(items) }
}

/// Call this once all hosts are ready.
pub fn finish(region: &Region, items: &BTreeSet<Item>, start: &Start) -> Result<()> {
    recovery::report_lost_volumes(region, &Vec::from_iter(&region.hosts))?;
    if let Err(error) = recovery::wait_for_servers(region, items, &mut |line| start.report(line)) {
        step(&format!("{error:#}: {} shows its progress", region.hints.command("status")));
    }
    start.report("access keys, passwords and permissions are as in the backup: revoke again what was revoked since");
    start.report("the restored region has no schedule of backups");
    Ok(())
}
