//! What a request or an answer has beside its members: the contents of an object.

use bytes::Bytes;
use http::StatusCode;
use parking_lot::Mutex;
use tokio::sync::mpsc;

pub type Piece = Result<Bytes, Box<dyn std::error::Error + Send + Sync>>;

pub enum Body {
    Whole(Bytes),
    /// Piece by piece. An error cuts the connection: the client must not take it for the end.
    Pieces {
        first: Bytes,
        rest: mpsc::Receiver<Piece>,
    },
}

/// In place of the body that an operation's output would have.
pub struct Answer {
    /// In place of the model's.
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

/// Of a call whose operation has a body of bytes.
#[derive(Default)]
pub struct Content {
    pub sent: Bytes,
    pub document: Document,
    answer: Mutex<Option<Answer>>,
}

impl Content {
    pub fn new(sent: Bytes) -> Self {
        Content { sent, ..Content::default() }
    }

    pub fn of_document(document: Document) -> Self {
        Content { document, ..Content::default() }
    }

    pub fn answer(&self, answer: Answer) {
        *self.answer.lock() = Some(answer);
    }

    pub fn take_answer(&self) -> Option<Answer> {
        self.answer.lock().take()
    }
}

impl std::fmt::Debug for Content {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Content").field("bytes", &self.sent.len()).finish_non_exhaustive()
    }
}
