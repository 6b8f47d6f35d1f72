//! Starts AWS Config on a control node. It reads other services' resources with the permissions of the recorder's role.

use crate::{Context, News, Region, SERVICE as CONFIG};
use breakwater_audit::AuditService;
use breakwater_aws::{AwsError, Principal};
use breakwater_resources::{Client, Clients, Platform, RoleRequest};
use breakwater_s3::Sender;
use breakwater_types::{AccountId, Scope, SharedClock};
use futures::future::BoxFuture;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

const SERVICE: &str = "config.amazonaws.com";
/// Of events in one page, and pages that one look reads.
const EVENTS_BYTES: usize = 1 << 20;
const PAGES: usize = 32;

struct Services {
    clients: Clients,
    clock: SharedClock,
    audit: Arc<AuditService>,
    buckets: Arc<breakwater_s3::Context>,
    by_arn: Arc<Mutex<BTreeMap<String, Client>>>,
}

impl Services {
    fn client(&self, principal: &Principal) -> Result<Client, AwsError> {
        let client = self.by_arn.lock().map_err(AwsError::internal)?.get(&principal.arn).cloned();
        client.ok_or_else(|| AwsError::internal("the role wasn't assumed"))
    }
}

/// The source of a management event that changed something.
fn changed(record: &str) -> Option<String> {
    let record: Value = serde_json::from_str(record).ok()?;
    let is_change = record["readOnly"] == false && record["managementEvent"] == true;
    record["eventSource"].as_str().filter(|_| is_change).map(str::to_owned)
}

impl Region for Services {
    fn role(&self, scope: &Scope, role: &str) -> BoxFuture<'static, Result<Arc<Principal>, AwsError>> {
        let role = RoleRequest {
            scope: scope.clone(),
            role_arn: role.to_owned(),
            session_name: "AWSConfig-Describe".to_owned(),
            source_arn: scope.arn("config", "*"),
            is_service_linked: false,
        };
        let (clients, by_arn) = (self.clients.clone(), self.by_arn.clone());
        Box::pin(async move {
            let client = clients.as_role(role).await?;
            let principal = client.principal().clone();
            by_arn.lock().map_err(AwsError::internal)?.insert(principal.arn.clone(), client);
            Ok(principal)
        })
    }

    fn call(
        &self,
        principal: Arc<Principal>,
        service: &'static str,
        operation: &'static str,
        request: Value,
    ) -> BoxFuture<'static, Result<Value, AwsError>> {
        let client = self.client(&principal);
        Box::pin(async move { client?.call(service, operation, request).await })
    }

    fn put_object(
        &self,
        principal: Arc<Principal>,
        request: Value,
        contents: Vec<u8>,
    ) -> BoxFuture<'static, Result<(), AwsError>> {
        let (client, buckets) = (self.client(&principal), self.buckets.clone());
        Box::pin(async move {
            let account = principal.account.clone();
            let put = client?.put_object(request.clone(), contents.clone()).await;
            match put {
                // The role may not: the bucket's policy may let the service itself.
                Err(e) if e.status == 403 || e.code.contains("AccessDenied") => {
                    let text = |name: &str| request[name].as_str().unwrap_or_default().to_owned();
                    let described = BTreeMap::from([
                        ("content-type".to_owned(), text("ContentType")),
                        ("content-encoding".to_owned(), text("ContentEncoding")),
                    ]);
                    let described = described.into_iter().filter(|(_, value)| !value.is_empty()).collect();
                    let sender = Sender { service: SERVICE, account: &account };
                    let (bucket, key) = (text("Bucket"), text("Key"));
                    buckets.put_for(sender, (&bucket, &key), &described, contents.into()).await
                }
                put => put,
            }
        })
    }

    fn news(&self, scope: &Scope, after: Option<u64>) -> BoxFuture<'static, Result<News, String>> {
        let (audit, account, now) = (self.audit.clone(), scope.account.clone(), self.clock.unix_ms());
        Box::pin(async move {
            if !audit.knows_order() {
                return Err("events aren't kept yet".to_owned());
            }
            let Some(after) = after else { return Ok(News { up_to: audit.before(now), ..News::default() }) };
            let read = tokio::task::spawn_blocking(move || read(&audit, &account, after));
            read.await.map_err(|e| e.to_string())?
        })
    }
}

/// Blocks.
fn read(audit: &AuditService, account: &AccountId, after: u64) -> Result<News, String> {
    let mut news = News { up_to: after, ..News::default() };
    for _ in 0..PAGES {
        let page = audit.arrivals(account, news.up_to, EVENTS_BYTES).map_err(|e| e.to_string())?;
        let done = page.events.iter().filter(|(_, event)| event.done);
        news.sources.extend(done.filter_map(|(_, event)| changed(&event.record)));
        news.sources.sort_unstable();
        news.sources.dedup();
        news.lost |= page.lost;
        news.up_to = page.up_to;
        if !page.more {
            break;
        }
    }
    Ok(news)
}

pub fn start(platform: &Platform, audit: Arc<AuditService>, buckets: Arc<breakwater_s3::Context>) {
    let (clients, clock) = (platform.clients(SERVICE), platform.clock.clone());
    let region = Arc::new(Services { clients, clock: clock.clone(), audit, buckets, by_arn: Arc::default() });
    let context = Arc::new(Context { meta: platform.meta.clone(), clock, region });
    tokio::spawn(crate::keeper::keep(context.clone(), platform.leads()));
    platform.mount(&CONFIG, &context);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changes_are_news() {
        let of = |read_only: bool, management: bool| {
            let record = serde_json::json!({"readOnly": read_only, "managementEvent": management, "eventSource": "s3.amazonaws.com"});
            changed(&record.to_string())
        };
        assert_eq!(of(false, true).as_deref(), Some("s3.amazonaws.com"));
        assert_eq!((of(true, true), of(false, false), changed("{")), (None, None, None));
    }
}
