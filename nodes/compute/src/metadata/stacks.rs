//! Forwards the requests of `cfn-init` and `cfn-signal` to CloudFormation, with the identity of their instance.

use crate::host::{CALL_TIMEOUT, Host, RunningInstance};
use http::StatusCode;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;

pub const PATH: &str = "/latest/cloudformation";
/// The control nodes tell these calls from those of the compute contract by their group.
const GROUP: u64 = 1;
const BODY_BYTES_MAX: usize = 4_096;

/// Returns the status and the body of CloudFormation's response.
pub async fn forward(
    host: &Host,
    instance: &RunningInstance,
    body: Incoming,
) -> Result<(StatusCode, String), StatusCode> {
    let body = Limited::new(body, BODY_BYTES_MAX).collect().await.map_err(|_| StatusCode::PAYLOAD_TOO_LARGE)?;
    let request = (&instance.account, &instance.id, body.to_bytes().to_vec());
    let (status, text) = host.control.call_group(GROUP, &request, CALL_TIMEOUT).await.map_err(|error| {
        tracing::debug!(%error, instance = instance.id, "failed to forward a request to CloudFormation");
        StatusCode::SERVICE_UNAVAILABLE
    })?;
    Ok((StatusCode::from_u16(status).map_err(|_| StatusCode::BAD_GATEWAY)?, text))
}
