//! The records of alarms, under `cloudwatch/`.

use crate::get_metric_data::Query;
use crate::metric::Dimension;
use crate::prelude::*;
use breakwater_resources::seconds;
use breakwater_types::Scope;

/// `cloudwatch/alarms/SCOPE/NAME`.
pub const ALARMS: &[u8] = b"cloudwatch/alarms/";
/// `cloudwatch/history/SCOPE/TIME/NUMBER`.
pub const HISTORY: &[u8] = b"cloudwatch/history/";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum State {
    #[serde(rename = "INSUFFICIENT_DATA")]
    InsufficientData,
    #[serde(rename = "OK")]
    Ok,
    #[serde(rename = "ALARM")]
    Alarm,
}

impl State {
    pub fn name(self) -> &'static str {
        match self {
            State::InsufficientData => "INSUFFICIENT_DATA",
            State::Ok => "OK",
            State::Alarm => "ALARM",
        }
    }
}

/// The configuration of an alarm. A composite alarm has `AlarmRule`, and a metric alarm the members from `MetricName`
/// on. It is stored as JSON with these names.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Definition {
    pub alarm_name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alarm_description: Option<String>,
    #[serde(default = "enabled")]
    pub actions_enabled: bool,
    #[serde(default, rename = "OKActions")]
    pub ok_actions: Vec<String>,
    #[serde(default)]
    pub alarm_actions: Vec<String>,
    #[serde(default)]
    pub insufficient_data_actions: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alarm_rule: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub actions_suppressor: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub actions_suppressor_wait_period: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub actions_suppressor_extension_period: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metric_name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub statistic: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub extended_statistic: Option<String>,
    #[serde(default)]
    pub dimensions: Vec<Dimension>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub period: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub evaluation_periods: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub datapoints_to_alarm: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub threshold: Option<f64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub comparison_operator: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub treat_missing_data: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub evaluate_low_sample_count_percentile: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub metrics: Vec<Query>,
    /// Only a request has them. They are stored in [`Alarm::tags`].
    #[serde(skip_serializing)]
    pub tags: Option<Vec<Tag>>,
}

fn enabled() -> bool {
    true
}

impl Definition {
    pub fn request_tags(&self) -> &[Tag] {
        self.tags.as_deref().unwrap_or_default()
    }

    /// The period of a metric alarm. All metrics of one alarm have the same.
    pub fn period_s(&self) -> Option<i64> {
        let of_metrics = self.metrics.iter().find_map(|query| Some(query.metric_stat.as_ref()?.period));
        self.period.or_else(|| self.metrics.iter().filter_map(|query| query.period).chain(of_metrics).max())
    }

    pub fn actions(&self, state: State) -> &[String] {
        match state {
            State::InsufficientData => &self.insufficient_data_actions,
            State::Ok => &self.ok_actions,
            State::Alarm => &self.alarm_actions,
        }
    }
}

/// New fields go at the end.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Alarm {
    pub scope: Scope,
    pub name: String,
    pub is_composite: bool,
    /// A [`Definition`] as JSON.
    pub definition: String,
    pub tags: Tags,
    pub configured_unix_ms: i64,
    pub state: State,
    pub reason: String,
    /// `StateReasonData`, which is JSON or empty.
    pub reason_data: String,
    pub updated_unix_ms: i64,
    pub transitioned_unix_ms: i64,
    /// `ActionsSuppressedBy`, as `WaitPeriod`. It is empty if no actions are suppressed.
    pub suppressed_by: String,
    /// The end of the suppression, or 0 while the suppressor is in the state ALARM.
    pub suppressed_until_unix_ms: i64,
    /// Suppressed actions report this as the old state when they run.
    pub previous_state: State,
}

pub const ALARM: ResourceKind = ResourceKind {
    canonical_name: str::to_owned,
    key_prefix: |_, scope| [ALARMS, scope.key_prefix().as_bytes(), b"/"].concat(),
    not_found: |name| AwsError::new("ResourceNotFound", 404, format!("Alarms with the names [{name}] don't exist.")),
    ..ResourceKind::tagged::<Alarm>(&API, "alarm")
};

impl Record for Alarm {
    const KIND: ResourceKind = ALARM;

    fn name(&self) -> &str {
        &self.name
    }
}

impl Tagged for Alarm {
    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }
}

impl Alarm {
    pub fn new(scope: &Scope, definition: &Definition, unix_ms: i64) -> Alarm {
        Alarm {
            scope: scope.clone(),
            name: definition.alarm_name.clone(),
            is_composite: definition.alarm_rule.is_some(),
            definition: json!(definition).to_string(),
            tags: Tags::new(),
            configured_unix_ms: unix_ms,
            state: State::InsufficientData,
            reason: "Unchecked: Initial alarm creation".to_owned(),
            reason_data: String::new(),
            updated_unix_ms: unix_ms,
            transitioned_unix_ms: unix_ms,
            suppressed_by: String::new(),
            suppressed_until_unix_ms: 0,
            previous_state: State::InsufficientData,
        }
    }

    pub fn definition(&self) -> Result<Definition, String> {
        serde_json::from_str(&self.definition).map_err(|e| format!("alarm {}: {e}", self.name))
    }

    /// Whether it fires on a low value, and all its actions are scaling policies.
    pub fn only_scales_in(&self) -> bool {
        let is_policy = |action: &str| action.contains(":scalingPolicy:");
        is_policy(&self.definition)
            && self.definition().is_ok_and(|definition| {
                let is_low = definition.comparison_operator.is_some_and(|operator| operator.starts_with("LessThan"));
                is_low && definition.alarm_actions.iter().all(|action| is_policy(action))
            })
    }

    pub fn arn(&self) -> String {
        ALARM.arn(&self.scope, &self.name).to_string()
    }

    pub fn key(&self) -> Vec<u8> {
        ALARM.key(&self.scope, &self.name)
    }

    pub fn kind(&self) -> &'static str {
        if self.is_composite { "CompositeAlarm" } else { "MetricAlarm" }
    }

    pub fn describe(&self) -> Value {
        let mut description: Value = serde_json::from_str(&self.definition).unwrap_or_default();
        if self.is_composite {
            // Only metric alarms have them.
            if let Some(description) = description.as_object_mut() {
                description.remove("Dimensions");
            }
        }
        description["AlarmArn"] = self.arn().into();
        description["AlarmConfigurationUpdatedTimestamp"] = seconds(self.configured_unix_ms);
        description["StateValue"] = self.state.name().into();
        description["StateReason"] = self.reason.as_str().into();
        if !self.reason_data.is_empty() {
            description["StateReasonData"] = self.reason_data.as_str().into();
        }
        description["StateUpdatedTimestamp"] = seconds(self.updated_unix_ms);
        description["StateTransitionedTimestamp"] = seconds(self.transitioned_unix_ms);
        if !self.suppressed_by.is_empty() {
            description["ActionsSuppressedBy"] = self.suppressed_by.as_str().into();
            description["ActionsSuppressedReason"] = format!("Actions suppressed by {}", self.suppressed_by).into();
        }
        description
    }
}

/// Returns the name for a name or for an ARN of this account.
pub fn name_of<'a>(scope: &Scope, named: &'a str) -> Option<&'a str> {
    match named.starts_with("arn:") {
        true => named.strip_prefix(ALARM.arn(scope, "").as_str()),
        false => Some(named),
    }
}
