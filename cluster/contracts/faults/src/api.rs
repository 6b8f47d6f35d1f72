//! Errors and delays of API calls. They are records in the control store, which every front door mirrors.

use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

/// A fault's key is this prefix and its id.
pub const PREFIX: &str = "faults/api/";
/// The admin action with which a front door lists the faults that it applies.
pub const LIST_PATH: &str = "/faults/api/list";
pub const DELAY_MS_MAX: u64 = 300_000;
/// The faults of all sources together.
pub const FAULTS_MAX: usize = 100;
/// Faults never apply to the services that end them.
pub const EXEMPT_SERVICES: [&str; 2] = ["fis", "breakwater"];
/// An outage that names no services spares these, as AWS's of December 2021 did.
pub const STORAGE_SERVICES: [&str; 2] = ["dynamodb", "s3"];

#[must_use]
pub fn key(id: &str) -> Vec<u8> {
    format!("{PREFIX}{id}").into_bytes()
}

/// Each service has its own code and status for these.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ErrorKind {
    Internal,
    Unavailable,
    Throttling,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Effect {
    /// The call fails and has no effect.
    Error(ErrorKind),
    /// The call waits, and then runs.
    Delay { ms: u64 },
    /// The call fails as unavailable, half of the time only after it has hung. Auto Scaling's calls to EC2 fail too. It is
    /// stored from format 9 on.
    Outage { hang_ms: u64 },
}

/// A call is affected if it matches every list that isn't empty. In names and ARNs, `*` matches any text.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ApiFault {
    pub id: String,
    /// The caller's account. None matches all accounts, and only operators may use it.
    pub account: Option<AccountId>,
    /// Prefixes of IAM actions, as `dynamodb`.
    pub services: Vec<String>,
    pub operations: Vec<String>,
    /// ARNs, or names without `arn:`. A resource includes what is below it, such as a table's indexes.
    pub resources: Vec<String>,
    /// ARNs or names of users and roles. A role includes its sessions.
    pub principals: Vec<String>,
    /// The share of the matching calls, above 0 and up to 100.
    pub percent: f64,
    pub effect: Effect,
    pub started_unix_ms: i64,
    /// Front doors ignore the record from then on.
    pub ends_unix_ms: Option<i64>,
    /// For people: `chaos`, a principal's ARN, or the id of an experiment.
    pub source: String,
}

impl ApiFault {
    #[must_use]
    pub fn is_active(&self, now_unix_ms: i64) -> bool {
        self.ends_unix_ms.is_none_or(|end| now_unix_ms < end)
    }

    #[must_use]
    pub fn spares_storage(&self) -> bool {
        matches!(self.effect, Effect::Outage { .. }) && self.services.is_empty()
    }

    /// The checks that need no more than the call's name.
    #[must_use]
    pub fn matches_operation(&self, account: &AccountId, service: &str, operation: &str) -> bool {
        let is_spared =
            EXEMPT_SERVICES.contains(&service) || self.spares_storage() && STORAGE_SERVICES.contains(&service);
        !is_spared
            && self.account.as_ref().is_none_or(|own| own == account)
            && any_or_empty(&self.services, |pattern| matches(pattern, service))
            && any_or_empty(&self.operations, |pattern| matches(pattern, operation))
    }

    /// `arns` are the caller's ARN and, for a session, that of its role.
    #[must_use]
    pub fn matches_principal(&self, arns: &[&str]) -> bool {
        any_or_empty(&self.principals, |pattern| {
            arns.iter().any(|arn| {
                let name = arn.rsplit(['/', ':']).next().unwrap_or(arn);
                matches(pattern, if pattern.starts_with("arn:") { arn } else { name })
            })
        })
    }

    #[must_use]
    pub fn matches_resource(&self, arn: &str) -> bool {
        any_or_empty(&self.resources, |pattern| {
            let with_children = |text: &str| matches(pattern, text) || matches(&format!("{pattern}/*"), text);
            if pattern.starts_with("arn:") {
                return with_children(arn);
            }
            let mut parts = arn.splitn(6, ':');
            let (service, resource) = (parts.nth(2), parts.nth(2).unwrap_or_default());
            // Except in S3, a name may follow a type, as in `table/orders` and `db:shop`.
            let name = resource.split_once(['/', ':']).filter(|_| service != Some("s3"));
            with_children(resource) || name.is_some_and(|(_, name)| with_children(name))
        })
    }
}

/// A front door's copy of the records.
#[derive(Debug, Default)]
pub struct ApiFaults {
    /// Spares calls the lock while there are no faults.
    has_any: AtomicBool,
    faults: RwLock<Arc<[ApiFault]>>,
}

impl ApiFaults {
    pub fn replace(&self, faults: Vec<ApiFault>) {
        let mut current = self.faults.write().unwrap_or_else(PoisonError::into_inner);
        self.has_any.store(!faults.is_empty(), Ordering::Relaxed);
        *current = faults.into();
    }

    /// Includes those that have ended and whose records haven't been deleted yet.
    pub fn all(&self) -> Option<Arc<[ApiFault]>> {
        let read = || self.faults.read().unwrap_or_else(PoisonError::into_inner).clone();
        self.has_any.load(Ordering::Relaxed).then(read)
    }

    pub fn active(&self, now_unix_ms: i64) -> Vec<ApiFault> {
        self.all().unwrap_or_default().iter().filter(|fault| fault.is_active(now_unix_ms)).cloned().collect()
    }
}

fn any_or_empty(patterns: &[String], matches: impl Fn(&str) -> bool) -> bool {
    patterns.is_empty() || patterns.iter().any(|pattern| matches(pattern))
}

/// Whether the text matches a pattern in which `*` stands for any text.
#[must_use]
pub fn matches(pattern: &str, text: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == text };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let Some(text) = text.strip_prefix(first).and_then(|text| text.strip_suffix(last)) else { return false };
    middle.split('*').try_fold(text, |text, part| Some(text.split_once(part)?.1)).is_some()
}

/// As `throttling errors in 30 % of dynamodb PutItem calls on orders`.
impl fmt::Display for ApiFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.effect {
            Effect::Error(ErrorKind::Internal) => f.write_str("internal errors")?,
            Effect::Error(ErrorKind::Unavailable) => f.write_str("unavailable errors")?,
            Effect::Error(ErrorKind::Throttling) => f.write_str("throttling errors")?,
            Effect::Delay { ms } => write!(f, "a delay of {ms} ms")?,
            Effect::Outage { .. } => f.write_str("an API outage")?,
        }
        write!(f, " in {} % of", self.percent)?;
        for list in [&self.services, &self.operations].into_iter().filter(|list| !list.is_empty()) {
            write!(f, " {}", list.join(", "))?;
        }
        f.write_str(" calls")?;
        if self.spares_storage() {
            write!(f, " except those of {}", STORAGE_SERVICES.join(" and "))?;
        }
        for (word, list) in [("on", &self.resources), ("by", &self.principals)] {
            if !list.is_empty() {
                write!(f, " {word} {}", list.join(", "))?;
            }
        }
        self.account.as_ref().map_or(Ok(()), |account| write!(f, " in account {account}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fault() -> ApiFault {
        ApiFault {
            id: "a".to_owned(),
            account: None,
            services: Vec::new(),
            operations: Vec::new(),
            resources: Vec::new(),
            principals: Vec::new(),
            percent: 30.0,
            effect: Effect::Error(ErrorKind::Throttling),
            started_unix_ms: 0,
            ends_unix_ms: None,
            source: "chaos".to_owned(),
        }
    }

    #[test]
    fn a_star_matches_any_text() {
        for (pattern, text) in [("*", ""), ("Put*", "PutItem"), ("*Item", "GetItem"), ("a*b*c", "abbc")] {
            assert!(matches(pattern, text), "{pattern} {text}");
        }
        for (pattern, text) in [("Put", "PutItem"), ("a*a", "a"), ("a*b*c", "acb"), ("*b*b*", "ab")] {
            assert!(!matches(pattern, text), "{pattern} {text}");
        }
    }

    #[test]
    fn a_name_matches_its_resource_and_what_is_below_it() {
        let on = |name: &str, arn: &str| ApiFault { resources: vec![name.to_owned()], ..fault() }.matches_resource(arn);
        let table = "arn:aws:dynamodb:us-east-1:111122223333:table/orders";
        assert!(on("orders", table) && on("table/orders", table) && on(table, &format!("{table}/index/by-day")));
        assert!(!on("order", table) && !on(table, &format!("{table}2")));
        assert!(on("shop", "arn:aws:rds:us-east-1:111122223333:db:shop"));
        assert!(on("photos", "arn:aws:s3:::photos/a") && !on("a", "arn:aws:s3:::photos/a"));
    }

    #[test]
    fn a_fault_spares_other_accounts_and_the_service_that_ends_it() {
        let (own, other) = (AccountId::new("111122223333").unwrap(), AccountId::new("444455556666").unwrap());
        let fault = ApiFault { account: Some(own.clone()), ..fault() };
        assert!(fault.matches_operation(&own, "s3", "GetObject"));
        assert!(!fault.matches_operation(&other, "s3", "GetObject"));
        assert!(!fault.matches_operation(&own, "fis", "StopExperiment"));
        assert!(!fault.matches_operation(&own, "breakwater", "EndFault"));
    }
}
