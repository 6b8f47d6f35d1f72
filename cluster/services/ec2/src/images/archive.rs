//! The object in S3 that an import reads, with the permissions of the principal that started it.

use crate::context::Context;
use crate::errors::invalid_value;
use breakwater_aws::{AwsError, Call, Identity, Principal, Session, SessionMore};
use breakwater_compute_contract::images::ARCHIVE_READ_BYTES;
use breakwater_resources::{Connection, ServiceRequest};
use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::net::SocketAddr;
use std::sync::Arc;

const CALLER: &str = "ec2.amazonaws.com";
const ARCHIVE_BYTES_MAX: u64 = 2 << 30;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Archive {
    pub bucket: String,
    pub key: String,
    pub size_bytes: u64,
    /// Reads fail if the object is replaced.
    etag: String,
    access_key_id: String,
    account: AccountId,
    principal_arn: String,
    /// It lacks the secret access key.
    session: Option<(Session, SessionMore)>,
    source: SocketAddr,
    is_secure: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct HeadResponse {
    content_length: u64,
    e_tag: String,
}

impl Archive {
    pub async fn open(ctx: &Context, call: &Call, bucket: &str, key: &str) -> Result<Archive, AwsError> {
        let client = ctx.platform.clients(CALLER).as_caller(call);
        let head = client.call::<HeadResponse>("s3", "HeadObject", json!({"Bucket": bucket, "Key": key})).await;
        let head = head.map_err(unreadable)?;
        if !(1..=ARCHIVE_BYTES_MAX).contains(&head.content_length) {
            return Err(invalid_value(format!("An archive must have between 1 and {ARCHIVE_BYTES_MAX} bytes.")));
        }
        let session = call.principal.session.as_deref().map(|session| {
            (Session { secret: String::new(), more: SessionMore::default(), ..session.clone() }, session.more.clone())
        });
        Ok(Archive {
            bucket: bucket.to_owned(),
            key: key.to_owned(),
            size_bytes: head.content_length,
            etag: head.e_tag,
            access_key_id: call.principal.access_key_id.clone(),
            account: call.principal.account.clone(),
            principal_arn: call.principal.arn.clone(),
            session,
            source: call.source,
            is_secure: call.secure,
        })
    }

    fn principal(&self) -> Principal {
        let session = self.session.clone().map(|(session, more)| Arc::new(Session { more, ..session }));
        let role = session.as_ref().and_then(|session| session.role.clone()).map(|(name, _)| Identity::Role(name));
        Principal {
            access_key_id: self.access_key_id.clone(),
            account: self.account.clone(),
            arn: self.principal_arn.clone(),
            identity: role.or_else(|| Identity::of_arn(&self.principal_arn)).unwrap_or(Identity::Anonymous),
            session,
        }
    }

    pub async fn read(&self, ctx: &Context, offset: u64) -> Result<Vec<u8>, AwsError> {
        let range = format!("bytes={offset}-{}", offset.saturating_add(ARCHIVE_READ_BYTES - 1));
        let request = ServiceRequest {
            caller: CALLER,
            principal: Arc::new(self.principal()),
            is_forwarded: true,
            connection: Some(Connection { source: self.source, secure: self.is_secure }),
            service: "s3",
            operation: "GetObject",
            input: json!({"Bucket": self.bucket, "Key": self.key, "Range": range, "IfMatch": self.etag}),
        };
        ctx.platform.gateway.get_object(request, ARCHIVE_READ_BYTES as usize).await.map_err(unreadable)
    }
}

fn unreadable(error: AwsError) -> AwsError {
    if error.status >= 500 {
        return error;
    }
    AwsError::client("InvalidParameter", format!("The S3 object cannot be read: {}: {}", error.code, error.message))
}
