//! The event log: writing events, DescribeEvents, and expiry.
//!
//! A key is `aws/ACCOUNT/REGION/elasticbeanstalk/event/AGE-RANDOM`, where `AGE` falls as time passes. So the newest
//! event comes first, and a period is a range of keys.

use crate::applications::APPLICATION;
use crate::environments::{ENVIRONMENT, ENVIRONMENT_BY_ID};
use crate::names::NestedName;
use crate::templates::TEMPLATE;
use crate::versions::VERSION;
use crate::{API, Context};
use breakwater_aws::{Access, AwsError, Call};
use breakwater_meta::records::from_stored;
use breakwater_meta::{Op, RangeRequest, Txn, prefix_end};
use breakwater_resources::{
    Blob, Page, Pass, ResourceKind, ResourceOperation, Task, TaskError, operation, put, seconds,
};
use breakwater_types::Scope;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;

const KIND: &str = "elasticbeanstalk/event/";
const UNIX_MS_MAX: i64 = 99_999_999_999_999;
const RETENTION_MS: i64 = 14 * 86_400_000;
/// Of an account. It bounds the work of a request whose filters match nothing.
const EVENTS_MAX: usize = 20_000;
const MESSAGE_CHARS_MAX: usize = 8_192;
const BATCH_SIZE: usize = 500;
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Severity {
    Trace,
    Debug,
    Info,
    Warn,
    Error,
    Fatal,
}

/// What an event concerns.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Subject {
    pub application: Option<String>,
    pub environment_id: Option<String>,
    pub environment_name: Option<String>,
    pub version_label: Option<String>,
    pub template_name: Option<String>,
    pub platform_arn: Option<String>,
    /// The request that began the work. `eb` waits for the events that have it.
    pub request_id: Option<String>,
}

impl Subject {
    pub fn of_application(call: &Call, application: &str) -> Subject {
        let (application, request_id) = (Some(application.to_owned()), Some(call.request_id.as_str().to_owned()));
        Subject { application, request_id, ..Subject::default() }
    }
}

#[derive(Serialize, Deserialize)]
struct Event {
    at_unix_ms: i64,
    severity: Severity,
    subject: Subject,
    message: String,
}

fn prefix(scope: &Scope) -> Vec<u8> {
    format!("{}/{KIND}", scope.key_prefix()).into_bytes()
}

/// Returns the prefix of the keys of one millisecond.
fn prefix_at(scope: &Scope, unix_ms: i64) -> Vec<u8> {
    [prefix(scope), format!("{:014}-", UNIX_MS_MAX - unix_ms.clamp(0, UNIX_MS_MAX)).into_bytes()].concat()
}

impl Context {
    /// Returns the write of an event, for the transaction of the change that it reports.
    ///
    /// No two events of a node share a millisecond, because `eb` continues 1 ms after the last event that it has seen.
    pub(crate) fn event(
        &self,
        scope: &Scope,
        subject: &Subject,
        severity: Severity,
        message: impl Into<String>,
    ) -> Result<Op, AwsError> {
        self.event_after(&mut 0, scope, subject, severity, message)
    }

    /// Like [`Context::event`], but also later than an event that another node may have written. It advances
    /// `last_unix_ms`.
    pub(crate) fn event_after(
        &self,
        last_unix_ms: &mut i64,
        scope: &Scope,
        subject: &Subject,
        severity: Severity,
        message: impl Into<String>,
    ) -> Result<Op, AwsError> {
        self.last_event_unix_ms.fetch_max((self.now_ms() - 1).max(*last_unix_ms), Ordering::Relaxed);
        let at_unix_ms = self.last_event_unix_ms.fetch_add(1, Ordering::Relaxed) + 1;
        *last_unix_ms = at_unix_ms;
        // Lines of a log may have control characters, which XML can't carry.
        let is_allowed =
            |c: &char| !c.is_control() && !matches!(c, '\u{fffe}' | '\u{ffff}') || matches!(c, '\n' | '\t');
        let message = message.into().chars().filter(is_allowed).take(MESSAGE_CHARS_MAX).collect();
        let key = [prefix_at(scope, at_unix_ms), format!("{:08x}", rand::random::<u32>()).into_bytes()].concat();
        put(key, &Event { at_unix_ms, severity, subject: subject.clone(), message })
    }
}

impl Event {
    fn describe(self) -> Value {
        let Event { at_unix_ms, severity, subject, message } = self;
        json!({
            "EventDate": seconds(at_unix_ms),
            "Message": message,
            "Severity": severity,
            "ApplicationName": subject.application,
            "EnvironmentName": subject.environment_name,
            "VersionLabel": subject.version_label,
            "TemplateName": subject.template_name,
            "PlatformArn": subject.platform_arn,
            "RequestId": subject.request_id,
        })
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    application_name: Option<String>,
    version_label: Option<String>,
    template_name: Option<String>,
    environment_id: Option<String>,
    environment_name: Option<String>,
    platform_arn: Option<String>,
    request_id: Option<String>,
    severity: Option<Severity>,
    start_time: Option<f64>,
    end_time: Option<f64>,
    max_records: Option<usize>,
    next_token: Option<String>,
    #[serde(skip)]
    version: NestedName,
    #[serde(skip)]
    template: NestedName,
}

impl DescribeRequest {
    fn matches(&self, Event { subject, severity, .. }: &Event) -> bool {
        let filters = [
            (&self.application_name, &subject.application),
            (&self.version_label, &subject.version_label),
            (&self.template_name, &subject.template_name),
            (&self.environment_id, &subject.environment_id),
            (&self.environment_name, &subject.environment_name),
            (&self.platform_arn, &subject.platform_arn),
            (&self.request_id, &subject.request_id),
        ];
        Some(*severity) >= self.severity && filters.iter().all(|(filter, value)| filter.is_none() || filter == value)
    }

    /// The start time is included, and the end time is not.
    fn range(&self, scope: &Scope) -> Result<RangeRequest, AwsError> {
        let ms = |seconds: f64| (seconds * 1_000.0).round() as i64;
        let mut range = RangeRequest::prefix(&prefix(scope), BATCH_SIZE);
        if let Some(start_time) = self.start_time {
            range.end = prefix_end(&prefix_at(scope, ms(start_time)));
        }
        if let Some(end_time) = self.end_time {
            range.start = prefix_end(&prefix_at(scope, ms(end_time)));
        }
        if let Some(token) = &self.next_token {
            let name = Blob::read(token).filter(|name| name.0.first().is_some_and(u8::is_ascii_digit));
            range.start = range.start.max([prefix(scope), name.ok_or_else(|| API.invalid_token())?.0].concat());
        }
        Ok(range)
    }
}

pub struct DescribeEvents;

impl ResourceOperation for DescribeEvents {
    operation!(DescribeEvents, DescribeRequest, Access::Read, APPLICATION);

    fn resources(request: &DescribeRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        let application = request.application_name.as_deref().unwrap_or("*");
        let by_id = request.environment_id.as_deref().map(|id| (ENVIRONMENT_BY_ID, id));
        let mut resources = Vec::from_iter(by_id);
        resources.extend(request.environment_name.as_deref().map(|name| (ENVIRONMENT, name)));
        if request.application_name.is_some() || resources.is_empty() {
            resources.insert(0, (APPLICATION, application));
        }
        resources.extend(request.version_label.iter().map(|label| (VERSION, request.version.of(application, label))));
        resources.extend(request.template_name.iter().map(|name| (TEMPLATE, request.template.of(application, name))));
        Ok(resources)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let (limit, mut range) = (API.page_size(request.max_records)?, request.range(&call.scope)?);
        let mut page = Page { items: Vec::new(), next: None };
        'batches: while range.start < range.end {
            let batch = ctx.platform.meta.range(range.clone(), call.deadline).await.map_err(AwsError::unavailable)?;
            for entry in &batch.entries {
                let event: Event = from_stored(&entry.value).map_err(AwsError::internal)?;
                if !request.matches(&event) {
                    continue;
                }
                if page.items.len() == limit {
                    page.next = entry.key.strip_prefix(prefix(&call.scope).as_slice()).map(Blob::text);
                    break 'batches;
                }
                page.items.push(event);
            }
            let Some(last) = batch.entries.last().filter(|_| batch.more) else { break };
            range.start = [&last.key[..], &[0]].concat();
        }
        Ok(API.page_response("Events", page, Event::describe))
    }
}

/// Deletes the events that are too old, and the oldest of an account that has too many.
pub struct ExpireEvents(pub Arc<Context>);

impl Task for ExpireEvents {
    const NAME: &'static str = "elasticbeanstalk.expire_events";
    const INTERVAL: Duration = Duration::from_secs(600);
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let oldest_unix_ms = self.0.now_ms() - RETENTION_MS;
        let (mut events, mut end, mut count, mut is_deleted) = (pass.scan::<Event>(KIND), Vec::new(), 0, false);
        while let Some((scope, event)) = events.next().await? {
            if event.key >= end {
                (end, count, is_deleted) = (prefix_end(&prefix(&scope)), 0, false);
            }
            count += 1;
            if !is_deleted && (count > EVENTS_MAX || event.record.at_unix_ms < oldest_unix_ms) {
                let success = vec![Op::DeleteRange { start: event.key, end: end.clone() }];
                self.0.platform.meta.txn(Txn { success, ..Txn::default() }, Instant::now() + WRITE_TIMEOUT).await?;
                is_deleted = true;
            }
        }
        Ok(())
    }
}
