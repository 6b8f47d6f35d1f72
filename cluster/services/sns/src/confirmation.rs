//! ConfirmSubscription, and the pages that subscribers open without a signature: to confirm, to end a subscription, and the certificate
//! that messages are signed with.

use crate::context::parts;
use crate::prelude::*;
use crate::record::Place;
use crate::signing::Signer;
use breakwater_front::{Route, RouteBody};
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Entry, RangeRequest, Txn};
use breakwater_types::{AccountId, Region, Scope};
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Bytes, Incoming};
use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::time::Duration;
use tokio::time::Instant;

/// Where the pages are at the region's front doors.
pub const PATH: &str = "/_sns/";
const TOKEN_LIFE_MS: i64 = 2 * 86_400_000;
const PATIENCE: Duration = Duration::from_secs(5);
const SUBSCRIPTIONS_MAX: usize = 1_000;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ConfirmRequest {
    topic_arn: String,
    token: String,
    authenticate_on_unsubscribe: Option<String>,
}

pub struct ConfirmSubscription;

/// The subscription that a token confirms.
fn confirmed(all: Vec<Subscription>, token: &str, now_ms: i64) -> Result<Subscription, AwsError> {
    let is_token = token.len() == 128 && token.bytes().all(|byte| byte.is_ascii_hexdigit());
    let found = all.into_iter().find(|one| is_token && one.token == token).ok_or_else(|| invalid("Token"))?;
    match now_ms - found.token_unix_ms > TOKEN_LIFE_MS {
        true => Err(invalid("Token")),
        false => Ok(Subscription { is_confirmed: true, ..found }),
    }
}

impl OnTopic for ConfirmSubscription {
    on_topic!(ConfirmSubscription, ConfirmRequest, Access::Write);

    fn arn(_call: &Call, request: &ConfirmRequest) -> String {
        request.topic_arn.clone()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ConfirmRequest) -> Result<Value, AwsError> {
        let place = Place(&call.scope);
        ctx.commit(call, || async {
            let topic = ctx.topic(call, &request.topic_arn).await?;
            let all = ctx.subscriptions(call, &topic.record.name).await?;
            let mut found = confirmed(all, &request.token, ctx.clock.unix_ms())?;
            found.ends_signed |= request.authenticate_on_unsubscribe.as_deref() == Some("true");
            let arn = place.subscription_arn(&found.topic, &found.id);
            let ops = vec![put(place.subscription(&found.topic, &found.id), &found)?];
            Ok(Change { compares: vec![topic.unchanged()], ops, response: json!({"SubscriptionArn": arn}) })
        })
        .await
    }
}

pub struct Pages {
    pub ctx: Arc<Context>,
    pub region: Region,
    pub signer: tokio::sync::watch::Receiver<Option<Arc<Signer>>>,
}

/// Of an unsigned request: the account is that of the ARN in it.
fn scope_of(region: &Region, arn: &str) -> Option<Scope> {
    let account: AccountId = arn.split(':').nth(4)?.parse().ok()?;
    Some(Scope::new(account, region.clone()))
}

fn answered(action: &str, result: Option<(&str, &str)>) -> String {
    let result = result.map(|(name, value)| format!("<{action}Result><{name}>{value}</{name}></{action}Result>"));
    format!(
        "<{action}Response xmlns=\"http://sns.amazonaws.com/doc/2010-03-31/\">{}</{action}Response>",
        result.unwrap_or_default()
    )
}

impl Pages {
    async fn entries(&self, prefix: &[u8]) -> Result<Vec<Entry>, AwsError> {
        let range = RangeRequest::prefix(prefix, SUBSCRIPTIONS_MAX);
        let page = self.ctx.meta.range(range, Instant::now() + PATIENCE).await;
        page.map(|page| page.entries).map_err(AwsError::unavailable)
    }

    async fn write(&self, entry: &Entry, op: Op) -> Result<(), AwsError> {
        let compares = vec![Compare::ModRevision(entry.key.to_vec(), entry.mod_revision)];
        let txn = Txn { compares, success: vec![op], failure: vec![] };
        let done = self.ctx.meta.txn(txn, Instant::now() + PATIENCE).await.map_err(AwsError::unavailable)?;
        if done.succeeded { Ok(()) } else { Err(AwsError::unavailable("somebody else changes it")) }
    }

    async fn confirm(&self, topic_arn: &str, token: &str) -> Result<String, AwsError> {
        let scope = scope_of(&self.region, topic_arn).ok_or_else(|| invalid("Topic"))?;
        let (topic, _) = parts(&scope, "Topic", topic_arn).map_err(|_| invalid("Topic"))?;
        let entries = self.entries(&Place(&scope).subscriptions(topic)).await?;
        let all = entries.iter().filter_map(|entry| from_stored(&entry.value).ok()).collect();
        let found = confirmed(all, token, self.ctx.clock.unix_ms())?;
        let at = Place(&scope).subscription(&found.topic, &found.id);
        let entry = entries.iter().find(|entry| entry.key == at).ok_or_else(|| invalid("Token"))?;
        self.write(entry, Op::put(at, to_stored(&found).map_err(AwsError::internal)?)).await?;
        let arn = Place(&scope).subscription_arn(&found.topic, &found.id);
        Ok(answered("ConfirmSubscription", Some(("SubscriptionArn", &arn))))
    }

    async fn unsubscribe(&self, arn: &str) -> Result<String, AwsError> {
        let scope = scope_of(&self.region, arn).ok_or_else(|| invalid("SubscriptionArn"))?;
        let (topic, id) = parts(&scope, "SubscriptionArn", arn)?;
        let at = Place(&scope).subscription(topic, id.ok_or_else(|| invalid("SubscriptionId"))?);
        let Some(entry) = self.entries(&at).await?.into_iter().find(|entry| entry.key == at) else {
            return Ok(answered("Unsubscribe", None));
        };
        let found: Subscription = from_stored(&entry.value).map_err(AwsError::internal)?;
        if found.ends_signed {
            return Err(AwsError::new("AuthorizationError", 403, "Ending this subscription needs a signed request."));
        }
        self.write(&entry, Op::Delete { key: at }).await?;
        Ok(answered("Unsubscribe", None))
    }

    async fn answer(&self, path: &str, query: &str) -> Result<(&'static str, String), AwsError> {
        if path.ends_with(".pem") {
            let signer = self.signer.borrow().clone().ok_or_else(|| AwsError::unavailable("no key yet"))?;
            return Ok(("application/x-pem-file", signer.certificate_pem.clone()));
        }
        let value = |name: &str| {
            let pair = query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
            decoded(pair.unwrap_or_default())
        };
        let text = match value("Action").as_str() {
            "ConfirmSubscription" => self.confirm(&value("TopicArn"), &value("Token")).await?,
            "Unsubscribe" => self.unsubscribe(&value("SubscriptionArn")).await?,
            _ => return Err(AwsError::new("InvalidAction", 404, "There is no such page.")),
        };
        Ok(("text/xml", text))
    }
}

/// `%3A` is a colon.
fn decoded(text: &str) -> String {
    let mut bytes = text.bytes();
    let mut decoded = Vec::new();
    while let Some(byte) = bytes.next() {
        let escaped = (byte == b'%').then(|| bytes.clone().take(2).collect::<Vec<u8>>());
        let escaped = escaped.filter(|digits| digits.len() == 2 && digits.iter().all(u8::is_ascii_hexdigit));
        let value = escaped.and_then(|digits| u8::from_str_radix(std::str::from_utf8(&digits).ok()?, 16).ok());
        if value.is_some() {
            bytes.nth(1);
        }
        decoded.push(value.unwrap_or(byte));
    }
    String::from_utf8_lossy(&decoded).into_owned()
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

impl Route for Pages {
    fn serve(
        &self,
        request: Request<Incoming>,
        _source: SocketAddr,
    ) -> Pin<Box<dyn Future<Output = Response<RouteBody>> + Send>> {
        let pages = Pages { ctx: self.ctx.clone(), region: self.region.clone(), signer: self.signer.clone() };
        Box::pin(async move {
            let response = match *request.method() {
                Method::GET => pages.answer(request.uri().path(), request.uri().query().unwrap_or_default()).await,
                _ => Err(AwsError::new("InvalidAction", 405, "Only GET.")),
            };
            let (status, kind, text) = match response {
                Ok((kind, text)) => (StatusCode::OK, kind, text),
                Err(e) => {
                    let status = StatusCode::from_u16(e.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
                    let (code, message) = (escaped(&e.code), escaped(&e.message));
                    let text = format!(
                        "<ErrorResponse><Error><Code>{code}</Code><Message>{message}</Message></Error></ErrorResponse>"
                    );
                    (status, "text/xml", text)
                }
            };
            let body = Full::<Bytes>::from(text).map_err(|never| match never {}).boxed();
            let mut response = Response::new(body);
            *response.status_mut() = status;
            response.headers_mut().insert(header::CONTENT_TYPE, header::HeaderValue::from_static(kind));
            response
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_addresses_are_decoded() {
        assert_eq!((decoded("a%3Ab%2").as_str(), decoded("%zz").as_str(), decoded("").as_str()), ("a:b%2", "%zz", ""));
    }

    #[test]
    fn only_a_whole_and_fresh_token_confirms() {
        let one = Subscription {
            id: "i".to_owned(),
            topic: "t".to_owned(),
            protocol: "http".to_owned(),
            endpoint: "http://a".to_owned(),
            principal: String::new(),
            attributes: BTreeMap::new(),
            is_confirmed: false,
            ends_signed: false,
            token: "a".repeat(128),
            token_unix_ms: 0,
        };
        let confirm = |token: &str, at| confirmed(vec![one.clone()], token, at).is_ok_and(|one| one.is_confirmed);
        assert!(confirm(&one.token, TOKEN_LIFE_MS));
        assert!(!confirm(&one.token, TOKEN_LIFE_MS + 1) && !confirm("", 0) && !confirm(&"b".repeat(128), 0));
    }
}
