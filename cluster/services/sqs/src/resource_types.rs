//! Queues and their policies.

use crate::record::is_fifo;
use breakwater_descriptions::config::ConfigType;
use breakwater_descriptions::json::timestamp;
use breakwater_descriptions::stack::{
    Calls, Deletion, Drift, Existing, Id, Naming, Properties, Rules, StackType, Step, Update, exclude, list, only,
    string,
};
use breakwater_descriptions::tags::{Form, tags_of};
use breakwater_descriptions::{ArnForm, Find, Listing, ResourceType, ServiceDescription, Tagging, query};
use serde_json::{Value, json};

pub static DESCRIPTION: ServiceDescription = ServiceDescription {
    types: &[&QUEUE, &POLICY, &INLINE_POLICY],
    schemas: &[include_str!("../schemas.json")],
    ..ServiceDescription::new("sqs", "Amazon SQS")
};

const BASE: ResourceType = ResourceType::of_service("sqs", "sqs");

/// The properties that are attributes of the same name.
const ATTRIBUTES: [&str; 14] = [
    "ContentBasedDeduplication",
    "DeduplicationScope",
    "DelaySeconds",
    "FifoQueue",
    "FifoThroughputLimit",
    "KmsDataKeyReusePeriodSeconds",
    "KmsMasterKeyId",
    "MaximumMessageSize",
    "MessageRetentionPeriod",
    "ReceiveMessageWaitTimeSeconds",
    "RedriveAllowPolicy",
    "RedrivePolicy",
    "SqsManagedSseEnabled",
    "VisibilityTimeout",
];

fn name_in(url: &str) -> Option<&str> {
    url.rsplit('/').next()
}

/// A standard queue refuses the attributes of FIFO queues, even with their defaults. So those defaults are left out.
fn for_queue(name: &str, mut attributes: Properties) -> Properties {
    let defaults = json!({"ContentBasedDeduplication": false, "DeduplicationScope": "queue", "FifoQueue": false,
        "FifoThroughputLimit": "perQueue"});
    attributes.retain(|attribute, value| is_fifo(name) || defaults.get(attribute) != Some(value));
    attributes
}

fn set_attributes(url: &Value, attributes: Value) -> Step {
    ("SetQueueAttributes", json!({"QueueUrl": url, "Attributes": attributes}))
}

fn update_queue(update: &Update<'_>) -> Vec<Step> {
    let changed = ATTRIBUTES.into_iter().filter(|name| update.differs(name));
    let value = |name: &str| (name.to_owned(), update.new.value(name).cloned().unwrap_or("".into()));
    let mut attributes = for_queue(update.id, changed.map(value).collect());
    // Its default depends on the key.
    if attributes.contains_key("KmsMasterKeyId") {
        attributes.extend([value("SqsManagedSseEnabled")]);
    }
    Vec::from_iter((!attributes.is_empty()).then(|| set_attributes(&update.id.into(), attributes.into())))
}

const QUEUE: ResourceType = ResourceType {
    name: "AWS::SQS::Queue",
    arn: Some(ArnForm::new("queue")),
    find: Some(Find {
        select: |url, attributes| {
            let mut description = attributes.clone();
            description["QueueName"] = name_in(url).into();
            description["QueueUrl"] = url.into();
            Some(description)
        },
        ..Find::new("GetQueueAttributes", "/Attributes", |url| json!({"QueueUrl": url, "AttributeNames": ["All"]}))
    }),
    listing: Some(Listing {
        id: "/QueueUrl",
        is_summary: true,
        name: "/QueueName",
        arn: "/QueueArn",
        ..Listing::new(
            "Queues",
            query("sqs", "ListQueues", "/QueueUrls/*")
                .with(|_| json!({"MaxResults": 1_000}))
                .map(|url| json!({"QueueUrl": url, "QueueName": url.as_str().and_then(name_in)})),
        )
    }),
    tagging: Some(Tagging {
        form: Form::Map,
        ..Tagging::with("TagQueue", "UntagQueue", |url, _| json!({"QueueUrl": url})).read_by("ListQueueTags", "/Tags")
    }),
    stack: Some(&QUEUE_STACK),
    config: Some(&QUEUE_ITEM),
    ..BASE
};

const QUEUE_STACK: StackType = StackType {
    naming: Some(Naming { property: "QueueName", chars_max: 80, is_lowercase: false }),
    id: Id::Created("/QueueUrl"),
    identifiers: &["QueueUrl"],
    calls: Calls {
        existing: Some(Existing::new(
            |queue| vec![("GetQueueUrl", json!({"QueueName": queue.get("QueueName")}))],
            |_, response| response["QueueUrl"].is_string(),
        )),
        create: |properties| {
            let name = string(properties, "QueueName");
            let attributes = for_queue(name, only(properties, &ATTRIBUTES));
            Some(("CreateQueue", json!({"QueueName": name, "Attributes": attributes, "tags": tags_of(properties)})))
        },
        update: update_queue,
        delete: |url, _, _| vec![("DeleteQueue", json!({"QueueUrl": url}))],
        ..Calls::NONE
    },
    attributes: |url, queue| json!({"Arn": queue["QueueArn"], "QueueName": name_in(url), "QueueUrl": url}),
    rules: Rules {
        defaults: |properties| {
            json!({"ContentBasedDeduplication": false, "DeduplicationScope": "queue", "DelaySeconds": 0, "FifoQueue": false,
                "FifoThroughputLimit": "perQueue", "KmsDataKeyReusePeriodSeconds": 300, "MaximumMessageSize": 1_048_576,
                "MessageRetentionPeriod": 345_600, "ReceiveMessageWaitTimeSeconds": 0, "VisibilityTimeout": 30,
                "SqsManagedSseEnabled": string(properties, "KmsMasterKeyId").is_empty()})
        },
        ..Rules::NONE
    },
    drift: Drift { optional: &["KmsMasterKeyId", "RedriveAllowPolicy", "RedrivePolicy"], ..Drift::DEFAULT },
    ..StackType::DEFAULT
};

const QUEUE_ITEM: ConfigType = ConfigType {
    volatile: &[
        "ApproximateNumberOfMessages",
        "ApproximateNumberOfMessagesDelayed",
        "ApproximateNumberOfMessagesNotVisible",
    ],
    keeps_spelling: true,
    // All attributes are strings, but the schema has numbers and times.
    complete: |draft| {
        draft.edit("", &|attributes| {
            for (name, value) in
                attributes.iter_mut().filter(|(name, _)| !name.ends_with("Name") && !name.ends_with("Id"))
            {
                if let Some(number) = value.as_str().and_then(|text| text.parse::<i64>().ok()) {
                    *value = if name.ends_with("Timestamp") { timestamp(&number.into()) } else { number.into() };
                }
            }
        });
    },
    ..ConfigType::NEW
};

/// Without a document, the queue has no policy any more.
fn set_policy(url: &Value, document: Option<&Value>) -> Step {
    set_attributes(url, json!({"Policy": document.unwrap_or(&"".into())}))
}

fn set_policies(properties: &Properties, document: Option<&Value>) -> Vec<Step> {
    list(properties, "Queues").iter().map(|url| set_policy(url, document)).collect()
}

const POLICY: ResourceType = ResourceType { name: "AWS::SQS::QueuePolicy", stack: Some(&POLICY_STACK), ..BASE };

const POLICY_STACK: StackType = StackType {
    calls: Calls {
        complete: |_, properties| set_policies(properties, properties.get("PolicyDocument")),
        update: |update| {
            // Removals come first, because two URLs can name one queue.
            let removals = update.removed("Queues").into_iter().map(|url| set_policy(url, None));
            removals.chain(set_policies(&update.new.effective, update.new.value("PolicyDocument"))).collect()
        },
        delete: |_, properties, _| set_policies(properties, None),
        ..Calls::NONE
    },
    derived_attributes: |id, _| json!({"Id": id}),
    deletion: Deletion {
        exclude_shared: |properties, other| exclude(properties, other, "Queues"),
        ..Deletion::DEFAULT
    },
    ..StackType::DEFAULT
};

const INLINE_POLICY: ResourceType =
    ResourceType { name: "AWS::SQS::QueueInlinePolicy", stack: Some(&INLINE_POLICY_STACK), ..BASE };

const INLINE_POLICY_STACK: StackType = StackType {
    id: Id::Given(|properties| string(properties, "Queue").to_owned()),
    calls: Calls {
        existing: Some(Existing::new(
            |policy| {
                vec![("GetQueueAttributes", json!({"QueueUrl": policy.get("Queue"), "AttributeNames": ["Policy"]}))]
            },
            |_, response| response["Attributes"]["Policy"].is_string(),
        )),
        create: |properties| Some(set_policy(&string(properties, "Queue").into(), properties.get("PolicyDocument"))),
        update: |update| vec![set_policy(&update.id.into(), update.new.value("PolicyDocument"))],
        delete: |url, _, _| vec![set_policy(&url.into(), None)],
        ..Calls::NONE
    },
    ..StackType::DEFAULT
};
