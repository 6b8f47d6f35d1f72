//! Scaling activities: the history of a group's launches and terminations.

use super::Group;
use breakwater_resources::seconds;
use breakwater_types::Scope;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// Follows an account's prefix. Then come the group's id and the activity's position, the newest first.
pub const ACTIVITIES: &str = "autoscaling/activity/";
const RECEIPTS: &str = "autoscaling/receipt/";
const TEXT_CHARS_MAX: usize = 1_023;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ActivityStatus {
    PreInService,
    InProgress,
    MidLifecycleAction,
    WaitingForELBConnectionDraining,
    Successful,
    Failed,
    Cancelled,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Activity {
    pub number: u64,
    pub id: String,
    pub group_id: String,
    pub group_name: String,
    pub description: String,
    pub cause: String,
    pub zone: String,
    pub status: ActivityStatus,
    pub message: Option<String>,
    pub started_unix_ms: i64,
    pub ended_unix_ms: Option<i64>,
}

pub fn bounded(text: &str) -> String {
    text.chars().take(TEXT_CHARS_MAX).collect()
}

/// The key of the receipt of a launch. It is deleted with the activity.
pub fn receipt_key(scope: &Scope, activity_id: &str) -> Vec<u8> {
    format!("{}/{RECEIPTS}{activity_id}", scope.key_prefix()).into_bytes()
}

impl Activity {
    pub fn describe(&self, scope: &Scope) -> Value {
        json!({
            "ActivityId": self.id,
            "AutoScalingGroupName": self.group_name,
            "AutoScalingGroupARN": Group::format_arn(scope, &self.group_id, &self.group_name),
            "Description": self.description,
            "Cause": self.cause,
            "StartTime": seconds(self.started_unix_ms),
            "EndTime": self.ended_unix_ms.map(seconds),
            "StatusCode": self.status,
            "StatusMessage": self.message,
            "Progress": if self.ended_unix_ms.is_some() { 100 } else { 50 },
            "Details": json!({"Availability Zone": self.zone}).to_string(),
        })
    }
}

impl Group {
    pub fn activity_prefix(&self) -> String {
        format!("{}/{ACTIVITIES}{}/", self.scope.key_prefix(), self.id())
    }

    pub fn activity_key(&self, number: u64) -> Vec<u8> {
        format!("{}{:016x}", self.activity_prefix(), u64::MAX - number).into_bytes()
    }

    pub fn begin_activity(&mut self, description: String, cause: &str, zone: &str, now: i64) -> Activity {
        let id = self.next_id();
        let activity = Activity {
            number: self.sequence,
            id,
            group_id: self.id(),
            group_name: self.name.clone(),
            description,
            cause: bounded(cause),
            zone: zone.to_owned(),
            status: ActivityStatus::InProgress,
            message: None,
            started_unix_ms: now,
            ended_unix_ms: None,
        };
        self.record_activity(&activity);
        activity
    }

    pub fn record_activity(&mut self, activity: &Activity) {
        self.changed_activities.insert(activity.number, activity.clone());
    }

    pub fn end_activity(&mut self, activity: &mut Activity, status: ActivityStatus, message: Option<&str>, now: i64) {
        (activity.status, activity.message, activity.ended_unix_ms) = (status, message.map(bounded), Some(now));
        self.record_activity(activity);
    }
}
