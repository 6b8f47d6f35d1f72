//! Streams objects for callers in this process that were authenticated without a signature, such as the console.

use super::{Front, Input, Origin};
use crate::connection::{Connection, RouteBody};
use crate::objects;
use crate::upload::Upload;
use breakwater_aws::call::Principal;
use breakwater_aws::content::{Content, RequestBody};
use breakwater_aws::error::AwsError;
use breakwater_build::boxed;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Either};
use hyper::body::Incoming;
use std::sync::Arc;

impl Front {
    /// Returns the body of a route's request as contents, which may take as long as the client keeps sending.
    pub fn stream_body(&self, request: Request<Incoming>) -> RequestBody {
        let (mut parts, body) = request.into_parts();
        let connection = parts.extensions.remove::<Arc<Connection>>().unwrap_or_else(Connection::new);
        Upload::new(Either::Left(body), &parts.headers, &connection, self.limits.body_timeout).into_body()
    }

    /// Like [`Front::call`], for PutObject.
    #[boxed]
    pub async fn upload(
        self: Arc<Self>,
        principal: Arc<Principal>,
        request: Bytes,
        body: RequestBody,
        origin: Origin,
    ) -> Result<Vec<u8>, AwsError> {
        let input = Input { json: request, value: None, content: Some(Arc::new(Content::streamed(body))) };
        self.call_with(objects::SERVICE, "PutObject", principal, input, origin).await
    }

    /// Like [`Front::call`], for GetObject. Returns the operation's JSON and the object's contents.
    #[boxed]
    pub async fn download(
        self: Arc<Self>,
        principal: Arc<Principal>,
        request: Bytes,
        origin: Origin,
    ) -> Result<(Vec<u8>, RouteBody), AwsError> {
        let content = Arc::new(Content::default());
        let input = Input { json: request, value: None, content: Some(content.clone()) };
        let json = self.call_with(objects::SERVICE, "GetObject", principal, input, origin).await?;
        // The route that returns this body tracks the phase of the real connection.
        let response = objects::with_body(Response::default(), content.take_response(), &Connection::new());
        Ok((json, response.into_body().boxed()))
    }
}
