//! A fault of either origin, and its description.

use crate::access::Subject;
use crate::{Context, seconds};
use breakwater_faults_contract::api::{ApiFault, Effect};
use breakwater_faults_contract::hosts::{FaultKind, FaultState, INSTANCE_PREFIX, OrderedFault};
use breakwater_faults_contract::impairments::{Impairment, ImpairmentRecord};
use breakwater_faults_contract::scenarios::{API_OUTAGE, DEFAULT_SERVICES};
use breakwater_types::AccountId;
use serde_json::{Value, json};

/// The target of a fault of all services, and of random faults that aim at no table.
pub const ALL: &str = "all";

#[derive(Clone, Debug, PartialEq)]
pub enum Fault {
    /// Errors or delays of calls, which the control store has.
    Api(ApiFault),
    /// The other scenarios than an API outage, and some faults of experiments. The control store has them too.
    Impairment(ImpairmentRecord),
    /// Any other, which the fault controller has.
    Ordered(OrderedFault),
}

impl Fault {
    pub fn action(&self) -> &'static str {
        match self {
            Fault::Api(ApiFault { effect: Effect::Error(_), .. }) => "errors",
            Fault::Api(ApiFault { effect: Effect::Delay { .. }, .. }) => "delay",
            Fault::Api(ApiFault { effect: Effect::Outage { .. }, .. }) => API_OUTAGE,
            Fault::Impairment(record) => record.impairment.word(),
            Fault::Ordered(fault) => fault.kind.word(),
        }
    }

    pub fn target(&self) -> String {
        match self {
            Fault::Api(fault) if fault.spares_storage() => DEFAULT_SERVICES.to_owned(),
            Fault::Api(fault) if fault.services.is_empty() || fault.services == ["*"] => ALL.to_owned(),
            Fault::Impairment(record) => record.impairment.target(),
            Fault::Api(fault) => fault.services.join(","),
            Fault::Ordered(fault) => fault.target.clone(),
        }
    }

    /// The account for which it was injected. A fault of hosts may have one too.
    pub fn account(&self) -> Option<&AccountId> {
        match self {
            Fault::Api(fault) => fault.account.as_ref(),
            Fault::Impairment(record) => record.account.as_ref(),
            Fault::Ordered(fault) => fault.account.as_ref(),
        }
    }

    pub fn subject(&self, ctx: &Context) -> Subject {
        let fault = match self {
            Fault::Api(fault) => {
                return Subject::Services { account: fault.account.clone(), names: ctx.service_names(&fault.services) };
            }
            Fault::Impairment(record) => return subject_of_impairment(ctx, record),
            Fault::Ordered(fault) => fault,
        };
        match (fault.account.clone(), fault.target.strip_prefix(INSTANCE_PREFIX)) {
            (Some(account), _) if fault.kind.is_of_table() => {
                Subject::Table { account, name: fault.target.split('/').next().unwrap_or_default().to_owned() }
            }
            (Some(account), Some(id)) if fault.hosts.is_empty() => Subject::Instance { account, id: id.to_owned() },
            _ => Subject::Hosts(fault.hosts.clone()),
        }
    }

    pub fn has_ended(&self, now_unix_ms: i64) -> bool {
        match self {
            Fault::Api(fault) => !fault.is_active(now_unix_ms),
            Fault::Impairment(record) => !record.is_active(now_unix_ms),
            Fault::Ordered(fault) => fault.has_ended(),
        }
    }

    pub fn describe(&self, now_unix_ms: i64) -> Value {
        let (id, source, started_unix_ms, ends_unix_ms) = match self {
            Fault::Api(ApiFault { id, source, started_unix_ms, ends_unix_ms, .. })
            | Fault::Impairment(ImpairmentRecord { id, source, started_unix_ms, ends_unix_ms, .. })
            | Fault::Ordered(OrderedFault { id, source, started_unix_ms, ends_unix_ms, .. }) => {
                (id, source, started_unix_ms, ends_unix_ms)
            }
        };
        let mut description = json!({
            "Id": id,
            "Action": self.action(),
            "Target": self.target(),
            "Hosts": [],
            "State": if self.has_ended(now_unix_ms) { "ended" } else { "active" },
            "Source": source,
            "StartTime": seconds(*started_unix_ms),
        });
        if let Some(account) = self.account() {
            description["Account"] = json!(account);
        }
        if let Some(end) = ends_unix_ms {
            description["EndTime"] = seconds(*end).into();
        }
        let Fault::Ordered(fault) = self else { return description };
        description["Hosts"] = json!(fault.hosts);
        if let FaultKind::Random { seed, .. } = fault.kind {
            description["Seed"] = seed.into();
        }
        match &fault.state {
            FaultState::Starting => description["State"] = "starting".into(),
            FaultState::Ending => description["State"] = "ending".into(),
            FaultState::Failed(reason) => {
                description["State"] = "failed".into();
                description["Reason"] = reason.as_str().into();
            }
            FaultState::Active | FaultState::Ended => {}
        }
        description
    }
}

fn subject_of_impairment(ctx: &Context, record: &ImpairmentRecord) -> Subject {
    match (record.account.clone(), record.impairment.zone(), &record.impairment) {
        (Some(account), Some(zone), _) => Subject::Zone { account, name: zone.to_owned() },
        (account, _, Impairment::NoAddresses { services }) => {
            Subject::Services { account, names: ctx.service_names(services) }
        }
        (account, ..) => Subject::Services { account, names: vec!["ec2"] },
    }
}
