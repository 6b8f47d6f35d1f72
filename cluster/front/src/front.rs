//! The way of a request: read → route → authenticate → decode → authorize → operation → encode.
//!
//! A [`Front`] is the process's; any number of [`crate::server::Server`]s (with TLS and without) may stand before it.

mod builder;
mod copies;
mod modelled;
mod rehearsal;
mod slots;
mod transfers;
mod web;

pub use builder::FrontBuilder;
pub use web::{Next, Received, WebHandler};

use crate::absent;
use crate::addresses::Addresses;
use crate::answer::{self, Answer, Format};
use crate::body::{Bodies, BodyError, HeldBody, Room, Sent};
use crate::connection::{AnswerBody, Connection, Phase};
use crate::faults::DrawnFaults;
use crate::limits::Limits;
use crate::metrics::Metrics;
use crate::mount::{Described, Mount};
use crate::mounts::{Mounts, Target};
use crate::objects;
use crate::pages::PageCut;
use crate::rate_limits::RateLimits;
use crate::relay::{self, Relay, RelayedRequest, RelayedResponse};
use crate::upload::Upload;
use crate::vpc_sources::VpcSources;
use breakwater_aws::arn::Arn;
use breakwater_aws::audit::{self, Pending, Recorder};
use breakwater_aws::authorize::{About, Authorizer};
use breakwater_aws::call::{Call, Principal, RequestId};
use breakwater_aws::content::Content;
use breakwater_aws::error::AwsError;
use breakwater_aws::mount::Route;
use breakwater_aws::operation::{Access, Plane, Protocol};
use breakwater_aws::query::{self, Form};
use breakwater_aws::usage::{Usage, Used};
use breakwater_build::boxed;
use breakwater_faults_contract::api::ApiFaults;
use breakwater_protocols::Side;
use breakwater_rehearsal::Rehearsals;
use breakwater_runtime::request;
use breakwater_runtime::stuck::{self, Work};
use breakwater_signatures::{self as signatures, GLOBAL_REGION, SignedRequest, Verifier};
use breakwater_types::{AccountId, Scope, SharedClock};
use bytes::Bytes;
use futures::FutureExt;
use http::request::Parts;
use http::{Method, Request, Response, StatusCode, header};
use hyper::body::Incoming;
use slots::Slot;
use std::future::Future;
use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::Instant;
use tracing::Instrument;

/// How long an event of a call without time may take.
const RECORDING: Duration = Duration::from_secs(1);

/// The edge asks here whether requests may be sent to this process.
pub const HEALTH_PATH: &str = "/_breakwater/health";

/// Where a call comes from.
#[derive(Clone, Debug)]
pub struct Origin {
    pub request_id: RequestId,
    pub source: SocketAddr,
    /// Where the client spoke TLS.
    pub tls: Option<audit::Tls>,
    /// The host that the client named.
    pub host: Option<String>,
    pub user_agent: Option<http::HeaderValue>,
    pub provenance: breakwater_aws::Provenance,
}

/// Whose caller hung up leaves an event too.
struct Unanswered<'a> {
    recorder: &'a Arc<dyn Recorder>,
    call: &'a Call,
    armed: bool,
}

impl Unanswered<'_> {
    fn disarm(&mut self) {
        self.armed = false;
    }
}

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        let Some(pending) = self.call.audit.as_ref().filter(|pending| self.armed && !pending.is_written()) else {
            return;
        };
        if pending.data.is_some() {
            // Only where this process ends, a handler panicked, or the client of a waiting call has disconnected.
            return self.recorder.offer(self.call, Err(&AwsError::internal("the call was given up")));
        }
        // What it has done by then, if anything, tells of itself under the same id.
        let events = self.call.events(Err(&AwsError::internal("the caller hung up")));
        let recorder = self.recorder.clone();
        tokio::spawn(async move {
            if let Err(e) = recorder.record(events, Instant::now() + RECORDING).await {
                tracing::warn!(error = %e, "the event of a call without an answer is lost");
            }
        });
    }
}

type Recorded = Pin<Box<dyn Future<Output = Result<(), AwsError>> + Send>>;

/// Events that are being recorded. Where the caller hangs up meanwhile, that goes on: no second event may say that the call
/// failed.
struct Recording(Option<Recorded>);

impl Future for Recording {
    type Output = Result<(), AwsError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let Some(recording) = &mut self.0 else { return Poll::Ready(Ok(())) };
        let polled = recording.as_mut().poll(context);
        if polled.is_ready() {
            self.0 = None;
        }
        polled
    }
}

impl Drop for Recording {
    fn drop(&mut self) {
        if let Some(recording) = self.0.take() {
            tokio::spawn(async move {
                if let Err(e) = recording.await {
                    tracing::warn!(error = %e, "the event of a call without an answer is lost");
                }
            });
        }
    }
}

type Ready = Arc<dyn Fn() -> bool + Send + Sync>;

pub struct Front {
    scope: Arc<Scope>,
    /// Who calls what needs no signature.
    anonymous: Arc<Principal>,
    verifier: Verifier,
    authorizer: Arc<dyn Authorizer>,
    recorder: Arc<dyn Recorder>,
    clock: SharedClock,
    limits: Limits,
    metrics: Metrics,
    mounts: Mounts,
    routes: Vec<(String, Arc<dyn Route>)>,
    web: Vec<Arc<dyn WebHandler>>,
    ready: Ready,
    is_isolated: Ready,
    usage: Arc<dyn Usage>,
    faults: Arc<ApiFaults>,
    rehearsals: Arc<Rehearsals>,
    rate_limits: RateLimits,
    key_check: Option<rehearsal::KeyCheck>,
    pub(crate) vpc_sources: Option<Box<dyn VpcSources>>,
    /// Only where nothing is checked.
    anybody: Option<Arc<Principal>>,
    draining: AtomicBool,
    in_flight: AtomicUsize,
    waiting: AtomicUsize,
    /// Calls that need no signature: anybody can send them, and each costs a verification and leaves an event.
    unsigned: Addresses,
    bodies: Bodies,
    health: Bytes,
}

impl std::fmt::Debug for Front {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Front").field("scope", &self.scope).field("limits", &self.limits).finish_non_exhaustive()
    }
}

/// A request, as it was read.
struct Came<'a> {
    parts: &'a Parts,
    /// As it was signed.
    sent: &'a Bytes,
    body: &'a Bytes,
    /// The address's query, where that is the form.
    query: Option<&'a str>,
    request_id: RequestId,
    source: SocketAddr,
    connection: &'a Arc<Connection>,
    format: Format,
}

/// What an operation is asked, in its JSON.
struct Input {
    /// Beside it.
    content: Option<Arc<Content>>,
    json: Bytes,
    /// The same, where it has been read already.
    value: Option<serde_json::Value>,
}

impl Front {
    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    pub fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// From now on the health page says no, and every answer closes its connection.
    pub fn start_draining(&self) {
        self.draining.store(true, Ordering::Relaxed);
    }

    pub fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Relaxed)
    }

    /// Waits until nothing is in progress: calls that another front door relayed have no connection that a drain sees.
    #[boxed]
    pub async fn idle(&self, bound: Duration) {
        let deadline = Instant::now() + bound;
        while self.in_flight.load(Ordering::Relaxed) > 0 && Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    pub fn is_ready(&self) -> bool {
        !self.is_draining() && (self.ready)()
    }

    /// Answers one request. An error means that the connection is of no more use: the body ended early.
    pub async fn serve(
        self: &Arc<Self>,
        request: Request<Incoming>,
        source: SocketAddr,
        connection: &Arc<Connection>,
    ) -> Result<Response<AnswerBody>, BodyError> {
        connection.enter(Phase::Body);
        // Pages of buckets run their scripts on subdomains, so no route may share such an origin or its cookies.
        if request.uri().path().starts_with("/_") && objects::subdomain_of(request.headers()).is_none() {
            return Ok(self.serve_route(request, source, connection).await);
        }
        let (parts, incoming) = request.into_parts();
        let response = self.dispatch(parts, Sent::Incoming(incoming), source, connection).await?;
        let is_whole = matches!(response.body(), AnswerBody::Whole(_));
        connection.enter(if is_whole { Phase::Answering } else { Phase::Streaming });
        Ok(response)
    }

    /// Answers a request that another front door of the region got.
    #[boxed]
    pub async fn serve_relayed(self: Arc<Self>, request: RelayedRequest) -> Option<RelayedResponse> {
        let connection = Connection::new();
        if let Some(tls) = request.tls() {
            // Fails only if it were set already.
            let _ = connection.tls.set(tls);
        }
        let source = request.source;
        let (parts, body) = request.into_parts()?;
        let response = self.dispatch(parts.clone(), Sent::Whole(body), source, &connection).await.ok()?;
        if let Some(answer) = RelayedResponse::new(response, relay::OBJECT_BYTES_MAX).await {
            return Some(answer);
        }
        let refusal = answer::not_served(&RequestId::random(), &parts.headers, objects::SERVICE, relay::TOO_LARGE);
        RelayedResponse::new(refusal, relay::OBJECT_BYTES_MAX).await
    }

    async fn respond(
        self: &Arc<Self>,
        parts: &Parts,
        sent: Sent,
        source: SocketAddr,
        connection: &Arc<Connection>,
    ) -> Result<Response<AnswerBody>, BodyError> {
        let request_id = RequestId::random();
        let mut response = match self.answer(parts, sent, request_id, source, connection).await? {
            Answer::Body { content_type, status, body } => {
                answer::body(&request_id, content_type, status, body, &parts.headers)
            }
            Answer::Health => answer::plain(&request_id, StatusCode::OK, self.health.clone()),
            Answer::NotFound => answer::not_found(&request_id),
            Answer::NotServed { service, message } => {
                answer::not_served(&request_id, &parts.headers, &service, &message)
            }
            Answer::Preflight => answer::preflight(&request_id, &parts.headers),
            Answer::TooLarge { bytes_max } => answer::too_large(&request_id, bytes_max),
            Answer::Whole(response) => response,
        };
        // For S3 the bucket's own rules decide.
        if parts.headers.contains_key(header::ORIGIN) && !self.mounts.is_for_s3(parts) {
            answer::allow_origin(response.headers_mut());
        }
        // What this node can't reach, another one may: the client's retry is a new connection, which the edge gives to the next.
        let status = response.status();
        let is_unavailable =
            status == StatusCode::SERVICE_UNAVAILABLE || status.is_server_error() && (self.is_isolated)();
        if self.is_draining() || is_unavailable {
            answer::close(response.headers_mut());
        }
        Ok(response)
    }

    /// Hands a request on to the front door that has its service.
    async fn relay(
        &self,
        relay: &dyn Relay,
        request: RelayedRequest,
        room: Room,
        parts: &Parts,
        format: Format,
        id: &RequestId,
    ) -> Answer {
        let wait = relay::operation_wait(parts) + relay::injected_wait(&self.faults.active(self.clock.unix_ms()));
        let answered = relay::send(relay, request, room, self.limits.request_timeout(), wait).await;
        let unreadable = || AwsError::internal("another front door's answer can't be read");
        match answered.and_then(|answer| answer.into_response().ok_or_else(unreadable)) {
            Ok(response) => Answer::Whole(response),
            Err(e) => self.refuse(None, e, format, id),
        }
    }

    /// For a request that is no call of a service that is served here, as S3's `GET /`: it may be signed for another one.
    fn not_served(&self, parts: &Parts) -> Option<Answer> {
        let service = signatures::service_of(&parts.headers, parts.uri.query())?.into_owned();
        let message = self.mounts.unavailable_message(&service)?;
        self.metrics.refused(self.mounts.first_service(), absent::CODE.into());
        Some(Answer::NotServed { service, message })
    }

    async fn answer(
        self: &Arc<Self>,
        parts: &Parts,
        mut sent: Sent,
        request_id: RequestId,
        source: SocketAddr,
        connection: &Arc<Connection>,
    ) -> Result<Answer, BodyError> {
        // The Query protocol's other form: everything in the address, often signed there beforehand.
        let query = parts.uri.query().filter(|query| self.mounts.has_queries() && query::names_action(query));
        let query = query.filter(|_| parts.method == Method::GET && parts.uri.path() == "/");
        let modelled = self.mounts.modelled(parts);
        let relay = self.mounts.relay_of(parts);
        let is_known = modelled.is_some() || relay.is_some();
        if !is_known && query.is_none() && (parts.method != Method::POST || parts.uri.path() != "/") {
            if parts.method == Method::OPTIONS && parts.headers.contains_key(header::ORIGIN) {
                return Ok(Answer::Preflight);
            }
            if let Some(answer) = self.not_served(parts) {
                return Ok(answer);
            }
            return Ok(match parts.method {
                Method::GET if parts.uri.path() == "/" => Answer::Health,
                _ => {
                    self.metrics.refused(self.mounts.first_service(), "UnknownOperationException".into());
                    Answer::NotFound
                }
            });
        }
        let objects = modelled.filter(|(mount, _)| mount.names().service == objects::SERVICE);
        let is_relayed_object = || {
            let service = signatures::service_of(&parts.headers, parts.uri.query());
            relay.is_some() && service.is_some_and(|service| service == objects::SERVICE)
        };
        let object_max = match objects {
            Some(_) => Some(self.limits.body_bytes_max),
            None => is_relayed_object().then_some(relay::OBJECT_BYTES_MAX),
        };
        let mut upload = None;
        if let Some((_, model)) = objects {
            match Upload::take(&mut sent, model, parts, &self.bodies, connection, self.limits.body_timeout).await {
                Ok(taken) => upload = taken,
                Err(e) => return Ok(self.refuse_object(parts, &e, &request_id)),
            }
        }
        let own_max = object_max.or_else(|| modelled?.0.body_bytes_max(parts));
        let bytes_max = own_max.unwrap_or(self.limits.body_bytes_max);
        let read = self.bodies.read(&parts.headers, sent, bytes_max, object_max.is_some()).await;
        let HeldBody { sent, bytes: body, room } = match read {
            Ok(held) => held,
            Err(e @ (BodyError::TooLarge | BodyError::NoRoom)) if objects.is_some() => {
                return Ok(self.refuse_object(parts, &e, &request_id));
            }
            Err(BodyError::TooLarge) if object_max.is_some() => {
                let (service, message) = (objects::SERVICE.to_owned(), relay::TOO_LARGE.to_owned());
                return Ok(Answer::NotServed { service, message });
            }
            Err(BodyError::TooLarge) => {
                self.metrics.refused(self.mounts.first_service(), "RequestEntityTooLarge".into());
                let own = modelled.and_then(|(_, model)| modelled::too_large(model, parts, bytes_max));
                return Ok(own.unwrap_or(Answer::TooLarge { bytes_max }));
            }
            Err(BodyError::NoRoom) => {
                let format = Format::Json(Protocol::AwsJson10.content_type());
                return Ok(self.refuse(None, AwsError::throttling(), format, &request_id));
            }
            Err(BodyError::Malformed) => {
                let format = Format::Json(Protocol::AwsJson10.content_type());
                let e = AwsError::serialization("The body is not compressed as Content-Encoding says");
                return Ok(self.refuse(None, e, format, &request_id));
            }
            Err(e @ BodyError::Lost(_)) => return Err(e),
        };
        connection.enter(Phase::Busy);
        if let Some(relay) = relay {
            let format = answer::format(&parts.headers, body.is_empty(), true).unwrap_or(Format::Xml);
            let request = RelayedRequest::new(parts, sent, source, connection.tls.get());
            return Ok(self.relay(relay, request, room, parts, format, &request_id).await);
        }
        let format = match query {
            // Its model says how to answer.
            _ if modelled.is_some() => Some(Format::Json("application/json")),
            Some(_) => Some(Format::of_query(&parts.headers)),
            None => answer::format(&parts.headers, body.is_empty(), self.mounts.has_queries()),
        };
        let Some(format) = format else { return Ok(self.not_served(parts).unwrap_or(Answer::NotFound)) };
        let Some(slot) = Slot::take(self, room) else {
            return Ok(self.refuse(None, AwsError::throttling(), format, &request_id));
        };
        let request = breakwater_protocols::Request { parts, body: &body };
        let modelled = modelled.map(|named| self.mounts.of_version(named, &request));
        let came = Came { parts, sent: &sent, body: &body, query, request_id, source, connection, format };
        let work = AssertUnwindSafe(async {
            match modelled {
                Some((mount, model)) => self.work_modelled(mount, model, came, upload, slot).await,
                None => self.work(came, slot).await,
            }
        });
        Ok(match work.catch_unwind().await {
            Ok(answer) => answer,
            Err(panic) => {
                let what = panic_text(&*panic);
                tracing::error!(%request_id, panic = what, "a handler panicked");
                self.refuse(None, AwsError::internal("panic"), format, &request_id)
            }
        })
    }

    async fn work(self: &Arc<Self>, came: Came<'_>, slot: Slot) -> Answer {
        let Came { parts, sent, body, query, request_id, source, connection, format } = came;
        let signed_for = || Some(signatures::service_of(&parts.headers, parts.uri.query())?.into_owned());
        let asked = if let Some(query) = query {
            Form::of_address(query).and_then(|form| self.mounts.find_query(form, signed_for))
        } else if format.is_query() {
            Form::parse(body).and_then(|form| self.mounts.find_query(form, signed_for))
        } else {
            self.mounts.find_target(&parts.headers, signed_for)
        };
        let Target { mount, index, form } = match asked {
            Ok(found) => found,
            Err(e) => return self.refuse(None, e, format, &request_id),
        };
        let names = mount.names();
        if !format.fits(names.protocol) {
            return Answer::NotFound;
        }
        let Described { name: operation, unsigned, .. } = mount.operation(index);
        let signed = SignedRequest {
            method: parts.method.as_str(),
            path: parts.uri.path(),
            query: parts.uri.query(),
            headers: &parts.headers,
            body: sent,
        };
        let verified = match &self.anybody {
            Some(anybody) => Ok(anybody.clone()),
            None if unsigned => match self.unsigned.take(source.ip(), Instant::now()) {
                true => Ok(self.anonymous.clone()),
                false => Err(AwsError::throttling()),
            },
            None => self.verifier.verify(names.service, names.global, &signed),
        };
        let principal = match verified {
            Ok(principal) => principal,
            Err(e) => return self.refuse(Some(&**mount), e, format, &request_id),
        };
        let body = match form.map(Form::into_json).transpose() {
            Ok(json) => json.map_or_else(|| body.clone(), Bytes::from),
            Err(e) => return self.refuse(Some(&**mount), e, format, &request_id),
        };
        let origin = Origin {
            request_id,
            source,
            tls: connection.tls.get().cloned(),
            host: parts.headers.get(header::HOST).and_then(|host| host.to_str().ok()).map(str::to_owned),
            user_agent: parts.headers.get(header::USER_AGENT).cloned(),
            provenance: breakwater_aws::Provenance {
                is_from_client: true,
                host: parts.headers.get(header::HOST).cloned(),
                referer: parts.headers.get(header::REFERER).cloned(),
                trace_header: parts.headers.get("x-amzn-trace-id").cloned(),
                vpc_endpoint: connection.vpc_endpoint(names.service),
                ..Default::default()
            },
        };
        let input = Input { json: body, value: None, content: None };
        let result = self.perform(mount, index, principal, input, origin, slot).await;
        let answered = result
            .and_then(|json| answer::done(names.service, operation, names.model_namespace, format, &request_id, json));
        match answered {
            Ok(answer) => answer,
            Err(e) => {
                if e.status >= 500 {
                    let cause = e.cause.as_deref().unwrap_or_default();
                    tracing::warn!(%request_id, service = names.service, operation, code = %e.code, cause, "failed");
                }
                answer::error(&e, names.model_namespace, format, &request_id)
            }
        }
    }

    /// From a known caller to the answer: authorize → operation → event.
    async fn perform(
        self: &Arc<Self>,
        mount: &Arc<Mount>,
        index: usize,
        principal: Arc<Principal>,
        Input { json: body, value, content }: Input,
        origin: Origin,
        mut slot: Slot,
    ) -> Result<Vec<u8>, AwsError> {
        // At AWS the connection would time out. Here all services share an address, so only the request tells them apart.
        if let Some(endpoint) = origin.provenance.vpc_endpoint.as_ref().filter(|endpoint| !endpoint.is_reachable) {
            let message = format!("Security groups or network ACLs block connections to VPC endpoint {}.", endpoint.id);
            return Err(AwsError::access_denied(message));
        }
        let begun = Instant::now();
        let names = mount.names();
        let Described { name: operation, event_name, access, plane, read_only, logs_response, limits, members, .. } =
            mount.operation(index);
        let may_wait = !limits.wait_max.is_zero();
        if may_wait {
            slot.begin_waiting()?;
        }
        let changes = !matches!(access, Access::List | Access::Read);
        if plane == Plane::Control && changes && !self.recorder.has_room() {
            return Err(AwsError::throttling().with_cause("too many audit events wait"));
        }
        let request_id = origin.request_id;
        let span = tracing::info_span!(
            target: "breakwater::request", "request", otel.kind = "server", service = names.service, operation, %request_id
        );
        let data = (plane == Plane::Data && self.recorder.hears_data()).then(|| body.clone());
        let audited = data.is_some() || plane == Plane::Control && self.recorder.is_active();
        let call = self.call_of(principal, &origin, begun);
        self.usage.used(&Used {
            service: names.service,
            operation,
            plane,
            principal: &call.principal,
            region: if names.global { GLOBAL_REGION } else { self.scope.region.as_str() },
            unix_s: call.received_unix_ms.div_euclid(1_000),
        });
        let modelled = mount.model().and_then(|model| model.operation(operation));
        let audit = audited.then(|| {
            Arc::new(Pending {
                modelled,
                id: audit::new_id(),
                service: names.service,
                operation: event_name,
                read_only,
                logs_response,
                query: names.protocol == Protocol::Query,
                region: if names.global { GLOBAL_REGION.to_owned() } else { self.scope.region.to_string() },
                principal_id: self.authorizer.unique_id(&call.principal),
                host: origin.host,
                tls: origin.tls,
                request: match data {
                    // An operation with a limit of its own is large because of members that events omit.
                    None if body.len() > audit::TOLD_BODY_BYTES_MAX && limits.body_bytes_max.is_none() => {
                        audit::omitted(body.len())
                    }
                    None => {
                        let mut request = value.unwrap_or_else(|| serde_json::from_slice(&body).unwrap_or_default());
                        breakwater_aws::members::keep(&mut request, members());
                        match modelled {
                            Some(modelled) => modelled.without_secrets(Side::Input, request),
                            None => request,
                        }
                    }
                    Some(_) => serde_json::Value::Null,
                },
                more: Default::default(),
                data,
                resources: Default::default(),
                owner: Default::default(),
                federated: Default::default(),
                written: AtomicBool::new(false),
            })
        });
        let call = Call { span, audit, content, deadline: call.deadline + limits.wait_max, ..call };
        let outlives = !may_wait && call.audit.as_ref().is_some_and(|audit| audit.data.is_some());
        let done = self.clone().finish(mount.clone(), index, call, body, begun, slot);
        match outlives {
            // Its event has to tell what became of it, also where the caller doesn't wait.
            true => tokio::spawn(done).await.unwrap_or_else(|e| Err(AwsError::internal(e))),
            false => done.await,
        }
    }

    /// The operation, and its event.
    async fn finish(
        self: Arc<Self>,
        mount: Arc<Mount>,
        index: usize,
        mut call: Call,
        mut body: Bytes,
        begun: Instant,
        slot: Slot,
    ) -> Result<Vec<u8>, AwsError> {
        let (service, operation) = (mount.names().service, mount.operation(index).name);
        let draw = || DrawnFaults::draw(&self.faults, &self.authorizer, &call, service, operation);
        let faults = slot.is_from_client.then(draw).flatten();
        if let Some(faults) = &faults {
            call.deadline += faults.delay_max();
        }
        let admitted = self.admit_in_rehearsal(&call, service, operation, &body);
        let cut =
            slot.is_from_client.then(|| PageCut::draw(&self.rehearsals, &mount, index, &call, &mut body)).flatten();
        let mut unanswered = Unanswered { recorder: &self.recorder, call: &call, armed: true };
        let invoked = match &faults {
            None => mount.invoke(index, &call, body, &*self.authorizer),
            Some(faults) => Box::pin(async {
                faults.apply_immediate().await?;
                mount.invoke(index, &call, body, &**faults).await
            }),
        };
        let invoked = async {
            breakwater_types::faults::point("front.operation").map_err(AwsError::internal)?;
            admitted?;
            let response = invoked.await?;
            let Some(cut) = cut else { return Ok(response) };
            Box::pin(cut.apply(response, |body| mount.invoke(index, &call, body, &*self.authorizer))).await
        };
        let invoked = stuck::named(Work::Operation { service, operation }, invoked).instrument(call.span.clone());
        let (caught, deadline) = request::scope(call.deadline, async {
            // Caught here and not only above, so that the operation's metrics count it.
            let mut invoked = std::pin::pin!(AssertUnwindSafe(invoked).catch_unwind());
            let caught = match request::timeout_at(call.deadline, &mut invoked).await {
                None if call.content.as_ref().is_some_and(|content| content.is_transfer()) => Some(invoked.await),
                caught => caught,
            };
            (caught, request::extend(call.deadline))
        })
        .await;
        let result = match caught {
            Some(Ok(result)) => result,
            Some(Err(panic)) => Err(AwsError::internal(format_args!("panic: {}", panic_text(&*panic)))),
            None => Err(AwsError::internal("the deadline passed")),
        };
        // From here on the events are recorded, whether the caller waits or not.
        unanswered.disarm();
        let result = self.recorded(&call, result, deadline).await;
        mount.operation(index).metrics.answered(result.as_ref().err().map(|e| &e.code), begun.elapsed().as_secs_f64());
        result
    }

    /// A call from inside this process, for somebody who was authenticated in another way than by a signature, as the
    /// console's pages are: authorized, counted and audited like any other. Takes and gives the operation's JSON.
    #[boxed]
    pub async fn call(
        self: Arc<Self>,
        service: &str,
        operation: &str,
        principal: Arc<Principal>,
        body: Bytes,
        origin: Origin,
    ) -> Result<Vec<u8>, AwsError> {
        self.call_with(service, operation, principal, Input { json: body, value: None, content: None }, origin).await
    }

    async fn call_with(
        self: Arc<Self>,
        service: &str,
        operation: &str,
        principal: Arc<Principal>,
        input: Input,
        origin: Origin,
    ) -> Result<Vec<u8>, AwsError> {
        let Target { mount, index, .. } =
            self.mounts.named(service, operation).ok_or_else(AwsError::unknown_operation)?;
        let Some(mut slot) = Slot::take(&self, Room::default()) else { return Err(AwsError::throttling()) };
        slot.is_from_client = false;
        self.perform(mount, index, principal, input, origin, slot).await
    }

    /// The same for GetObject: an object's contents, if they are at most so long.
    #[boxed]
    pub async fn object(
        self: Arc<Self>,
        principal: Arc<Principal>,
        request: Bytes,
        origin: Origin,
        bytes_max: usize,
    ) -> Result<Vec<u8>, AwsError> {
        let content = Arc::new(Content::default());
        let input = Input { json: request, value: None, content: Some(content.clone()) };
        self.call_with(objects::SERVICE, "GetObject", principal, input, origin).await?;
        objects::contents(content.take_response(), bytes_max).await
    }

    /// The same for PutObject.
    #[boxed]
    pub async fn put_object(
        self: Arc<Self>,
        principal: Arc<Principal>,
        request: Bytes,
        contents: Bytes,
        origin: Origin,
    ) -> Result<(), AwsError> {
        let input = Input { json: request, value: None, content: Some(Arc::new(Content::new(contents))) };
        self.call_with(objects::SERVICE, "PutObject", principal, input, origin).await.map(|_| ())
    }

    /// Whether a principal is allowed an action, for data that is shown without calling an operation. It leaves no event.
    pub fn may(
        &self,
        principal: &Arc<Principal>,
        origin: &Origin,
        action: &'static str,
        resource: &Arn,
        about: &About<'_>,
    ) -> bool {
        let call = self.call_of(principal.clone(), origin, Instant::now());
        self.authorizer.authorize(&call, action, resource, about).is_ok()
    }

    /// Without a span, and without an event.
    fn call_of(&self, principal: Arc<Principal>, origin: &Origin, begun: Instant) -> Call {
        Call {
            request_id: origin.request_id,
            scope: self.scope_of(&principal.account),
            principal,
            deadline: begun + self.limits.request_timeout(),
            source: origin.source,
            secure: origin.tls.is_some(),
            user_agent: origin.user_agent.clone(),
            provenance: origin.provenance.clone(),
            received_unix_ms: self.clock.unix_ms(),
            clock: self.clock.clone(),
            span: tracing::Span::none(),
            audit: None,
            content: None,
        }
    }

    /// Nothing that has to leave an event is answered before it is kept.
    async fn recorded(
        &self,
        call: &Call,
        result: Result<Vec<u8>, AwsError>,
        deadline: Instant,
    ) -> Result<Vec<u8>, AwsError> {
        let Some(pending) = call.audit.as_ref().filter(|pending| !pending.is_written()) else { return result };
        if pending.data.is_some() {
            self.recorder.offer(call, result.as_ref().map(|_| ()));
            return result;
        }
        let events = match &result {
            Ok(_) if !pending.logs_response => call.events(Ok(&serde_json::Value::Null)),
            Ok(json) => call.events(Ok(&serde_json::from_slice(json).unwrap_or_default())),
            Err(e) => call.events(Err(e)),
        };
        // Also a call that took all of its time leaves one.
        let deadline = deadline.max(Instant::now() + RECORDING + breakwater_runtime::slowdown::grace());
        let recorder = self.recorder.clone();
        Recording(Some(Box::pin(async move { recorder.record(events, deadline).await }))).await?;
        result
    }

    /// A caller acts in her own account.
    fn scope_of(&self, account: &AccountId) -> Arc<Scope> {
        if *account == self.scope.account {
            return self.scope.clone();
        }
        Arc::new(Scope { account: account.clone(), ..(*self.scope).clone() })
    }

    /// An error before any operation had the request.
    fn refuse(&self, mount: Option<&Mount>, e: AwsError, format: Format, request_id: &RequestId) -> Answer {
        let service = mount.map_or(self.mounts.first_service(), |m| m.names().service);
        if e.status >= 500 {
            tracing::warn!(service, code = %e.code, cause = e.cause.as_deref().unwrap_or_default(), "failed");
        }
        self.metrics.refused(service, e.code.clone());
        let model = mount.map_or("", |m| m.names().model_namespace);
        answer::error(&e, model, format, request_id)
    }

    fn route(&self, path: &str) -> Option<&Arc<dyn Route>> {
        let is_below =
            |prefix: &str| path.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        self.routes.iter().find(|(prefix, _)| is_below(prefix)).map(|(_, route)| route)
    }

    async fn serve_route(
        &self,
        mut request: Request<Incoming>,
        source: SocketAddr,
        connection: &Arc<Connection>,
    ) -> Response<AnswerBody> {
        let path = request.uri().path();
        if path == HEALTH_PATH {
            connection.enter(Phase::Answering);
            let mut response = answer::health(self.is_ready());
            if (self.is_isolated)() {
                response.headers_mut().insert("x-breakwater-isolated", http::HeaderValue::from_static("true"));
            }
            if self.is_draining() {
                answer::close(response.headers_mut());
            }
            return response;
        }
        let Some(route) = self.route(path) else {
            connection.enter(Phase::Answering);
            return answer::not_found(&RequestId::random());
        };
        if let Some(tls) = connection.tls.get() {
            request.extensions_mut().insert(tls.clone());
        }
        request.extensions_mut().insert(connection.clone());
        let served = AssertUnwindSafe(async { route.serve(request, source).await }).catch_unwind().await;
        match served {
            Ok(response) => {
                connection.enter(Phase::Streaming);
                response.map(|body| AnswerBody::Route { body, connection: connection.clone() })
            }
            Err(panic) => {
                tracing::error!(panic = panic_text(&*panic), "a page panicked");
                connection.enter(Phase::Answering);
                answer::failed()
            }
        }
    }
}

fn panic_text(panic: &(dyn std::any::Any + Send)) -> &str {
    panic
        .downcast_ref::<&str>()
        .copied()
        .or_else(|| panic.downcast_ref::<String>().map(String::as_str))
        .unwrap_or("without a text")
}
