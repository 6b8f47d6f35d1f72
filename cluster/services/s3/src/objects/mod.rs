//! The operations on one object.

pub mod copy;
pub mod describe;
pub mod get;
pub mod put;
pub mod tags;

use crate::prelude::*;
use breakwater_aws::content::ContentResponse;
use bytes::Bytes;

pub fn sent(call: &Call) -> Bytes {
    call.content.as_ref().map(|content| content.sent.clone()).unwrap_or_default()
}

pub fn respond(call: &Call, response: ContentResponse) {
    if let Some(content) = &call.content {
        content.set_response(response);
    }
}
