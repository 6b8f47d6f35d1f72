//! Launch configurations, and what a group launches from.

use crate::context::{API, invalid};
use breakwater_aws::AwsError;
use breakwater_resources::{Record, ResourceKind};
use breakwater_types::Scope;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub const LAUNCH_CONFIGURATION: ResourceKind = ResourceKind {
    canonical_name: str::to_owned,
    not_found: |name| invalid(format!("Launch configuration name not found - Launch configuration {name} not found")),
    already_exists: |name| {
        let message = format!(
            "Launch Configuration by this name already exists - A launch configuration already exists \
             with the name {name}"
        );
        AwsError::client("AlreadyExists", message)
    },
    ..ResourceKind::untagged(&API, "launchConfiguration")
};

#[derive(Serialize, Deserialize)]
pub struct LaunchConfiguration {
    pub name: String,
    pub id: String,
    pub created_unix_ms: i64,
    /// The other members of its description, as JSON.
    pub members: String,
}

impl Record for LaunchConfiguration {
    const KIND: ResourceKind = LAUNCH_CONFIGURATION;

    fn name(&self) -> &str {
        &self.name
    }
}

impl LaunchConfiguration {
    pub fn format_arn(scope: &Scope, id: &str, name: &str) -> String {
        scope.arn(API.name, &format!("launchConfiguration:{id}:launchConfigurationName/{name}"))
    }

    pub fn members(&self) -> Result<Value, AwsError> {
        serde_json::from_str(&self.members).map_err(AwsError::internal)
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Source {
    /// The version is a number, `$Latest` or `$Default`. That of an instance is always a number.
    Template {
        id: String,
        name: String,
        version: String,
    },
    Configuration(String),
}

impl Source {
    pub fn version_number(&self) -> Option<i64> {
        match self {
            Source::Template { version, .. } => version.parse().ok(),
            Source::Configuration(_) => None,
        }
    }

    pub fn with_version(&self, version: &str) -> Source {
        match self.clone() {
            Source::Template { id, name, .. } => Source::Template { id, name, version: version.to_owned() },
            configuration => configuration,
        }
    }

    /// Whether both are the same configuration, or versions of the same template.
    pub fn is_like(&self, other: &Source) -> bool {
        self.with_version("") == other.with_version("")
    }

    /// Adds its member to the description of a group or an instance.
    pub fn describe_in(&self, description: &mut Value) {
        match self {
            Source::Template { id, name, version } => {
                description["LaunchTemplate"] =
                    json!({"LaunchTemplateId": id, "LaunchTemplateName": name, "Version": version});
            }
            Source::Configuration(name) => description["LaunchConfigurationName"] = name.as_str().into(),
        }
    }
}
