//! Delivers the files of other services, such as CloudTrail and Config, as objects.

use crate::checksums::md5;
use crate::encryption::EncryptionMembers;
use crate::notifications::EventType;
use crate::policies;
use crate::prelude::*;
use crate::record::Attributes;
use crate::staging::Staged;
use crate::versions::{Condition, Plan};
use breakwater_aws::{Identity, Principal, RequestId};
use breakwater_types::{AccountId, Scope};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use tokio::time::Instant;

const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const METADATA_PREFIX: &str = "x-amz-meta-";

/// A file whose contents the delivering service stores as a blob.
#[derive(Clone, Copy)]
pub struct File<'a> {
    pub key: &'a str,
    pub blob: &'a str,
    pub contents: &'a [u8],
    /// Header names are in lower case.
    pub headers: &'a BTreeMap<String, String>,
    /// The resource that delivers it: `aws:SourceArn` in the policy of the bucket's KMS key.
    pub source_arn: &'a str,
}

#[derive(Default)]
pub struct PlannedDelivery {
    pub plan: Plan,
    /// If the bucket's default is SSE-KMS, the blob must hold this instead of the file's contents.
    pub encrypted: Option<Bytes>,
}

fn attributes_from(headers: &BTreeMap<String, String>) -> Attributes {
    let mut attributes = Attributes::default();
    for (name, value) in headers {
        match (&**name, name.strip_prefix(METADATA_PREFIX)) {
            (_, Some(name)) => drop(attributes.metadata.insert(name.to_owned(), value.clone())),
            ("content-type", _) => drop(attributes.headers.insert("ContentType".to_owned(), json!(value).to_string())),
            ("content-encoding", _) => {
                drop(attributes.headers.insert("ContentEncoding".to_owned(), json!(value).to_string()))
            }
            _ => {}
        }
    }
    attributes
}

impl Context {
    /// Returns a call for work that no client requested.
    pub fn internal_call(&self, account: &AccountId) -> Call {
        let principal = Principal {
            access_key_id: String::new(),
            account: account.clone(),
            arn: "s3.amazonaws.com".to_owned(),
            identity: Identity::Anonymous,
            session: None,
        };
        Call {
            request_id: RequestId::random(),
            scope: Arc::new(Scope::new(account.clone(), self.region.clone())),
            principal: Arc::new(principal),
            deadline: Instant::now() + CALL_TIMEOUT,
            source: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
            secure: true,
            user_agent: None,
            provenance: Default::default(),
            received_unix_ms: self.clock.unix_ms(),
            clock: self.clock.clone(),
            span: tracing::Span::current(),
            audit: None,
            content: None,
        }
    }

    /// Plans the writes that add a file to a bucket, for the transaction that stores its blob. The plan is empty if the
    /// account has no such bucket.
    pub fn plan_delivery<'a>(
        &'a self,
        sender: Sender<'a>,
        bucket: &'a str,
        file: File<'a>,
    ) -> BoxFuture<'a, Result<PlannedDelivery, AwsError>> {
        Box::pin(async move {
            let account = sender.account;
            let call = self.internal_call(account);
            let found = self.find_bucket(&call, bucket).await?.map(|found| found.record);
            let Some(bucket) = found.filter(|bucket| bucket.account == *account) else {
                return Ok(PlannedDelivery::default());
            };
            let mut object = Object::new(attributes_from(file.headers));
            (object.bytes, object.etag) = (file.contents.len() as u64, hex::encode(md5(file.contents)));
            object.external_blob = Some(file.blob.to_owned());
            let (source, mut encrypted) = ((sender, file.source_arn), None);
            if let Some(key) =
                self.new_delivery_key(&call, source, (&bucket, file.key), &EncryptionMembers::default()).await?
            {
                key.seal_record(&mut object)?;
                encrypted = Some(key.seal_contents(file.blob, Bytes::copy_from_slice(file.contents)).await?);
            }
            let mut plan = self.plan_write(&call, &bucket, (file.key, &Condition::default()), &mut object).await?;
            plan.ops.extend(self.notifier.notify(&call, &bucket, (file.key, &object), EventType::Put)?);
            Ok(PlannedDelivery { plan, encrypted })
        })
    }
}

/// A service that delivers to a bucket on behalf of an account.
#[derive(Clone, Copy)]
pub struct Sender<'a> {
    /// As `config.amazonaws.com`.
    pub service: &'a str,
    pub account: &'a AccountId,
}

impl Context {
    /// Writes an object with the bucket's default encryption, if the bucket's policy allows the service to.
    pub fn put_for<'a>(
        &'a self,
        sender: Sender<'a>,
        target: (&'a str, &'a str),
        headers: &'a BTreeMap<String, String>,
        contents: Bytes,
    ) -> BoxFuture<'a, Result<(), AwsError>> {
        self.put_encrypted_for(sender, target, headers, contents, None)
    }

    /// Like [`Context::put_for`], with an optional KMS key in place of the bucket's default. The policy of either key
    /// must allow the service `kms:GenerateDataKey`. Errors of the key are `AccessDenied` and `KMS.…`.
    pub fn put_encrypted_for<'a>(
        &'a self,
        sender: Sender<'a>,
        (bucket, key): (&'a str, &'a str),
        headers: &'a BTreeMap<String, String>,
        contents: Bytes,
        kms_key_arn: Option<&'a str>,
    ) -> BoxFuture<'a, Result<(), AwsError>> {
        Box::pin(async move {
            let call = self.internal_call(sender.account);
            let found = self.find_bucket(&call, bucket).await?.ok_or_else(|| errors::no_bucket(bucket))?.record;
            let members = kms_key_arn.map(EncryptionMembers::kms).unwrap_or_default();
            if !policies::allows_delivery(sender, &found, key, &members) {
                return Err(errors::denied());
            }
            // The service acts for the account as a whole, and not for one of its resources.
            let source_arn = call.scope.arn(sender.service.trim_end_matches(".amazonaws.com"), "*");
            let object_key = self.new_delivery_key(&call, (sender, &source_arn), (&found, key), &members).await?;
            let mut object = Object::new(attributes_from(headers));
            (object.bytes, object.etag) = (contents.len() as u64, hex::encode(md5(&contents)));
            let staged = Staged::in_memory(&found.account, contents, object_key.as_ref()).await?;
            self.write_object(
                &call,
                &found,
                (key, &Condition::default(), EventType::Put),
                object,
                staged,
                object_key.as_ref(),
            )
            .await
            .map(|_| ())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn http_headers_become_object_attributes() {
        let headers = [("content-type", "a/b"), ("x-amz-meta-signature", "ab"), ("x-other", "1")];
        let attributes = attributes_from(&headers.map(|(name, value)| (name.to_owned(), value.to_owned())).into());
        assert_eq!(attributes.headers, BTreeMap::from([("ContentType".to_owned(), "\"a/b\"".to_owned())]));
        assert_eq!(attributes.metadata, BTreeMap::from([("signature".to_owned(), "ab".to_owned())]));
    }
}
