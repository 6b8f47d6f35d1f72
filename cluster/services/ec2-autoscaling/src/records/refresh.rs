//! Instance refreshes.

use super::{Group, HealthyRange, Lifecycle, Source};
use serde::{Deserialize, Serialize};

/// Older refreshes are removed from a group.
const REFRESHES_MAX: usize = 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RefreshStatus {
    Pending,
    InProgress,
    Baking,
    RollbackInProgress,
    Successful,
    Failed,
    Cancelled,
    RollbackSuccessful,
    RollbackFailed,
}

/// What a refresh does with an instance that is protected or in standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Treatment {
    #[serde(alias = "Refresh", alias = "Terminate")]
    Replace,
    Ignore,
    Wait,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Preferences {
    pub healthy: HealthyRange,
    pub warmup_s: i64,
    pub bake_s: i64,
    pub skips_matching: bool,
    pub rolls_back: bool,
    pub protected: Treatment,
    pub standby: Treatment,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Rollback {
    pub reason: String,
    pub started_unix_ms: i64,
    pub percent_complete: i64,
    pub remaining: usize,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Refresh {
    pub id: String,
    pub status: RefreshStatus,
    pub reason: Option<String>,
    pub preferences: Preferences,
    /// New instances are launched from it. It becomes the group's source if the refresh succeeds.
    pub desired_source: Option<Source>,
    /// The number of instances to replace, and how many of them have no ready replacement yet.
    pub total: usize,
    pub remaining: usize,
    /// The failures of new instances since the last progress.
    pub failures: u32,
    pub started_unix_ms: i64,
    pub progressed_unix_ms: i64,
    pub ended_unix_ms: Option<i64>,
    pub rollback: Option<Rollback>,
}

impl Refresh {
    pub fn percent_complete(&self) -> i64 {
        match self.status {
            RefreshStatus::Successful | RefreshStatus::RollbackSuccessful | RefreshStatus::Baking => 100,
            _ => (self.total.saturating_sub(self.remaining) * 100 / self.total.max(1)) as i64,
        }
    }
}

impl Group {
    pub fn active_refresh(&self) -> Option<&Refresh> {
        self.refreshes.last().filter(|refresh| refresh.ended_unix_ms.is_none())
    }

    pub fn active_refresh_mut(&mut self) -> Option<&mut Refresh> {
        self.refreshes.last_mut().filter(|refresh| refresh.ended_unix_ms.is_none())
    }

    /// What new instances are launched from.
    pub fn launch_source(&self) -> &Source {
        let refresh = self.active_refresh().filter(|refresh| refresh.rollback.is_none());
        refresh.and_then(|refresh| refresh.desired_source.as_ref()).unwrap_or(&self.source)
    }

    /// `matching` is the source of the instances that needn't be replaced. Returns the refresh's id.
    pub fn start_refresh(
        &mut self,
        preferences: Preferences,
        desired_source: Option<Source>,
        matching: Option<&Source>,
        now: i64,
    ) -> String {
        let id = self.next_id();
        self.refreshes.drain(..self.refreshes.len().saturating_sub(REFRESHES_MAX - 1));
        self.refreshes.push(Refresh {
            id: id.clone(),
            status: RefreshStatus::Pending,
            reason: None,
            preferences,
            desired_source,
            total: 0,
            remaining: 0,
            failures: 0,
            started_unix_ms: now,
            progressed_unix_ms: now,
            ended_unix_ms: None,
            rollback: None,
        });
        self.backoffs.clear();
        self.mark_outdated(matching, now);
        id
    }

    /// Selects the instances that the active refresh replaces: all but those of the source `matching`.
    fn mark_outdated(&mut self, matching: Option<&Source>, now: i64) {
        let Some(Preferences { protected, standby, .. }) = self.active_refresh().map(|one| one.preferences.clone())
        else {
            return;
        };
        let differs = |source: Option<&Source>| matching.is_none() || source != matching;
        for member in &mut self.members {
            let is_candidate = match member.state {
                Lifecycle::EnteringStandby | Lifecycle::Standby => standby != Treatment::Ignore,
                state => state.is_active(),
            };
            let is_ignored = member.is_protected && protected == Treatment::Ignore;
            member.is_outdated = is_candidate && !is_ignored && differs(member.source.as_ref());
        }
        for launch in &mut self.launches {
            launch.is_outdated = differs(Some(&launch.source));
        }
        let total = self.outdated_count();
        if let Some(refresh) = self.active_refresh_mut() {
            (refresh.total, refresh.remaining, refresh.failures, refresh.progressed_unix_ms) = (total, total, 0, now);
        }
    }

    pub fn outdated_count(&self) -> usize {
        let launches = self.launches.iter().filter(|launch| launch.is_outdated).count();
        launches + self.members.iter().filter(|member| member.is_outdated).count()
    }

    pub fn end_refresh(&mut self, status: RefreshStatus, reason: Option<String>, now: i64) {
        let Some(refresh) = self.active_refresh_mut() else { return };
        (refresh.status, refresh.reason, refresh.ended_unix_ms) = (status, reason, Some(now));
        self.members.iter_mut().for_each(|member| member.is_outdated = false);
        self.launches.iter_mut().for_each(|launch| launch.is_outdated = false);
    }

    /// Replaces the instances that don't have the group's own source, which must name one version.
    pub fn roll_back(&mut self, reason: String, now: i64) {
        let Some(refresh) = self.active_refresh_mut() else { return };
        let (percent_complete, remaining) = (refresh.percent_complete(), refresh.remaining);
        refresh.rollback = Some(Rollback { reason, started_unix_ms: now, percent_complete, remaining });
        (refresh.status, refresh.reason) = (RefreshStatus::RollbackInProgress, None);
        self.backoffs.clear();
        self.mark_outdated(Some(&self.source.clone()), now);
    }

    pub fn count_refresh_failure(&mut self) {
        if let Some(refresh) = self.active_refresh_mut() {
            refresh.failures += 1;
        }
    }
}
