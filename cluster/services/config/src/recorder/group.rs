//! Which resource types a recorder records, and how often.

use crate::items::COMPLIANCE_TYPE;
use crate::prelude::*;
use crate::record::Recorder;
use crate::recorded_types::{ACCOUNT_TYPE, is_global};

/// As at AWS, these can't be recorded daily.
const CONTINUOUS_TYPES: [&str; 3] =
    [COMPLIANCE_TYPE, "AWS::Config::ConformancePackCompliance", "AWS::Config::ConfigurationRecorder"];

/// A recorder's `recordingGroup` and `recordingMode`.
pub struct RecordingGroup {
    group: Value,
    mode: Value,
}

fn contains(list: &Value, kind: &str) -> bool {
    list.as_array().is_some_and(|all| all.iter().any(|one| one == kind))
}

fn overridden_frequency<'m>(mode: &'m Value, kind: &str) -> Option<&'m Value> {
    let mut overrides = mode["recordingModeOverrides"].as_array().into_iter().flatten();
    overrides.find(|one| contains(&one["resourceTypes"], kind)).map(|one| &one["recordingFrequency"])
}

pub fn validate_mode(mode: &Value) -> Result<(), AwsError> {
    let is_daily = |kind: &&str| overridden_frequency(mode, kind).is_some_and(|frequency| frequency == "DAILY");
    match CONTINUOUS_TYPES.into_iter().find(is_daily) {
        Some(kind) => Err(error("ValidationException", format!("Daily recording is not supported for {kind}."))),
        None => Ok(()),
    }
}

impl RecordingGroup {
    pub fn of(recorder: &Recorder) -> RecordingGroup {
        let parsed = |text| serde_json::from_str(text).unwrap_or_default();
        RecordingGroup { group: parsed(&recorder.group), mode: parsed(&recorder.mode) }
    }

    /// Whether the group includes a type by its name.
    pub fn names(&self, kind: &str) -> bool {
        contains(&self.group["resourceTypes"], kind)
    }

    pub fn records(&self, kind: &str) -> bool {
        let group = &self.group;
        match group["recordingStrategy"]["useOnly"].as_str() {
            Some("EXCLUSION_BY_RESOURCE_TYPES") => !contains(&group["exclusionByResourceTypes"]["resourceTypes"], kind),
            Some("INCLUSION_BY_RESOURCE_TYPES") => self.names(kind),
            _ => {
                let is_all = group["allSupported"] == true;
                is_all && (!is_global(kind) || group["includeGlobalResourceTypes"] == true) || self.names(kind)
            }
        }
    }

    pub fn records_compliance(&self) -> bool {
        self.records(COMPLIANCE_TYPE)
    }

    /// Whether a resource of this type gets at most one item a day.
    pub fn is_daily(&self, kind: &str) -> bool {
        let frequency = overridden_frequency(&self.mode, kind).unwrap_or(&self.mode["recordingFrequency"]);
        frequency == "DAILY" && kind != ACCOUNT_TYPE && !CONTINUOUS_TYPES.contains(&kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUCKET: &str = "AWS::S3::Bucket";
    const USER: &str = "AWS::IAM::User";

    #[test]
    fn the_recording_group_selects_resource_types() {
        let records = |group: Value| {
            let group = RecordingGroup { group, mode: Value::Null };
            (group.records(BUCKET), group.records(USER))
        };
        assert_eq!(records(json!({"allSupported": true})), (true, false));
        assert_eq!(records(json!({"allSupported": true, "includeGlobalResourceTypes": true})), (true, true));
        assert_eq!(records(json!({"allSupported": false, "resourceTypes": [USER]})), (false, true));
        let excluded = json!({"recordingStrategy": {"useOnly": "EXCLUSION_BY_RESOURCE_TYPES"},
            "exclusionByResourceTypes": {"resourceTypes": [BUCKET]}});
        assert_eq!(records(excluded), (false, true));
    }

    #[test]
    fn overrides_take_precedence_over_the_recording_frequency() {
        let mode = |frequency, kind, overridden| {
            json!({"recordingFrequency": frequency,
                "recordingModeOverrides": [{"resourceTypes": [kind], "recordingFrequency": overridden}]})
        };
        let daily = |mode| {
            let group = RecordingGroup { group: Value::Null, mode };
            [BUCKET, USER, ACCOUNT_TYPE].map(|kind| group.is_daily(kind))
        };
        assert_eq!(daily(mode("DAILY", USER, "CONTINUOUS")), [true, false, false]);
        assert_eq!(daily(mode("CONTINUOUS", USER, "DAILY")), [false, true, false]);
        assert!(validate_mode(&mode("DAILY", USER, "DAILY")).is_ok());
        assert!(validate_mode(&mode("CONTINUOUS", COMPLIANCE_TYPE, "DAILY")).is_err());
    }
}
