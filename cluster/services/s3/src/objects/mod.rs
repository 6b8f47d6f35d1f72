//! The operations on one object.

pub mod copy;
pub mod describe;
pub mod get;
pub mod put;
pub mod tags;

use crate::prelude::*;
use breakwater_aws::content::ContentResponse;

pub fn respond(call: &Call, response: ContentResponse) {
    if let Some(content) = &call.content {
        content.set_response(response);
    }
}
