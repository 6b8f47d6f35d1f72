//! SNS.

use super::*;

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

pub const TOPIC: Kind = Kind {
    name: "AWS::SNS::Topic",
    service: "sns",
    model: "sns",
    naming: Some(Naming { property: "TopicName", chars_max: 256, is_lowercase: false }),
    create: |properties| {
        let mut attributes = only(properties, &TOPIC_ATTRIBUTES);
        // SNS refuses the attributes of FIFO topics for others, even with their defaults.
        attributes.retain(|_, value| *value != false);
        let request =
            json!({"Name": properties.get("TopicName"), "Tags": properties.get("Tags"), "Attributes": attributes});
        Some(("CreateTopic", request))
    },
    id: Id::Arn("sns"),
    complete: |id, properties| subscriptions(id, list(properties, "Subscription")),
    find: |id| Some(("GetTopicAttributes", json!({"TopicArn": id}))),
    description_pointer: "/Attributes",
    attributes: |id, _| json!({"TopicArn": id, "TopicName": id.rsplit(':').next()}),
    defaults: |_| {
        json!({"ContentBasedDeduplication": false, "FifoThroughputScope": "Topic", "FifoTopic": false,
            "MaximumMessageSize": 262_144, "SignatureVersion": "1", "TracingConfig": "PassThrough"})
    },
    refused: &["ArchivePolicy", "DataProtectionPolicy"],
    ignored: &["DeliveryStatusLogging", "MaximumMessageSize"],
    lookup: |update| {
        let is_needed = !update.removed("Subscription").is_empty();
        is_needed.then(|| ("ListSubscriptionsByTopic", json!({"TopicArn": update.id})))
    },
    update: update_topic,
    delete: |id, _, _| vec![("DeleteTopic", json!({"TopicArn": id}))],
    tagging: Some(Tagging::new(|id, _| json!({"ResourceArn": id}))),
    ..DEFAULT
};

pub const SUBSCRIPTION: Kind = Kind {
    name: "AWS::SNS::Subscription",
    service: "sns",
    model: "sns",
    create: |properties| {
        let mut request = only(properties, &["TopicArn", "Protocol", "Endpoint"]);
        request.insert("Attributes".to_owned(), only(properties, &SUBSCRIPTION_ATTRIBUTES).into());
        request.insert("ReturnSubscriptionArn".to_owned(), true.into());
        Some(("Subscribe", request.into()))
    },
    id: Id::Created("/SubscriptionArn"),
    derived_attributes: |id, _| json!({"Arn": id}),
    defaults: |_| json!({"FilterPolicyScope": "MessageAttributes", "RawMessageDelivery": false}),
    ignored: &["Region", "ReplayPolicy"],
    update: update_subscription,
    delete: |id, _, _| vec![("Unsubscribe", json!({"SubscriptionArn": id}))],
    ..DEFAULT
};

/// Without a document, the topic gets its default policy again.
fn set_policy(topic: Option<&Value>, document: Option<&Value>) -> Step {
    let document = document.cloned().unwrap_or("".into());
    ("SetTopicAttributes", json!({"TopicArn": topic, "AttributeName": "Policy", "AttributeValue": document}))
}

fn set_policies(properties: &Properties, document: Option<&Value>) -> Vec<Step> {
    list(properties, "Topics").iter().map(|topic| set_policy(Some(topic), document)).collect()
}

pub const POLICY: Kind = Kind {
    name: "AWS::SNS::TopicPolicy",
    service: "sns",
    model: "sns",
    complete: |_, properties| set_policies(properties, properties.get("PolicyDocument")),
    derived_attributes: |id, _| json!({"Id": id}),
    update: |update| {
        let mut steps = set_policies(&update.new.effective, update.new.value("PolicyDocument"));
        steps.extend(update.removed("Topics").into_iter().map(|topic| set_policy(Some(topic), None)));
        steps
    },
    exclude_shared: |properties, other| exclude(properties, other, "Topics"),
    delete: |_, properties, _| set_policies(properties, None),
    ..DEFAULT
};

pub const INLINE_POLICY: Kind = Kind {
    name: "AWS::SNS::TopicInlinePolicy",
    service: "sns",
    model: "sns",
    create: |properties| Some(set_policy(properties.get("TopicArn"), properties.get("PolicyDocument"))),
    id: Id::Given(|properties| properties.get("TopicArn").and_then(Value::as_str).unwrap_or_default().to_owned()),
    update: |update| vec![set_policy(Some(&update.id.into()), update.new.value("PolicyDocument"))],
    delete: |id, _, _| vec![set_policy(Some(&id.into()), None)],
    ..DEFAULT
};
