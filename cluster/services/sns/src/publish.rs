//! Publish and PublishBatch.

use crate::encryption::{MessageKey, from_kms};
use crate::fifo::{self, Next};
use crate::matching::recipients;
use crate::prelude::*;
use crate::record::{Delivery, Message, MessageKind, delivery_key, message_key};
use breakwater_resources::queues::MESSAGE_BYTES_MAX;
use breakwater_service_keys::Actor;
use uuid::Uuid;

const BYTES_MAX: usize = 256 << 10;
pub const SUBJECT_CHARS_MAX: usize = 100;
const BATCH_MAX: usize = 10;
const ENTRY_ID_CHARS_MAX: usize = 80;
const ATTRIBUTE_NAME_BYTES_MAX: usize = 256;
/// The members of an envelope other than the text and the attributes, and the JSON around one attribute.
const ENVELOPE_BYTES_MAX: usize = 8 << 10;
const ATTRIBUTE_JSON_BYTES: usize = 24;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Attribute {
    #[serde(default)]
    data_type: String,
    string_value: Option<String>,
    binary_value: Option<String>,
}

/// The members of one message, in Publish or in an entry of PublishBatch.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct MessageInput {
    message: String,
    subject: Option<String>,
    message_structure: Option<String>,
    #[serde(default)]
    message_attributes: BTreeMap<String, Attribute>,
    message_group_id: Option<String>,
    message_deduplication_id: Option<String>,
}

fn check_attribute_name(name: &str) -> Result<(), String> {
    if let Some(c) = name.chars().find(|c| !c.is_ascii_alphanumeric() && !"_-.".contains(*c)) {
        return Err(format!(
            "Invalid non-alphanumeric character '#x{:X}' was found in the message attribute name. Can only include \
             alphanumeric characters, hyphens, underscores, or dots.",
            u32::from(c)
        ));
    }
    let problems = [
        (name.is_empty(), "Message attribute name must not be empty."),
        (name.len() > ATTRIBUTE_NAME_BYTES_MAX, "Length of message attribute name must be less than 256 bytes."),
        (name.starts_with('.'), "Invalid message attribute name starting with character '.' was found."),
        (name.ends_with('.'), "Invalid message attribute name ending with character '.' was found."),
        (name.contains(".."), "Message attribute name can not have successive '.' character."),
    ];
    problems.into_iter().find(|(applies, _)| *applies).map_or(Ok(()), |(_, reason)| Err(reason.to_owned()))
}

fn attribute(name: &str, attribute: &Attribute) -> Result<(String, String), AwsError> {
    let error = |reason: String| AwsError::client("ParameterValueInvalid", reason);
    check_attribute_name(name).map_err(error)?;
    let kind = attribute.data_type.as_str();
    let (field, value, other_value) = match kind.split('.').next() {
        Some("String" | "Number") => ("String", &attribute.string_value, &attribute.binary_value),
        Some("Binary") => ("Binary", &attribute.binary_value, &attribute.string_value),
        _ => {
            return Err(error(format!(
                "The message attribute '{name}' has an invalid message attribute type, the set of supported type prefixes is Binary, Number, and String."
            )));
        }
    };
    if value.is_none() && other_value.is_some() {
        return Err(error(format!("The message attribute '{name}' with type '{kind}' must use field '{field}'.")));
    }
    let value = value.as_ref().filter(|value| !value.is_empty());
    let value = value.ok_or_else(|| error(format!("The message attribute '{name}' must contain non-empty message attribute value for message attribute type '{kind}'.")))?;
    if kind.starts_with("Number") && value.parse::<f64>().is_err() {
        return Err(error(format!("Could not cast message attribute '{name}' value to number.")));
    }
    Ok((kind.to_owned(), value.clone()))
}

impl MessageInput {
    fn bytes(&self) -> usize {
        let attribute = |(name, value): (&String, &Attribute)| {
            let text = |value: &Option<String>| value.as_ref().map_or(0, String::len);
            name.len() + value.data_type.len() + text(&value.string_value) + text(&value.binary_value)
        };
        self.message.len() + self.message_attributes.iter().map(attribute).sum::<usize>()
    }

    /// Whether the envelope fits a queue or a function. Escapes can make a text six times as long.
    fn fits_envelope(&self) -> bool {
        let escaped = |text: &str| Value::from(text).to_string().len();
        let mut bytes = ENVELOPE_BYTES_MAX + escaped(&self.message);
        for (name, Attribute { data_type, string_value, binary_value }) in &self.message_attributes {
            let value_bytes: usize = string_value.iter().chain(binary_value).map(String::as_str).map(escaped).sum();
            bytes += ATTRIBUTE_JSON_BYTES + name.len() + escaped(data_type) + value_bytes;
        }
        bytes <= MESSAGE_BYTES_MAX
    }

    fn fifo_ids(&self, topic: &Topic) -> Result<Option<(String, String)>, AwsError> {
        fifo::ids(topic, self.message_group_id.as_deref(), self.message_deduplication_id.as_deref(), &self.message)
    }

    fn texts(&self) -> Result<BTreeMap<String, String>, AwsError> {
        if self.message.is_empty() {
            return Err(invalid("Empty message"));
        }
        if self.message_structure.as_deref() != Some("json") {
            return Ok(BTreeMap::from([("default".to_owned(), self.message.clone())]));
        }
        let parsed: Value = serde_json::from_str(&self.message)
            .map_err(|_| invalid("Message Structure - JSON message body failed to parse"))?;
        let texts = parsed.as_object().into_iter().flatten();
        let texts: BTreeMap<String, String> =
            texts.filter_map(|(protocol, text)| Some((protocol.clone(), text.as_str()?.to_owned()))).collect();
        match texts.contains_key("default") {
            true => Ok(texts),
            false => Err(invalid("Message Structure - No default entry in JSON message body")),
        }
    }

    fn message(&self, scope: &Scope, topic: &Topic, unix_ms: i64) -> Result<Message, AwsError> {
        if self.bytes() > BYTES_MAX {
            return Err(invalid("Message too long"));
        }
        let is_valid = |subject: &String| {
            let length = subject.chars().count();
            length > 0 && length <= SUBJECT_CHARS_MAX && !subject.chars().any(char::is_control)
        };
        if self.subject.as_ref().is_some_and(|subject| !is_valid(subject)) {
            return Err(invalid("Subject"));
        }
        let attributes = self.message_attributes.iter();
        Ok(Message {
            id: Uuid::new_v4().to_string(),
            scope: scope.clone(),
            topic: topic.name.clone(),
            unix_ms,
            subject: self.subject.clone(),
            texts: self.texts()?,
            attributes: attributes
                .map(|(name, value)| Ok((name.clone(), attribute(name, value)?)))
                .collect::<Result<_, AwsError>>()?,
            kind: MessageKind::Notification,
            order: None,
            sealed: None,
            trace_header: None,
        })
    }
}

/// Whether a subscription's messages or dead letters go to a queue or a function.
fn limits_size(subscription: &Subscription) -> bool {
    matches!(subscription.protocol.as_str(), "sqs" | "lambda") || subscription.attributes.contains_key("RedrivePolicy")
}

/// Returns the writes that store a message and its deliveries. There are none if no subscription matches.
pub async fn deliveries(
    subscriptions: &[Subscription],
    message: &Message,
    key: Option<&MessageKey>,
) -> Result<Vec<Op>, AwsError> {
    let receives = recipients(subscriptions, message).await?;
    let mut ops = Vec::new();
    for (subscription, _) in subscriptions.iter().zip(receives).filter(|(_, receives)| *receives) {
        ops.push(put(delivery_key(&message.id, &subscription.id), &Delivery::of(subscription))?);
    }
    if !ops.is_empty() {
        ops.push(put(message_key(&message.id), &message.seal(key)?)?);
    }
    Ok(ops)
}

/// Makes a message that is sent with [`breakwater_resources::Client::call_once`] be stored once.
fn with_receipt(mut change: Change<Value>, receipt: Option<&[u8]>) -> Change<Value> {
    if let Some(key) = receipt {
        change.compares.push(Compare::Absent(key.to_vec()));
        change.ops.push(Op::put(key, change.response.to_string()));
    }
    change
}

/// The topic that a request publishes to.
struct Destination {
    /// The owner's, which may differ from the caller's.
    scope: Scope,
    topic: Topic,
    subscriptions: Vec<Subscription>,
    /// None if the topic has no KMS key.
    key: Option<MessageKey>,
}

impl Context {
    async fn destination(&self, call: &Call, arn: &str) -> Result<Destination, AwsError> {
        let (scope, Versioned { record: topic, .. }) = self.topic(call, arn).await?;
        let subscriptions = self.subscriptions(call, &scope, &topic.name).await?;
        self.check_backlog(&scope.account)?;
        let key = match self.topic_key(&scope, &topic, call.deadline).await.map_err(from_kms)? {
            Some(key) => {
                let topic_arn = Namespace(&scope).topic_arn(&topic.name);
                Some(self.publisher_key(Actor::Caller(call), &key, &topic_arn).await.map_err(from_kms)?)
            }
            None => None,
        };
        Ok(Destination { scope, topic, subscriptions, key })
    }

    /// Returns the message's id once the message and its deliveries are stored. Each message has its own transaction,
    /// because the deliveries of one message can fill it.
    async fn publish(
        &self,
        call: &Call,
        destination: &Destination,
        input: &MessageInput,
        receipt: Option<&[u8]>,
    ) -> Result<Value, AwsError> {
        let Destination { scope, topic, subscriptions, key } = destination;
        let trace_header = call.trace_header().map(str::to_owned);
        let message = Message { trace_header, ..input.message(scope, topic, self.clock.unix_ms())? };
        if subscriptions.iter().any(limits_size) && !input.fits_envelope() {
            return Err(invalid("Message too long: with its escapes, it exceeds the 1 MiB of a queue or a function"));
        }
        if let Some(ids) = input.fifo_ids(topic)? {
            return self.publish_in_order(call, destination, message, &ids, receipt).await;
        }
        let ops = deliveries(subscriptions, &message, key.as_ref()).await?;
        let response = json!({"MessageId": message.id});
        if !ops.is_empty() {
            let change = || Change { compares: vec![], ops: ops.clone(), response: response.clone() };
            self.store().note(call, || async { Ok(with_receipt(change(), receipt)) }).await?;
        }
        Ok(response)
    }

    async fn publish_in_order(
        &self,
        call: &Call,
        Destination { scope, topic, subscriptions, key }: &Destination,
        message: Message,
        ids: &(String, String),
        receipt: Option<&[u8]>,
    ) -> Result<Value, AwsError> {
        let publishers = self.fifo_publishers.of(&Namespace(scope).topic_arn(&topic.name));
        let _permit = publishers.acquire().await;
        let describe = |id: &str, sequence| json!({"MessageId": id, "SequenceNumber": fifo::sequence_number(sequence)});
        let plan = || async {
            let mut message = message.clone();
            let next = fifo::next(self.store(), call, topic, ids, &message).await?;
            let (order, compares, mut ops) = match next {
                Next::Duplicate(original) => {
                    return Ok(Change {
                        compares: vec![],
                        ops: vec![],
                        response: describe(&original.id, original.sequence),
                    });
                }
                Next::New(order, compares, ops) => (order, compares, ops),
            };
            let response = describe(&message.id, order.sequence);
            message.order = Some(order);
            ops.extend(deliveries(subscriptions, &message, key.as_ref()).await?);
            Ok(with_receipt(Change { compares, ops, response }, receipt))
        };
        self.store().note(call, plan).await.map(|(response, _)| response)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PublishRequest {
    topic_arn: Option<String>,
    target_arn: Option<String>,
    phone_number: Option<String>,
    #[serde(flatten)]
    input: MessageInput,
}

pub struct Publish;

impl ResourceOperation for Publish {
    operation!(Publish, PublishRequest, Access::Write, TOPIC);
    const PLANE: Plane = Plane::Data;

    fn name(request: &PublishRequest) -> &str {
        request.topic_arn.as_deref().or(request.target_arn.as_deref()).unwrap_or_default()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: PublishRequest) -> Result<Value, AwsError> {
        if request.phone_number.is_some() {
            return Err(invalid("PhoneNumber Reason: SMS is not supported in this Region"));
        }
        let destination = ctx.destination(call, Publish::name(&request)).await?;
        ctx.publish(call, &destination, &request.input, call.provenance.receipt.as_deref()).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct BatchEntry {
    id: String,
    #[serde(flatten)]
    input: MessageInput,
}

impl BatchEntry {
    /// As at AWS, these mistakes fail the complete batch.
    fn check(&self, topic: &Topic) -> Result<(), AwsError> {
        let invalid_id = |problem: &str| {
            let message = format!("The Id of a batch entry in the batch request {problem}: {:.256}", self.id);
            Err(AwsError::client("InvalidBatchEntryId", message))
        };
        if self.id.is_empty() || !self.id.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c)) {
            return invalid_id("contains an impermissible character");
        }
        if self.id.len() > ENTRY_ID_CHARS_MAX {
            return invalid_id("is too long");
        }
        self.input.message_attributes.iter().try_for_each(|(name, value)| attribute(name, value).map(drop))?;
        self.input.fifo_ids(topic).map(drop)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct BatchRequest {
    topic_arn: String,
    publish_batch_request_entries: Vec<BatchEntry>,
}

pub struct PublishBatch;

impl ResourceOperation for PublishBatch {
    operation!(PublishBatch, BatchRequest, Access::Write, TOPIC);
    const ACTION: &'static str = "Publish";
    const PLANE: Plane = Plane::Data;

    fn name(request: &BatchRequest) -> &str {
        &request.topic_arn
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: BatchRequest) -> Result<Value, AwsError> {
        let entries = &request.publish_batch_request_entries;
        let error = |code: &'static str, message: &'static str| Err(AwsError::client(code, message));
        match entries.len() {
            0 => return error("EmptyBatchRequest", "The batch request doesn't contain any entries."),
            1..=BATCH_MAX => {}
            _ => {
                return error(
                    "TooManyEntriesInBatchRequest",
                    "The batch request contains more entries than permissible.",
                );
            }
        }
        let ids: std::collections::BTreeSet<&str> = entries.iter().map(|entry| entry.id.as_str()).collect();
        if ids.len() < entries.len() {
            return error("BatchEntryIdsNotDistinct", "Two or more batch entries in the request have the same Id.");
        }
        if entries.iter().map(|entry| entry.input.bytes()).sum::<usize>() > BYTES_MAX {
            return error("BatchRequestTooLong", "The length of all the messages put together is more than the limit.");
        }
        let destination = ctx.destination(call, &request.topic_arn).await?;
        entries.iter().try_for_each(|entry| entry.check(&destination.topic))?;
        let (mut successful, mut failed) = (Vec::new(), Vec::new());
        for entry in entries {
            match ctx.publish(call, &destination, &entry.input, None).await {
                Ok(mut response) => {
                    response["Id"] = entry.id.as_str().into();
                    successful.push(response);
                }
                Err(e) => failed
                    .push(json!({"Id": entry.id, "Code": e.code, "Message": e.message, "SenderFault": e.status < 500})),
            }
        }
        Ok(json!({"Successful": successful, "Failed": failed}))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_escapes_of_six_bytes_make_a_message_too_long_for_a_queue() {
        let fits = |input: Value| MessageInput::deserialize(input).unwrap().fits_envelope();
        let control_characters = "\u{1}".repeat(200_000);
        assert!(fits(json!({"Message": "\"".repeat(BYTES_MAX)})));
        assert!(!fits(json!({"Message": control_characters})));
        let attributes = json!({"a": {"DataType": "String", "StringValue": control_characters}});
        assert!(!fits(json!({"Message": "text", "MessageAttributes": attributes})));
    }
}
