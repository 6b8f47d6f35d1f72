//! Forwards the requests of programs in an instance to a service, with the identity of the instance.

use crate::host::{CALL_TIMEOUT, Control, Host, RunningInstance};
use breakwater_compute_contract::Failure;
use breakwater_types::AccountId;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use http::StatusCode;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;

/// Only root may bind the ports below this one.
const FIRST_UNPRIVILEGED_PORT: u16 = 1_024;

/// The account and id of the instance, and the body.
type Request = (AccountId, String, Vec<u8>);

pub struct Route {
    path: &'static str,
    /// The control nodes tell these calls from each other, and from those of the compute contract, by their group.
    group: u64,
    body_bytes_max: usize,
    is_root_only: bool,
    /// Whether every control node gets the request. The first response is returned.
    is_broadcast: bool,
}

static ROUTES: [Route; 2] = [
    // For cfn-init and cfn-signal.
    Route {
        path: "/latest/cloudformation",
        group: 1,
        body_bytes_max: 4 << 10,
        is_root_only: false,
        is_broadcast: false,
    },
    // For the platform engine. Responses have the environment's properties, and control nodes keep reports in memory.
    Route {
        path: "/latest/elasticbeanstalk",
        group: 3,
        body_bytes_max: 64 << 10,
        is_root_only: true,
        is_broadcast: true,
    },
];

impl Route {
    pub fn find(path: &str) -> Option<&'static Route> {
        ROUTES.iter().find(|route| route.path == path)
    }

    /// Returns the status and the body of the service's response.
    pub async fn forward(
        &self,
        host: &Host,
        instance: &RunningInstance,
        source_port: u16,
        body: Incoming,
    ) -> Result<(StatusCode, String), StatusCode> {
        if self.is_root_only && source_port >= FIRST_UNPRIVILEGED_PORT {
            return Err(StatusCode::FORBIDDEN);
        }
        let body =
            Limited::new(body, self.body_bytes_max).collect().await.map_err(|_| StatusCode::PAYLOAD_TOO_LARGE)?;
        let request = (instance.account.clone(), instance.id.clone(), body.to_bytes().to_vec());
        let response = match self.is_broadcast {
            true => broadcast(&host.control, self.group, &request).await,
            false => host.control.call_group(self.group, &request, CALL_TIMEOUT).await,
        };
        let (status, text) = response.map_err(|error| {
            tracing::debug!(%error, instance = instance.id, path = self.path, "failed to forward a request");
            StatusCode::SERVICE_UNAVAILABLE
        })?;
        Ok((StatusCode::from_u16(status).map_err(|_| StatusCode::BAD_GATEWAY)?, text))
    }
}

async fn broadcast(control: &Control, group: u64, request: &Request) -> Result<(u16, String), Failure> {
    // Each call is a task, so that neither the first response nor a closed connection cancels the others.
    let start = |node| {
        let (control, request) = (Control { transport: control.transport.clone(), nodes: vec![node] }, request.clone());
        tokio::spawn(async move { control.call_group::<(u16, String)>(group, &request, CALL_TIMEOUT).await })
    };
    let mut calls: FuturesUnordered<_> = control.nodes.iter().cloned().map(start).collect();
    let mut result = Err(Failure::retryable("there is no control node"));
    while let Some(finished) = calls.next().await {
        result = finished.unwrap_or_else(|error| Err(Failure::retryable(error)));
        if result.as_ref().is_ok_and(|(status, _)| *status < StatusCode::INTERNAL_SERVER_ERROR.as_u16()) {
            break;
        }
    }
    result
}
