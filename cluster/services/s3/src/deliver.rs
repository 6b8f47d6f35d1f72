//! Files that other services of the region keep, as objects of the buckets that they are meant for.

use crate::checksums::md5;
use crate::policies;
use crate::prelude::*;
use crate::record::About;
use crate::versions::{Condition, Plan};
use breakwater_aws::{Identity, Principal, RequestId};
use breakwater_types::{AccountId, Scope};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use tokio::time::Instant;

const PATIENCE: Duration = Duration::from_secs(10);
const METADATA: &str = "x-amz-meta-";

/// A file, whose contents are in a blob of their own.
#[derive(Clone, Copy)]
pub struct File<'a> {
    pub key: &'a str,
    pub blob: &'a str,
    pub contents: &'a [u8],
    /// Headers in lower case.
    pub described: &'a BTreeMap<String, String>,
}

fn about(described: &BTreeMap<String, String>) -> About {
    let mut about = About::default();
    for (name, value) in described {
        match (&**name, name.strip_prefix(METADATA)) {
            (_, Some(name)) => drop(about.metadata.insert(name.to_owned(), value.clone())),
            ("content-type", _) => drop(about.headers.insert("ContentType".to_owned(), json!(value).to_string())),
            ("content-encoding", _) => {
                drop(about.headers.insert("ContentEncoding".to_owned(), json!(value).to_string()))
            }
            _ => {}
        }
    }
    about
}

impl Context {
    /// What the region does without anybody's request.
    pub fn own_call(&self, account: &AccountId) -> Call {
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
            deadline: Instant::now() + PATIENCE,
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

    /// What makes a file an object, for the transaction that keeps its blob. Nothing where the account has no such bucket.
    pub fn delivery<'a>(
        &'a self,
        account: &'a AccountId,
        bucket: &'a str,
        file: File<'a>,
    ) -> BoxFuture<'a, Result<Plan, AwsError>> {
        Box::pin(async move {
            let call = self.own_call(account);
            let found = self.find_bucket(&call, bucket).await?.map(|found| found.record);
            let Some(bucket) = found.filter(|bucket| bucket.account == *account) else { return Ok(Plan::default()) };
            let mut object = Object::new(about(file.described));
            (object.bytes, object.etag) = (file.contents.len() as u64, hex::encode(md5(file.contents)));
            object.borrowed = Some(file.blob.to_owned());
            self.plan_write(&call, &bucket, (file.key, &Condition::default()), &mut object).await
        })
    }
}

/// A service of the region that has something to put into a bucket for an account.
#[derive(Clone, Copy)]
pub struct Sender<'a> {
    /// As `config.amazonaws.com`.
    pub service: &'a str,
    pub account: &'a AccountId,
}

impl Context {
    /// Puts an object if the bucket's policy lets the service do that.
    pub fn put_for<'a>(
        &'a self,
        sender: Sender<'a>,
        (bucket, key): (&'a str, &'a str),
        described: &'a BTreeMap<String, String>,
        contents: Bytes,
    ) -> BoxFuture<'a, Result<(), AwsError>> {
        Box::pin(async move {
            let call = self.own_call(sender.account);
            let found = self.find_bucket(&call, bucket).await?.ok_or_else(|| errors::no_bucket(bucket))?.record;
            if !policies::lets(sender, &found, key) {
                return Err(errors::denied());
            }
            let mut object = Object::new(about(described));
            (object.bytes, object.etag) = (contents.len() as u64, hex::encode(md5(&contents)));
            self.write_object(&call, &found, (key, &Condition::default()), object, contents).await.map(|_| ())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_told_as_those_of_objects() {
        let described = [("content-type", "a/b"), ("x-amz-meta-signature", "ab"), ("x-other", "1")];
        let about = about(&described.map(|(name, value)| (name.to_owned(), value.to_owned())).into());
        assert_eq!(about.headers, BTreeMap::from([("ContentType".to_owned(), "\"a/b\"".to_owned())]));
        assert_eq!(about.metadata, BTreeMap::from([("signature".to_owned(), "ab".to_owned())]));
    }
}
