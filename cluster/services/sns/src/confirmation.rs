//! ConfirmSubscription, and the pages that subscribers fetch without a signature: to confirm, to unsubscribe, and the
//! signing certificate.

use crate::context::{SnsArn, check_own_account};
use crate::prelude::*;
use breakwater_aws::mount::{Route, RouteBody};
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Entry, RangeRequest, Txn};
use breakwater_types::Region;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Bytes, Incoming};
use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::time::Duration;
use tokio::time::Instant;

/// The path of the pages at the front door.
pub const PATH: &str = "/_sns/";
pub const TOKEN_LIFETIME_MS: i64 = 2 * 86_400_000;
const STORE_TIMEOUT: Duration = Duration::from_secs(5);
const SUBSCRIPTIONS_MAX: usize = 1_000;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ConfirmRequest {
    topic_arn: String,
    token: String,
    authenticate_on_unsubscribe: Option<String>,
}

pub struct ConfirmSubscription;

/// Finds the subscription that a token belongs to, and returns it confirmed.
fn confirmed(all: Vec<Subscription>, token: &str, now_ms: i64) -> Result<Subscription, AwsError> {
    let is_token = token.len() == 128 && token.bytes().all(|byte| byte.is_ascii_hexdigit());
    let subscription =
        all.into_iter().find(|candidate| is_token && candidate.token == token).ok_or_else(|| invalid("Token"))?;
    match now_ms - subscription.token_unix_ms > TOKEN_LIFETIME_MS {
        true => Err(invalid("Token")),
        false => Ok(Subscription { is_confirmed: true, ..subscription }),
    }
}

impl ResourceOperation for ConfirmSubscription {
    operation!(ConfirmSubscription, ConfirmRequest, Access::Write, TOPIC);

    fn name(request: &ConfirmRequest) -> &str {
        &request.topic_arn
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ConfirmRequest) -> Result<Value, AwsError> {
        let namespace = Namespace(&call.scope);
        ctx.commit(call, || async {
            let (scope, topic) = ctx.topic(call, &request.topic_arn).await?;
            check_own_account(call, &scope)?;
            let all = ctx.subscriptions(call, &scope, &topic.record.name).await?;
            let mut subscription = confirmed(all, &request.token, ctx.clock.unix_ms())?;
            subscription.is_authenticated |=
                request.authenticate_on_unsubscribe.as_ref().is_some_and(|value| value.eq_ignore_ascii_case("true"));
            let arn = namespace.subscription_arn(&subscription.topic, &subscription.id);
            let ops = vec![put(namespace.subscription(&subscription.topic, &subscription.id), &subscription)?];
            Ok(Change { compares: vec![topic.unchanged()], ops, response: json!({"SubscriptionArn": arn}) })
        })
        .await
    }
}

#[derive(Clone)]
pub struct Pages {
    pub ctx: Arc<Context>,
    pub region: Region,
}

fn xml_response(action: &str, result: Option<(&str, &str)>) -> String {
    let result = result.map(|(name, value)| format!("<{action}Result><{name}>{value}</{name}></{action}Result>"));
    format!(
        "<{action}Response xmlns=\"http://sns.amazonaws.com/doc/2010-03-31/\">{}</{action}Response>",
        result.unwrap_or_default()
    )
}

impl Pages {
    async fn entries(&self, prefix: &[u8]) -> Result<Vec<Entry>, AwsError> {
        let range = RangeRequest::prefix(prefix, SUBSCRIPTIONS_MAX);
        let page = self.ctx.meta.range(range, Instant::now() + STORE_TIMEOUT).await;
        page.map(|page| page.entries).map_err(AwsError::unavailable)
    }

    async fn write(&self, entry: &Entry, op: Op) -> Result<(), AwsError> {
        let compares = vec![Compare::ModRevision(entry.key.to_vec(), entry.mod_revision)];
        let txn = Txn { compares, success: vec![op], failure: vec![] };
        let outcome = self.ctx.meta.txn(txn, Instant::now() + STORE_TIMEOUT).await.map_err(AwsError::unavailable)?;
        if outcome.succeeded {
            Ok(())
        } else {
            Err(AwsError::unavailable("the subscription was modified concurrently"))
        }
    }

    async fn confirm(&self, topic_arn: &str, token: &str) -> Result<String, AwsError> {
        let SnsArn { scope, topic, .. } =
            SnsArn::parse(&self.region, "Topic", topic_arn).map_err(|_| invalid("Topic"))?;
        let entries = self.entries(&Namespace(&scope).subscriptions(topic)).await?;
        let all = entries.iter().filter_map(|entry| from_stored(&entry.value).ok()).collect();
        let subscription = confirmed(all, token, self.ctx.clock.unix_ms())?;
        let key = Namespace(&scope).subscription(&subscription.topic, &subscription.id);
        let entry = entries.iter().find(|entry| entry.key == key).ok_or_else(|| invalid("Token"))?;
        self.write(entry, Op::put(key, to_stored(&subscription).map_err(AwsError::internal)?)).await?;
        let arn = Namespace(&scope).subscription_arn(&subscription.topic, &subscription.id);
        Ok(xml_response("ConfirmSubscription", Some(("SubscriptionArn", &arn))))
    }

    async fn unsubscribe(&self, arn: &str) -> Result<String, AwsError> {
        let key = SnsArn::parse(&self.region, "SubscriptionArn", arn)?.subscription_key()?;
        let Some(entry) = self.entries(&key).await?.into_iter().find(|entry| entry.key == key) else {
            return Ok(xml_response("Unsubscribe", None));
        };
        let subscription: Subscription = from_stored(&entry.value).map_err(AwsError::internal)?;
        if subscription.requires_signature() {
            return Err(AwsError::new(
                "AuthorizationError",
                403,
                "This subscription can only be deleted by a signed request.",
            ));
        }
        self.write(&entry, Op::Delete { key }).await?;
        Ok(xml_response("Unsubscribe", None))
    }

    async fn respond(&self, path: &str, query: &str) -> Result<(&'static str, String), AwsError> {
        if path.ends_with(".pem") {
            let signer =
                self.ctx.signer.get().ok_or_else(|| AwsError::unavailable("the signing key is not loaded yet"))?;
            return Ok(("application/x-pem-file", signer.certificate_pem.clone()));
        }
        let value = |name: &str| {
            let pair = query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
            percent_decode(pair.unwrap_or_default())
        };
        let text = match value("Action").as_str() {
            "ConfirmSubscription" => self.confirm(&value("TopicArn"), &value("Token")).await?,
            "Unsubscribe" => self.unsubscribe(&value("SubscriptionArn")).await?,
            _ => return Err(AwsError::new("InvalidAction", 404, "There is no such page.")),
        };
        Ok(("text/xml", text))
    }
}

/// Invalid escapes are left as they are.
fn percent_decode(text: &str) -> String {
    percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned()
}

fn escape_xml(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

impl Route for Pages {
    fn serve(
        &self,
        request: Request<Incoming>,
        _source: SocketAddr,
    ) -> Pin<Box<dyn Future<Output = Response<RouteBody>> + Send>> {
        let pages = self.clone();
        Box::pin(async move {
            let response = match *request.method() {
                Method::GET => pages.respond(request.uri().path(), request.uri().query().unwrap_or_default()).await,
                _ => Err(AwsError::new("InvalidAction", 405, "Only GET is supported.")),
            };
            let (status, kind, text) = match response {
                Ok((kind, text)) => (StatusCode::OK, kind, text),
                Err(e) => {
                    let status = StatusCode::from_u16(e.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
                    let (code, message) = (escape_xml(&e.code), escape_xml(&e.message));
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
    fn query_values_are_decoded() {
        assert_eq!(
            (percent_decode("a%3Ab%2").as_str(), percent_decode("%zz").as_str(), percent_decode("").as_str()),
            ("a:b%2", "%zz", "")
        );
    }

    #[test]
    fn only_a_complete_and_unexpired_token_confirms() {
        let candidate = Subscription {
            id: "i".to_owned(),
            topic: "t".to_owned(),
            protocol: "http".to_owned(),
            endpoint: "http://a".to_owned(),
            principal: String::new(),
            attributes: BTreeMap::new(),
            is_confirmed: false,
            is_authenticated: false,
            token: "a".repeat(128),
            token_unix_ms: 0,
        };
        let confirm = |token: &str, now_ms| {
            confirmed(vec![candidate.clone()], token, now_ms).is_ok_and(|candidate| candidate.is_confirmed)
        };
        assert!(confirm(&candidate.token, TOKEN_LIFETIME_MS));
        assert!(!confirm(&candidate.token, TOKEN_LIFETIME_MS + 1) && !confirm("", 0) && !confirm(&"b".repeat(128), 0));
    }
}
