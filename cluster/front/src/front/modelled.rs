//! Serves the services that AWS's models describe, in every protocol that their clients use.
//!
//! A request is decoded into the JSON of its operation, and the operation's JSON is encoded in the request's protocol.
//! The model also supplies the constraint checks, and the members that audit events omit.

use super::{Came, Front, Input, Origin, Slot};
use crate::absent;
use crate::answer::Answer;
use crate::body::BodyError;
use crate::connection::AnswerBody;
use crate::mount::{Mounted, Names};
use crate::objects;
use breakwater_aws::call::{Principal, RequestId};
use breakwater_aws::content::{Authentication, Content};
use breakwater_aws::error::{AwsError, Namespace};
use breakwater_protocols::{ErrorSource, Model, Operation, Protocol, Request, Violations, WireError};
use breakwater_signatures::{self as signatures, SignedObject, SignedRequest};
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderValue, header};
use std::borrow::Cow;
use std::sync::Arc;
use tokio::time::Instant;

/// Bodies up to this size are hashed on the request's task, and larger ones on a blocking thread.
const INLINE_HASH_BYTES_MAX: usize = 256 << 10;

fn wire_error(e: AwsError) -> WireError {
    let sent_by = match e.namespace {
        Namespace::Model => ErrorSource::Service,
        Namespace::Framework => ErrorSource::Framework,
        Namespace::Validation => ErrorSource::Validation,
        Namespace::Availability => ErrorSource::Availability,
    };
    WireError { code: e.code, message: e.message, status: e.status, sent_by, members: e.extra }
}

fn aws_error(e: WireError) -> AwsError {
    let namespace = match e.sent_by {
        ErrorSource::Service => Namespace::Model,
        ErrorSource::Framework => Namespace::Framework,
        ErrorSource::Validation => Namespace::Validation,
        ErrorSource::Availability => Namespace::Availability,
    };
    AwsError { namespace, extra: e.members, ..AwsError::new(e.code, e.status, e.message) }
}

/// EC2 has its own code for a missing member.
fn constraint_error(service: &str, violations: Violations) -> AwsError {
    match violations.0.iter().find(|violation| service == "ec2" && violation.is_missing) {
        Some(missing) => {
            let message = format!("The request must contain the parameter {}", missing.parameter);
            AwsError::client("MissingParameter", message)
        }
        None => aws_error(violations.into()),
    }
}

/// A request whose signature was verified.
struct VerifiedRequest<'a> {
    principal: Arc<Principal>,
    parts: Cow<'a, Parts>,
    body: Bytes,
    /// Set for S3, whose requests and responses can have raw bodies.
    content: Option<Arc<Content>>,
}

fn authentication(came: &Came<'_>, presigned_unix_s: Option<i64>) -> Authentication {
    let is_version_2 = signatures::is_legacy(came.parts.uri.query());
    let payload_hash = came.parts.headers.get("x-amz-content-sha256").and_then(|hash| hash.to_str().ok());
    Authentication {
        is_presigned: is_version_2 || presigned_unix_s.is_some(),
        is_version_2,
        presigned_unix_s,
        // A presigned URL without the header is verified as having an unsigned payload.
        payload_hash: payload_hash.filter(|_| !is_version_2).unwrap_or("UNSIGNED-PAYLOAD").to_owned(),
        tls_version: came.connection.tls.get().map(|tls| tls.version.trim_start_matches("TLSv").to_owned()),
    }
}

impl Front {
    /// Handles a request for a service that has a model.
    pub(super) async fn work_modelled(
        self: &Arc<Self>,
        mount: &Arc<dyn Mounted>,
        model: &'static Model,
        came: Came<'_>,
        slot: Slot,
    ) -> Answer {
        let request = Request { parts: came.parts, body: came.body };
        let Some(protocol) = model.protocol(&request) else { return Answer::NotFound };
        let id = came.request_id;
        let result = self.call_modelled(mount, model, protocol, came, slot).await;
        let service = mount.names().service;
        let mut response = result.unwrap_or_else(|e| {
            if e.status >= 500 {
                let cause = e.cause.as_deref().unwrap_or_default();
                tracing::warn!(request_id = %id, service, code = %e.code, cause, "failed");
            }
            protocol.write_error(model, &wire_error(e), id.as_str()).map(AnswerBody::whole)
        });
        response.headers_mut().insert(header::SERVER, HeaderValue::from_static("Server"));
        if service == objects::SERVICE
            && let Ok(region) = HeaderValue::from_str(self.scope.region.as_str())
        {
            response.headers_mut().insert(objects::REGION, region);
        }
        Answer::Whole(response)
    }

    /// Rejects an upload that is too large, or for which there is no memory.
    pub(super) fn refuse_object(&self, parts: &Parts, error_kind: &BodyError, id: &RequestId) -> Answer {
        let Some((mount, model)) = self.mounts.modelled(parts) else { return Answer::NotFound };
        let error = match error_kind {
            BodyError::TooLarge => {
                let mib_max = self.limits.object_bytes_max >> 20;
                let message = format!("One request can upload at most {mib_max} MiB. Upload larger objects in parts.");
                AwsError::new("EntityTooLarge", 400, message)
            }
            _ => AwsError::throttling(),
        };
        self.metrics.refused(mount.names().service, error.code.clone());
        let Some(protocol) = model.protocol(&Request { parts, body: b"" }) else { return Answer::NotFound };
        Answer::Whole(protocol.write_error(model, &wire_error(error), id.as_str()).map(AnswerBody::whole))
    }

    async fn call_modelled(
        self: &Arc<Self>,
        mount: &Arc<dyn Mounted>,
        model: &'static Model,
        protocol: &dyn Protocol,
        came: Came<'_>,
        slot: Slot,
    ) -> Result<http::Response<AnswerBody>, AwsError> {
        let names = mount.names();
        let refused = |e: AwsError| {
            self.metrics.refused(names.service, e.code.clone());
            e
        };
        let is_s3 = names.service == objects::SERVICE;
        let addressed =
            if is_s3 { objects::normalized(came.parts).map_err(refused)? } else { Cow::Borrowed(came.parts) };
        let request = Request { parts: &addressed, body: came.body };
        let operation = protocol.operation(model, &request).map_err(|e| refused(aws_error(e)))?;
        let Some(index) = mount.find(operation.name()) else {
            let missing = absent::operation(operation.name());
            // S3's clients would report the usual error code as a malformed request.
            let code = if is_s3 { absent::CODE.into() } else { missing.code.clone() };
            let status = if is_s3 { 501 } else { missing.status };
            return Err(refused(AwsError { code, status, ..missing }));
        };
        let verified = if is_s3 {
            self.verify_object(operation, addressed, &came).await
        } else {
            let unsigned = mount.operation(index).unsigned;
            self.verify_modelled(names, unsigned, &came).map(|principal| VerifiedRequest {
                principal,
                parts: addressed,
                body: came.body.clone(),
                content: None,
            })
        };
        let VerifiedRequest { principal, parts, body, content } = verified.map_err(refused)?;
        let request = Request { parts: &parts, body: &body };
        let input = protocol.read(operation, &request).map_err(|e| refused(aws_error(e)))?;
        operation.check(&input).map_err(|e| refused(constraint_error(names.service, e)))?;
        let origin = Origin {
            request_id: came.request_id,
            source: came.source,
            tls: came.connection.tls.get().cloned(),
            host: came.parts.headers.get(header::HOST).and_then(|host| host.to_str().ok()).map(str::to_owned),
            user_agent: came.parts.headers.get(header::USER_AGENT).cloned(),
            provenance: breakwater_aws::Provenance {
                referer: came.parts.headers.get(header::REFERER).cloned(),
                ..Default::default()
            },
        };
        let input = Input { json: Bytes::from(input.to_string()), value: Some(input), content: content.clone() };
        let json = self.perform(mount, index, principal, input, origin, slot).await?;
        let output = serde_json::from_slice(&json).map_err(AwsError::internal)?;
        let response = protocol.write(operation, &output, came.request_id.as_str()).map_err(AwsError::internal)?;
        let own_body = content.and_then(|content| content.take_response());
        Ok(objects::with_body(response, own_body, came.connection))
    }

    fn verify_modelled(&self, names: &Names, unsigned: bool, came: &Came<'_>) -> Result<Arc<Principal>, AwsError> {
        let signed = SignedRequest {
            method: came.parts.method.as_str(),
            path: came.parts.uri.path(),
            query: came.parts.uri.query(),
            headers: &came.parts.headers,
            body: came.sent,
        };
        match &self.anybody {
            Some(anybody) => Ok(anybody.clone()),
            None if unsigned => match self.unsigned.take(came.source.ip(), Instant::now()) {
                true => Ok(self.anonymous.clone()),
                false => Err(AwsError::throttling()),
            },
            None => self.verifier.verify(names.service, names.global, &signed),
        }
    }

    /// Verifies the signature of an S3 request, which can mean hashing the whole body.
    async fn verify_object<'a>(
        self: &Arc<Self>,
        operation: Operation<'_>,
        addressed: Cow<'a, Parts>,
        came: &Came<'_>,
    ) -> Result<VerifiedRequest<'a>, AwsError> {
        if signatures::is_unsigned(&came.parts.headers, came.parts.uri.query()) {
            return Err(AwsError::new("AccessDenied", 403, "Access Denied"));
        }
        let (front, signed, sent) = (self.clone(), came.parts.clone(), came.sent.clone());
        let path = addressed.uri.path().to_owned();
        let verify = move || {
            let request = SignedRequest {
                method: signed.method.as_str(),
                path: signed.uri.path(),
                query: signed.uri.query(),
                headers: &signed.headers,
                body: &sent,
            };
            let SignedObject { principal, chunks, presigned_unix_s } = front.verifier.verify_object(&request, &path)?;
            let (body, trailers) = match chunks {
                Some(chunks) => chunks.read(&sent)?,
                None => (sent, Vec::new()),
            };
            Ok((principal, body, trailers, presigned_unix_s))
        };
        let verified = match came.sent.len() < INLINE_HASH_BYTES_MAX {
            true => verify(),
            false => tokio::task::spawn_blocking(verify).await.map_err(AwsError::internal)?,
        };
        let (principal, body, trailers, presigned_unix_s) = verified?;
        let mut parts = addressed;
        if !trailers.is_empty() {
            objects::add_trailers(&mut parts.to_mut().headers, trailers);
        }
        let (body, mut content) = match operation.takes_bytes() {
            true => (Bytes::new(), Content::new(body)),
            false => (body.clone(), Content::of_document(objects::document(&parts.headers, body))),
        };
        content.authentication = Some(authentication(came, presigned_unix_s));
        Ok(VerifiedRequest { principal, parts, body, content: Some(Arc::new(content)) })
    }
}
