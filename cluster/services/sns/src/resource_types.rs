//! Topics, subscriptions and policies.

use crate::record::Topic;
use breakwater_aws::Proposed;
use breakwater_descriptions::config::ConfigType;
use breakwater_descriptions::json::{items, parsed};
use breakwater_descriptions::proposal;
use breakwater_descriptions::stack::text;
use breakwater_descriptions::stack::{
    Calls, Deletion, Drift, Existing, Id, Naming, Properties, Rules, StackType, Step, Update, exclude, ignore_if, list,
    only,
};
use breakwater_descriptions::{ArnForm, Find, Listing, ResourceType, ServiceDescription, Tagging, query};
use breakwater_types::Scope;
use serde_json::{Value, json};

pub static DESCRIPTION: ServiceDescription = ServiceDescription {
    types: &[&TOPIC, &SUBSCRIPTION, &POLICY, &INLINE_POLICY],
    schemas: &[include_str!("../schemas.json")],
    ..ServiceDescription::new("sns", "Amazon SNS")
};

const BASE: ResourceType = ResourceType::of_service("sns", "sns");

const TOPIC_ATTRIBUTES: [&str; 7] = [
    "ContentBasedDeduplication",
    "DisplayName",
    "FifoThroughputScope",
    "FifoTopic",
    "KmsMasterKeyId",
    "SignatureVersion",
    "TracingConfig",
];

const SUBSCRIPTION_ATTRIBUTES: [&str; 6] = [
    "DeliveryPolicy",
    "FilterPolicy",
    "FilterPolicyScope",
    "RawMessageDelivery",
    "RedrivePolicy",
    "SubscriptionRoleArn",
];

fn subscriptions<'v>(topic: &str, all: impl IntoIterator<Item = &'v Value>) -> Vec<Step> {
    let subscribe = |one: &Value| {
        ("Subscribe", json!({"TopicArn": topic, "Protocol": one["Protocol"], "Endpoint": one["Endpoint"]}))
    };
    all.into_iter().map(subscribe).collect()
}

/// Sets the attributes that differ. An empty value returns one to its default.
fn set_attributes(update: &Update<'_>, operation: &'static str, id: &str, names: Vec<&str>) -> Vec<Step> {
    let set = |name: &str| {
        let value = update.new.effective.get(name).filter(|_| !update.is_removed(name)).cloned().unwrap_or("".into());
        (operation, json!({id: update.id, "AttributeName": name, "AttributeValue": value}))
    };
    names.into_iter().map(set).collect()
}

fn differing(update: &Update<'_>, names: &[&'static str]) -> Vec<&'static str> {
    names.iter().copied().filter(|name| update.differs(name)).collect()
}

fn update_subscription(update: &Update<'_>) -> Vec<Step> {
    let mut names = differing(update, &SUBSCRIPTION_ATTRIBUTES);
    // A nested policy needs its scope first, and SNS drops the scope when a policy is removed.
    let filters_body = update.new.value("FilterPolicyScope").is_some_and(|scope| scope == "MessageBody");
    if filters_body && names.iter().any(|name| name.starts_with("FilterPolicy")) {
        names.retain(|name| *name != "FilterPolicyScope");
        names.insert(0, "FilterPolicyScope");
    }
    set_attributes(update, "SetSubscriptionAttributes", "SubscriptionArn", names)
}

fn update_topic(update: &Update<'_>) -> Vec<Step> {
    let removed = update.removed("Subscription");
    let is_removed = |current: &&Value| {
        removed.iter().any(|one| ["Protocol", "Endpoint"].iter().all(|member| one[member] == current[member]))
    };
    let current = update.response["Subscriptions"].as_array().into_iter().flatten();
    // A subscription that was never confirmed has no ARN, and can't be deleted.
    let arns = current.filter(is_removed).filter_map(|one| one["SubscriptionArn"].as_str());
    let mut steps = set_attributes(update, "SetTopicAttributes", "TopicArn", differing(update, &TOPIC_ATTRIBUTES));
    steps
        .extend(arns.filter(|arn| arn.starts_with("arn:")).map(|arn| ("Unsubscribe", json!({"SubscriptionArn": arn}))));
    steps.extend(subscriptions(update.id, update.added("Subscription")));
    steps
}

const TOPIC: ResourceType = ResourceType {
    name: "AWS::SNS::Topic",
    arn: Some(ArnForm::new("topic")),
    find: Some(Find::new("GetTopicAttributes", "/Attributes", |id| json!({"TopicArn": id}))),
    listing: Some(Listing {
        id: "/TopicArn",
        is_summary: true,
        arn: "/TopicArn",
        ..Listing::new("Topics", query("sns", "ListTopics", "/Topics/*"))
    }),
    tagging: Some(Tagging::new(|id, _| json!({"ResourceArn": id})).read_by("ListTagsForResource", "/Tags/*")),
    stack: Some(&TOPIC_STACK),
    config: Some(&TOPIC_ITEM),
    ..BASE
};

const TOPIC_STACK: StackType = StackType {
    naming: Some(Naming { property: "TopicName", chars_max: 256, is_lowercase: false }),
    id: Id::Arn("sns"),
    identifiers: &["TopicArn"],
    calls: Calls {
        create: |properties| {
            let mut attributes = only(properties, &TOPIC_ATTRIBUTES);
            // SNS refuses the attributes of FIFO topics for others, even with their defaults.
            attributes.retain(|_, value| *value != false);
            let request =
                json!({"Name": properties.get("TopicName"), "Tags": properties.get("Tags"), "Attributes": attributes});
            Some(("CreateTopic", request))
        },
        complete: |id, properties| subscriptions(id, list(properties, "Subscription")),
        lookup: |update| {
            let is_needed = !update.removed("Subscription").is_empty();
            is_needed.then(|| ("ListSubscriptionsByTopic", json!({"TopicArn": update.id})))
        },
        update: update_topic,
        delete: |id, _, _| vec![("DeleteTopic", json!({"TopicArn": id}))],
        ..Calls::NONE
    },
    attributes: |id, _| json!({"TopicArn": id, "TopicName": id.rsplit(':').next()}),
    rules: Rules {
        defaults: |_| {
            json!({"ContentBasedDeduplication": false, "FifoThroughputScope": "Topic", "FifoTopic": false,
                "MaximumMessageSize": 262_144, "SignatureVersion": "1", "TracingConfig": "PassThrough"})
        },
        refused: &["ArchivePolicy", "DataProtectionPolicy"],
        ignored: &["DeliveryStatusLogging", "MaximumMessageSize"],
        ..Rules::NONE
    },
    drift: Drift {
        optional: &["DisplayName", "KmsMasterKeyId"],
        converted: |target| json!({"TopicName": target.id.rsplit(':').next()}),
        ..Drift::DEFAULT
    },
    ..StackType::DEFAULT
};

/// The topic that a stack would create, for AWS Config's proactive rules.
fn propose_topic(scope: &Scope, properties: &Value) -> Proposed {
    let attribute = |name: &&str| Some(((*name).to_owned(), text(&properties[name]).filter(|text| !text.is_empty())?));
    let topic = Topic {
        name: proposal::name(&properties["TopicName"]).to_owned(),
        attributes: TOPIC_ATTRIBUTES.iter().filter_map(attribute).collect(),
        tags: Default::default(),
        created_unix_ms: 0,
        principal_ids: Default::default(),
    };
    crate::admission::propose(scope, &topic)
}

const TOPIC_ITEM: ConfigType = ConfigType {
    volatile: &["SubscriptionsConfirmed", "SubscriptionsPending", "SubscriptionsDeleted"],
    is_original: true,
    synonyms: &[
        ("topicArn", "TopicArn"),
        ("owner", "Owner"),
        ("displayName", "DisplayName"),
        ("kmsMasterKeyId", "KmsMasterKeyId"),
    ],
    complete: |draft| {
        let is_in_schema =
            |name: &str| name.contains("Feedback") || ["fifoTopic", "contentBasedDeduplication"].contains(&name);
        let mut attributes = draft.configuration.as_object().cloned().unwrap_or_default();
        attributes.retain(|name, _| is_in_schema(name));
        // All attributes are strings, but the schema has a sample rate as a number.
        for value in attributes.values_mut() {
            if let Some(rate) = value.as_str().and_then(|text| text.parse::<u8>().ok()) {
                *value = rate.into();
            }
        }
        draft.fill("", &breakwater_descriptions::json::pascal_case(attributes.into()));
    },
    denial: Some(crate::admission::denial),
    propose: Some(propose_topic),
    ..ConfigType::DEFAULT
};

const SUBSCRIPTION: ResourceType =
    ResourceType { name: "AWS::SNS::Subscription", stack: Some(&SUBSCRIPTION_STACK), ..BASE };

/// A subscription that was never confirmed doesn't count: it can't be deleted, and a deleted stack leaves it behind.
fn has_subscription(subscription: &Value, response: &Value) -> bool {
    items(&response["Subscriptions"]).any(|other| {
        let is_confirmed = other["SubscriptionArn"].as_str().is_some_and(|arn| arn.starts_with("arn:"));
        is_confirmed && ["Protocol", "Endpoint"].into_iter().all(|member| other[member] == subscription[member])
    })
}

fn exclude_same_subscription(properties: &mut Properties, other: &Properties) {
    if ["TopicArn", "Protocol", "Endpoint"].into_iter().all(|name| properties.get(name) == other.get(name)) {
        properties.remove("Endpoint");
    }
}

const SUBSCRIPTION_STACK: StackType = StackType {
    id: Id::Created("/SubscriptionArn"),
    identifiers: &["Arn"],
    calls: Calls {
        existing: Some(Existing::new(
            |subscription| vec![("ListSubscriptionsByTopic", json!({"TopicArn": subscription.get("TopicArn")}))],
            has_subscription,
        )),
        create: |properties| {
            let mut request = only(properties, &["TopicArn", "Protocol", "Endpoint"]);
            request.insert("Attributes".to_owned(), only(properties, &SUBSCRIPTION_ATTRIBUTES).into());
            request.insert("ReturnSubscriptionArn".to_owned(), true.into());
            Some(("Subscribe", request.into()))
        },
        update: update_subscription,
        delete: |id, _, _| vec![("Unsubscribe", json!({"SubscriptionArn": id}))],
        on_error: |operation, e| match operation {
            // At AWS, a stack needs only the permission to subscribe.
            "ListSubscriptionsByTopic" => ignore_if(e.status == 403),
            // SNS issued the ARN, so the only invalid one is that of a subscription that was never confirmed. Such a
            // subscription can't be deleted. As in AWS, it only leaves the stack.
            _ => ignore_if(operation == "Unsubscribe" && e.code == "InvalidParameter"),
        },
        ..Calls::NONE
    },
    derived_attributes: |id, _| json!({"Arn": id}),
    deletion: Deletion { exclude_shared: exclude_same_subscription, ..Deletion::DEFAULT },
    rules: Rules {
        defaults: |_| json!({"FilterPolicyScope": "MessageAttributes", "RawMessageDelivery": false}),
        ignored: &["Region", "ReplayPolicy"],
        ..Rules::NONE
    },
    drift: Drift {
        find: Some((|target| ("GetSubscriptionAttributes", json!({"SubscriptionArn": target.id})), "/Attributes")),
        optional: &["FilterPolicy", "RedrivePolicy"],
        // It can't be changed, and its URL may contain a password.
        is_skipped: |_, name| name == "Endpoint",
        ..Drift::DEFAULT
    },
    ..StackType::DEFAULT
};

/// Without a document, the topic gets its default policy again.
fn set_policy(topic: Option<&Value>, document: Option<&Value>) -> Step {
    let document = document.cloned().unwrap_or("".into());
    ("SetTopicAttributes", json!({"TopicArn": topic, "AttributeName": "Policy", "AttributeValue": document}))
}

fn set_policies(properties: &Properties, document: Option<&Value>) -> Vec<Step> {
    list(properties, "Topics").iter().map(|topic| set_policy(Some(topic), document)).collect()
}

const POLICY: ResourceType = ResourceType { name: "AWS::SNS::TopicPolicy", stack: Some(&POLICY_STACK), ..BASE };

const POLICY_STACK: StackType = StackType {
    calls: Calls {
        complete: |_, properties| set_policies(properties, properties.get("PolicyDocument")),
        update: |update| {
            let mut steps = set_policies(&update.new.effective, update.new.value("PolicyDocument"));
            steps.extend(update.removed("Topics").into_iter().map(|topic| set_policy(Some(topic), None)));
            steps
        },
        delete: |_, properties, _| set_policies(properties, None),
        ..Calls::NONE
    },
    derived_attributes: |id, _| json!({"Id": id}),
    deletion: Deletion {
        exclude_shared: |properties, other| exclude(properties, other, "Topics"),
        ..Deletion::DEFAULT
    },
    ..StackType::DEFAULT
};

const INLINE_POLICY: ResourceType =
    ResourceType { name: "AWS::SNS::TopicInlinePolicy", stack: Some(&INLINE_POLICY_STACK), ..BASE };

/// Whether the response of GetTopicAttributes has another policy than the default one.
fn has_own_policy(response: &Value) -> bool {
    let policy = parsed(&response["Attributes"]["Policy"]);
    items(&policy["Statement"]).map(|statement| statement["Sid"].as_str()).ne([Some("__default_statement_ID")])
}

const INLINE_POLICY_STACK: StackType = StackType {
    id: Id::Given(|properties| properties.get("TopicArn").and_then(Value::as_str).unwrap_or_default().to_owned()),
    calls: Calls {
        existing: Some(Existing::new(
            |policy| vec![("GetTopicAttributes", json!({"TopicArn": policy.get("TopicArn")}))],
            |_, response| has_own_policy(response),
        )),
        create: |properties| Some(set_policy(properties.get("TopicArn"), properties.get("PolicyDocument"))),
        update: |update| vec![set_policy(Some(&update.id.into()), update.new.value("PolicyDocument"))],
        delete: |id, _, _| vec![set_policy(Some(&id.into()), None)],
        ..Calls::NONE
    },
    ..StackType::DEFAULT
};
