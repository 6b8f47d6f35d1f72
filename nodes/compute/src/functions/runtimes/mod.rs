//! Installs runtimes when they are first needed.

mod cache;
mod recipes;
mod system;

pub use cache::Cache;

use crate::host::Host;
use crate::images;
use crate::sandbox::OWN_PROGRAM;
use anyhow::{Context, Result, ensure};
use breakwater_lambda_contract::{Language, RUNTIMES, Readiness, Runtime};
use breakwater_requirements::{Feature, Problem, Report};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

/// The first argument of the program when it runs [`run_step`].
pub const STEP: &str = "runtime";
const USAGE: &str = "Usage: compute-node runtime install RUNTIME... [--cache-dir DIRECTORY]";
/// A failure is reported for this long.
const RETRY_DELAY: Duration = Duration::from_secs(15);

/// Installs runtimes without a region.
pub fn run_step(arguments: &[String]) -> Result<()> {
    let (_, rest) = arguments.split_first().filter(|(step, _)| *step == "install").context(USAGE)?;
    let (names, flags) = rest.split_at(rest.iter().take_while(|word| !word.starts_with('-')).count());
    ensure!(!names.is_empty(), USAGE);
    let runtimes: Option<Vec<Runtime>> = names.iter().map(|name| Runtime::find(name)).collect();
    let runtimes =
        runtimes.with_context(|| format!("the runtimes are {}", RUNTIMES.map(|runtime| runtime.name).join(", ")))?;
    let cache = Cache::new(&images::Settings::from_flags("compute-node runtime", flags).context(USAGE)?, true)?;
    runtimes.iter().try_for_each(|runtime| cache.check(*runtime))?;
    let mut build = Command::new(OWN_PROGRAM);
    build.arg0("compute-node").args([images::STEP, "build"]).args(flags).stdout(Stdio::null());
    ensure!(build.status()?.success(), "runtimes need the base image");
    let executor = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    for runtime in runtimes {
        executor.block_on(cache.install(runtime, &|step| eprintln!("{}: {step}", runtime.name)))?;
        println!("{}", cache.directory(runtime).unwrap_or(&cache.root).display());
    }
    Ok(())
}

/// Describes the runtimes that the machine neither has nor can install. It is a problem if that is true of all
/// interpreters.
pub fn report(settings: &crate::settings::Settings) -> Report {
    let mut report = Report::new(Feature::Functions);
    let cache = match Cache::new(&settings.images, settings.functions.downloads) {
        Ok(cache) => cache,
        Err(error) => return Report { problems: vec![Problem::new(format!("{error:#}"))], ..report },
    };
    let mut names_by_reason = BTreeMap::<Option<String>, Vec<&str>>::new();
    for runtime in RUNTIMES.into_iter().filter(|runtime| runtime.language != Language::Provided) {
        let reason = cache.check(runtime).err().map(|error| error.root_cause().to_string());
        names_by_reason.entry(reason).or_default().push(runtime.name);
    }
    if !names_by_reason.contains_key(&None) {
        let lacks_installer = |runtime| system::script_arguments(runtime, &system::interpreter(runtime)?).err();
        let problem = RUNTIMES.into_iter().find_map(lacks_installer);
        report.problems.extend(problem.or_else(|| names_by_reason.pop_first()?.0.map(Problem::new)));
    }
    report.notes.extend(names_by_reason.into_iter().map(|(reason, names)| match reason {
        None => format!("the runtimes {}", names.join(", ")),
        Some(reason) => format!("not {}: {reason}", names.join(", ")),
    }));
    report
}

pub struct Installer {
    host: Arc<Host>,
    pub cache: Cache,
    /// The installations that are running, or have just failed.
    attempts: Mutex<BTreeMap<Runtime, Readiness>>,
}

impl Installer {
    pub fn new(host: &Arc<Host>) -> Result<Arc<Installer>> {
        let cache = Cache::new(&host.settings.images, host.settings.functions.downloads)?;
        Ok(Arc::new(Installer { host: host.clone(), cache, attempts: Mutex::default() }))
    }

    pub fn prepare(self: &Arc<Self>, runtime: Runtime) -> Readiness {
        if self.cache.has(runtime) {
            return Readiness::Ready;
        }
        if let Some(attempt) = self.attempts.lock().get(&runtime) {
            return attempt.clone();
        }
        if let Err(error) = self.cache.check(runtime) {
            return Readiness::Unavailable(format!("{error:#}"));
        }
        let start = || {
            tokio::spawn(self.clone().install(runtime));
            Readiness::Installing("building the base image".to_owned())
        };
        self.attempts.lock().entry(runtime).or_insert_with(start).clone()
    }

    async fn install(self: Arc<Self>, runtime: Runtime) {
        let on_progress = |step: &str| {
            tracing::info!(runtime = runtime.name, step, "installing a runtime");
            self.attempts.lock().insert(runtime, Readiness::Installing(step.to_owned()));
        };
        let install = async {
            images::base_disk(&self.host, None).await?;
            self.cache.install(runtime, &on_progress).await
        };
        if let Err(error) = install.await {
            let error = format!("{error:#}");
            tracing::warn!(runtime = runtime.name, error, "failed to install a runtime, will retry when it is needed");
            self.attempts.lock().insert(runtime, Readiness::Failed(error));
            tokio::time::sleep(RETRY_DELAY).await;
        }
        self.attempts.lock().remove(&runtime);
    }
}
