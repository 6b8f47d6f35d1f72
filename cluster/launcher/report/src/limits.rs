//! The limits that decide whether a scenario has passed.

use crate::{Analysis, Scenario, count, seconds};
use std::fmt;
use std::str::FromStr;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ErrorLimit {
    Count(usize),
    Percent(f64),
}

impl FromStr for ErrorLimit {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<ErrorLimit, &'static str> {
        let limit = match text.strip_suffix('%') {
            Some(share) => share.parse().ok().filter(|share| (0.0..=100.0).contains(share)).map(ErrorLimit::Percent),
            None => text.parse().ok().map(ErrorLimit::Count),
        };
        limit.ok_or("write a number of errors, as 10, or a share of the requests, as 2.5%")
    }
}

impl fmt::Display for ErrorLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ErrorLimit::Count(count) => write!(f, "{count}"),
            ErrorLimit::Percent(percent) => write!(f, "{percent} %"),
        }
    }
}

/// Each applies to every scenario by itself.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Limits {
    /// None allows any number with a fault, and none without one.
    pub errors: Option<ErrorLimit>,
    pub pause_s: Option<f64>,
    pub recovery_s: f64,
    pub hung: usize,
}

impl Limits {
    /// Describes each limit that was exceeded.
    pub(crate) fn violations(&self, scenario: Scenario, analysis: &Analysis) -> Vec<String> {
        let Analysis { requests, errors, pause_s, hung, .. } = *analysis;
        let mut violations = Vec::new();
        let recovery_limit = seconds(self.recovery_s);
        match analysis.recovery_s {
            None => violations.push(format!("no recovery within {recovery_limit} (--max-recovery)")),
            Some(recovery_s) if recovery_s > self.recovery_s => {
                violations
                    .push(format!("recovery took {}, over {recovery_limit} (--max-recovery)", seconds(recovery_s)));
            }
            Some(_) => {}
        }
        if hung > self.hung {
            violations.push(format!("{} hung, over {} (--max-hung)", count(hung, "request"), self.hung));
        }
        let is_exceeded = |limit: &ErrorLimit| match *limit {
            ErrorLimit::Count(count) => errors > count,
            ErrorLimit::Percent(percent) => errors as f64 * 100.0 > percent * requests as f64,
        };
        let default = (scenario == Scenario::Steady).then_some(ErrorLimit::Count(0));
        if let Some(limit) = self.errors.or(default).filter(is_exceeded) {
            violations.push(format!("{errors} of {} failed, over {limit} (--max-errors)", count(requests, "request")));
        }
        if let Some(limit_s) = self.pause_s.filter(|limit_s| pause_s > *limit_s) {
            violations.push(format!("a pause of {}, over {} (--max-pause)", seconds(pause_s), seconds(limit_s)));
        }
        violations
    }
}

impl fmt::Display for Limits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "recovery within {}, {}, ", seconds(self.recovery_s), count(self.hung, "hung request"))?;
        match self.errors {
            Some(limit) => write!(f, "errors up to {limit}")?,
            None => f.write_str("errors only after a fault")?,
        }
        self.pause_s.map_or(Ok(()), |pause_s| write!(f, ", pauses up to {}", seconds(pause_s)))
    }
}
