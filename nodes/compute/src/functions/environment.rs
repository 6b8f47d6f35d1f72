//! The life of one environment: it starts for a call, runs one call at a time, and is frozen between them.

use super::Functions;
use super::init::Exit;
use super::initializations::{Slot, release_when_sleeping};
use super::output::Output;
use super::pool::Call;
use super::process::{Process, Start};
use super::reports::{Fault, Reporter, Usage};
use super::runtime_api::{Payload, RuntimeApi};
use super::unpack::InvalidCode;
use anyhow::{Context, Result, anyhow};
use breakwater_lambda_contract::{
    Code, Completion, Failure, Invocation, Outcome, Readiness, Runtime, START_TIMEOUT, Setup,
};
use breakwater_rehearsal::Behaviour;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{Instant, sleep, sleep_until};

/// An initialization that takes longer uses up the first call's timeout.
const INIT_TIMEOUT: Duration = Duration::from_secs(10);
/// From a call's arrival: for waiting for a slot, fetching the code and creating the namespaces.
const CREATE_TIMEOUT: Duration = START_TIMEOUT.saturating_sub(INIT_TIMEOUT).saturating_sub(Duration::from_secs(5));
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);
/// Freezing wakes every thread, so an environment under load isn't frozen between its calls.
const FREEZE_DELAY: Duration = Duration::from_millis(10);
/// The credentials must outlast a call's timeout by this much.
const CREDENTIALS_MARGIN_S: i64 = 60;
/// In rehearsal mode, the probability that an environment is replaced after a call.
const RECYCLE_PROBABILITY: f64 = 0.25;

/// An environment's place in the pool, which it gives up even if its task panics.
struct Membership {
    functions: Arc<Functions>,
    id: u64,
    calls: UnboundedReceiver<Call>,
}

impl Membership {
    /// The pool is updated first, so that the caller's next call finds the environment idle.
    fn finish(&self, call: Call, result: Result<Outcome, Failure>, is_reusable: bool) {
        self.functions.pool.lock().release(self.id, is_reusable);
        // The caller may have given up.
        let _ = call.reply.send(result);
    }
}

impl Drop for Membership {
    fn drop(&mut self) {
        self.functions.pool.lock().remove(self.id);
        if let Ok(call) = self.calls.try_recv() {
            let _ = call.reply.send(Ok(Outcome::NeedsSetup));
        }
    }
}

pub async fn run(
    functions: Arc<Functions>,
    id: u64,
    setup: Setup,
    calls: UnboundedReceiver<Call>,
    arrived: Instant,
    mut slot: Option<Slot>,
) {
    let mut membership = Membership { functions: functions.clone(), id, calls };
    let Some(mut call) = membership.calls.recv().await else { return };
    let created = Environment::create(functions, id, setup, &call.invocation, arrived + CREATE_TIMEOUT).await;
    let mut environment = match created {
        Ok(environment) => environment,
        Err(error) => {
            let result = start_failure(&call.invocation, error);
            return membership.finish(call, result, false);
        }
    };
    loop {
        let (result, is_reusable) = environment.serve(&call, slot.take()).await;
        membership.finish(call, result, is_reusable);
        let Some(next) = environment.wait_for_call(&mut membership).await else { break };
        call = next;
    }
    drop(membership);
    environment.output.drain();
    environment.process.stop().await;
}

/// The current step of a runtime's installation.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Installing(String);

fn start_failure(invocation: &Invocation, error: anyhow::Error) -> Result<Outcome, Failure> {
    if let Some(InvalidCode(reason)) = error.downcast_ref() {
        return Ok(Outcome::InvalidCode(reason.clone()));
    }
    if let Some(Installing(step)) = error.downcast_ref() {
        return Ok(Outcome::Installing(step.clone()));
    }
    let error = Failure::retryable(error);
    let Invocation { account, function, .. } = invocation;
    tracing::warn!(%account, function, %error, "failed to start an environment, refusing the call");
    Err(error)
}

struct Environment {
    id: u64,
    functions: Arc<Functions>,
    setup: Setup,
    process: Process,
    api: RuntimeApi,
    output: Output,
    reporter: Reporter,
    is_initialized: bool,
}

/// How an initialization or an event has ended. Without a fault, the runtime waits for its next event.
struct Ending {
    payload: Option<Payload>,
    fault: Option<Fault>,
}

impl Environment {
    async fn create(
        functions: Arc<Functions>,
        id: u64,
        setup: Setup,
        invocation: &Arc<Invocation>,
        deadline: Instant,
    ) -> Result<Environment> {
        let runtime = Runtime::find(&setup.runtime).context("the host doesn't know the runtime")?;
        match functions.runtimes.prepare(runtime) {
            Readiness::Ready => {}
            Readiness::Installing(step) => return Err(Installing(step).into()),
            Readiness::Failed(reason) | Readiness::Unavailable(reason) => return Err(anyhow!(reason)),
        }
        let (mut output, writer) = Output::new(&functions.host, invocation, setup.logging.as_ref())?;
        output.begin_call(invocation);
        let start = Start { id, runtime, setup: &setup, invocation, log_stream: &output.stream, output: writer };
        let started = tokio::time::timeout_at(deadline, Process::start(&functions, start)).await;
        let (process, listener) = started.context("the environment wasn't created in time")??;
        let reporter = Reporter::new(&setup, &functions.host.clock);
        output.report(reporter.init_start(runtime));
        Ok(Environment {
            id,
            api: RuntimeApi::serve(listener)?,
            functions,
            setup,
            process,
            output,
            reporter,
            is_initialized: false,
        })
    }

    /// Also returns whether the environment can take another call.
    async fn serve(&mut self, call: &Call, slot: Option<Slot>) -> (Result<Outcome, Failure>, bool) {
        let invocation = &call.invocation;
        let timeout = Duration::from_secs(self.setup.timeout_s.into());
        let mut started = Instant::now();
        let mut init_duration = None;
        let mut ending = Ending { payload: None, fault: None };
        if std::mem::replace(&mut self.is_initialized, true) {
            self.output.begin_call(invocation);
        } else {
            let cgroup = self.process.cgroup.clone();
            ending = tokio::select! {
                ending = self.run_until(call, started + INIT_TIMEOUT + timeout) => ending,
                never = release_when_sleeping(slot, cgroup) => match never {},
            };
            self.functions.pool.lock().set_initialized(self.id, Instant::now());
            if let Some(Fault::Exited(Exit::NotStarted(reason))) = ending.fault {
                return (start_failure(invocation, anyhow!(reason)), false);
            }
            if ending.payload.is_some() {
                ending.fault = Some(Fault::Init);
            }
            started += *init_duration.insert(started.elapsed().min(INIT_TIMEOUT));
        }
        self.output.report(self.reporter.start(invocation));
        if ending.fault.is_none() {
            let remaining_ms = timeout.saturating_sub(started.elapsed()).as_millis() as i64;
            self.api.offer(invocation.clone(), self.functions.host.clock.unix_ms() + remaining_ms);
            ending = self.run_until(call, started + timeout).await;
        }
        let Ending { payload, fault } = ending;
        let duration = started.elapsed().min(timeout);
        let usage =
            Usage { duration, init_duration, memory_mib: self.setup.memory_mib, peak_mib: self.process.peak_mib() };
        self.output.report(self.reporter.end(&invocation.request_id, &usage, fault.as_ref()));
        let payload = payload.or_else(|| Some(fault.as_ref()?.payload(&invocation.request_id)));
        let Payload { bytes, is_error } = payload.expect("an event ends with a response or with a fault");
        let log_tail = self.output.take_tail();
        let completion = Completion { payload: bytes, is_error, log_tail, duration, concurrency: call.concurrency };
        (Ok(Outcome::Completed(completion)), fault.is_none() && !self.is_recycled(invocation))
    }

    async fn run_until(&mut self, call: &Call, deadline: Instant) -> Ending {
        let fault = loop {
            let measure_at = self.process.measure_at;
            // Calls that are shorter than the interval must be measured too.
            if measure_at.is_some_and(|at| at <= Instant::now()) && self.process.exceeds_memory().await {
                break Some(Fault::OutOfMemory);
            }
            tokio::select! {
                biased;
                () = call.cancelled.notified() => break Some(Fault::Cancelled),
                () = self.api.finished() => break None,
                exit = self.process.exited() => {
                    self.api.drain().await;
                    let is_killed = matches!(exit, Exit::Signal(libc::SIGKILL) | Exit::Status(137));
                    let is_out_of_memory = is_killed && self.process.cgroup.has_oom_kill();
                    break Some(if is_out_of_memory { Fault::OutOfMemory } else { Fault::Exited(exit) });
                }
                () = sleep_until(self.process.measure_at.map_or(deadline, |at| at.min(deadline))) => {
                    if Instant::now() >= deadline {
                        break Some(Fault::Timeout { timeout_s: self.setup.timeout_s });
                    }
                }
                never = self.output.follow() => match never {},
            }
        };
        if fault.is_some() {
            self.process.kill();
        }
        self.output.drain();
        // A handler that has responded still times out if its runtime doesn't ask for the next event.
        let payload = self.api.take_payload().filter(|_| matches!(fault, None | Some(Fault::Exited(_))));
        Ending { payload, fault }
    }

    fn is_recycled(&self, invocation: &Invocation) -> bool {
        let draw = || {
            self.functions.host.rehearsals.next_draw(&invocation.account, Behaviour::ColdStarts, &invocation.function)
        };
        matches!(self.setup.code, Code::Inline { .. })
            || draw().is_some_and(|mut draw| draw.chance(RECYCLE_PROBABILITY))
    }

    /// Returns None if the environment must stop.
    async fn wait_for_call(&mut self, membership: &mut Membership) -> Option<Call> {
        let mut is_frozen = false;
        let call = loop {
            tokio::select! {
                biased;
                _ = self.process.exited() => return None,
                call = membership.calls.recv() => break call?,
                () = sleep(if is_frozen { IDLE_TIMEOUT } else { FREEZE_DELAY }) => {
                    if is_frozen || !self.set_frozen(true) {
                        return None;
                    }
                    is_frozen = true;
                }
            }
        };
        let valid_s = self.setup.credentials.expires_unix_s - self.functions.host.clock.unix_s();
        if valid_s < i64::from(self.setup.timeout_s) + CREDENTIALS_MARGIN_S || (is_frozen && !self.set_frozen(false)) {
            membership.finish(call, Ok(Outcome::NeedsSetup), false);
            return None;
        }
        Some(call)
    }

    fn set_frozen(&self, is_frozen: bool) -> bool {
        let result = self.process.cgroup.set_frozen(is_frozen);
        result
            .inspect_err(|error| tracing::warn!(%error, "failed to freeze or thaw an environment, stopping it"))
            .is_ok()
    }
}
