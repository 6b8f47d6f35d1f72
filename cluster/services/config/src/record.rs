//! The stored records, under `aws/ACCOUNT/REGION/config/`.
//!
//! | key | record |
//! | --- | --- |
//! | `recorder`, `channel` | [`Recorder`], [`Channel`]: one each |
//! | `rule/NAME` | [`Rule`] |
//! | `item/TYPE/ID\0ORDER` | [`Item`]: the configurations of a resource, newest first |
//! | `result/RULE/TYPE/ID` | [`Evaluation`] |
//! | `history/TYPE/TIME/ID` | [`Item`]: a copy that waits for its history file |
//! | `history-status`, `stream-status`, `retention` | see `delivery::history`, `notifications` and `retention` |

pub use breakwater_descriptions::config::Relationship;
use breakwater_types::Scope;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The keys of the recorder and the channel, below the prefix of an account and Region.
pub const RECORDER_KEY: &str = "config/recorder";
pub const CHANNEL_KEY: &str = "config/channel";

/// Builds the keys and ARNs of one account and Region.
pub struct Keys<'s>(pub &'s Scope);

impl Keys<'_> {
    fn key(&self, rest: &str) -> Vec<u8> {
        format!("{}/config/{rest}", self.0.key_prefix()).into_bytes()
    }

    pub fn recorder(&self) -> Vec<u8> {
        self.key("recorder")
    }

    pub fn channel(&self) -> Vec<u8> {
        self.key("channel")
    }

    pub fn rules(&self) -> Vec<u8> {
        self.key("rule/")
    }

    pub fn rule(&self, name: &str) -> Vec<u8> {
        self.key(&format!("rule/{name}"))
    }

    /// The prefix of the items of one resource type, or of all types.
    pub fn items(&self, kind: Option<&str>) -> Vec<u8> {
        self.key(&kind.map_or_else(|| "item/".to_owned(), |kind| format!("item/{kind}/")))
    }

    pub fn items_of(&self, kind: &str, id: &str) -> Vec<u8> {
        self.key(&format!("item/{kind}/{id}\0"))
    }

    /// Newer items sort first.
    pub fn item(&self, kind: &str, id: &str, captured_unix_ms: i64) -> Vec<u8> {
        self.key(&format!("item/{kind}/{id}\0{:016x}", u64::MAX - captured_unix_ms.unsigned_abs()))
    }

    pub fn results(&self, rule: Option<&str>) -> Vec<u8> {
        self.key(&rule.map_or_else(|| "result/".to_owned(), |rule| format!("result/{rule}/")))
    }

    pub fn result(&self, rule: &str, kind: &str, id: &str) -> Vec<u8> {
        self.key(&format!("result/{rule}/{kind}/{id}"))
    }

    pub fn recorder_arn(&self, name: &str) -> String {
        self.0.arn("config", &format!("configuration-recorder/{name}"))
    }

    pub fn rule_arn(&self, id: &str) -> String {
        self.0.arn("config", &format!("config-rule/{id}"))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recorder {
    pub name: String,
    pub role: String,
    /// `recordingGroup` of the request, as JSON.
    pub group: String,
    /// `recordingMode` of the request, as JSON.
    pub mode: String,
    pub is_recording: bool,
    pub started_unix_ms: Option<i64>,
    pub stopped_unix_ms: Option<i64>,
    /// The code and message of an error in the last scan.
    pub error: Option<(String, String)>,
    pub scanned_unix_ms: Option<i64>,
    pub tags: BTreeMap<String, String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Channel {
    pub name: String,
    /// The structure of the request, as JSON.
    pub definition: String,
    pub delivered_unix_ms: Option<i64>,
    pub error: Option<(String, String)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rule {
    pub name: String,
    /// For example, `config-rule-a1b2c3`.
    pub id: String,
    /// The structure of the request, as JSON.
    pub definition: String,
    pub created_unix_ms: i64,
    /// Incremented by each request to evaluate all resources.
    pub evaluations_requested: u64,
    pub evaluations_completed: u64,
    pub evaluated_unix_ms: Option<i64>,
    pub tags: BTreeMap<String, String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Status {
    Discovered,
    Changed,
    Deleted,
}

/// A configuration item: the state of a resource from the time of its capture.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item {
    pub kind: String,
    pub id: String,
    pub name: String,
    pub arn: String,
    pub zone: String,
    pub status: Status,
    pub captured_unix_ms: i64,
    pub created_unix_ms: Option<i64>,
    pub tags: BTreeMap<String, String>,
    /// JSON, like the values of `supplementary`.
    pub configuration: String,
    pub supplementary: BTreeMap<String, String>,
    /// Set from format 8 on, like `causes`.
    pub relationships: Vec<Relationship>,
    /// The management calls that led to this state, oldest first.
    pub causes: Vec<Cause>,
}

/// A management call that changed a resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cause {
    /// CloudTrail's `eventID`.
    pub event_id: String,
    pub unix_ms: i64,
}

impl Item {
    /// Whether the resource is unchanged between two items.
    pub fn is_same(&self, other: &Item) -> bool {
        let Item { configuration, supplementary, tags, name, relationships, .. } = self;
        *configuration == other.configuration
            && *supplementary == other.supplementary
            && *tags == other.tags
            && *name == other.name
            && *relationships == other.relationships
    }

    /// Identifies the resource among those of all types.
    pub fn resource_key(&self) -> String {
        format!("{}/{}", self.kind, self.id)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Compliance {
    Compliant,
    NonCompliant,
    NotApplicable,
}

impl Compliance {
    pub fn name(self) -> &'static str {
        match self {
            Compliance::Compliant => "COMPLIANT",
            Compliance::NonCompliant => "NON_COMPLIANT",
            Compliance::NotApplicable => "NOT_APPLICABLE",
        }
    }
}

/// The result of evaluating a resource against a rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evaluation {
    pub rule: String,
    pub kind: String,
    pub id: String,
    pub compliance: Compliance,
    /// The capture time of the item that was evaluated.
    pub captured_unix_ms: i64,
    pub recorded_unix_ms: i64,
    pub annotation: String,
}
