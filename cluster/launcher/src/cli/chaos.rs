//! `breakwater chaos`.

use super::Which;
use super::output::say;
use crate::chaos::{self, Action};
use crate::{Host, Region, fault_records};
use anyhow::{Context, Result, bail};
use clap::Args;
use clap::builder::PossibleValue;
use std::time::Duration;

/// Actions that aren't done to hosts.
const STALE: &str = "stale";
const RANDOM: &str = "random";

#[derive(Args)]
pub struct Chaos {
    /// What to do with the target.
    #[arg(value_parser = actions())]
    action: String,
    /// Zone (az-b), host (dynamo-node-b1), kind of host (control-node), leader (meta-leader, dynamodb-leader:TABLE,
    /// dynamodb-leader:TABLE/PARTITION) or all. The table for stale; none for random. For start, resume and heal, a role
    /// means the hosts that were hit under that role.
    target: Option<String>,
    /// For stale: how many milliseconds reads lag; 0 ends it.
    ms: Option<u64>,
    /// For random: the same seed repeats the same faults. A random one if it is left out.
    #[arg(long)]
    seed: Option<u64>,
    /// For random: how long it takes.
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// For random: number of faults.
    #[arg(long, default_value_t = 5)]
    faults: usize,
    /// For random: hit leaders of this table too.
    #[arg(long)]
    table: Option<String>,
}

fn actions() -> Vec<PossibleValue> {
    let of_hosts = Action::ALL.iter().map(|action| PossibleValue::new(action.word()).help(action.about()));
    let others = [
        PossibleValue::new(STALE).help("Eventually consistent reads of a table lag"),
        PossibleValue::new(RANDOM).help("Faults at random, each ended before the next"),
    ];
    of_hosts.chain(others).collect()
}

impl Chaos {
    pub fn run(&self, which: &Which) -> Result<()> {
        let region = which.existing()?;
        let target = self.target.as_deref();
        if let Some(ms) = self.ms.filter(|_| self.action != STALE) {
            bail!("{} has one target: what is {ms}?", self.action);
        }
        match self.action.as_str() {
            STALE => stale(&region, target, self.ms),
            RANDOM => random(&region, self.seed, Duration::from_secs(self.seconds), self.faults, self.table.as_deref()),
            action => act(&region, action, target),
        }
    }
}

fn random(region: &Region, seed: Option<u64>, duration: Duration, faults: usize, table: Option<&str>) -> Result<()> {
    let seed = seed.unwrap_or_else(|| {
        let seed = chaos::any_seed();
        // Beside the lines of JSON.
        eprintln!("--seed {seed} repeats these faults");
        seed
    });
    chaos::random(region, seed, duration, faults, table, |line: String| say(&line))
}

fn stale(region: &Region, table: Option<&str>, ms: Option<u64>) -> Result<()> {
    let (Some(table), Some(ms)) = (table, ms) else {
        bail!("which table, and by how many milliseconds? As {}", region.hints.command("chaos stale Music 500"));
    };
    let replicas = chaos::stale(region, table, ms)?;
    say(&match ms {
        0 => format!("eventually consistent reads of {table} lag no more"),
        ms => format!("eventually consistent reads of {table} lag by {ms} ms on {replicas} replicas"),
    });
    Ok(())
}

fn act(region: &Region, word: &str, target: Option<&str>) -> Result<()> {
    let action = Action::parse(word).with_context(|| format!("{word:?} is not an action"))?;
    let example = || region.hints.command(&format!("chaos {word} az-b"));
    let target = target.with_context(|| format!("what to {word}? As {}", example()))?;
    let (hosts, down) = chaos::split_down(region, action, &resolve(region, action, target)?);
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
    chaos::act(region, action, &affected)?;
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

/// A role moves to another host when its host fails. So the end of a fault goes to the hosts that had the role when it began.
fn resolve<'a>(region: &'a Region, action: Action, target: &str) -> Result<Vec<&'a Host>> {
    let mut faulty = fault_records::hosts(region, action, target);
    faulty.retain(|host| chaos::nothing_to_undo(region, action, host).is_none());
    if faulty.is_empty() { chaos::targets(region, target) } else { Ok(faulty) }
}
