//! What every `main.rs` of a node needs: settings, telemetry, pages about itself, and an orderly end.
//!
//! This crate must not: know what a node does.
//!
//! Start reading at [`run`]; [`Source`] reads settings, [`Pages`] shows metrics, health and status.

mod callers;
mod config;
pub mod disk;
mod injected;
mod log_limit;
mod monitor;
mod open_files;
mod pages;
mod process;
mod reload;
mod scaling;
mod shutdown;
mod source;
pub mod telemetry;

pub use callers::Callers;
pub use config::Common;
pub use open_files::raise_open_files_limit;
pub use pages::{Pages, Readiness};
pub use reload::follow_setting;
pub use scaling::read_table_scaling;
pub use shutdown::Shutdown;
pub use source::{ConfigError, Named, Setting, Source};

use breakwater_runtime::Runtimes;
use std::future::Future;
use std::io::Write;
use std::process::ExitCode;

/// Reads the settings or says what is wrong with them; `None` and an exit code where the process should end.
pub fn settings<T>(program: &str, read: impl FnOnce(&mut Source) -> T) -> Result<T, ExitCode> {
    let mut source = Source::from_process();
    let settings = read(&mut source);
    match source.finish(program) {
        Ok(()) => Ok(settings),
        Err(ConfigError::Help(text)) => {
            println!("{text}");
            Err(ExitCode::SUCCESS)
        }
        Err(e) => {
            eprintln!("{program}: {e}");
            Err(ExitCode::from(2))
        }
    }
}

/// Runs a node until it ends or fails.
pub fn run<F>(program: &'static str, common: &Common, node: impl FnOnce(Shutdown) -> F) -> ExitCode
where
    F: Future<Output = anyhow::Result<()>>,
{
    let zone = common.zone.as_ref().map(breakwater_types::Zone::as_str);
    let telemetry_and_runtime = || -> anyhow::Result<_> {
        breakwater_types::faults::arm(&common.faults)?;
        if common.previous_format {
            breakwater_types::formats::read_at_most(breakwater_types::formats::NEWEST - 1);
        }
        // A group of a resting partition would keep megabytes for the few pages that it has touched.
        if let Err(e) = rustix::thread::disable_transparent_huge_pages(true) {
            eprintln!("{program}: huge pages stay on: {e}");
        }
        let runtimes = Runtimes::start(common.threads)?;
        let entered = runtimes.workers.enter();
        let telemetry = telemetry::start(program, common.name.as_str(), zone, &common.log)?;
        drop(entered);
        injected::load(&common.run_dir);
        monitor::start();
        Ok((runtimes, telemetry))
    };
    let (runtimes, telemetry) = match telemetry_and_runtime() {
        Ok(made) => made,
        Err(e) => {
            eprintln!("{program}: {e:#}");
            return ExitCode::FAILURE;
        }
    };
    let ended = runtimes.workers.block_on(async {
        let shutdown = Shutdown::on_signals()?;
        if let Some(keys) = common.edge_keys.clone() {
            breakwater_signed_proxy::trust(follow_setting(keys, |source| {
                config::read_edge_keys(source).unwrap_or_default()
            }));
        }
        node(shutdown).await
    });
    let code = match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(e) => {
            tracing::error!(error = %format!("{e:#}"), "{program} ends");
            // `eprintln!` would panic if the log's disk is full.
            let _ = writeln!(std::io::stderr(), "{program}: {e:#}");
            ExitCode::FAILURE
        }
    };
    drop(telemetry);
    runtimes.shutdown();
    code
}
