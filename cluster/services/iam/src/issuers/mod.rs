//! The keys of OpenID Connect providers. They are fetched on demand, cached, and fetched again when a token uses an
//! unknown key.
//!
//! Callers are not yet authenticated, so everything is limited: concurrent fetches for each account and in total, the
//! number of waiting callers, the time and size of a response, and the rate of fetches. Nothing that a provider sends
//! is returned to the caller. Cached keys are served without waiting.

mod cache;
mod fetcher;
mod https;
mod limiter;
mod trust;

use breakwater_aws::AwsError;
use breakwater_federation::jwks::KeySet;
use breakwater_guard::providers::OidcProvider;
use breakwater_types::AccountId;
use fetcher::{KeyFetcher, KeysError, Limits};
use https::Failed;
use limiter::Limiter;
use parking_lot::Mutex;
use serde::Deserialize;
use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use trust::Trust;

/// The time allowed for fetching both the discovery document and the key set.
const FETCH_TIMEOUT: Duration = Duration::from_secs(4);
const DOCUMENT_BYTES_MAX: usize = 64 << 10;
const KEY_SET_BYTES_MAX: usize = 256 << 10;
const PROVIDERS_MAX: usize = 1_000;
/// The maximum number of concurrent fetches, in total and for one account.
const FETCHES_MAX: usize = 64;
const FETCHES_PER_ACCOUNT_MAX: usize = 8;
/// The maximum number of callers that wait for a fetch, in total and for one account.
const WAITING_MAX: usize = 256;
const WAITING_PER_ACCOUNT_MAX: usize = 32;
/// The maximum number of concurrent connections that read a server's thumbprint.
const THUMBPRINT_FETCHES_MAX: usize = 16;

#[derive(Deserialize)]
struct Discovery {
    issuer: String,
    jwks_uri: String,
}

pub type Fetched = cache::Fetched<KeySet>;

struct Provider {
    used: Instant,
    fetcher: Arc<KeyFetcher<KeySet, AwsError>>,
}

/// Providers, keyed by account and by URL and thumbprints.
type Providers = HashMap<(AccountId, String), Provider>;

pub struct Issuers {
    trust: Arc<Trust>,
    providers: Mutex<Providers>,
    limits: Limits<AccountId>,
    thumbprint_fetches: Semaphore,
}

/// Evicts the least recently used provider of the account that has the most, so that no account displaces others.
fn evict_one(providers: &mut Providers) {
    let mut counts: HashMap<&AccountId, usize> = HashMap::new();
    for (account, _) in providers.keys() {
        *counts.entry(account).or_default() += 1;
    }
    let most = counts.into_iter().max_by_key(|(_, count)| *count).map(|(account, _)| account);
    let count = providers.iter().filter(|((account, _), _)| Some(account) == most);
    let oldest = count.min_by_key(|(_, provider)| provider.used).map(|(key, _)| key.clone());
    oldest.and_then(|oldest| providers.remove(&oldest));
}

fn unreachable(cause: &str) -> AwsError {
    let message = "The request could not be fulfilled because the identity provider (IDP) that was asked to verify the \
                   incoming identity token could not be reached.";
    AwsError::new("IDPCommunicationError", 400, message).with_cause(cause)
}

/// The error for a rejected identity token.
pub fn invalid_token(message: impl Into<Cow<'static, str>>) -> AwsError {
    AwsError::new("InvalidIdentityToken", 400, message)
}

fn to_aws_error(failed: &Failed) -> AwsError {
    match failed {
        Failed::Unreachable(cause) => unreachable(cause),
        Failed::Untrusted => invalid_token("OpenIDConnect provider's HTTPS certificate doesn't match configured thumbprint"),
        Failed::Unusable(cause) => invalid_token(
            "Couldn't retrieve verification key from your identity provider, please reference AssumeRoleWithWebIdentity \
             documentation for requirements",
        )
        .with_cause(cause),
    }
}

async fn fetch_keys(trust: &Trust, provider: &OidcProvider) -> Result<KeySet, Failed> {
    let tls = trust.with(&provider.thumbprints)?;
    let url = format!("https://{}/.well-known/openid-configuration", provider.url);
    let document = https::get(&url, &tls, DOCUMENT_BYTES_MAX).await?;
    let unusable = |what: &str| Failed::Unusable(what.to_owned());
    let document: Discovery = serde_json::from_slice(&document).map_err(|_| unusable("not a discovery document"))?;
    // Otherwise one provider could impersonate another on the same host.
    let issuer = document.issuer.strip_prefix("https://").map(|rest| rest.strip_suffix('/').unwrap_or(rest));
    if issuer != Some(provider.url.as_str()) {
        return Err(unusable("the discovery document names another issuer"));
    }
    let keys = https::get(&document.jwks_uri, &tls, KEY_SET_BYTES_MAX).await?;
    KeySet::parse(&keys).map_err(|e| unusable(&e.to_string()))
}

impl Default for Issuers {
    /// Trusts this machine's certificate authorities, and the certificates that match a provider's thumbprints.
    fn default() -> Self {
        Issuers {
            trust: Arc::new(Trust::of_machine()),
            providers: Mutex::default(),
            limits: Limits {
                fetching: Limiter::new(FETCHES_MAX, FETCHES_PER_ACCOUNT_MAX),
                waiting: Limiter::new(WAITING_MAX, WAITING_PER_ACCOUNT_MAX),
            },
            thumbprint_fetches: Semaphore::new(THUMBPRINT_FETCHES_MAX),
        }
    }
}

impl Issuers {
    fn provider(&self, account: &AccountId, provider: &OidcProvider) -> Arc<KeyFetcher<KeySet, AwsError>> {
        let key = (account.clone(), format!("{} {}", provider.url, provider.thumbprints.join(" ")));
        let mut providers = self.providers.lock();
        if providers.len() >= PROVIDERS_MAX && !providers.contains_key(&key) {
            evict_one(&mut providers);
        }
        let now = Instant::now();
        let provider = providers.entry(key).or_insert_with(|| Provider { used: now, fetcher: Arc::default() });
        provider.used = now;
        provider.fetcher.clone()
    }

    /// Returns the keys of an account's provider. They are newer than `newer_than` if the rate limit allows a fetch.
    pub async fn keys(
        &self,
        account: &AccountId,
        provider: &OidcProvider,
        newer_than: Option<Instant>,
    ) -> Result<Fetched, AwsError> {
        let (trust, config) = (self.trust.clone(), provider.clone());
        let fetch = async move {
            match tokio::time::timeout(FETCH_TIMEOUT, fetch_keys(&trust, &config)).await {
                Ok(result) => result.map_err(|failed| to_aws_error(&failed)),
                Err(_) => Err(unreachable("timed out")),
            }
        };
        let result = self.provider(account, provider).keys(newer_than, &self.limits, account, fetch).await;
        result.map_err(|error| match error {
            KeysError::Failed(e) => e,
            KeysError::TooMany => unreachable("too many requests are waiting for identity providers"),
        })
    }

    /// The thumbprint of the last certificate in the server's chain, for a provider that is created without one.
    pub async fn thumbprint(&self, url: &str, deadline: Instant) -> Result<String, AwsError> {
        let failed = |cause: String| {
            let message = "The identity provider (IDP) could not be reached, or its certificate could not be read.";
            AwsError::new("OpenIdIdpCommunicationError", 400, message).with_cause(cause)
        };
        let _permit = self.thumbprint_fetches.try_acquire().map_err(|e| failed(e.to_string()))?;
        let end = deadline.min(Instant::now() + FETCH_TIMEOUT);
        let (url, tls) = (format!("https://{url}/"), self.trust.accept_any().map_err(|e| failed(format!("{e:?}")))?);
        let seen = tokio::time::timeout_at(end, https::last_certificate(&url, &tls));
        let certificate = seen.await.map_err(|_| failed("timed out".to_owned()))?;
        let certificate = certificate.map_err(|e| failed(format!("{e:?}")))?;
        Ok(trust::thumbprint(&certificate))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_account_with_many_providers_evicts_its_own() {
        let (few, many) = (AccountId::new("111122223333").unwrap(), AccountId::new("444455556666").unwrap());
        let start = Instant::now();
        let at = |n: u64| Provider { used: start + Duration::from_secs(n), fetcher: Arc::default() };
        let mut providers = Providers::new();
        providers.insert((few.clone(), "first".to_owned()), at(0));
        providers.extend((1..4).map(|n| ((many.clone(), n.to_string()), at(n))));
        evict_one(&mut providers);
        assert!(providers.contains_key(&(few, "first".to_owned())));
        assert!(!providers.contains_key(&(many, "1".to_owned())));
        assert_eq!(providers.len(), 3);
    }
}
