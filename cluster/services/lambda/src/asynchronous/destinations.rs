//! Destinations and dead-letter queues. They are written as the function's role.

use super::Work;
use crate::context::{Context, request_deadline};
use crate::errors::invalid;
use crate::invoke::{Resolved, Runner};
use crate::names::{Address, LATEST};
use crate::record::new_uuid;
use breakwater_aws::AwsError;
use breakwater_resources::Client;
use breakwater_resources::functions::{FunctionRunner, Invocation, InvocationType, Invoker};
use breakwater_resources::internal_queues::Disposition;
use breakwater_resources::queues::{dead_letter_attributes, escape_noncharacters, is_transient};
use breakwater_types::{AccountId, Region, Scope, rfc3339};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

const DELIVERY_TIMEOUT: Duration = Duration::from_secs(6 * 3_600);

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DestinationConfig {
    pub on_success: Option<Destination>,
    pub on_failure: Option<Destination>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Destination {
    destination: Option<String>,
}

impl Destination {
    pub fn arn(&self) -> Option<String> {
        self.destination.clone().filter(|arn| !arn.is_empty())
    }
}

#[derive(Clone, Copy, PartialEq)]
pub enum Kind {
    Queue,
    Topic,
    Function,
    Bus,
    Bucket,
}

impl Kind {
    fn of(region: &Region, arn: &str) -> Option<Kind> {
        let ["arn", "aws", service, location, account, name] = Vec::from_iter(arn.splitn(6, ':'))[..] else {
            return None;
        };
        match service {
            _ if name.is_empty() => None,
            "s3" => (location.is_empty() && account.is_empty() && !name.contains(['/', ':'])).then_some(Kind::Bucket),
            _ if location != region.as_str() || account.is_empty() => None,
            "sqs" if !name.ends_with(".fifo") => Some(Kind::Queue),
            "sns" if !name.ends_with(".fifo") => Some(Kind::Topic),
            "lambda" if name.starts_with("function:") => Some(Kind::Function),
            "events" if name.starts_with("event-bus/") => Some(Kind::Bus),
            _ => None,
        }
    }

    fn action(self) -> &'static str {
        match self {
            Kind::Queue => "sqs:SendMessage",
            Kind::Topic => "sns:Publish",
            Kind::Function => "lambda:InvokeFunction",
            Kind::Bus => "events:PutEvents",
            Kind::Bucket => "s3:PutObject",
        }
    }
}

fn invalid_destination(arn: &str) -> AwsError {
    invalid(format!("The destination ARN {arn} is invalid."))
}

/// Assumes a function's role to validate a request.
pub async fn role_of(ctx: &Context, address: &Address, role_arn: &str) -> Result<Client, AwsError> {
    let assumed = ctx.assume(&address.scope, &address.name, role_arn).await;
    assumed.map_err(|error| if is_transient(&error) { error } else { invalid(error.message) })
}

/// Fails unless the destination is of one of these kinds, and the role may write to it.
pub fn check(ctx: &Context, role: &Client, arn: &str, kinds: &[Kind]) -> Result<(), AwsError> {
    let kind =
        Kind::of(&ctx.region, arn).filter(|kind| kinds.contains(kind)).ok_or_else(|| invalid_destination(arn))?;
    let resource = if kind == Kind::Bucket { format!("{arn}/aws/lambda/*") } else { arn.to_owned() };
    if ctx.role_may(role, kind.action(), &resource) {
        return Ok(());
    }
    let operation = kind.action().rsplit(':').next().unwrap_or_default();
    Err(invalid(format!("The function execution role does not have permissions to call {operation} on {arn}")))
}

#[derive(PartialEq, Serialize, Deserialize)]
pub enum ReportKind {
    Success,
    Failure,
    DeadLetter { request_id: String, status: u16, message: String },
    DiscardedBatch { mapping: String, shard: String },
}

/// A message on its way to a destination. It is stored.
#[derive(Serialize, Deserialize)]
pub struct Report {
    id: String,
    function_arn: String,
    role_arn: String,
    pub destination_arn: String,
    kind: ReportKind,
    body: String,
    pub trace_header: Option<String>,
}

impl Report {
    pub fn new(target: &Resolved, destination_arn: String, kind: ReportKind, body: String) -> Report {
        let role_arn = target.version.role_arn.clone();
        Report {
            id: new_uuid(),
            function_arn: target.address.arn(),
            role_arn,
            destination_arn,
            kind,
            body: escape_noncharacters(body),
            trace_header: None,
        }
    }

    pub async fn enqueue(self, ctx: &Context, account: &AccountId) -> Result<(), AwsError> {
        let message = Work::Report(self).into_message(Duration::ZERO)?;
        ctx.internal_queues.send(account, vec![message], request_deadline()).await
    }

    pub(super) async fn attempt(
        self,
        ctx: &Arc<Context>,
        scope: &Scope,
        waited: Duration,
    ) -> Result<Disposition, AwsError> {
        let address = Address::parse(scope, &self.function_arn)?;
        let is_dead_letter = matches!(self.kind, ReportKind::DeadLetter { .. });
        match self.deliver(ctx, &address).await {
            Ok(()) => {}
            Err(error) if is_transient(&error) && waited < DELIVERY_TIMEOUT => return Err(error),
            Err(_) if is_dead_letter => ctx.count(&address, "DeadLetterErrors"),
            Err(_) => ctx.count(&address, "DestinationDeliveryFailures"),
        }
        Ok(Disposition::Delete)
    }

    async fn deliver(self, ctx: &Arc<Context>, address: &Address) -> Result<(), AwsError> {
        let trace_header = self.trace_header.as_deref();
        let role = ctx.assume(&address.scope, &address.name, &self.role_arn).await?.with_trace_header(trace_header);
        let arn = &self.destination_arn;
        match Kind::of(&ctx.region, arn).ok_or_else(|| invalid_destination(arn))? {
            Kind::Queue => {
                let request =
                    json!({"QueueUrl": arn, "MessageBody": self.body, "MessageAttributes": self.attributes()});
                role.call::<Value>("sqs", "SendMessage", request).await.map(drop)
            }
            Kind::Topic => {
                let request = json!({"TopicArn": arn, "Message": self.body, "MessageAttributes": self.attributes()});
                role.call::<Value>("sns", "Publish", request).await.map(drop)
            }
            Kind::Function => {
                let invocation =
                    Invocation::new(Invoker::Principal(role.principal()), arn, InvocationType::Event, self.body);
                Runner(ctx.clone())
                    .invoke(Invocation { trace_header, ..invocation }, request_deadline())
                    .await
                    .map(drop)
            }
            Kind::Bus => self.put_event(&role, address).await,
            Kind::Bucket => {
                let request =
                    json!({"Bucket": arn.rsplit(':').next(), "Key": self.object_key(address, ctx.clock.unix_s())});
                role.put_object(request, self.body.into_bytes()).await
            }
        }
    }

    fn attributes(&self) -> Value {
        let ReportKind::DeadLetter { request_id, status, message } = &self.kind else { return json!({}) };
        let attributes = vec![
            ("RequestID", "String", request_id.clone()),
            ("ErrorCode", "Number", status.to_string()),
            ("ErrorMessage", "String", message.clone()),
        ];
        dead_letter_attributes(&self.body, attributes)
    }

    fn object_key(&self, address: &Address, unix_s: i64) -> String {
        let folder = match &self.kind {
            ReportKind::DiscardedBatch { mapping, shard } => format!("{mapping}/{shard}"),
            _ => format!("async/{}", address.name),
        };
        let time = rfc3339(unix_s).replace(':', ".");
        format!("aws/lambda/{folder}/{:.10}/{time:.19}-{}", time.replace('-', "/"), self.id)
    }

    async fn put_event(&self, role: &Client, address: &Address) -> Result<(), AwsError> {
        let result = if self.kind == ReportKind::Success { "Success" } else { "Failure" };
        // Rules match the qualified ARN, as those of the CDK's `responseOnly` destinations do.
        let function_arn =
            if address.qualifier.is_some() { address.arn() } else { format!("{}:{LATEST}", address.arn()) };
        let entry = json!({
            "EventBusName": self.destination_arn,
            "Source": "lambda",
            "DetailType": format!("Lambda Function Invocation Result - {result}"),
            "Resources": [self.destination_arn, function_arn],
            "Detail": self.body,
        });
        let response: Value = role.call("events", "PutEvents", json!({"Entries": [entry]})).await?;
        match response["Entries"][0]["ErrorCode"].as_str() {
            None => Ok(()),
            Some(code) if code.starts_with("Internal") || code.starts_with("Throttl") => {
                Err(AwsError::unavailable(code))
            }
            Some(code) => Err(invalid(code.to_owned())),
        }
    }
}
