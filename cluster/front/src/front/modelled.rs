//! Services whose requests and answers AWS's model describes, in every protocol that their clients speak.
//!
//! Reads a request into the JSON of its operation, and writes the operation's JSON as the protocol has it. Constraint checks
//! and the members that events leave out come from the model too.

use super::{Came, Front, Input, Origin, Slot};
use crate::absent;
use crate::answer::Answer;
use crate::body::BodyError;
use crate::connection::AnswerBody;
use crate::mount::{Mounted, Names};
use crate::objects;
use breakwater_aws::call::{Principal, RequestId};
use breakwater_aws::content::Content;
use breakwater_aws::error::{AwsError, Namespace};
use breakwater_protocols::{ErrorSource, Model, Operation, Protocol, Request, WireError};
use breakwater_signatures::{self as signatures, SignedObject, SignedRequest};
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderValue, header};
use std::borrow::Cow;
use std::sync::Arc;
use tokio::time::Instant;

/// Bodies up to this size are hashed where they came.
const QUICK_BYTES_MAX: usize = 256 << 10;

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

/// A request whose signature was verified.
struct Told<'a> {
    principal: Arc<Principal>,
    parts: Cow<'a, Parts>,
    body: Bytes,
    /// Where a part of the request or of the answer is bytes.
    content: Option<Arc<Content>>,
}

impl Front {
    /// Answers a request for a service that has a model.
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
        let answered = self.call_modelled(mount, model, protocol, came, slot).await;
        let service = mount.names().service;
        let mut response = answered.unwrap_or_else(|e| {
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

    /// For an object that there is no room for.
    pub(super) fn refuse_object(&self, parts: &Parts, why: &BodyError, id: &RequestId) -> Answer {
        let Some((mount, model)) = self.mounts.modelled(parts) else { return Answer::NotFound };
        let error = match why {
            BodyError::TooLarge => {
                let most = self.limits.object_bytes_max >> 20;
                let message = format!("One request can bring {most} MiB at most. Upload larger objects in parts.");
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
        let is_object = names.service == objects::SERVICE;
        let addressed =
            if is_object { objects::normalized(came.parts).map_err(refused)? } else { Cow::Borrowed(came.parts) };
        let request = Request { parts: &addressed, body: came.body };
        let operation = protocol.operation(model, &request).map_err(|e| refused(aws_error(e)))?;
        let Some(index) = mount.find(operation.name()) else {
            let absence = absent::operation(operation.name());
            // S3's clients take the usual error for a mistake of theirs.
            let code = if is_object { absent::CODE.into() } else { absence.code.clone() };
            let status = if is_object { 501 } else { absence.status };
            return Err(refused(AwsError { code, status, ..absence }));
        };
        let told = if is_object {
            self.verify_object(operation, addressed, &came).await
        } else {
            let unsigned = mount.operation(index).unsigned;
            self.verify_modelled(names, unsigned, &came).map(|principal| Told {
                principal,
                parts: addressed,
                body: came.body.clone(),
                content: None,
            })
        };
        let Told { principal, parts, body, content } = told.map_err(refused)?;
        let request = Request { parts: &parts, body: &body };
        let input = protocol.read(operation, &request).map_err(|e| refused(aws_error(e)))?;
        operation.check(&input).map_err(|e| refused(aws_error(e.into())))?;
        let origin = Origin {
            request_id: came.request_id,
            source: came.source,
            tls: came.connection.tls.get().cloned(),
            host: came.parts.headers.get(header::HOST).and_then(|host| host.to_str().ok()).map(str::to_owned),
            user_agent: came.parts.headers.get(header::USER_AGENT).cloned(),
            provenance: breakwater_aws::Provenance {
                referer: came.parts.headers.get(header::REFERER).cloned(),
                called_via: None,
            },
        };
        let input = Input { json: Bytes::from(input.to_string()), value: Some(input), content: content.clone() };
        let json = self.perform(mount, index, principal, input, origin, slot).await?;
        let output = serde_json::from_slice(&json).map_err(AwsError::internal)?;
        let response = protocol.write(operation, &output, came.request_id.as_str()).map_err(AwsError::internal)?;
        let answer = content.and_then(|content| content.take_response());
        Ok(objects::answered(response, answer, came.connection))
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

    /// Hashes the whole body, which takes a while.
    async fn verify_object<'a>(
        self: &Arc<Self>,
        operation: Operation<'_>,
        addressed: Cow<'a, Parts>,
        came: &Came<'_>,
    ) -> Result<Told<'a>, AwsError> {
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
            let SignedObject { principal, chunks, .. } = front.verifier.verify_object(&request, &path)?;
            let (body, trailers) = match chunks {
                Some(chunks) => chunks.read(&sent)?,
                None => (sent, Vec::new()),
            };
            Ok((principal, body, trailers))
        };
        let verified = match came.sent.len() < QUICK_BYTES_MAX {
            true => verify(),
            false => tokio::task::spawn_blocking(verify).await.map_err(AwsError::internal)?,
        };
        let (principal, body, trailers) = verified?;
        let mut parts = addressed;
        if !trailers.is_empty() {
            objects::add_trailers(&mut parts.to_mut().headers, trailers);
        }
        let (body, content) = match operation.takes_bytes() {
            true => (Bytes::new(), Content::new(body)),
            false => (body.clone(), Content::of_document(objects::document(&parts.headers, body))),
        };
        Ok(Told { principal, parts, body, content: Some(Arc::new(content)) })
    }
}
