//! The raw body that a request or a response carries beside its members, such as the contents of an S3 object.

use bytes::Bytes;
use http::StatusCode;
use parking_lot::Mutex;
use tokio::sync::mpsc;

pub type Piece = Result<Bytes, Box<dyn std::error::Error + Send + Sync>>;

pub enum Body {
    Whole(Bytes),
    /// A streamed body. An error closes the connection, so that the client doesn't mistake it for the end of the body.
    Pieces {
        first: Bytes,
        rest: mpsc::Receiver<Piece>,
    },
}

/// Replaces the body that would be serialized from the operation's output.
pub struct ContentResponse {
    /// Overrides the status code in the model.
    pub status: Option<StatusCode>,
    pub content_type: Option<&'static str>,
    pub body: Body,
}

/// A request body that holds members, with the checksums that the client sent for it.
#[derive(Default)]
pub struct Document {
    pub body: Bytes,
    /// Header names in lower case, with their values.
    pub checksums: Vec<(String, String)>,
}

/// How a client signed and sent a request. S3's policies have condition keys for this.
pub struct Authentication {
    /// Whether the signature is in the query string.
    pub is_presigned: bool,
    pub is_version_2: bool,
    /// When a presigned URL was signed. Version 2 signatures have no such time.
    pub presigned_unix_s: Option<i64>,
    /// The `x-amz-content-sha256` header.
    pub payload_hash: String,
    /// As `1.3`. None for plain HTTP.
    pub tls_version: Option<String>,
}

/// The request and response bodies of a call whose operation transfers raw bytes.
#[derive(Default)]
pub struct Content {
    pub sent: Bytes,
    pub document: Document,
    /// None if another service of the region calls.
    pub authentication: Option<Authentication>,
    response: Mutex<Option<ContentResponse>>,
}

impl Content {
    pub fn new(sent: Bytes) -> Self {
        Content { sent, ..Content::default() }
    }

    pub fn of_document(document: Document) -> Self {
        Content { document, ..Content::default() }
    }

    pub fn set_response(&self, response: ContentResponse) {
        *self.response.lock() = Some(response);
    }

    pub fn take_response(&self) -> Option<ContentResponse> {
        self.response.lock().take()
    }
}

impl std::fmt::Debug for Content {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Content").field("bytes", &self.sent.len()).finish_non_exhaustive()
    }
}
