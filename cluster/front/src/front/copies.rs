//! Responds to S3's copies, which can last longer than clients wait for a response.
//!
//! As at AWS, a long copy gets `200 OK` early, then spaces, and at last its result or its error as the body:
//! <https://docs.aws.amazon.com/AmazonS3/latest/API/API_CopyObject.html>.

use super::modelled::wire_error;
use crate::connection::{AnswerBody, Connection};
use crate::objects;
use breakwater_aws::call::RequestId;
use breakwater_aws::content::{Body, Content, ContentResponse, Piece};
use breakwater_aws::error::AwsError;
use breakwater_protocols::{Model, Operation, Protocol};
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Response, header};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;

/// The SDK for C++, and so pyarrow, gives up after three seconds below one byte a second.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);
const KEEP_ALIVE: &[u8] = b"        ";
/// Nothing may precede it, not even spaces.
const DECLARATION: &[u8] = b"<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n";

/// Resolves to the JSON of the operation's output.
type RunningCopy = BoxFuture<'static, Result<Vec<u8>, AwsError>>;

pub(super) struct Encoder {
    pub model: &'static Model,
    pub protocol: &'static dyn Protocol,
    pub operation: Operation<'static>,
    pub request_id: RequestId,
}

impl Encoder {
    fn encode(&self, output: &Value) -> Result<Response<Vec<u8>>, AwsError> {
        self.protocol.write(self.operation, output, self.request_id.as_str()).map_err(AwsError::internal)
    }

    fn encode_json(&self, json: &[u8]) -> Result<Response<Vec<u8>>, AwsError> {
        self.encode(&serde_json::from_slice(json).map_err(AwsError::internal)?)
    }

    pub(super) async fn respond_to_copy(
        self,
        mut copy: RunningCopy,
        content: &Content,
        connection: &Arc<Connection>,
    ) -> Result<Response<AnswerBody>, AwsError> {
        let early_output = loop {
            if let Ok(result) = timeout(KEEP_ALIVE_INTERVAL, &mut copy).await {
                return Ok(objects::with_body(self.encode_json(&result?)?, content.take_response(), connection));
            }
            if let Some(output) = content.take_early_output() {
                break output;
            }
        };
        let mut response = self.encode(&early_output)?;
        response.headers_mut().remove(header::CONTENT_LENGTH);
        let (sender, rest) = mpsc::channel(1);
        tokio::spawn(self.finish_copy(copy, sender));
        let body = Body::Pieces { first: Bytes::from_static(DECLARATION), rest };
        let content = ContentResponse { status: None, content_type: Some("application/xml"), body };
        Ok(objects::with_body(response, Some(content), connection))
    }

    /// Cancels the copy if the client disconnects.
    async fn finish_copy(self, mut copy: RunningCopy, body: mpsc::Sender<Piece>) {
        let result = loop {
            if let Ok(result) = timeout(KEEP_ALIVE_INTERVAL, &mut copy).await {
                break result;
            }
            if let Err(mpsc::error::TrySendError::Closed(_)) = body.try_send(Ok(Bytes::from_static(KEEP_ALIVE))) {
                return;
            }
        };
        let response = result.and_then(|json| self.encode_json(&json)).unwrap_or_else(|e| {
            let cause = e.cause.as_deref().unwrap_or_default();
            tracing::warn!(request_id = %self.request_id, code = %e.code, cause, "failed to copy object");
            self.protocol.write_error(self.model, &wire_error(e), self.request_id.as_str())
        });
        let document = response.body().strip_prefix(DECLARATION).unwrap_or(response.body());
        // Sending fails if the client has disconnected.
        let _ = body.send(Ok(Bytes::copy_from_slice(document))).await;
    }
}
