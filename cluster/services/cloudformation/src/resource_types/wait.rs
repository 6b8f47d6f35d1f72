//! Wait conditions and their handles.

use super::BASE;
use crate::signals::{Address, CreationPolicy, Outcome, Purpose, new_secret, whole_number};
use crate::worker::Worker;
use breakwater_descriptions::ResourceType;
use breakwater_descriptions::stack::{Change, Lifecycle, Pending, Properties, Rules, StackType, Stop};
use serde_json::{Value, json};

pub const CONDITION: ResourceType = ResourceType {
    name: "AWS::CloudFormation::WaitCondition",
    service: "cloudformation",
    stack: Some(&StackType {
        rules: Rules { fixed: &["Count", "Handle", "Timeout"], ..Rules::NONE },
        ..StackType::DEFAULT
    }),
    ..BASE
};

pub const HANDLE: ResourceType = ResourceType {
    name: "AWS::CloudFormation::WaitConditionHandle",
    service: "cloudformation",
    stack: Some(&StackType::DEFAULT),
    ..BASE
};

/// Neither type has a property that can be updated.
fn unchanged<'w>(worker: &Worker) -> Pending<'w, Value> {
    Box::pin(std::future::ready(Ok(serde_json::from_str(&worker.resource.attributes).unwrap_or_default())))
}

/// Returns None unless the URL is that of a handle in the stack's account.
fn handle_address(worker: &Worker, url: &str) -> Option<Address> {
    let scope = &worker.stack.scope;
    Address::parse(&scope.region, url).filter(|address| address.purpose == Purpose::Handle && address.scope == *scope)
}

pub struct Handle;

impl Lifecycle<Worker> for Handle {
    fn create<'w>(&self, worker: &'w mut Worker, _: &'static ResourceType, _: Properties) -> Pending<'w, Value> {
        Box::pin(async move {
            worker.require_format()?;
            if worker.resource.physical.is_empty() {
                worker.resource.physical =
                    Address::new(Purpose::Handle, &worker.stack, &new_secret()).url(&worker.ctx.endpoint);
                worker.set_status("CREATE_IN_PROGRESS", "Resource creation Initiated").await?;
            }
            if let Some(address) = handle_address(worker, &worker.resource.physical) {
                worker.open_url(&address).await?;
            }
            Ok(json!({"Id": worker.resource.physical}))
        })
    }

    fn update<'w>(&self, worker: &'w mut Worker, _: &'w mut Change) -> Pending<'w, Value> {
        unchanged(worker)
    }

    fn delete<'w>(&self, worker: &'w mut Worker, _: &'static ResourceType, _: Properties) -> Pending<'w, ()> {
        Box::pin(async move {
            let Some(address) = handle_address(worker, &worker.resource.physical) else { return Ok(()) };
            worker.close_url(&address).await
        })
    }
}

pub struct Condition;

/// Waits for the signals to a handle, and returns their data by unique id.
async fn collect(worker: &mut Worker, url: &str, properties: &Properties) -> Result<Value, Stop> {
    let timeout_s = whole_number("Timeout", properties.get("Timeout"), 0..=CreationPolicy::TIMEOUT_MAX_S)?;
    let timeout_s = timeout_s.ok_or_else(|| Stop::Failed("Property Timeout cannot be empty.".to_owned()))?;
    let count = whole_number("Count", properties.get("Count"), 0..=CreationPolicy::COUNT_MAX)?.unwrap_or(1);
    let key = match handle_address(worker, url) {
        Some(address) if worker.signals(&address.key()).await?.is_some() => address.key(),
        _ => return Err(Stop::Failed("Handle must be the URL of an existing WaitConditionHandle.".to_owned())),
    };
    if worker.begin_wait("Handle", timeout_s) {
        worker.store(false).await?;
    }
    Err(Stop::Failed(match worker.wait_for_signals(&key, count as usize, false).await? {
        Outcome::Succeeded(signals) => return Ok(signals.into_iter().map(|one| (one.unique_id, one.data)).collect()),
        Outcome::Failed(signal) => {
            format!("WaitCondition received failed message: '{}' for uniqueId: {}", signal.reason, signal.unique_id)
        }
        Outcome::TimedOut { received } => {
            format!("WaitCondition timed out. Received {received} conditions when expecting {count}")
        }
    }))
}

impl Lifecycle<Worker> for Condition {
    fn create<'w>(
        &self,
        worker: &'w mut Worker,
        _: &'static ResourceType,
        properties: Properties,
    ) -> Pending<'w, Value> {
        Box::pin(async move {
            worker.require_format()?;
            if worker.resource.physical.is_empty() {
                worker.resource.physical = format!("{}/{}", worker.stack.arn(), worker.resource.logical);
                worker.set_status("CREATE_IN_PROGRESS", "Resource creation Initiated").await?;
            }
            // A creation policy replaces the handle. The worker waits for it afterwards, as for every type.
            let url = properties.get("Handle").and_then(Value::as_str);
            let data = match url.filter(|_| worker.details.creation_policy.is_none()) {
                Some(url) => collect(worker, url, &properties).await?,
                None => json!({}),
            };
            Ok(json!({"Data": data.to_string(), "Id": worker.resource.physical}))
        })
    }

    fn update<'w>(&self, worker: &'w mut Worker, _: &'w mut Change) -> Pending<'w, Value> {
        unchanged(worker)
    }

    fn delete<'w>(&self, _: &'w mut Worker, _: &'static ResourceType, _: Properties) -> Pending<'w, ()> {
        Box::pin(std::future::ready(Ok(())))
    }
}
