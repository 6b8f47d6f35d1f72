//! `breakwater rehearse`.

use super::RegionArgs;
use super::identity::IdentityArgs;
use super::output::print;
use crate::environment::{ClientEnvironment, ClientIdentity, Scheme};
use crate::rehearse::{
    self, Check, HttpRequest, LoadSettings, NOT_RUN_CODE, OVERDUE_MAX, Options, Probe, Selection, Survey,
};
use crate::signed_calls::Credentials;
use crate::{Region, data_folder};
use anyhow::{Context, Result, ensure};
use breakwater_rehearsal::SCALES;
use breakwater_rehearsal_report::{ErrorLimit, Limits, Scenario, Secrets, printable};
use clap::{ArgGroup, Args};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::ffi::{OsStr, OsString};
use std::io::{Read, Write};
use std::ops::RangeInclusive;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

const URL_RATE: f64 = 5.0;
const COMMAND_RATE: f64 = 1.0;
/// In an outage, the rate times the timeout is the number of open requests.
const REQUESTS_MAX: f64 = 6_000.0;
const PROCESSES_MAX: f64 = 200.0;
const SPARE_DESCRIPTORS: usize = 64;
const FILE_BYTES_MAX: usize = 256 << 10;

const EXIT_STATUS: &str = "\
Exit status:
  0 if all scenarios that apply have passed, 1 if one has exceeded a limit,
  2 if none has failed but one couldn't run, 128 plus the number of a signal.";

#[derive(Args)]
#[command(after_help = EXIT_STATUS, group(ArgGroup::new("subject").required(true).multiple(true).args(["url", "command", "list"])))]
pub struct Rehearse {
    /// The application's URL. A status from 400 up is an error. {key} stands for a new key in each request.
    #[arg(long, conflicts_with = "command")]
    url: Option<OsString>,
    /// A check to run again and again instead. Exit code 0 is a success.
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
    #[command(flatten)]
    identity: IdentityArgs,
    /// The folder for report.html, junit.xml and report.txt.
    #[arg(long, short, value_name = "FOLDER", default_value = "rehearsal-report")]
    output: PathBuf,

    /// The HTTP method. The default is GET, or POST with a body.
    #[arg(long, short = 'X', requires = "url", help_heading = "Load")]
    method: Option<String>,
    /// A header as `Name: value`, or @FILE with one on each line, which keeps secrets out of the arguments.
    #[arg(long, short = 'H', requires = "url", help_heading = "Load")]
    header: Vec<OsString>,
    /// The request's body, or @FILE. It may contain {key}.
    #[arg(long, requires = "url", help_heading = "Load")]
    body: Option<OsString>,
    /// Requests a second. The default is 5, or 1 for a command.
    #[arg(long, value_parser = within(0.5..=200.0), help_heading = "Load")]
    rate: Option<f64>,
    /// A request that takes longer is an error.
    #[arg(long, value_name = "SECONDS", default_value = "30", value_parser = within(0.1..=600.0), help_heading = "Load")]
    timeout: f64,

    /// Show what each scenario would do, or why it doesn't apply, and change nothing.
    #[arg(long, help_heading = "Scenarios")]
    list: bool,
    /// Run only these scenarios.
    #[arg(long, value_name = "SCENARIO", value_delimiter = ',', help_heading = "Scenarios")]
    only: Vec<Scenario>,
    /// Leave these scenarios out.
    #[arg(long, value_name = "SCENARIO", value_delimiter = ',', help_heading = "Scenarios")]
    skip: Vec<Scenario>,
    /// Multiplies the region's delays. The default is 1, or the scale of a rehearsal mode that is on.
    #[arg(long, value_parser = within(SCALES), help_heading = "Scenarios")]
    scale: Option<f64>,
    /// The same seed draws the same delays. The report has the one that was used.
    #[arg(long, help_heading = "Scenarios")]
    seed: Option<u64>,
    /// The length of a slow zone, an API outage and the like. The default is 20 times the scale, and at least 3.
    #[arg(long, value_name = "SECONDS", value_parser = within(1.0..=3600.0), help_heading = "Scenarios")]
    duration: Option<f64>,
    /// A shell command that restarts an application which hasn't recovered. By default its load balancer's targets reboot.
    #[arg(long, value_name = "COMMAND", help_heading = "Scenarios")]
    restart: Option<OsString>,

    /// The time from the end of an outage until all requests succeed.
    #[arg(long, value_name = "SECONDS", default_value = "60", value_parser = within(1.0..=3600.0), help_heading = "Limits")]
    max_recovery: f64,
    /// Requests to which the application never responds, although it could.
    #[arg(long, value_name = "COUNT", default_value = "0", help_heading = "Limits")]
    max_hung: usize,
    /// Errors in a scenario, as 10 or 2.5%. By default, any number after a fault, and none without one.
    #[arg(long, value_name = "COUNT|PERCENT", help_heading = "Limits")]
    max_errors: Option<ErrorLimit>,
    /// The time in which no request succeeds. By default there is no limit.
    #[arg(long, value_name = "SECONDS", value_parser = within(0.0..=86_400.0), help_heading = "Limits")]
    max_pause: Option<f64>,
}

fn within(range: RangeInclusive<f64>) -> impl Fn(&str) -> Result<f64, String> + Clone + Send + Sync + 'static {
    move |text| {
        let number = text.parse().ok().filter(|number| range.contains(number));
        number.ok_or_else(|| format!("write a number from {} to {}", range.start(), range.end()))
    }
}

/// The contents of the file that an argument of the form `@FILE` names.
fn file_of(argument: &OsStr) -> Result<Option<Vec<u8>>> {
    let Some(path) = argument.as_bytes().strip_prefix(b"@").map(OsStr::from_bytes) else { return Ok(None) };
    let mut bytes = Vec::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes));
    read.with_context(|| format!("failed to read {}", path.display()))?;
    ensure!(bytes.len() <= FILE_BYTES_MAX, "{} has more than {FILE_BYTES_MAX} bytes", path.display());
    Ok(Some(bytes))
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn key_in_environment() -> Option<Credentials> {
    Some(Credentials {
        access_key_id: variable("AWS_ACCESS_KEY_ID")?,
        secret_access_key: variable("AWS_SECRET_ACCESS_KEY")?,
        session_token: variable("AWS_SESSION_TOKEN"),
    })
}

/// Otherwise the load would fail for a reason of its own.
fn reserve_descriptors(count: usize) -> Result<()> {
    let limit = getrlimit(Resource::Nofile);
    let needed = (count + SPARE_DESCRIPTORS) as u64;
    if limit.current.is_some_and(|current| current < needed) {
        setrlimit(Resource::Nofile, Rlimit { current: Some(needed), ..limit })
            .with_context(|| format!("the load needs {needed} open files: raise `ulimit -n`, or lower --rate"))?;
    }
    Ok(())
}

impl Rehearse {
    pub fn run(&self, args: &RegionArgs) -> ExitCode {
        ExitCode::from(self.exit_code(args).unwrap_or_else(|error| {
            let _ = writeln!(std::io::stderr(), "breakwater: {}", printable(format!("{error:#}").as_bytes()));
            NOT_RUN_CODE
        }))
    }

    fn exit_code(&self, args: &RegionArgs) -> Result<u8> {
        let region = args.existing()?;
        ensure!(
            !region.hosts.iter().all(|host| region.driver.is_down(host)),
            "the region {:?} is stopped: {} starts it",
            region.settings.name,
            region.hints.command("up")
        );
        let credentials = self.credentials(&region)?;
        let options = (!self.list).then(|| self.options(&region, &credentials)).transpose()?;
        let selection = Selection {
            only: self.only.clone(),
            skip: self.skip.clone(),
            scale: self.scale,
            seed: self.seed,
            duration_s: self.duration,
        };
        let survey = Survey::take(&region, credentials, selection)?;
        match options {
            Some(options) => survey.rehearse(&options),
            None => Ok(print(&survey.list()).map(|()| 0)?),
        }
    }

    /// Without an option, the account is the one that AWS's clients would use.
    fn credentials(&self, region: &Region) -> Result<Credentials> {
        let identity = &self.identity;
        match (&identity.profile, &identity.account, key_in_environment()) {
            // The key of an account that the region's API has created isn't stored on this machine.
            (_, Some(account), Some(key))
                if rehearse::account_of(region, key.clone()).is_ok_and(|own| own == *account) =>
            {
                Ok(key)
            }
            (None, None, Some(key)) => {
                let unknown =
                    "the region refuses the key in AWS_ACCESS_KEY_ID: unset it, or use --profile or --account";
                rehearse::account_of(region, key.clone()).context(unknown).map(|_| key)
            }
            (None, None, None) => IdentityArgs { profile: variable("AWS_PROFILE"), account: None }.credentials(region),
            _ => identity.credentials(region),
        }
    }

    /// As `run` sets it, unless that or `with-names` has already done so.
    fn environment(region: &Region, credentials: &Credentials) -> ClientEnvironment {
        let has_key = variable("AWS_ACCESS_KEY_ID").is_some_and(|id| id == credentials.access_key_id);
        let mut environment = match has_key && variable("AWS_ENDPOINT_URL").is_some() {
            true => ClientEnvironment { unset: Vec::new(), set: Vec::new() },
            false => region.client_environment(ClientIdentity::Key(credentials.clone()), Scheme::Http),
        };
        environment.set.push(("BREAKWATER_NAME", region.settings.name.clone()));
        environment
            .set
            .extend(region.root.parent().and_then(|root| Some((data_folder::ROOT, root.to_str()?.to_owned()))));
        environment
    }

    fn request(&self, url: &OsStr, region: &Region, secrets: &mut Secrets) -> Result<HttpRequest> {
        let mut headers = Vec::new();
        for argument in &self.header {
            match file_of(argument)? {
                Some(file) => {
                    let lines = file.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
                    headers.extend(lines.filter(|line| !line.is_empty()).map(<[u8]>::to_vec));
                }
                None => headers.push(argument.as_bytes().to_vec()),
            }
        }
        let body = match &self.body {
            Some(argument) => file_of(argument)?.unwrap_or_else(|| argument.as_bytes().to_vec()),
            None => Vec::new(),
        };
        let method = self.method.as_deref().unwrap_or(if self.body.is_some() { "POST" } else { "GET" });
        HttpRequest::new(method, url.as_bytes(), &headers, body, &region.ca_pem(), secrets)
    }

    fn options(&self, region: &Region, credentials: &Credentials) -> Result<Options> {
        let environment = Arc::new(Rehearse::environment(region, credentials));
        let mut secrets = Secrets::default();
        for secret in [&credentials.secret_access_key].into_iter().chain(&credentials.session_token) {
            secrets.add(secret.as_bytes());
        }
        let (subject, probe, default_rate, open_max) = match &self.url {
            Some(url) => {
                let request = self.request(url, region, &mut secrets)?;
                (request.description.clone(), Probe::Http(Box::new(request)), URL_RATE, REQUESTS_MAX)
            }
            None => {
                let (program, arguments) = self.command.split_first().context("no command is given")?;
                // Its arguments may be secret.
                let subject =
                    format!("{}{}", printable(program.as_bytes()), if arguments.is_empty() { "" } else { " …" });
                let check =
                    Check { program: program.clone(), arguments: arguments.to_vec(), environment: environment.clone() };
                (subject, Probe::Command(check), COMMAND_RATE, PROCESSES_MAX)
            }
        };
        let rate = self.rate.unwrap_or(default_rate);
        let open = (rate * self.timeout).ceil();
        ensure!(
            open <= open_max,
            "an outage would leave {open} requests open, over {open_max}: lower --rate or --timeout"
        );
        reserve_descriptors(open as usize + OVERDUE_MAX)?;
        Ok(Options {
            subject,
            load: Arc::new(LoadSettings { probe, secrets, rate, timeout: Duration::from_secs_f64(self.timeout) }),
            limits: Limits {
                errors: self.max_errors,
                pause_s: self.max_pause,
                recovery_s: self.max_recovery,
                hung: self.max_hung,
            },
            restart: self.restart.clone(),
            environment,
            output: self.output.clone(),
        })
    }
}
