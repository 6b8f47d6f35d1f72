//! The step of AWS-RunPatchBaseline: scan, install what the baseline approves, and report.

use super::{apt, dpkg, install};
use crate::commands::link::Link;
use breakwater_commands_contract::AgentRequest;
use breakwater_commands_contract::inventory::Package;
use breakwater_commands_contract::patches::{
    Condition, PackageVersion, PatchReport, PatchRequest, PatchStep, ScannedPackage, Selection,
};
use serde::de::DeserializeOwned;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

const REBOOT_EXIT_CODE: i32 = 194;
const RETRY_DELAY: Duration = Duration::from_secs(1);

static PATCHING: Mutex<()> = Mutex::const_new(());

#[derive(Default)]
pub struct PatchOutcome {
    /// 194 asks for a reboot, after which the step runs again.
    pub exit_code: i32,
    pub stdout: String,
    pub stderr: String,
}

/// The future is dropped when the step times out or is cancelled.
pub async fn patch(link: &Link, command_id: &str, step: &PatchStep, is_after_reboot: bool) -> PatchOutcome {
    let _patching = PATCHING.lock().await;
    let mut run = Run { link, outcome: PatchOutcome::default() };
    run.outcome.exit_code = run.execute(command_id, step, is_after_reboot).await.unwrap_or_else(|error| {
        run.outcome.stderr.insert_str(0, &format!("{error}\n"));
        1
    });
    run.outcome
}

struct Run<'l> {
    link: &'l Link,
    outcome: PatchOutcome,
}

impl Run<'_> {
    /// Returns the exit code.
    async fn execute(&mut self, command_id: &str, step: &PatchStep, is_after_reboot: bool) -> Result<i32, String> {
        let started = Instant::now();
        if is_after_reboot {
            install::clear_pending_reboot()?;
        } else {
            apt::update().await?;
        }
        install::wait_for_lock().await?;
        // Nothing is installed after the reboot, so a step reboots at most once.
        let installs = step.installs && !is_after_reboot;
        let packages = if installs { self.install().await? } else { scan().await? };
        let names = |condition| -> Vec<&str> {
            packages.iter().filter(|package| package.condition == condition).map(|package| &*package.name).collect()
        };
        let (failed, needs_reboot) = (names(Condition::Failed).join(", "), !names(Condition::PendingReboot).is_empty());
        let duration_ms = u32::try_from(started.elapsed().as_millis()).unwrap_or(u32::MAX);
        let report = PatchReport { command_id: command_id.to_owned(), step: step.clone(), duration_ms, packages };
        let summary: String = self.call(|| PatchRequest::Report(report.clone())).await?;
        // The summary comes first because the API cuts long output.
        self.outcome.stdout.insert_str(0, &format!("{summary}\n"));
        if step.installs && !failed.is_empty() {
            return Err(format!("Failed to install: {failed}"));
        }
        Ok(if installs && step.reboots_if_needed && needs_reboot { REBOOT_EXIT_CODE } else { 0 })
    }

    /// Returns the packages as they are afterwards.
    async fn install(&mut self) -> Result<Vec<ScannedPackage>, String> {
        // If a package can't be configured, its update may still repair it.
        self.log("the unfinished packages", install::recover().await);
        let before = scan().await?;
        let updates = || before.iter().filter(|package| package.update.is_some()).cloned().collect();
        let Selection { approved, blocked } = self.call(|| PatchRequest::Select(updates())).await?;
        if approved.is_empty() && before.iter().all(|package| package.condition != Condition::Failed) {
            return Ok(before);
        }
        let is_outstanding = |package: &ScannedPackage| {
            let key = (&package.name, &package.architecture, &package.update);
            approved.iter().any(|approved| (&approved.name, &approved.architecture, &approved.update) == key)
        };
        let result = install::upgrade(&approved, &blocked).await;
        let mut after = scan().await?;
        let outstanding: Vec<_> = after.iter().filter(|package| is_outstanding(package)).cloned().collect();
        // One update that apt refuses must not hold back the others.
        let retries_each = result.is_err() && approved.len() > 1 && !outstanding.is_empty();
        self.log("the approved updates", result);
        if retries_each {
            for package in &outstanding {
                self.log(&package.name, install::upgrade(std::slice::from_ref(package), &blocked).await);
            }
            after = scan().await?;
        }
        for package in after.iter_mut().filter(|package| is_outstanding(package)) {
            package.condition = Condition::Failed;
        }
        Ok(after)
    }

    fn log(&mut self, subject: &str, result: Result<String, String>) {
        match result {
            Ok(output) => self.outcome.stdout += &output,
            Err(error) => self.outcome.stderr += &format!("Error while installing {subject}: {error}\n"),
        }
    }

    /// Retries until the step times out.
    async fn call<T: DeserializeOwned>(&self, request: impl Fn() -> PatchRequest) -> Result<T, String> {
        loop {
            match self.link.call(AgentRequest::Patch(request())).await {
                Ok(response) => return Ok(response),
                Err(failure) if !failure.is_retryable => return Err(failure.message),
                Err(_) => {}
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

async fn scan() -> Result<Vec<ScannedPackage>, String> {
    let version = |Package { version, section, priority, .. }, is_security| PackageVersion {
        version,
        section,
        priority,
        is_security,
    };
    let pending = install::pending_reboot();
    let describe = |apt::Installed { package, is_configured, is_security, update }| ScannedPackage {
        name: package.name.clone(),
        architecture: package.architecture.clone(),
        installed_unix_ms: dpkg::installed_unix_ms(&package),
        update: update.map(|update| version(update.candidate, update.is_security)),
        condition: match is_configured {
            false => Condition::Failed,
            true if pending.contains(&(package.name.clone(), package.version.clone())) => Condition::PendingReboot,
            true => Condition::Installed,
        },
        installed: version(package, is_security),
    };
    Ok(apt::scan().await?.into_iter().map(describe).collect())
}
