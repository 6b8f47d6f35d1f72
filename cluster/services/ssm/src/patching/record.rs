//! The stored form of patch baselines, and of an account's patch groups and defaults.

use super::predefined;
use crate::inventory::compliance::{Severity, Status};
use crate::inventory::store::read;
use crate::prelude::*;
use breakwater_resources::{Record, Tagged, Tags, Versioned, name_in};
use std::collections::BTreeMap;

pub const KIND: ResourceKind = ResourceKind {
    format_arn: |_, scope, id| Arn::new(scope, API.name, &format!("patchbaseline/{id}")),
    not_found: |id| AwsError::client("DoesNotExistException", format!("The patch baseline {id} does not exist.")),
    ..ResourceKind::tagged::<Baseline>(&API, "patchbaseline")
};

#[derive(Clone, Serialize, Deserialize)]
pub struct Baseline {
    /// A predefined baseline has an ARN here.
    pub id: String,
    pub operating_system: String,
    pub definition: Definition,
    pub created_unix_ms: i64,
    pub modified_unix_ms: i64,
    pub tags: Tags,
}

impl Record for Baseline {
    const KIND: ResourceKind = KIND;

    fn name(&self) -> &str {
        &self.id
    }
}

impl Tagged for Baseline {
    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }
}

/// What UpdatePatchBaseline can change.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Definition {
    pub name: String,
    pub description: Option<String>,
    pub global_filters: Vec<PatchFilter>,
    pub rules: Vec<Rule>,
    pub approved: Vec<String>,
    pub approved_level: Severity,
    pub approved_includes_non_security: bool,
    pub rejected: Vec<String>,
    pub blocks_rejected: bool,
    pub sources: Vec<Source>,
    /// It concerns only Windows.
    pub available_updates_status: Option<Status>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PatchFilter {
    pub key: String,
    pub values: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Rule {
    pub filters: Vec<PatchFilter>,
    pub level: Severity,
    pub includes_non_security: bool,
    /// Debian's packages have no release dates, so these two are only stored.
    pub after_days: Option<u32>,
    pub until_date: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Source {
    pub name: String,
    pub products: Vec<String>,
    pub configuration: String,
}

impl Baseline {
    /// Finds a predefined or stored baseline by its id or ARN. A predefined one has the revision 0.
    pub async fn load(ctx: &Context, scope: &Scope, id: &str) -> Result<Versioned<Baseline>, AwsError> {
        let Versioned { key, revision, record } = read(ctx, KIND.key(scope, id)).await?;
        let record = record.or_else(|| predefined::all(scope).find(|baseline| name_in(&baseline.id) == name_in(id)));
        Ok(Versioned { key, revision, record: record.ok_or_else(|| (KIND.not_found)(id))? })
    }

    pub fn is_predefined(&self) -> bool {
        self.id.starts_with("arn:")
    }

    pub fn identity(&self, scope: &Scope, registrations: &Registrations) -> Value {
        json!({
            "BaselineId": self.id,
            "BaselineName": self.definition.name,
            "OperatingSystem": self.operating_system,
            "BaselineDescription": self.definition.description,
            "DefaultBaseline": registrations.default_id(scope, &self.operating_system) == self.id,
        })
    }
}

/// One record for each account, so that a group has one baseline for each operating system. Creating a baseline writes it
/// too, which makes the quota exact.
#[derive(Default, Serialize, Deserialize)]
pub struct Registrations {
    /// Baseline ids by group and operating system.
    pub groups: BTreeMap<(String, String), String>,
    /// Baseline ids by operating system.
    pub defaults: BTreeMap<String, String>,
}

impl Registrations {
    pub async fn load(ctx: &Context, scope: &Scope) -> Result<Versioned<Registrations>, AwsError> {
        let key = format!("{}/ssm/patch-registrations", scope.key_prefix()).into_bytes();
        let Versioned { key, revision, record } = read(ctx, key).await?;
        Ok(Versioned { key, revision, record: record.unwrap_or_default() })
    }

    pub fn default_id(&self, scope: &Scope, operating_system: &str) -> String {
        let predefined = || predefined::all(scope).find(|baseline| baseline.operating_system == operating_system);
        self.defaults.get(operating_system).cloned().or_else(|| Some(predefined()?.id)).unwrap_or_default()
    }

    /// A group without a baseline of its own has the default.
    pub fn baseline_id(&self, scope: &Scope, group: &str, operating_system: &str) -> String {
        let registered = self.groups.get(&(group.to_owned(), operating_system.to_owned()));
        registered.cloned().unwrap_or_else(|| self.default_id(scope, operating_system))
    }

    pub fn groups_of(&self, baseline_id: &str) -> Vec<&str> {
        self.groups.iter().filter(|(_, id)| *id == baseline_id).map(|((group, _), _)| group.as_str()).collect()
    }
}
