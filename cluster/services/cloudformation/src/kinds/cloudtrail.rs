//! CloudTrail.

use super::*;

const NAMES: &[(&str, &str)] = &[("TrailName", "Name"), ("KMSKeyId", "KmsKeyId"), ("Tags", "TagsList")];
const SELECTORS: [&str; 2] = ["AdvancedEventSelectors", "EventSelectors"];
/// The properties that UpdateTrail takes.
const MODIFIABLE: [&str; 10] = [
    "CloudWatchLogsLogGroupArn",
    "CloudWatchLogsRoleArn",
    "EnableLogFileValidation",
    "IncludeGlobalServiceEvents",
    "IsMultiRegionTrail",
    "IsOrganizationTrail",
    "KMSKeyId",
    "S3BucketName",
    "S3KeyPrefix",
    "SnsTopicName",
];

/// Returns `None` if the properties have no selectors.
fn put_selectors(id: &str, properties: &Properties) -> Option<Step> {
    let mut selectors = only(properties, &SELECTORS);
    selectors.retain(|_, all| *all != json!([]));
    modify("PutEventSelectors", selectors, json!({"TrailName": id}))
}

fn update_trail(update: &Update<'_>) -> Vec<Step> {
    let (trail, changes) = (json!({"Name": update.id}), update.changes(&MODIFIABLE));
    let mut steps =
        Vec::from_iter((!changes.is_empty()).then(|| ("UpdateTrail", renamed(&changes, NAMES, trail.clone()))));
    if SELECTORS.iter().any(|name| update.differs(name)) {
        let initial = json!([{"ReadWriteType": "All", "IncludeManagementEvents": true}]);
        let reset = ("PutEventSelectors", json!({"TrailName": update.id, "EventSelectors": initial}));
        steps.push(put_selectors(update.id, &update.new.effective).unwrap_or(reset));
    }
    if update.differs("IsLogging") {
        steps.push((if is_set(&update.new.effective, "IsLogging") { "StartLogging" } else { "StopLogging" }, trail));
    }
    steps
}

pub const TRAIL: Kind = Kind {
    name: "AWS::CloudTrail::Trail",
    service: "cloudtrail",
    model: "cloudtrail",
    naming: Some(Naming { property: "TrailName", chars_max: 128, is_lowercase: false }),
    create: |properties| Some(("CreateTrail", renamed(properties, NAMES, json!({})))),
    complete: |id, properties| {
        let start = is_set(properties, "IsLogging").then(|| ("StartLogging", json!({"Name": id})));
        put_selectors(id, properties).into_iter().chain(start).collect()
    },
    find: |id| Some(("GetTrail", json!({"Name": id}))),
    description_pointer: "/Trail",
    attributes: |_, trail| json!({"Arn": trail["TrailARN"], "SnsTopicArn": trail["SnsTopicARN"]}),
    tagging: Some(Tagging {
        tags_member: "TagsList",
        keys_member: None,
        ..Tagging::with("AddTags", "RemoveTags", |_, trail| json!({"ResourceId": trail["TrailARN"]}))
    }),
    defaults: |_| {
        json!({"CloudWatchLogsLogGroupArn": "", "CloudWatchLogsRoleArn": "", "EnableLogFileValidation": false,
            "EventSelectors/IncludeManagementEvents": true, "EventSelectors/ReadWriteType": "All",
            "IncludeGlobalServiceEvents": true, "IsLogging": false, "IsMultiRegionTrail": false,
            "IsOrganizationTrail": false, "KMSKeyId": "", "S3KeyPrefix": "", "SnsTopicName": ""})
    },
    ignored: &["AggregationConfigurations", "InsightSelectors", "RecursiveLogging"],
    update: update_trail,
    delete: |id, _, _| vec![("DeleteTrail", json!({"Name": id}))],
    ..DEFAULT
};
