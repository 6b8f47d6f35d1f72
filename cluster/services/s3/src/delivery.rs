//! Delivers the files of other services, such as CloudTrail and Config, as objects.

use crate::checksums::md5;
use crate::encryption::{EncryptionMembers, Rule};
use crate::logging::{BatchKey, LOGGING_PRINCIPAL, LogTarget};
use crate::notifications::EventType;
use crate::policies;
use crate::prelude::*;
use crate::record::{Acl, Attributes, KeySource};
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
const BALANCER_LOGS: &str = "logdelivery.elasticloadbalancing.amazonaws.com";
const VENDED_LOGS: &str = "delivery.logs.amazonaws.com";
/// In the Regions from before August 2022, a policy may name this account instead of [`BALANCER_LOGS`].
const BALANCER_ACCOUNTS: &[(&str, &str)] = &[
    ("af-south-1", "098369216593"),
    ("ap-east-1", "754344448648"),
    ("ap-northeast-1", "582318560864"),
    ("ap-northeast-2", "600734575887"),
    ("ap-northeast-3", "383597477331"),
    ("ap-south-1", "718504428378"),
    ("ap-southeast-1", "114774131450"),
    ("ap-southeast-2", "783225319266"),
    ("ap-southeast-3", "589379963580"),
    ("ca-central-1", "985666609251"),
    ("eu-central-1", "054676820928"),
    ("eu-north-1", "897822967062"),
    ("eu-south-1", "635631232127"),
    ("eu-west-1", "156460612806"),
    ("eu-west-2", "652711504416"),
    ("eu-west-3", "009996457667"),
    ("me-south-1", "076674570225"),
    ("sa-east-1", "507241528517"),
    ("us-east-1", "127311923021"),
    ("us-east-2", "033677994240"),
    ("us-west-1", "027434742980"),
    ("us-west-2", "797873946194"),
];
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
    /// That resource's own key, which replaces the bucket's default.
    pub kms_key_id: Option<&'a str>,
}

#[derive(Default)]
pub struct PlannedDelivery {
    pub plan: Plan,
    /// With SSE-KMS, the blob must hold this instead of the file's contents.
    pub encrypted: Option<Bytes>,
    pub kms_key_arn: Option<String>,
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
            let service = sender.service.trim_end_matches(".amazonaws.com");
            let members = file.kms_key_id.map(|id| EncryptionMembers::of_resource(id, service, file.source_arn));
            let members = members.unwrap_or_default();
            let (mut encrypted, mut kms_key_arn) = (None, None);
            let source = (sender, file.source_arn);
            if let Some(key) = self.new_delivery_key(&call, source, (&bucket, file.key), &members).await? {
                if let KeySource::Kms(wrapped) = &key.encryption.source {
                    kms_key_arn = Some(wrapped.key_arn.clone());
                }
                key.seal_record(&mut object)?;
                encrypted = Some(key.seal_contents(file.blob, Bytes::copy_from_slice(file.contents)).await?);
            }
            let mut plan = self.plan_write(&call, &bucket, (file.key, &Condition::default()), &mut object).await?;
            plan.ops.extend(self.notifier.notify(&call, &bucket, (file.key, &object), EventType::Put)?);
            Ok(PlannedDelivery { plan, encrypted, kms_key_arn })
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

/// The principal that delivers a log.
#[derive(Clone, Copy)]
pub enum LogWriter<'a> {
    /// `source_arn` is `aws:SourceArn` in the policies of the bucket and of its KMS key.
    Service { name: &'a str, source_arn: &'a str },
    /// An account of AWS's own, as the one of Elastic Load Balancing in the Region.
    Account(&'a str),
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
            let found = self.find_target(sender.account, bucket).await?;
            let members = kms_key_arn.map(EncryptionMembers::kms).unwrap_or_default();
            // The service acts for the account as a whole, and not for one of its resources.
            let scope = Scope::new(sender.account.clone(), self.region.clone());
            let source_arn = match sender.service {
                BALANCER_LOGS => scope.arn("elasticloadbalancing", "loadbalancer/*"),
                VENDED_LOGS => scope.arn("logs", "*"),
                service => scope.arn(service.trim_end_matches(".amazonaws.com"), "*"),
            };
            let mut writers = vec![LogWriter::Service { name: sender.service, source_arn: &source_arn }];
            // An account of AWS's own can use no KMS key.
            if sender.service == BALANCER_LOGS && !Rule::of(&found)?.is_kms() {
                let own = BALANCER_ACCOUNTS.iter().find(|(region, _)| *region == self.region.as_str());
                writers.extend(own.map(|(_, account)| LogWriter::Account(account)));
            }
            let is_allowed = |writer: &LogWriter<'_>| {
                policies::allows_delivery((*writer, sender.account), (&found, key), &members, false)
            };
            let writer = (writers.into_iter().find(is_allowed).ok_or_else(errors::denied)?, sender.account);
            self.write_delivery(writer, (&found, key), &members, Object::new(attributes_from(headers)), contents).await
        })
    }

    /// Like [`Context::put_for`], for the log of one of an account's resources.
    pub fn put_log<'a>(
        &'a self,
        writer: LogWriter<'a>,
        account: &'a AccountId,
        (bucket, key): (&'a str, &'a str),
        headers: &'a BTreeMap<String, String>,
        contents: Bytes,
    ) -> BoxFuture<'a, Result<(), AwsError>> {
        Box::pin(async move {
            let found = self.find_log_target(writer, account, (bucket, key)).await?;
            let object = Object::new(attributes_from(headers));
            self.write_delivery((writer, account), (&found, key), &EncryptionMembers::default(), object, contents).await
        })
    }

    /// Fails if the bucket is missing, or its policy would refuse [`Context::put_log`].
    pub fn check_log_delivery<'a>(
        &'a self,
        writer: LogWriter<'a>,
        account: &'a AccountId,
        target: (&'a str, &'a str),
    ) -> BoxFuture<'a, Result<(), AwsError>> {
        Box::pin(async move { self.find_log_target(writer, account, target).await.map(drop) })
    }

    /// Writes a server access log, if the target's policy or its ACL allows that.
    pub async fn put_access_log(&self, batch: &BatchKey, target: &LogTarget, lines: Bytes) -> Result<(), AwsError> {
        let found = self.find_target(&batch.account, &target.target_bucket).await?;
        let key = target.object_key(batch, &self.region, self.clock.unix_ms());
        let source_arn = format!("arn:aws:s3:::{}", batch.bucket);
        let writer = (LogWriter::Service { name: LOGGING_PRINCIPAL, source_arn: &source_arn }, &batch.account);
        let members = EncryptionMembers::default();
        // Another account may have taken the name of a deleted target.
        if found.account != batch.account
            || !policies::allows_delivery(writer, (&found, &key), &members, found.grants_log_delivery()?)
        {
            return Err(errors::denied());
        }
        let headers = BTreeMap::from([("content-type".to_owned(), "text/plain".to_owned())]);
        let mut object = Object::new(attributes_from(&headers));
        let mut acl = Acl::private(found.owner_id());
        acl.grants.extend(target.grants()?);
        if !acl.is_private() && acl.check_not_blocked(&found).is_ok() {
            object.acl = Some(acl);
        }
        self.write_delivery(writer, (&found, &key), &members, object, lines).await
    }

    async fn find_target(&self, account: &AccountId, bucket: &str) -> Result<Bucket, AwsError> {
        let found = self.find_bucket(&self.internal_call(account), bucket).await?;
        Ok(found.ok_or_else(|| errors::no_bucket(bucket))?.record)
    }

    async fn find_log_target(
        &self,
        writer: LogWriter<'_>,
        account: &AccountId,
        (bucket, key): (&str, &str),
    ) -> Result<Bucket, AwsError> {
        let found = self.find_target(account, bucket).await?;
        // An account of AWS's own can use no KMS key.
        let lacks_key = matches!(writer, LogWriter::Account(_)) && Rule::of(&found)?.is_kms();
        if lacks_key
            || !policies::allows_delivery((writer, account), (&found, key), &EncryptionMembers::default(), false)
        {
            return Err(errors::denied());
        }
        Ok(found)
    }

    /// Writes an object whose delivery has been authorized.
    async fn write_delivery(
        &self,
        (writer, account): (LogWriter<'_>, &AccountId),
        (bucket, key): (&Bucket, &str),
        members: &EncryptionMembers,
        mut object: Object,
        contents: Bytes,
    ) -> Result<(), AwsError> {
        let call = self.internal_call(account);
        let object_key = match writer {
            LogWriter::Service { name, source_arn } => {
                self.new_delivery_key(&call, (Sender { service: name, account }, source_arn), (bucket, key), members)
                    .await?
            }
            LogWriter::Account(_) => None,
        };
        (object.bytes, object.etag) = (contents.len() as u64, hex::encode(md5(&contents)));
        let staged = Staged::in_memory(&bucket.account, contents, object_key.as_ref()).await?;
        let write = (key, &Condition::default(), EventType::Put);
        self.write_object(&call, bucket, write, object, staged, object_key.as_ref()).await.map(drop)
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
