//! Reuses data keys for a short time, to save calls to KMS.

use crate::data_key::DataKey;
use crate::service_call::Authority;
use crate::service_keys::{Actor, ServiceKeys};
use breakwater_aws::AwsError;
use breakwater_kms_contract::{EncryptionContext, Key};
use breakwater_policy::Policy;
use breakwater_types::BootInstant;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OnceCell;

/// Also the longest time for which a caller can use a key after IAM has revoked the permission.
const LIFETIME: Duration = Duration::from_secs(300);
/// The cache is cleared when it reaches this size.
const ENTRIES_MAX: usize = 10_000;

pub struct CachedKey {
    pub plain: DataKey,
    pub wrapped: Vec<u8>,
}

/// What KMS authorizes a call by, apart from the key and the context.
#[derive(PartialEq, Eq, Hash)]
enum Requester {
    Caller { access_key_id: String, arn: String, address: IpAddr, is_secure: bool },
    Grant { account: String },
    KeyPolicy { account: String, principal: String, source_arn: String },
    Earlier { account: String },
}

impl Requester {
    fn of(actor: Actor<'_>) -> Requester {
        match actor {
            Actor::Caller(call) => Requester::Caller {
                access_key_id: call.principal.access_key_id.clone(),
                arn: call.principal.arn.clone(),
                address: call.source.ip(),
                is_secure: call.secure,
            },
            Actor::Service(call) => {
                let account = call.account.to_string();
                match call.authority {
                    Authority::Grant => Requester::Grant { account },
                    Authority::Earlier => Requester::Earlier { account },
                    Authority::KeyPolicy { principal, source_arn } => {
                        Requester::KeyPolicy { account, principal: principal.into(), source_arn: source_arn.into() }
                    }
                }
            }
        }
    }
}

/// One call to KMS. GenerateDataKey and Decrypt are separate permissions, so they never share an entry.
#[derive(PartialEq, Eq, Hash)]
struct Request {
    requester: Requester,
    key_arn: String,
    context: Vec<u8>,
    /// None for GenerateDataKey.
    wrapped: Option<Vec<u8>>,
}

/// Concurrent requests wait for the first one's response. A failure leaves it empty.
type Response = Arc<OnceCell<Arc<CachedKey>>>;

struct Entry {
    /// The key's compiled policy, which is replaced whenever the key or its grants change.
    policy: Arc<Policy>,
    expires: BootInstant,
    response: Response,
}

#[derive(Default)]
struct Entries(HashMap<Request, Entry>);

impl Entries {
    fn response(&mut self, request: Request, policy: &Arc<Policy>, now: BootInstant) -> Response {
        let is_current = |entry: &&Entry| now < entry.expires && Arc::ptr_eq(&entry.policy, policy);
        if let Some(entry) = self.0.get(&request).filter(is_current) {
            return entry.response.clone();
        }
        self.0.retain(|_, entry| now < entry.expires);
        if self.0.len() >= ENTRIES_MAX {
            self.0.clear();
        }
        let response = Response::default();
        self.0.insert(request, Entry { policy: policy.clone(), expires: now + LIFETIME, response: response.clone() });
        response
    }
}

/// [`ServiceKeys::generate`] and [`ServiceKeys::decrypt`], with their results cached for each requester.
///
/// Pass a key that has just been resolved: then disabling it, or changing its policy, takes effect
/// at once.
pub struct DataKeyCache {
    keys: ServiceKeys,
    entries: Mutex<Entries>,
}

impl DataKeyCache {
    pub fn new(keys: ServiceKeys) -> DataKeyCache {
        DataKeyCache { keys, entries: Mutex::default() }
    }

    pub fn generate<'a>(
        &'a self,
        actor: Actor<'a>,
        key: &'a Key,
        context: &'a EncryptionContext,
    ) -> BoxFuture<'a, Result<Arc<CachedKey>, AwsError>> {
        Box::pin(self.get(actor, key, context, None))
    }

    pub fn decrypt<'a>(
        &'a self,
        actor: Actor<'a>,
        key: &'a Key,
        context: &'a EncryptionContext,
        wrapped: &'a [u8],
    ) -> BoxFuture<'a, Result<Arc<CachedKey>, AwsError>> {
        Box::pin(self.get(actor, key, context, Some(wrapped)))
    }

    async fn get(
        &self,
        actor: Actor<'_>,
        key: &Key,
        context: &EncryptionContext,
        wrapped: Option<&[u8]>,
    ) -> Result<Arc<CachedKey>, AwsError> {
        let request = Request {
            requester: Requester::of(actor),
            key_arn: key.arn.clone(),
            context: context.to_bytes(),
            wrapped: wrapped.map(<[u8]>::to_vec),
        };
        let response = self.entries.lock().response(request, &key.policy, BootInstant::now());
        let call_kms = || async {
            let (plain, wrapped) = match wrapped {
                Some(wrapped) => (self.keys.decrypt(actor, key, context, wrapped).await?, wrapped.to_vec()),
                None => self.keys.generate(actor, key, context).await?,
            };
            Ok::<_, AwsError>(Arc::new(CachedKey { plain, wrapped }))
        };
        let deadline = match actor {
            Actor::Caller(call) => call.deadline,
            Actor::Service(call) => call.deadline,
        };
        let result = tokio::time::timeout_at(deadline, response.get_or_try_init(call_kms)).await;
        result.map_err(|_| AwsError::unavailable("KMS did not respond in time"))?.cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_is_shared_only_by_equal_requests_until_it_expires_or_the_key_changes() {
        let request = |account: &str, wrapped: Option<&[u8]>| Request {
            requester: Requester::Earlier { account: account.to_owned() },
            key_arn: "key".to_owned(),
            context: Vec::new(),
            wrapped: wrapped.map(<[u8]>::to_vec),
        };
        let new_policy = || Arc::new(Policy { id: None, statements: Vec::new() });
        let (policy, start) = (new_policy(), BootInstant::now());
        let is_shared = |second: Request, second_policy: &Arc<Policy>, after: Duration| {
            let mut entries = Entries::default();
            let first = entries.response(request("a", None), &policy, start);
            Arc::ptr_eq(&first, &entries.response(second, second_policy, start + after))
        };
        assert!(is_shared(request("a", None), &policy, LIFETIME - Duration::from_secs(1)));
        assert!(!is_shared(request("a", None), &policy, LIFETIME));
        assert!(!is_shared(request("a", None), &new_policy(), Duration::ZERO));
        assert!(!is_shared(request("b", None), &policy, Duration::ZERO));
        assert!(!is_shared(request("a", Some(b"wrapped")), &policy, Duration::ZERO));
    }
}
