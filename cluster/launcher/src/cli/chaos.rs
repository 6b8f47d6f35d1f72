//! `breakwater chaos`.

use super::RegionArgs;
use super::api_faults::ApiOptions;
use super::output::say;
use super::rehearsal::RehearsalMode;
use super::replace_addresses::ReplaceAddresses;
use super::scenarios::Scenarios;
use crate::chaos::{self, Action};
use crate::faults::ledger::{Ledger, ResourceFault};
use crate::faults::{self, CHAOS, resources};
use crate::tables::{self, Outcome, Target, ThrottleMode};
use crate::{Host, Region, fault_records, instances};
use anyhow::{Context, Result, bail, ensure};
use breakwater_faults_contract::api::Effect;
use breakwater_faults_contract::hosts::{FaultKind, INSTANCE_PREFIX};
use breakwater_types::AccountId;
use clap::builder::PossibleValue;
use clap::{Args, Subcommand};
use std::ffi::OsString;
use std::time::Duration;

/// Actions whose target is not a host.
const STALE: &str = "stale";
const RANDOM: &str = "random";
const SPLIT: &str = "split";
const MOVE: &str = "move";
const THROTTLE: &str = "throttle";
const ERRORS: &str = "errors";
const DELAY: &str = "delay";
const CLEAR: &str = "clear";
/// Actions on hosts that aren't an [`Action`] of the driver.
const SLOW: &str = "slow";
const FILL_DISK: &str = "fill-disk";
const RANDOM_SECONDS: u64 = 60;

#[derive(Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true, disable_help_subcommand = true)]
pub struct Chaos {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    fault: Fault,
}

#[derive(Subcommand)]
enum Command {
    /// Makes the region, or one account, fail as AWS does. Otherwise its failures are gentler.
    Rehearsal(RehearsalMode),
    /// Puts one account through an incident like those of AWS.
    Scenario(Scenarios),
    /// Gives a load balancer new addresses, as AWS does when it scales one. Needs the behaviour alb-addresses.
    ReplaceAddresses(ReplaceAddresses),
}

#[derive(Args)]
struct Fault {
    /// What to do with the target.
    #[arg(value_parser = actions(), required = true)]
    action: Option<String>,
    /// A zone (az-b), a host (dynamo-node-b1), a kind of host (control-node), a leader (meta-leader,
    /// dynamodb-leader:TABLE, dynamodb-leader:TABLE/PARTITION), an EC2 instance (instance:ID) or all. stale and
    /// throttle take a table, split and move take TABLE or TABLE/PARTITION, and random takes no target.
    /// errors and delay take services (dynamodb,s3) or all. clear takes the id of one such fault or of a scenario,
    /// or nothing.
    /// For start, resume and heal, a role selects the hosts that had it when the fault was injected.
    target: Option<String>,
    /// For stale, slow and delay: milliseconds. 0 undoes stale and slow.
    ms: Option<u64>,
    /// For random: the same seed repeats the same faults. Random if omitted.
    #[arg(long)]
    seed: Option<u64>,
    /// For random: total duration in seconds [default: 60]. For errors and delay: end the fault after this long.
    #[arg(long)]
    seconds: Option<u64>,
    /// For random: number of faults.
    #[arg(long, default_value_t = 5)]
    faults: usize,
    /// For random: also target the leaders of this table.
    #[arg(long)]
    table: Option<String>,
    #[command(flatten)]
    table_options: TableOptions,
    #[command(flatten)]
    api_options: ApiOptions,
}

#[derive(Args)]
struct TableOptions {
    /// For split and move: target the partitions of this global index.
    #[arg(long, value_name = "NAME")]
    index: Option<String>,
    /// The account of the table, database or cache, if several accounts have one of that name.
    /// For errors and delay: only calls by this account.
    #[arg(long)]
    account: Option<AccountId>,
    /// For split and move: return as soon as it has started.
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    throttling: ThrottleOptions,
}

#[derive(Args)]
#[group(multiple = false)]
struct ThrottleOptions {
    /// For throttle: allow no burst capacity.
    #[arg(long)]
    no_burst: bool,
    /// For throttle and fill-disk: undo it.
    #[arg(long)]
    off: bool,
}

impl TableOptions {
    /// Fails if an option was given that `action` doesn't take.
    fn check(&self, action: &str) -> Result<()> {
        let options: [(&str, bool, &[&str]); 4] = [
            ("--index", self.index.is_some(), &[SPLIT, MOVE]),
            ("--no-wait", self.no_wait, &[SPLIT, MOVE]),
            ("--no-burst", self.throttling.no_burst, &[THROTTLE]),
            ("--off", self.throttling.off, &[THROTTLE, FILL_DISK]),
        ];
        for (option, is_given, actions) in options {
            ensure!(!is_given || actions.contains(&action), "{action} doesn't take {option}");
        }
        Ok(())
    }

    fn target(&self, region: &Region, action: &str, text: Option<&str>) -> Result<Target> {
        let example = || region.hints.command(&format!("chaos {action} Music"));
        let text = text.with_context(|| format!("{action} needs a table, as in {}", example()))?;
        Ok(Target { account: self.account.clone(), index: self.index.clone(), ..Target::parse(text)? })
    }

    fn split(&self, region: &Region, target: &Target) -> Result<()> {
        let groups = tables::start_split(region, target)?;
        let name = target.index.as_ref().unwrap_or(&target.table);
        let partitions = |count: usize| format!("{count} partition{} of {name}", if count == 1 { "" } else { "s" });
        if self.no_wait {
            say(&format!("splitting {}", partitions(groups.len())));
            return Ok(());
        }
        let outcomes = tables::wait_for_splits(region, target, &groups, None)?;
        let done = outcomes.iter().filter(|outcome| **outcome == Outcome::Done).count();
        if done > 0 {
            say(&format!("split {}", partitions(done)));
        }
        let logs = region.hints.command("logs");
        ensure!(
            done == groups.len(),
            "the split of {} was cancelled: {logs} shows why",
            partitions(groups.len() - done)
        );
        Ok(())
    }

    fn move_replica(&self, region: &Region, target: &Target) -> Result<()> {
        let started = tables::start_move(region, target)?;
        let replica = format!("a replica of group {} from {} to {}", started.group, started.from, started.to);
        if self.no_wait {
            say(&format!("moving {replica}"));
            return Ok(());
        }
        match tables::wait_for_move(region, target, &started, None)? {
            Outcome::Done => say(&format!("moved {replica}")),
            Outcome::Cancelled => {
                bail!("the move of {replica} was cancelled: {} shows why", region.hints.command("logs"))
            }
        }
        Ok(())
    }

    fn throttle(&self, region: &Region, target: &Target) -> Result<()> {
        ensure!(target.partition.is_none(), "throttle takes a table, not a partition");
        let (mode, result) = match self.throttling {
            ThrottleOptions { off: true, .. } => (ThrottleMode::Off, "follows the region's --throughput again"),
            ThrottleOptions { no_burst: true, .. } => (ThrottleMode::NoBurst, "is enforced, without burst capacity"),
            _ => (ThrottleMode::Enforce, "is enforced"),
        };
        tables::throttle(region, target, mode)?;
        let fault = ResourceFault::Throttle { table: target.table.clone(), account: target.account.clone() };
        resources::record(region, fault, mode != ThrottleMode::Off, CHAOS);
        say(&format!("the throughput of {} {result}", target.table));
        Ok(())
    }
}

fn actions() -> Vec<PossibleValue> {
    let of_hosts = Action::ALL.iter().map(|action| PossibleValue::new(action.word()).help(action.about()));
    let others = [
        PossibleValue::new(STALE).help("Make eventually consistent reads of a table lag"),
        PossibleValue::new(SPLIT).help("Split one partition of a table, or each of them"),
        PossibleValue::new(MOVE).help("Move a replica of a partition to another node of its zone"),
        PossibleValue::new(THROTTLE).help("Refuse requests above the throughput of a table"),
        PossibleValue::new(ERRORS).help("Make calls of a service fail"),
        PossibleValue::new(DELAY).help("Make calls of a service wait"),
        PossibleValue::new(SLOW).help("Delay the links between a zone or host and all other hosts"),
        PossibleValue::new(FILL_DISK).help("Make the writes of a host fail as on a full disk"),
        PossibleValue::new(CLEAR).help("End all faults"),
        PossibleValue::new(RANDOM).help("Inject random faults, reverting each before the next"),
    ];
    of_hosts.chain(others).collect()
}

/// Moves the options of the region from directly after `chaos` to before it. After any argument, clap takes the name
/// of a subcommand for a value, as it must for a table of that name.
pub fn with_region_options_first(mut arguments: Vec<OsString>) -> Vec<OsString> {
    let length = |argument: &OsString| match argument.to_str()? {
        "--name" | "--root" => Some(2),
        option => (option == "--docker" || option.starts_with("--name=") || option.starts_with("--root=")).then_some(1),
    };
    let after_options = |mut position: usize| {
        while let Some(length) = arguments.get(position).and_then(length) {
            position += length;
        }
        position
    };
    let command = after_options(1);
    let end = after_options(command + 1);
    if let Some(moved) = arguments.get_mut(command..end).filter(|moved| moved[0] == "chaos") {
        moved.rotate_left(1);
    }
    arguments
}

impl Chaos {
    pub fn run(&self, args: &RegionArgs) -> Result<()> {
        let region = args.existing()?;
        match &self.command {
            Some(Command::Rehearsal(mode)) => mode.run(&region),
            Some(Command::Scenario(scenarios)) => scenarios.run(&region),
            Some(Command::ReplaceAddresses(replacement)) => replacement.run(&region),
            None => self.fault.run(region),
        }
    }
}

impl Fault {
    /// It is required unless there is a subcommand.
    fn action(&self) -> &str {
        self.action.as_deref().unwrap_or_default()
    }

    fn run(&self, region: Region) -> Result<()> {
        let target = self.target.as_deref();
        if let Some(ms) = self.ms.filter(|_| ![STALE, SLOW, DELAY].contains(&self.action())) {
            bail!("{} takes one target: unexpected argument {ms}", self.action());
        }
        let options = &self.table_options;
        let is_undo =
            ["start", "resume", "heal", CLEAR].contains(&self.action()) || options.throttling.off || self.ms == Some(0);
        if let Some(remote) = region.remote.as_ref().filter(|_| !is_undo) {
            remote.prepare_fault(&region)?;
        }
        options.check(self.action())?;
        let account = options.account.as_ref();
        let names_resource = [SPLIT, MOVE, THROTTLE, STALE, ERRORS, DELAY].contains(&self.action())
            || target.is_some_and(|target| target.contains(':') && !target.starts_with(INSTANCE_PREFIX))
            || (self.action() == RANDOM && self.table.is_some());
        ensure!(account.is_none() || names_resource, "{} doesn't take --account with this target", self.action());
        self.check_api_options()?;
        let inject = |effect| self.api_options.inject(&region, target, effect, options.account.clone(), self.seconds);
        let ms = |example: &str| {
            let example = region.hints.command(&format!("chaos {} {example}", self.action()));
            self.ms.with_context(|| format!("{} needs a target and milliseconds, as in {example}", self.action()))
        };
        match self.action() {
            ERRORS => inject(self.api_options.error_effect()),
            DELAY => inject(Effect::Delay { ms: ms("s3 500")? }),
            SLOW => slow(&region, target.unwrap_or_default(), account, ms("az-b 100")?),
            FILL_DISK => fill_disk(&region, target, account, !options.throttling.off),
            CLEAR => clear(&region, target),
            SPLIT => options.split(&region, &options.target(&region, SPLIT, target)?),
            MOVE => options.move_replica(&region, &options.target(&region, MOVE, target)?),
            THROTTLE => options.throttle(&region, &options.target(&region, THROTTLE, target)?),
            STALE => stale(&region, target, account, self.ms),
            RANDOM => {
                let duration = Duration::from_secs(self.seconds.unwrap_or(RANDOM_SECONDS));
                random(&region, self.seed, duration, self.faults, self.table.as_deref(), account)
            }
            action => act(&region, action, target, account),
        }
    }

    fn check_api_options(&self) -> Result<()> {
        let action = self.action();
        if let Some(option) = self.api_options.given_filter().filter(|_| ![ERRORS, DELAY].contains(&action)) {
            bail!("{action} doesn't take {option}");
        }
        ensure!(!self.api_options.has_error() || action == ERRORS, "{action} doesn't take --error");
        ensure!(
            self.seconds.is_none() || ![SLOW, FILL_DISK, CLEAR].contains(&action),
            "{action} doesn't take --seconds"
        );
        Ok(())
    }
}

fn slow(region: &Region, target: &str, account: Option<&AccountId>, ms: u64) -> Result<()> {
    ensure!(
        ms == 0 || target != "all",
        "slow delays the links between its target and the other hosts: name a zone or a host"
    );
    let hosts = faults::hosts::applicable(FaultKind::Slow { ms }, target, chaos::targets_in(region, target, account)?)?;
    // A role may have moved to another host.
    let slowed = Ledger::load(region).slow.into_iter().find(|slow| slow.target == target && ms == 0);
    let is_slowed = |host: &&Host| slowed.iter().any(|slow| slow.hosts.contains(&host.name.to_string()));
    let hosts = if slowed.is_some() { region.hosts.iter().filter(is_slowed).collect() } else { hosts };
    faults::hosts::set_slow(region, target, &hosts, ms, CHAOS)?;
    say(&match ms {
        0 => format!("the links of {target} are no longer slow"),
        ms => format!("the links of {target} are delayed by {ms} ms in each direction"),
    });
    Ok(())
}

fn fill_disk(region: &Region, target: Option<&str>, account: Option<&AccountId>, is_full: bool) -> Result<()> {
    let example = || region.hints.command("chaos fill-disk dynamo-node-b1");
    let target = target.with_context(|| format!("fill-disk needs a target, as in {}", example()))?;
    ensure!(is_full || !chaos::is_role(target), "the role may have moved: name the host, or end all faults with clear");
    let hosts = faults::hosts::applicable(FaultKind::FillDisk, target, chaos::targets_in(region, target, account)?)?;
    faults::hosts::set_disk_full(region, target, &hosts, is_full, CHAOS)?;
    for host in hosts {
        say(&format!("the disk of {} {}", host.name, if is_full { "is full" } else { "has space again" }));
    }
    Ok(())
}

fn clear(region: &Region, id: Option<&str>) -> Result<()> {
    if let Some(id) = id.filter(|id| *id != "all") {
        match faults::scenarios::end(region, Some(id))?.pop() {
            Some(impairment) => say(&format!("ended {impairment}")),
            None => faults::api::remove(region, Some(id))?.iter().for_each(|fault| say(&format!("ended {fault}"))),
        }
        return Ok(());
    }
    faults::clear(region, CHAOS, &mut |line| say(line))?;
    say("no faults are left");
    Ok(())
}

fn random(
    region: &Region,
    seed: Option<u64>,
    duration: Duration,
    faults: usize,
    table: Option<&str>,
    account: Option<&AccountId>,
) -> Result<()> {
    let seed = seed.unwrap_or_else(|| {
        let seed = chaos::any_seed();
        // Standard output is reserved for the JSON lines.
        eprintln!("--seed {seed} repeats these faults");
        seed
    });
    chaos::random(region, seed, duration, faults, table, account, |line: String| say(&line))
}

fn stale(region: &Region, table: Option<&str>, account: Option<&AccountId>, ms: Option<u64>) -> Result<()> {
    let (Some(table), Some(ms)) = (table, ms) else {
        bail!("stale needs a table and a lag in milliseconds, as in {}", region.hints.command("chaos stale Music 500"));
    };
    let replicas = chaos::stale(region, table, account, ms)?;
    let fault = ResourceFault::Stale { table: table.to_owned(), ms, account: account.cloned() };
    resources::record(region, fault, ms > 0, CHAOS);
    say(&match ms {
        0 => format!("eventually consistent reads of {table} no longer lag"),
        ms => format!("eventually consistent reads of {table} lag by {ms} ms on {replicas} replicas"),
    });
    Ok(())
}

fn act(region: &Region, word: &str, target: Option<&str>, account: Option<&AccountId>) -> Result<()> {
    let action = Action::parse(word).with_context(|| format!("{word:?} is not an action"))?;
    let example = || region.hints.command(&format!("chaos {word} az-b"));
    let target = target.with_context(|| format!("{word} needs a target, as in {}", example()))?;
    if let Some(id) = target.strip_prefix(INSTANCE_PREFIX) {
        let host = instances::act(region, action, id)?;
        let fault = match action {
            Action::Kill | Action::Start => ResourceFault::KilledInstance { id: id.to_owned() },
            _ => ResourceFault::PausedInstance { id: id.to_owned() },
        };
        resources::record(region, fault, action.undo().is_some(), CHAOS);
        say(&format!("{word} {id} on {}", host.name));
        return Ok(());
    }
    let (hosts, down) = chaos::split_down(region, action, &resolve(region, action, target, account)?);
    if hosts.is_empty() && matches!(action, Action::Pause | Action::Cut | Action::Isolate) {
        bail!("{target} is down: {} starts it", region.hints.command(&format!("chaos start {target}")));
    }
    for host in &down {
        say(&format!("skipped {}: it is down", host.name));
    }
    let (mut affected, mut unaffected) = (Vec::new(), Vec::new());
    for host in hosts {
        match chaos::nothing_to_undo(region, action, host) {
            None => affected.push(host),
            Some(reason) => {
                say(&format!("skipped {}: {reason}", host.name));
                unaffected.push(host);
            }
        }
    }
    if let Some(undo) = action.undo().filter(|_| chaos::is_role(target)) {
        affected.iter().try_for_each(|host| fault_records::add(region, host, undo, target))?;
    }
    faults::hosts::record(region, action, target, &affected, CHAOS);
    chaos::act(region, action, &affected)?;
    if action == Action::Resume {
        faults::hosts::reload(region, &affected)?;
    }
    if action == Action::Heal {
        // An agent stays cut off when its node restarts, which the node's status doesn't show.
        chaos::act(region, action, &unaffected)?;
    }
    affected.iter().chain(&unaffected).for_each(|host| fault_records::clear(region, host, action));
    for host in affected {
        say(&format!("{} {}", action.word(), host.name));
    }
    Ok(())
}

/// A role moves to another host when its host fails, so a fault is reverted on the hosts that had the role when it was
/// injected.
fn resolve<'a>(region: &'a Region, action: Action, target: &str, account: Option<&AccountId>) -> Result<Vec<&'a Host>> {
    let mut faulty = fault_records::hosts(region, action, target);
    faulty.retain(|host| chaos::nothing_to_undo(region, action, host).is_none());
    if faulty.is_empty() { chaos::targets_in(region, target, account) } else { Ok(faulty) }
}
