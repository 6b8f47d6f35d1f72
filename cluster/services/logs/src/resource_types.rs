//! Log groups, streams, metric filters, subscription filters and resource policies.

use breakwater_aws::audit::NameInArn;
use breakwater_descriptions::config::ConfigType;
use breakwater_descriptions::json::{camel_case, items, pascal_case, pick};
use breakwater_descriptions::stack::{
    Calls, Drift, Existing, Id, Naming, Observed, Properties, Rules, StackType, Step, Update, full_definition, has,
    list, string,
};
use breakwater_descriptions::tags::{Form, read_tags, tags_of};
use breakwater_descriptions::{ArnForm, Find, Listing, ResourceType, ServiceDescription, Tagging, query};
use serde_json::{Value, json};

pub static DESCRIPTION: ServiceDescription = ServiceDescription {
    types: &[&GROUP, &STREAM, &FILTER, &SUBSCRIPTION, &POLICY],
    schemas: &[include_str!("../schemas.json")],
    undescribed: &[("log-stream", "A stream is a part of its log group.")],
    ..ServiceDescription::new("logs", "Amazon CloudWatch Logs")
};

const BASE: ResourceType = ResourceType::of_service("logs", "logs");

/// The element of a list that has this name. Lists are read by a prefix, so they may have others.
fn named(list: &Value, member: &str, name: &str) -> Option<Value> {
    items(list).find(|element| element[member] == name).cloned()
}

/// Whether a list has an element with the name that a property has.
fn has_named(list: &Value, member: &str, name: &Value) -> bool {
    items(list).any(|element| element[member] == *name)
}

/// Lists the parts of a group whose names begin with that in `property`. One with exactly that name is the first.
fn list_by_prefix(operation: &'static str, member: &str, property: &str, properties: &Properties) -> Vec<Step> {
    vec![(operation, json!({"logGroupName": properties.get("LogGroupName"), member: properties.get(property)}))]
}

const GROUP: ResourceType = ResourceType {
    name: "AWS::Logs::LogGroup",
    arn: Some(ArnForm { name: NameInArn::UntilColon, ..ArnForm::new("log-group") }),
    find: Some(Find {
        select: |name, groups| named(groups, "logGroupName", name),
        ..Find::new("DescribeLogGroups", "/logGroups", |name| json!({"logGroupNamePrefix": name, "limit": 1}))
    }),
    listing: Some(Listing {
        id: "/logGroupName",
        arn: "/logGroupArn",
        columns: &[("Retention in days", "/retentionInDays"), ("Stored bytes", "/storedBytes")],
        ..Listing::new("Log groups", query("logs", "DescribeLogGroups", "/logGroups/*"))
    }),
    tagging: Some(Tagging {
        form: Form::Map,
        tags_member: "tags",
        keys_member: Some("tagKeys"),
        ..Tagging::new(|_, group| json!({"resourceArn": group["logGroupArn"]})).read_by("ListTagsForResource", "/tags")
    }),
    stack: Some(&GROUP_STACK),
    config: Some(&GROUP_ITEM),
    ..BASE
};

fn retention(name: &str, properties: &Properties) -> Step {
    match properties.get("RetentionInDays") {
        Some(days) => ("PutRetentionPolicy", json!({"logGroupName": name, "retentionInDays": days})),
        None => ("DeleteRetentionPolicy", json!({"logGroupName": name})),
    }
}

fn update_group(update: &Update<'_>) -> Vec<Step> {
    let properties = &update.new.effective;
    let key = match has(properties, "KmsKeyId") {
        true => ("AssociateKmsKey", json!({"logGroupName": update.id, "kmsKeyId": properties["KmsKeyId"]})),
        false => ("DisassociateKmsKey", json!({"logGroupName": update.id})),
    };
    let is_protected = update.new.value("DeletionProtectionEnabled");
    let protection = json!({"logGroupIdentifier": update.id, "deletionProtectionEnabled": is_protected});
    let steps = [
        ("RetentionInDays", retention(update.id, properties)),
        ("KmsKeyId", key),
        ("DeletionProtectionEnabled", ("PutLogGroupDeletionProtection", protection)),
    ];
    steps.into_iter().filter(|(property, _)| update.differs(property)).map(|(_, step)| step).collect()
}

/// The members of a description that are properties, in their spelling.
fn group_properties(description: &Value) -> Value {
    pascal_case(pick(
        description,
        &["logGroupName", "retentionInDays", "kmsKeyId", "logGroupClass", "deletionProtectionEnabled"],
    ))
}

const GROUP_STACK: StackType = StackType {
    naming: Some(Naming { property: "LogGroupName", chars_max: 512, is_lowercase: false }),
    calls: Calls {
        create: |properties| {
            let request = json!({
                "logGroupName": properties.get("LogGroupName"),
                "kmsKeyId": properties.get("KmsKeyId"),
                "logGroupClass": properties.get("LogGroupClass"),
                "deletionProtectionEnabled": properties.get("DeletionProtectionEnabled"),
                "tags": Some(tags_of(properties)).filter(|tags| !tags.is_empty()),
            });
            Some(("CreateLogGroup", request))
        },
        complete: |name, properties| {
            Vec::from_iter(properties.contains_key("RetentionInDays").then(|| retention(name, properties)))
        },
        update: update_group,
        delete: |name, _, _| vec![("DeleteLogGroup", json!({"logGroupName": name}))],
        ..Calls::NONE
    },
    attributes: |_, group| json!({"Arn": group["arn"], "LogGroupArn": group["logGroupArn"]}),
    rules: Rules {
        refused: &["BearerTokenAuthenticationEnabled", "DataProtectionPolicy", "ResourcePolicyDocument"],
        ignored: &["FieldIndexPolicies"],
        fixed: &["LogGroupClass"],
        ..Rules::NONE
    },
    drift: Drift {
        optional: &["KmsKeyId", "RetentionInDays"],
        converted: |group| group_properties(&group.description),
        ..Drift::DEFAULT
    },
    ..StackType::DEFAULT
};

const GROUP_ITEM: ConfigType = ConfigType {
    keeps_spelling: true,
    complete: |draft| {
        let description = draft.configuration.take();
        draft.configuration = group_properties(&description);
        draft.configuration["Arn"] = description["arn"].clone();
        draft.configuration["LogGroupArn"] = description["logGroupArn"].clone();
        draft.configuration["Tags"] = description.get("Tags").cloned().unwrap_or_else(|| json!([]));
    },
    ..ConfigType::NEW
};

const STREAM: ResourceType = ResourceType { name: "AWS::Logs::LogStream", stack: Some(&STREAM_STACK), ..BASE };

const STREAM_STACK: StackType = StackType {
    naming: Some(Naming { property: "LogStreamName", chars_max: 512, is_lowercase: false }),
    calls: Calls {
        // A stream isn't in the control store, so its creation leaves no receipt. This also finds an earlier attempt's.
        existing: Some(Existing::new(
            |stream| list_by_prefix("DescribeLogStreams", "logStreamNamePrefix", "LogStreamName", stream),
            |stream, response| has_named(&response["logStreams"], "logStreamName", &stream["LogStreamName"]),
        )),
        create: |properties| Some(("CreateLogStream", camel_case(properties.clone().into()))),
        delete: |name, properties, _| {
            vec![("DeleteLogStream", json!({"logGroupName": properties.get("LogGroupName"), "logStreamName": name}))]
        },
        ..Calls::NONE
    },
    ..StackType::DEFAULT
};

fn put_filter(properties: &Properties) -> Step {
    let transformation = |given: &Value| {
        let mut converted = camel_case(given.clone());
        converted["dimensions"] = given.get("Dimensions").map(|dimensions| json!(read_tags(dimensions))).into();
        converted
    };
    let request = json!({
        "logGroupName": properties.get("LogGroupName"),
        "filterName": properties.get("FilterName"),
        "filterPattern": properties.get("FilterPattern"),
        "metricTransformations": Value::from_iter(list(properties, "MetricTransformations").iter().map(transformation)),
    });
    ("PutMetricFilter", request)
}

fn find_filter(filter: &Observed<'_>) -> Step {
    ("DescribeMetricFilters", json!({"logGroupName": filter.properties["LogGroupName"], "filterNamePrefix": filter.id}))
}

const FILTER: ResourceType = ResourceType { name: "AWS::Logs::MetricFilter", stack: Some(&FILTER_STACK), ..BASE };

const FILTER_STACK: StackType = StackType {
    naming: Some(Naming { property: "FilterName", chars_max: 512, is_lowercase: false }),
    calls: Calls {
        existing: Some(Existing::new(
            |filter| list_by_prefix("DescribeMetricFilters", "filterNamePrefix", "FilterName", filter),
            |filter, response| has_named(&response["metricFilters"], "filterName", &filter["FilterName"]),
        )),
        create: |properties| Some(put_filter(properties)),
        update: |update| vec![put_filter(&full_definition(update, "FilterName"))],
        delete: |name, properties, _| {
            vec![("DeleteMetricFilter", json!({"logGroupName": properties.get("LogGroupName"), "filterName": name}))]
        },
        ..Calls::NONE
    },
    rules: Rules {
        defaults: |_| json!({"ApplyOnTransformedLogs": false}),
        refused: &["ApplyOnTransformedLogs", "EmitSystemFieldDimensions", "FieldSelectionCriteria"],
        ..Rules::NONE
    },
    drift: Drift {
        find: Some((find_filter, "/metricFilters/0")),
        is_deleted: |filter| filter.description["filterName"] != filter.id,
        converted: |filter| json!({"FilterPattern": filter.description["filterPattern"]}),
        ..Drift::DEFAULT
    },
    ..StackType::DEFAULT
};

fn put_subscription(properties: &Properties) -> Step {
    let names = ["LogGroupName", "FilterName", "FilterPattern", "DestinationArn", "Distribution"];
    ("PutSubscriptionFilter", camel_case(pick(&properties.clone().into(), &names)))
}

const SUBSCRIPTION: ResourceType =
    ResourceType { name: "AWS::Logs::SubscriptionFilter", stack: Some(&SUBSCRIPTION_STACK), ..BASE };

const SUBSCRIPTION_STACK: StackType = StackType {
    calls: Calls {
        existing: Some(Existing::new(
            |filter| list_by_prefix("DescribeSubscriptionFilters", "filterNamePrefix", "FilterName", filter),
            |filter, response| has_named(&response["subscriptionFilters"], "filterName", &filter["FilterName"]),
        )),
        create: |properties| Some(put_subscription(properties)),
        update: |update| vec![put_subscription(&full_definition(update, "FilterName"))],
        delete: |name, properties, _| {
            let request = json!({"logGroupName": properties.get("LogGroupName"), "filterName": name});
            vec![("DeleteSubscriptionFilter", request)]
        },
        ..Calls::NONE
    },
    rules: Rules {
        defaults: |_| json!({"ApplyOnTransformedLogs": false, "Distribution": "ByLogStream"}),
        refused: &["ApplyOnTransformedLogs", "EmitSystemFields", "FieldSelectionCriteria", "RoleArn"],
        ..Rules::NONE
    },
    drift: Drift {
        find: Some((|filter| ("DescribeSubscriptionFilters", find_filter(filter).1), "/subscriptionFilters/0")),
        converted: |filter| {
            pascal_case(pick(&filter.description, &["filterPattern", "destinationArn", "distribution"]))
        },
        ..FILTER_STACK.drift
    },
    ..FILTER_STACK
};

fn put_policy(properties: &Properties) -> Step {
    (
        "PutResourcePolicy",
        json!({"policyName": properties.get("PolicyName"), "policyDocument": properties.get("PolicyDocument")}),
    )
}

const POLICY: ResourceType = ResourceType { name: "AWS::Logs::ResourcePolicy", stack: Some(&POLICY_STACK), ..BASE };

const POLICY_STACK: StackType = StackType {
    id: Id::Given(|properties| string(properties, "PolicyName").to_owned()),
    calls: Calls {
        existing: Some(Existing::new(
            |_| vec![("DescribeResourcePolicies", json!({}))],
            |policy, response| has_named(&response["resourcePolicies"], "policyName", &policy["PolicyName"]),
        )),
        create: |properties| Some(put_policy(properties)),
        update: |update| vec![put_policy(&update.new.effective)],
        delete: |name, _, _| vec![("DeleteResourcePolicy", json!({"policyName": name}))],
        ..Calls::NONE
    },
    ..StackType::DEFAULT
};
