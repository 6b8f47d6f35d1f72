//! Reads groups from this node's mirror, for services that poll them. The reads are neither authorized nor audited.

use crate::records::{GROUP, Group, Health, Process};
use breakwater_meta::Mirror;
use breakwater_meta::records::from_stored;
use breakwater_types::{AccountId, Region, Scope};
use std::sync::Arc;

#[derive(Clone)]
pub struct Groups {
    mirror: Arc<Mirror>,
    region: Region,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupInstance {
    pub id: String,
    /// AWS's name for it, as `InService`.
    pub lifecycle_state: &'static str,
    pub is_healthy: bool,
    pub launch_template_version: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSummary {
    pub arn: String,
    pub min: i64,
    pub max: i64,
    pub desired: i64,
    pub suspended_processes: Vec<String>,
    pub instances: Vec<GroupInstance>,
    /// The error of the last launch, unless a later one has succeeded.
    pub launch_error: Option<String>,
}

impl Groups {
    pub(crate) fn new(mirror: Arc<Mirror>, region: Region) -> Groups {
        Groups { mirror, region }
    }

    pub fn mirror(&self) -> &Arc<Mirror> {
        &self.mirror
    }

    fn scope(&self, account: &AccountId) -> Scope {
        Scope::new(account.clone(), self.region.clone())
    }

    /// Returns the name of the group that has the instance, in any lifecycle state.
    pub fn group_of(&self, account: &AccountId, instance_id: &str) -> Option<String> {
        let entries = self.mirror.scan_prefix(&GROUP.prefix(&self.scope(account)));
        let mut groups = entries.iter().filter_map(|entry| from_stored::<Group>(&entry.value).ok());
        groups.find(|group| group.position(instance_id).is_some()).map(|group| group.name)
    }

    pub fn instances(&self, account: &AccountId, group_name: &str) -> Option<Vec<GroupInstance>> {
        self.summary(account, group_name).map(|summary| summary.instances)
    }

    pub fn summary(&self, account: &AccountId, group_name: &str) -> Option<GroupSummary> {
        let entry = self.mirror.get(&GROUP.key(&self.scope(account), group_name))?;
        let group: Group = from_stored(&entry.value).ok()?;
        let instances = group.members.iter().map(|member| GroupInstance {
            id: member.id.clone(),
            lifecycle_state: group.lifecycle_state(member),
            is_healthy: member.health == Health::Healthy,
            launch_template_version: member.source.as_ref().and_then(|source| source.version_number()),
        });
        Some(GroupSummary {
            arn: group.arn(),
            min: group.min,
            max: group.max,
            desired: group.desired,
            suspended_processes: group.suspended.keys().map(Process::name).collect(),
            instances: instances.collect(),
            launch_error: group.launch_error.clone(),
        })
    }
}
