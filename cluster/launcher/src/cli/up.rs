//! `breakwater up`.

use super::RegionArgs;
use super::input::hidden_line;
use super::output::say;
use super::restore::{self, SourceOptions};
use crate::backup::restore::{Restoring, is_unfinished, must_be_finished, release_hosts};
use crate::doctor::{self, Depth};
use crate::init_hooks::{self, InitOptions};
use crate::node_settings::{Change, NodeSettings};
use crate::programs::is_installed;
use crate::{AdminKey, Region, StartOptions, data_nodes, faults, find_programs, host_commands, names};
use anyhow::{Context, Result, ensure};
use breakwater_rehearsal::Behaviours;
use clap::Args;
use std::time::{Duration, Instant};

const READY_TIMEOUT: Duration = Duration::from_secs(60);

const STORED_SETTINGS: &str = "Settings stored with the region";

/// The manual page breaks lines of more than 70 characters.
const ENVIRONMENT: &str = "\
Environment:
  BREAKWATER_ACCESS_KEY_ID, BREAKWATER_SECRET_ACCESS_KEY
          Access key of the administrator (first start only)
  BREAKWATER_NODE_SETTINGS
          Settings of nodes: 'KEY = VALUE; control-node: KEY = VALUE'
  AWS_CONFIG_FILE, AWS_SHARED_CREDENTIALS_FILE
          Files for the AWS profile, instead of those in ~/.aws";

#[derive(Args)]
#[command(after_help = ENVIRONMENT)]
pub struct Up {
    /// At the first start, restores the newest backup in this folder or s3://BUCKET/PREFIX.
    #[arg(long, value_name = "BACKUP", requires = "key")]
    from: Option<String>,
    #[command(flatten)]
    start: Start,
    #[command(flatten)]
    source: SourceOptions,
}

impl Up {
    pub fn run(&self, args: &RegionArgs) -> Result<()> {
        let root = args.folder()?;
        let is_first_start = is_unfinished(&root) || !root.join("region.json").exists();
        if self.from.is_some() && !is_first_start {
            self.start.report("the region exists, so it keeps its data, and --from has no effect");
        }
        let from = self.from.as_ref().filter(|_| is_first_start);
        self.start.run(args, &|| from.map(|target| self.source.begin(target, &self.start, true, args)).transpose())
    }
}

// `restore` has these options too.
#[derive(Args)]
pub struct Start {
    /// Prints only errors, and the names and output of init hooks.
    #[arg(long)]
    quiet: bool,
    #[command(flatten)]
    pub options: StartOptions,
    #[command(flatten)]
    init: InitOptions,
    /// Switches rehearsal mode on for the region, with these behaviours: default, all, or as for `chaos rehearsal on`.
    #[arg(
        long,
        value_name = "BEHAVIOURS",
        value_delimiter = ',',
        env = "BREAKWATER_REHEARSAL",
        hide_env_values = true
    )]
    rehearsal: Vec<String>,
    /// Stores a node setting with the region, such as smtp=127.0.0.1:25. It applies to every kind of node that has the
    /// setting, or to one kind: control-node:log=debug. KEY=- reads a secret value from standard input.
    #[arg(long, value_name = "[KIND:]KEY=VALUE", help_heading = STORED_SETTINGS)]
    set: Vec<String>,
    /// Removes a setting that --set has stored.
    #[arg(long, value_name = "[KIND:]KEY", help_heading = STORED_SETTINGS)]
    unset: Vec<String>,
    /// Whether DynamoDB refuses requests above a table's throughput, or only counts them [default: observe].
    #[arg(long, value_name = "MODE", value_parser = ["observe", "enforce"], help_heading = STORED_SETTINGS)]
    throughput: Option<String>,
    /// Whether DynamoDB splits busy partitions. auto splits them if a zone has several data nodes or the table's
    /// throughput is enforced [default: auto].
    #[arg(long, value_name = "MODE", value_parser = ["on", "off", "auto"], help_heading = STORED_SETTINGS)]
    split_by_load: Option<String>,
    /// Lets Systems Manager run commands on the region's hosts. Any principal of the first account that may call
    /// SendCommand then has a shell on this machine, as the user who started the region.
    #[arg(long, help_heading = STORED_SETTINGS)]
    host_commands: bool,
    /// Turns --host-commands off again.
    #[arg(long, conflicts_with = "host_commands", help_heading = STORED_SETTINGS)]
    no_host_commands: bool,
}

impl Start {
    pub fn report(&self, line: &str) {
        if !self.quiet {
            say(&format!("  {line}"));
        }
    }

    fn changes(&self) -> Result<Vec<Change>> {
        let removals = self.unset.iter().map(|name| Change::unset(name));
        let assignments = self.set.iter().map(|assignment| {
            let (name, value) = assignment.split_once('=').context("--set takes KEY=VALUE or KIND:KEY=VALUE")?;
            if value != "-" {
                return Change::set(name, value);
            }
            let line = hidden_line()?.context("--set KEY=- found no line in the standard input")?;
            Change::set(name, line.trim_end_matches(['\r', '\n']))
        });
        let flags = [("throughput", &self.throughput), ("split_by_load", &self.split_by_load)];
        let flags = flags.into_iter().filter_map(|(key, value)| Some(Change::set(key, value.as_deref()?)));
        removals.chain(assignments).chain(flags).collect()
    }

    pub fn run(&self, args: &RegionArgs, begin_restore: &dyn Fn() -> Result<Option<Restoring>>) -> Result<()> {
        let began = Instant::now();
        let mut report_hooks = |line: &str| say(&format!("  {line}"));
        let mut report = |line: &str| self.report(line);
        let key = AdminKey::from_environment()?;
        let changes = self.changes()?;
        let hooks = self.init.discover()?;
        let rehearsed = Vec::from_iter(self.rehearsal.iter().filter(|name| !name.is_empty()));
        let rehearsed = Behaviours::parse(&rehearsed).map_err(anyhow::Error::msg)?;
        let restoring = begin_restore()?;
        let mut region = args.open(self.options.settings(&args.name))?;
        if restoring.is_none() {
            must_be_finished(&region)?;
        }
        region.must_have(&self.options)?;
        region.must_have_key(key.as_ref())?;
        if args.docker {
            ensure!(changes.is_empty(), "containers take their settings from the environment in docker-compose.yml");
            ensure!(!self.no_host_commands, "for containers, docker-compose.yml sets BREAKWATER_HOST_COMMANDS");
            region.must_exist().context("docker compose up -d starts the containers")?;
        } else {
            if !region.is_kept() {
                names::must_fit("a region", &args.name)?;
            }
            names::sockets_must_fit(&region)?;
            // Check before the first start stores its options, while the user can still choose another offset.
            region.ports_must_be_free()?;
            // A refused setting must not leave a new region behind.
            NodeSettings::load(&region.root)?.with_changes(&region, &find_programs()?, &changes)?;
            region.initialise(key)?;
            if self.host_commands || self.no_host_commands {
                host_commands::set(&region, self.host_commands)?;
                region = args.open(region.settings.clone())?;
            }
            if !changes.is_empty() {
                store_settings(&region, &changes, &mut report)?;
            }
        }
        if let Some(note) = note_on_node_settings(&region, args.docker) {
            report(&note);
        }
        // An interrupted `node remove` may have taken a node off the lists.
        data_nodes::publish(&region)?;
        let restored = restoring.map(|restoring| restore::import(&region, restoring, self)).transpose()?;
        let hooks = hooks.map(|hooks| hooks.begin(&region, &mut report_hooks)).transpose()?;
        let before = region.restart_counts();
        faults::hosts::record_start_of_all(&region);
        region.start(&mut report)?;
        release_hosts(&region)?;
        if let Err(error) = faults::controller_process::start(&region) {
            report(&format!("the console's buttons and FIS can't act on hosts: {error:#}"));
        }
        let warning = std::thread::scope(|scope| {
            let examine = || doctor::remedies::one_line(&doctor::examine(&region, Depth::Features));
            let check = (!self.quiet && !args.docker).then(|| scope.spawn(examine));
            region.wait_started(READY_TIMEOUT, &before, &mut report)?;
            anyhow::Ok(check.and_then(|check| check.join().ok()?))
        })?;
        region.write_profile()?;
        restored.map_or(Ok(()), |items| restore::finish(&region, &items, self))?;
        if !rehearsed.is_empty() {
            let switches = faults::rehearsal::switch_on(&region, None, rehearsed, None, None)?;
            switches.iter().for_each(|switch| report(&switch.to_string()));
        }
        match hooks {
            Some(hooks) => hooks.finish(&mut report_hooks)?,
            None => init_hooks::abandon(&region, &mut report_hooks)?,
        }
        if !self.quiet {
            say(&welcome(&region, began.elapsed()));
        }
        if let Some(warning) = warning {
            say(&format!("\n{warning}"));
        }
        Ok(())
    }
}

fn store_settings(region: &Region, changes: &[Change], report: &mut dyn FnMut(&str)) -> Result<()> {
    NodeSettings::update(region, &find_programs()?, changes)?;
    let mut outdated = 0;
    for host in &region.hosts {
        if region.driver.is_down(host) || region.driver.is_current(host)? {
            continue;
        }
        if region.driver.is_up(host) {
            outdated += 1;
        } else {
            // Its agent would go on starting the node with the previous settings, which may be why it isn't running.
            region.driver.stop(host)?;
        }
    }
    if outdated > 0 {
        let hosts = if outdated == 1 { "1 host still runs".to_owned() } else { format!("{outdated} hosts still run") };
        let upgrade = region.hints.command("upgrade");
        report(&format!("{hosts} with previous settings or programs: {upgrade} restarts one host at a time"));
    }
    Ok(())
}

fn welcome(region: &Region, took: Duration) -> String {
    let name = &region.settings.name;
    let endpoint = region.endpoint();
    let console = region.console();
    let note = match console.blocked {
        Some(port) if console.opens => format!("  (browsers block port {port})"),
        Some(port) => format!("  (browsers block port {port}: publish the AWS endpoint at another one)"),
        None => String::new(),
    };
    let aws =
        if is_installed("aws") { "" } else { "  (`apt-get install awscli` or `pipx install awscli` installs it)" };
    format!(
        "\nThe region {} is ready ({:.1} s): {} hosts in three zones.\n\n  \
         AWS endpoint   {endpoint}\n  DynamoDB       {}  (available even if all control nodes are down)\n  \
         AWS profile    {name}\n  \
         Terraform      http_proxy = \"{endpoint}\"  (add it to the provider's block; version 6 needs it for buckets)\n  \
         Console        {}{note}\n\nTry:\n  AWS_PROFILE={name} aws dynamodb list-tables{aws}\n  \
         {}  (prints a link that signs in to the live map)\n  \
         {}\n  {}",
        region.settings.region,
        took.as_secs_f64(),
        region.hosts.len(),
        region.dynamodb_endpoint(),
        console.url,
        region.hints.line("console"),
        region.hints.line("status"),
        region.hints.line("chaos kill az-b"),
    )
}

/// Returns a warning if BREAKWATER_NODE_SETTINGS is set but won't reach some nodes.
fn note_on_node_settings(region: &Region, docker: bool) -> Option<String> {
    std::env::var("BREAKWATER_NODE_SETTINGS").ok().filter(|settings| !settings.trim().is_empty())?;
    if docker {
        return Some("BREAKWATER_NODE_SETTINGS is ignored: the containers are already configured".to_owned());
    }
    let running = region.hosts.iter().filter(|host| region.driver.is_up(host)).count();
    (running > 0).then(|| {
        format!("BREAKWATER_NODE_SETTINGS applies only to nodes that start now: {running} hosts are already running")
    })
}
