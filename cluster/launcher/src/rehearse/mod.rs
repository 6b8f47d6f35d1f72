//! `breakwater rehearse`: puts load on an application, runs the scenarios that apply to its account, and reports the
//! results. `docs/guides/rehearse.md` describes it.
//!
//! Invariants:
//! - Every fault has a duration, and is ended before the next scenario and before the command exits.
//! - A scenario begins only with a healthy application, so its result is its own.
//! - The reports are rewritten after each scenario, and show those that remain as not run.
//!
//! Start reading at [`Session::run`].

mod api;
mod check;
mod files;
mod interrupt;
mod inventory;
mod load;
mod mode;
mod outage;
mod plan;
mod request;
mod scenario;

pub use check::Check;
pub use load::{LoadSettings, OVERDUE_MAX, Probe};
pub use request::HttpRequest;

use crate::environment::ClientEnvironment;
use crate::hosts::METRICS_PORT;
use crate::signed_calls::Credentials;
use crate::{Region, chaos, pages};
use anyhow::{Context, Result, anyhow};
use api::{Api, STS};
use breakwater_rehearsal_report::{Entry, Limits, Outcome, Report, Scenario, Status, printable};
use breakwater_types::{AccountId, NodeKind};
use interrupt::{Interrupt, Interrupted};
use inventory::Inventory;
use load::Load;
use mode::Mode;
use plan::{Plan, Planner};
use scenario::{Fatal, SHORT_WAIT, Unhealthy};
use serde_json::Value;
use std::ffi::OsString;
use std::io::Write;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use time::OffsetDateTime;
use time::macros::format_description;
use tokio::runtime::Runtime;

pub const FAILED_CODE: u8 = 1;
/// It is also the code of invalid arguments.
pub const NOT_RUN_CODE: u8 = 2;

const DURATION_S: f64 = 20.0;
const DURATION_S_MIN: f64 = 3.0;
const PAGE_TIMEOUT: Duration = Duration::from_secs(5);
const NOT_SELECTED: &str = "not selected";
const PENDING: &str = "the rehearsal hasn't reached this scenario";

/// Which scenarios run, and how.
pub struct Selection {
    pub only: Vec<Scenario>,
    pub skip: Vec<Scenario>,
    pub scale: Option<f64>,
    pub seed: Option<u64>,
    pub duration_s: Option<f64>,
}

pub struct Options {
    pub subject: String,
    pub load: Arc<LoadSettings>,
    pub limits: Limits,
    pub restart: Option<OsString>,
    /// For the user's commands.
    pub environment: Arc<ClientEnvironment>,
    pub output: PathBuf,
}

/// An account as it was found, before anything is changed.
pub struct Survey<'a> {
    region: &'a Region,
    account: AccountId,
    /// Calls AWS's services in the account.
    api: Api,
    /// Calls the region's API in its first account, which alone may inject faults of hosts.
    admin: Api,
    selection: Selection,
    mode: Mode,
    initial: Inventory,
}

struct Session<'a> {
    survey: &'a Survey<'a>,
    options: &'a Options,
    interrupt: Interrupt,
    runtime: Runtime,
    started: Instant,
}

/// A closed terminal or pipe must not keep faults from being ended, so these ignore errors.
fn progress(text: &str) {
    let _ = writeln!(std::io::stderr(), "… {}", printable(text.as_bytes()));
}

fn show(text: &str) {
    let _ = writeln!(std::io::stdout(), "{text}");
}

/// The account to which an access key belongs.
pub fn account_of(region: &Region, credentials: Credentials) -> Result<AccountId> {
    let identity = Api(region.client(credentials)).query(STS, "GetCallerIdentity", &[])?;
    Ok(identity.text("Account").parse()?)
}

impl<'a> Survey<'a> {
    pub fn take(region: &'a Region, credentials: Credentials, selection: Selection) -> Result<Survey<'a>> {
        if let Some(both) = selection.only.iter().find(|scenario| selection.skip.contains(scenario)) {
            return Err(anyhow!("{both} is named by both --only and --skip"));
        }
        let account = account_of(region, credentials.clone())?;
        let api = Api(region.client(credentials));
        let admin = Api(region.client(region.admin()?.into()));
        let mode = Mode::read(&admin, &account, selection.scale, selection.seed)?;
        let initial = Inventory::read(&api)?;
        Ok(Survey { region, account, api, admin, selection, mode, initial })
    }

    /// Whether the host of a primary has no server of another account. It is false if that is unknown.
    fn has_own_host(&self, target: &str) -> bool {
        let region = self.region;
        let Ok(hosts) = chaos::targets_in(region, target, Some(&self.account)) else { return false };
        let mut controls = region.hosts.iter().filter(|host| host.kind == NodeKind::Control);
        let routes = controls.find_map(|host| {
            let (_, page) = pages::get(region.driver.page(host, METRICS_PORT)?, "/status", PAGE_TIMEOUT).ok()?;
            serde_json::from_str::<Value>(&page).ok()?["databases"].as_array().cloned()
        });
        let is_foreign = |route: &Value| route["account"].as_str().is_some_and(|owner| owner != self.account.as_str());
        let is_there = |route: &Value| {
            hosts.iter().any(|host| ["primary", "standby"].iter().any(|role| route[role] == host.name.as_str()))
        };
        routes.is_some_and(|routes| !routes.iter().any(|route| is_foreign(route) && is_there(route)))
    }

    /// The error is the outcome of a scenario that won't run.
    fn plan(&self, scenario: Scenario, inventory: &Inventory) -> Result<Plan, Outcome> {
        let Selection { only, skip, duration_s, .. } = &self.selection;
        let is_named = only.contains(&scenario);
        if skip.contains(&scenario) || !only.is_empty() && !is_named {
            return Err(Outcome::Skipped(NOT_SELECTED.to_owned()));
        }
        let planner = Planner {
            inventory,
            behaviours: self.mode.behaviours(),
            scale: self.mode.scale,
            duration_s: duration_s.unwrap_or((DURATION_S * self.mode.scale).max(DURATION_S_MIN)),
            may_hit_host: &|target| is_named || self.has_own_host(target),
        };
        planner.plan(scenario).map_err(if is_named { Outcome::NotRun } else { Outcome::Skipped })
    }

    /// One line for each scenario: what it would do, or why it wouldn't run.
    pub fn list(&self) -> String {
        let line = |scenario| match self.plan(scenario, &self.initial) {
            Ok(plan) => format!("{scenario:<19} runs     {}", printable(plan.description.as_bytes())),
            Err(Outcome::Skipped(reason) | Outcome::NotRun(reason)) => format!("{scenario:<19} skipped  {reason}"),
            Err(Outcome::Evaluated(_)) => String::new(),
        };
        Vec::from_iter(Scenario::all().map(line)).join("\n")
    }

    /// Returns the exit code.
    pub fn rehearse(&self, options: &Options) -> Result<u8> {
        // The kernel releases an abstract socket however the process ends.
        let name = format!("breakwater/rehearse/{}/{}", self.api.0.address, self.account);
        let _lock = UnixListener::bind_addr(&SocketAddr::from_abstract_name(name)?)
            .with_context(|| format!("another rehearsal is running in the account {}", self.account))?;
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
        let interrupt = Interrupt::listen(&runtime)?;
        Session { survey: self, options, interrupt, runtime, started: Instant::now() }.run()
    }
}

fn is_pending(entry: &Entry) -> bool {
    matches!(&entry.outcome, Outcome::NotRun(reason) if reason == PENDING)
}

impl Session<'_> {
    fn run(&self) -> Result<u8> {
        let Survey { region, mode, admin, account, .. } = self.survey;
        let folder = &self.options.output;
        let mut report = self.initial_report()?;
        files::write(folder, &report)?;
        show(&report.text_header());
        let result = self.check_baseline().map(|()| {
            let result = mode.switch_on(admin).and_then(|()| self.run_scenarios(&mut report));
            let off = region.hints.command(&format!("chaos rehearsal off --account {account}"));
            (result, mode.restore(admin).with_context(|| format!("failed to restore rehearsal mode: {off} ends it")))
        });
        let (result, restored) = result.unwrap_or_else(|error| (Err(error), Ok(())));
        if let Err(error) = &result {
            for entry in report.entries.iter_mut().filter(|entry| is_pending(entry)) {
                entry.outcome = Outcome::NotRun(format!("{error:#}"));
            }
        }
        let needs_line = |entry: &&Entry| match &entry.outcome {
            Outcome::Evaluated(_) => false,
            Outcome::Skipped(reason) | Outcome::NotRun(reason) => reason != NOT_SELECTED,
        };
        for entry in report.entries.iter().filter(needs_line) {
            show(entry.text().trim_end());
        }
        let saved = self.save(&mut report);
        show(&format!("\n{}", report.text_summary()));
        restored.and(saved)?;
        show(&format!("Reports: {}, with {} and {}", folder.join(files::HTML).display(), files::JUNIT, files::TEXT));
        Ok(self.interrupt.exit_code().unwrap_or(match report.status() {
            Status::Passed => 0,
            Status::Failed => FAILED_CODE,
            Status::NotRun | Status::Skipped => NOT_RUN_CODE,
        }))
    }

    fn initial_report(&self) -> Result<Report> {
        let Survey { account, mode, initial, .. } = self.survey;
        let entry = |scenario| {
            let outcome = self.survey.plan(scenario, initial).err().unwrap_or(Outcome::NotRun(PENDING.to_owned()));
            Entry { scenario, fault: String::new(), outcome, notes: Vec::new() }
        };
        Ok(Report {
            subject: self.options.subject.clone(),
            started: OffsetDateTime::now_utc()
                .format(format_description!("[year]-[month]-[day]T[hour]:[minute]:[second]"))?,
            duration_s: 0.0,
            account: account.to_string(),
            scale: mode.scale,
            seed: mode.seed,
            rate: self.options.load.rate,
            timeout_s: self.options.load.timeout.as_secs_f64(),
            limits: self.options.limits,
            resources: initial.summary(),
            entries: Scenario::all().map(entry).collect(),
        })
    }

    fn save(&self, report: &mut Report) -> Result<()> {
        report.duration_s = self.started.elapsed().as_secs_f64();
        files::write(&self.options.output, report)
    }

    fn check_baseline(&self) -> Result<()> {
        progress("checking that the application works");
        let Err(error) = self.healthy_load(SHORT_WAIT) else { return Ok(()) };
        let unhealthy = error.downcast::<Unhealthy>()?;
        let has_name = self.options.subject.contains(".breakwater.internal");
        let hint = if has_name { "; the region's names resolve only under `breakwater with-names`" } else { "" };
        Err(anyhow!("the application fails without any fault ({unhealthy}){hint}"))
    }

    /// An error leaves the remaining scenarios pending.
    fn run_scenarios(&self, report: &mut Report) -> Result<()> {
        let mut is_stuck = false;
        while let Some(entry) = report.entries.iter_mut().find(|entry| is_pending(entry)) {
            entry.outcome = match self.run_scenario(entry, &mut is_stuck) {
                Ok(outcome) => outcome,
                Err(error) if error.is::<Fatal>() || error.is::<Interrupted>() => return Err(error),
                Err(error) => Outcome::NotRun(format!("{error:#}")),
            };
            match &entry.outcome {
                Outcome::Evaluated(_) => show(&entry.text()),
                Outcome::Skipped(reason) | Outcome::NotRun(reason) => {
                    progress(&format!("{}: {reason}", entry.scenario))
                }
            }
            self.save(report)?;
        }
        // Otherwise the next rehearsal would skip the scenarios of a database or cache that still lacks its standby.
        if let Err(error) = self.ready_inventory("restoring", false) {
            progress(&format!("the account isn't restored yet: {error:#}"));
        }
        Ok(())
    }

    /// `is_stuck` is whether the application failed to recover from the latest fault, although it could have.
    fn run_scenario(&self, entry: &mut Entry, is_stuck: &mut bool) -> Result<Outcome> {
        let scenario = entry.scenario;
        // Targets may be unhealthy only because the application is stuck.
        if *is_stuck {
            self.revive(true, &mut entry.notes)?;
            *is_stuck = false;
        }
        let needs_targets = matches!(scenario, Scenario::InstanceLoss | Scenario::ZonePower);
        let plan = match self.survey.plan(scenario, &self.ready_inventory(scenario.name(), needs_targets)?) {
            Ok(plan) => plan,
            Err(outcome) => return Ok(outcome),
        };
        // Errors that the mode causes by itself are what this scenario is to find.
        let load = match scenario {
            Scenario::Steady => Load::start(&self.runtime, &self.options.load),
            _ => self.revive(false, &mut entry.notes)?,
        };
        progress(&format!("{scenario}: {}", plan.description));
        let evaluation = self.evaluate(scenario, &plan, load)?;
        *is_stuck = !evaluation.has_recovered() && plan.single_points.is_empty();
        entry.fault = plan.description;
        Ok(Outcome::Evaluated(Box::new(evaluation)))
    }
}
