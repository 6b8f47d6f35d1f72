//! Faults of hosts on other machines. Each host's agent applies them.

use super::Remote;
use crate::chaos::Action;
use crate::faults::ledger::{self, Ledger};
use crate::region::{Condition, Driver};
use crate::{Host, Region};
use anyhow::{Context, Result, bail};
use breakwater_hosts_contract::Port;
use breakwater_membership::{Failure, Fault, HostRequest, Interruption};
use breakwater_types::NodeName;
use breakwater_types::node_faults::NodeFaults;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// A command asks several times for the state of a host, and an unreachable one takes seconds.
const STATE_LIFE: Duration = Duration::from_secs(1);

/// The error says why the agent is unreachable.
type State = Result<Option<Interruption>, String>;

pub struct Agents {
    remote: Arc<Remote>,
    states: Mutex<BTreeMap<NodeName, (Instant, State)>>,
}

impl Remote {
    /// Fails while faults are off. Otherwise drops those from the ledger that agents have ended by themselves.
    pub fn prepare_fault(&self, region: &Region) -> Result<()> {
        let allow = region.hints.command("region faults allow");
        let seconds = self.describe()?.view.roster.site.fault_seconds_max;
        let seconds = seconds.with_context(|| format!("faults are off in this region: {allow} switches them on"))?;
        let age =
            ledger::path(region).metadata().and_then(|file| file.modified()).ok().and_then(|at| at.elapsed().ok());
        if age.is_some_and(|age| age.as_secs() > seconds.into()) {
            Ledger::record(region, |ledger| {
                ledger.hosts.clear();
                ledger.slow.clear();
            });
        }
        Ok(())
    }

    /// An unreachable host is left out.
    pub fn set_node_faults(&self, host: &NodeName, faults: NodeFaults) -> Result<()> {
        self.call_host(host, HostRequest::Fault(Fault::Set(faults)))
            .or_else(|error| if Failure::is_final(&error) { Err(error) } else { Ok(()) })
    }
}

impl Agents {
    pub fn new(remote: Arc<Remote>) -> Agents {
        Agents { remote, states: Mutex::default() }
    }

    fn states(&self) -> MutexGuard<'_, BTreeMap<NodeName, (Instant, State)>> {
        self.states.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn state(&self, host: &Host) -> State {
        if let Some((_, state)) = self.states().get(&host.name).filter(|(at, _)| at.elapsed() < STATE_LIFE) {
            return state.clone();
        }
        let state: State =
            self.remote.call_host(&host.name, HostRequest::Interruption).map_err(|error| format!("{error:#}"));
        self.states().insert(host.name.clone(), (Instant::now(), state.clone()));
        state
    }

    fn apply(&self, host: &Host, fault: Fault) -> Result<()> {
        let result = self.remote.call_host(&host.name, HostRequest::Fault(fault));
        self.states().remove(&host.name);
        result
    }
}

fn unavailable(action: &str) -> Result<()> {
    bail!("{action} isn't available on several machines")
}

impl Driver for Agents {
    fn start(&self, host: &Host) -> Result<()> {
        self.apply(host, Fault::Start)
    }

    fn stop(&self, host: &Host) -> Result<()> {
        self.apply(host, Fault::Stop)
    }

    fn kill(&self, host: &Host) -> Result<()> {
        self.apply(host, Fault::Kill)
    }

    fn kill_at_once(&self, _: &[&Host]) -> Result<()> {
        unavailable("killing hosts in one instant")
    }

    fn kill_node(&self, host: &Host) -> Result<()> {
        self.apply(host, Fault::KillNode)
    }

    fn kill_agent(&self, _: &Host) -> Result<()> {
        unavailable("kill-agent")
    }

    fn pause(&self, host: &Host) -> Result<()> {
        self.apply(host, Fault::Pause)
    }

    fn resume(&self, host: &Host) -> Result<()> {
        self.apply(host, Fault::Resume)
    }

    fn cut(&self, host: &Host, together: &[&Host]) -> Result<()> {
        self.apply(host, Fault::Cut { except: together.iter().map(|other| other.address).collect() })
    }

    fn isolate(&self, _: &Host, _: Option<&Host>) -> Result<()> {
        unavailable("isolate")
    }

    fn heal(&self, host: &Host) -> Result<()> {
        self.apply(host, Fault::Heal)
    }

    fn arm(&self, _: &Host, _: &str) -> Result<()> {
        unavailable("a fault plan")
    }

    fn wipe(&self, _: &Host) -> Result<()> {
        unavailable("wipe")
    }

    fn is_up(&self, host: &Host) -> bool {
        !self.is_down(host)
    }

    fn is_down(&self, host: &Host) -> bool {
        matches!(self.state(host), Err(_) | Ok(Some(Interruption::Down)))
    }

    fn last_error(&self, _: &Host) -> Option<String> {
        None
    }

    fn bears_down(&self, action: Action) -> bool {
        matches!(action, Action::Start | Action::Restart)
    }

    fn condition(&self, host: &Host) -> Option<Condition> {
        Some(match self.state(host).transpose()? {
            Ok(Interruption::Down) => Condition::new("down", "ended by an injected fault"),
            Ok(Interruption::Paused) => Condition::new("paused", "stopped by a signal"),
            Err(reason) => Condition::new("down", reason),
        })
    }

    fn exists(&self) -> Result<bool> {
        Ok(true)
    }

    fn page(&self, host: &Host, port: u16) -> Option<SocketAddr> {
        let port = if port == crate::hosts::AGENT_PORT { Port::AgentStatus } else { Port::Status };
        Some(SocketAddr::new(host.address, port.of(host.kind)))
    }
}
