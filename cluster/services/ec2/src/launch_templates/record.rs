//! The records of launch templates and their versions, and how requests name them.

use crate::errors::{invalid_combination, missing};
use crate::instances::given;
use crate::kinds;
use crate::operation::Target;
use crate::store::Store;
use breakwater_aws::AwsError;
use breakwater_compute_contract::resource;
use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeSet;

pub const LATEST: &str = "$Latest";
pub const DEFAULT: &str = "$Default";

#[derive(Serialize, Deserialize)]
pub struct LaunchTemplate {
    pub id: String,
    pub account: AccountId,
    pub name: String,
    pub created_by: String,
    pub created_unix_ms: i64,
    /// The versions that exist. The default version is one of them.
    pub versions: BTreeSet<i64>,
    pub default_version: i64,
    /// The number of a deleted version isn't used again.
    pub last_assigned_version: i64,
}

resource!(LaunchTemplate, "launch-template");

#[derive(Serialize, Deserialize)]
pub struct TemplateVersion {
    /// See [`LaunchTemplate::version_id`].
    pub id: String,
    pub account: AccountId,
    pub number: i64,
    pub description: Option<String>,
    pub created_by: String,
    pub created_unix_ms: i64,
    /// `LaunchTemplateData`, as JSON.
    pub data: String,
}

resource!(TemplateVersion, "launch-template-version");

impl TemplateVersion {
    pub fn data(&self) -> Result<Value, AwsError> {
        serde_json::from_str(&self.data).map_err(AwsError::internal)
    }
}

impl LaunchTemplate {
    pub fn latest_version(&self) -> i64 {
        self.versions.last().copied().unwrap_or(self.default_version)
    }

    pub fn version_id(&self, number: i64) -> String {
        format!("{}/{number}", self.id)
    }

    /// Takes a number, `$Latest` or `$Default`. The version may not exist.
    pub fn parse_version(&self, text: &str) -> Result<i64, AwsError> {
        match text {
            LATEST => Ok(self.latest_version()),
            DEFAULT => Ok(self.default_version),
            _ => text.parse().ok().filter(|number| *number > 0).ok_or_else(|| {
                let message =
                    "Invalid launch template version: either '$Default', '$Latest', or a numeric version are allowed.";
                AwsError::client("InvalidParameterValue", message)
            }),
        }
    }

    pub fn version(&self, store: &Store<'_>, text: &str) -> Result<TemplateVersion, AwsError> {
        let number = self.parse_version(text)?;
        store.find(&self.version_id(number))?.ok_or_else(|| {
            let message = format!("Could not find launch template version {number} for template {}.", self.id);
            AwsError::client("InvalidLaunchTemplateId.VersionNotFound", message)
        })
    }
}

pub fn name_not_found(name: &str) -> AwsError {
    let name: String = name.chars().take(128).collect();
    let message = format!("The specified launch template, with template name {name}, does not exist.");
    AwsError::client("InvalidLaunchTemplateName.NotFoundException", message)
}

/// The members of a request that name a template: `LaunchTemplateId` and `LaunchTemplateName`.
#[derive(Clone, Copy)]
pub struct TemplateName<'r>(pub &'r Option<String>, pub &'r Option<String>);

impl TemplateName<'_> {
    pub fn is_given(self) -> bool {
        given(self.0).or(given(self.1)).is_some()
    }

    pub fn get(self, store: &Store<'_>) -> Result<LaunchTemplate, AwsError> {
        match (given(self.0), given(self.1)) {
            (Some(id), None) => store.get(id),
            (None, Some(name)) => {
                let mut all = store.all::<LaunchTemplate>()?.into_iter();
                all.find(|template| template.name == name).ok_or_else(|| name_not_found(name))
            }
            (None, None) => Err(missing("LaunchTemplateId or LaunchTemplateName")),
            (Some(_), Some(_)) => {
                Err(invalid_combination("Specify either LaunchTemplateId or LaunchTemplateName, but not both."))
            }
        }
    }

    /// Only a caller with permission for all templates finds out that a name doesn't exist.
    pub fn target(self, store: &Store<'_>) -> Target {
        let id = given(self.0).map(str::to_owned).or_else(|| self.get(store).ok().map(|template| template.id));
        Target::of(kinds::LAUNCH_TEMPLATE, id.as_deref().unwrap_or("*"))
    }
}

/// The member `LaunchTemplate` of RunInstances.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TemplateReference {
    launch_template_id: Option<String>,
    launch_template_name: Option<String>,
    version: Option<String>,
}

impl TemplateReference {
    /// Returns the template's id, the version's number and its data. None if it names no template.
    pub fn resolve(&self, store: &Store<'_>) -> Result<Option<(String, i64, Value)>, AwsError> {
        let name = TemplateName(&self.launch_template_id, &self.launch_template_name);
        if !name.is_given() && given(&self.version).is_none() {
            return Ok(None);
        }
        let template = name.get(store)?;
        let version = template.version(store, given(&self.version).unwrap_or(DEFAULT))?;
        Ok(Some((template.id, version.number, version.data()?)))
    }
}
