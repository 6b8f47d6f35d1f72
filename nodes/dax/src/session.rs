//! Serves a client's connection. Messages are handled one at a time, in order.

use crate::cluster::Node;
use crate::dynamodb::Failure as CallError;
use crate::lookups::View;
use breakwater_dax_contract::{ClusterRecord, ControlRequest, ControlResponse};
use breakwater_dax_protocol::{
    Authorization, Endpoint, Failure, MESSAGE_BYTES_MAX, Message, MessageReader, Operation, ReplyError, Role,
    attribute_list_id_reply, attribute_list_reply, endpoints_reply, key_schema_reply,
};
use breakwater_meta::records::{NodeRecord, from_stored, node_key};
use breakwater_types::BootInstant;
use bytes::{Buf, Bytes, BytesMut};
use serde_json::{Map, Value, json};
use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::watch;

/// The maximum message size for a client that isn't authorized yet.
const UNAUTHORIZED_BYTES_MAX: usize = 64 << 10;
/// The buffer space that is reserved before each read.
const READ_BYTES: usize = 4 << 10;
/// How long the last replies may take to be sent when a session ends.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);
/// How long an authorization is valid. Clients renew it before that.
const PERMISSIONS_TTL: Duration = Duration::from_secs(300);
/// How long a client can keep its permissions while no control node responds.
const PERMISSIONS_OFFLINE_TTL: Duration = Duration::from_secs(3_600);
/// The number of attempts to write the unprocessed items of a batch.
const BATCH_ATTEMPTS: u32 = 6;
const BATCH_RETRY_DELAY: Duration = Duration::from_millis(20);
/// The number of attempts to encode a reply, each of which may find attribute lists that need an id.
const LIST_ROUNDS: usize = 3;

/// The actions that a client may perform, or the error that all its requests get.
type Permissions = Result<BTreeSet<String>, Failure>;

/// The identity that authorized the connection, and its permissions.
struct Client {
    access_key_id: String,
    permissions: Permissions,
    /// When a control node last confirmed the permissions.
    checked: BootInstant,
    until: BootInstant,
}

pub struct Session {
    node: Arc<Node>,
    source: SocketAddr,
    reader: MessageReader,
    client: Option<Client>,
    /// A reusable buffer for cache keys.
    key: Vec<u8>,
}

/// Requests the signer's permissions from a control node. Returns `None` if none responds.
async fn permissions(node: &Node, source: SocketAddr, signed: Authorization) -> Option<Permissions> {
    if let Err(e) = signed.scope() {
        return Some(Err(Failure::unauthorized("InvalidSignatureException", e.to_string())));
    }
    let cluster = node.cluster.borrow().clone();
    let request = ControlRequest::Permissions {
        cluster: cluster.id,
        source,
        access_key_id: signed.access_key_id,
        token: signed.session_token,
        text: String::from_utf8_lossy(&signed.string_to_sign).into_owned(),
        signature: signed.signature,
    };
    match node.host.control.call(&request).await {
        Ok(ControlResponse::Permissions(actions)) if actions.is_empty() => {
            let message = format!("The caller is not authorized to use the DAX cluster {}", cluster.name);
            Some(Err(Failure::new("AccessDeniedException", message, 400)))
        }
        Ok(ControlResponse::Permissions(actions)) => Some(Ok(actions.into_iter().collect())),
        Ok(ControlResponse::Refused(reason)) => Some(Err(Failure::unauthorized("UnrecognizedClientException", reason))),
        Ok(_) => Some(Err(Failure::internal("unexpected response type"))),
        Err(reason) => {
            tracing::warn!(reason, "failed to authorize DAX client: no control node responded");
            None
        }
    }
}

fn failure(error: CallError, reads: bool) -> Failure {
    match error {
        CallError::Refused(status, body) => Failure::from_dynamodb(status, &body),
        CallError::Unknown(reason) if !reads => Failure::outcome_unknown(reason),
        CallError::Unknown(reason) | CallError::Unavailable(reason) => Failure::internal(reason),
    }
}

/// Returns the DAX actions that a request needs.
fn required_actions(operation: &str, body: &Value) -> BTreeSet<&'static str> {
    let one = match operation {
        "TransactWriteItems" => {
            let parts = body["TransactItems"].as_array().into_iter().flatten().filter_map(Value::as_object);
            let action = |part: &Map<String, Value>| match part.keys().next().map(String::as_str) {
                Some("Update") => "dax:UpdateItem",
                Some("Delete") => "dax:DeleteItem",
                Some("ConditionCheck") => "dax:ConditionCheckItem",
                _ => "dax:PutItem",
            };
            return parts.map(action).collect();
        }
        "BatchGetItem" => "dax:BatchGetItem",
        "Query" => "dax:Query",
        "Scan" => "dax:Scan",
        "PutItem" => "dax:PutItem",
        "UpdateItem" => "dax:UpdateItem",
        "DeleteItem" => "dax:DeleteItem",
        "BatchWriteItem" => "dax:BatchWriteItem",
        _ => "dax:GetItem",
    };
    BTreeSet::from([one])
}

fn reads(operation: &str) -> bool {
    matches!(operation, "GetItem" | "BatchGetItem" | "TransactGetItems" | "Query" | "Scan")
}

/// Whether a request can be served from the cache.
fn is_cacheable(body: &Value) -> bool {
    let is_counted = body["ReturnConsumedCapacity"].as_str().is_some_and(|capacity| capacity != "NONE");
    !is_counted && body["ConsistentRead"] != true && body["ProjectionExpression"].is_null()
}

/// Completes when the cluster's node is removed from this host.
async fn removed(mut cluster: watch::Receiver<ClusterRecord>) {
    while cluster.changed().await.is_ok() {}
}

async fn send(stream: &mut (impl AsyncWrite + Unpin), reply: &[u8]) -> std::io::Result<()> {
    stream.write_all(reply).await?;
    // TLS buffers the end of a reply that didn't fit into the socket's buffer.
    stream.flush().await
}

impl Session {
    pub fn new(node: Arc<Node>, source: SocketAddr) -> Self {
        let mut reader = MessageReader::default();
        reader.limit(UNAUTHORIZED_BYTES_MAX);
        Session { node, source, reader, client: None, key: Vec::new() }
    }

    /// Serves requests until the client disconnects or the cluster's node is removed from this host.
    pub async fn run<S: AsyncRead + AsyncWrite + Unpin>(mut self, mut stream: S) {
        self.exchange(&mut stream).await;
        let _ = tokio::time::timeout(SHUTDOWN_TIMEOUT, stream.shutdown()).await;
    }

    async fn exchange<S: AsyncRead + AsyncWrite + Unpin>(&mut self, stream: &mut S) {
        let gone = removed(self.node.cluster.clone());
        tokio::pin!(gone);
        let mut received = BytesMut::new();
        loop {
            if let Some((reply, bytes)) = self.cached_reply(&received) {
                received.advance(bytes);
                if send(stream, &reply).await.is_err() {
                    return;
                }
                continue;
            }
            match self.reader.next(&received) {
                Ok(Some((message, bytes))) => {
                    received.advance(bytes);
                    let Some(reply) = self.handle(message).await else { continue };
                    if send(stream, &reply).await.is_err() {
                        return;
                    }
                }
                // Removal is checked only between messages, so that a request in progress gets its reply.
                Ok(None) => {
                    // Without this, a message could take two reads: one to fill the remaining space, and one for the
                    // rest.
                    received.reserve(READ_BYTES);
                    tokio::select! {
                        biased;
                        read = stream.read_buf(&mut received) => if !matches!(read, Ok(1..)) { return },
                        () = &mut gone => return,
                    }
                }
                Err(e) => {
                    // The start of the next message is unknown, so the connection has to be closed.
                    if self.client.is_some() {
                        let _ = send(stream, &Failure::from(e).reply()).await;
                    }
                    return;
                }
            }
        }
    }

    async fn authorize(&mut self, signed: Authorization) {
        let (access_key_id, now) = (signed.access_key_id.clone(), BootInstant::now());
        if let Some(permissions) = permissions(&self.node, self.source, signed).await {
            if permissions.is_ok() {
                // The limit is raised now, because the next message may already have arrived.
                self.reader.limit(MESSAGE_BYTES_MAX);
            }
            self.client = Some(Client { access_key_id, permissions, checked: now, until: now + PERMISSIONS_TTL });
            return;
        }
        match &mut self.client {
            Some(client) if client.access_key_id == access_key_id && client.permissions.is_ok() => {
                client.until = client.until.max((now + PERMISSIONS_TTL).min(client.checked + PERMISSIONS_OFFLINE_TTL));
            }
            client => {
                let permissions =
                    Err(Failure::internal("The signature could not be verified because no control node is reachable."));
                *client = Some(Client { access_key_id, permissions, checked: now, until: now + PERMISSIONS_TTL });
            }
        }
    }

    fn permissions(&self, now: BootInstant) -> Result<&BTreeSet<String>, Failure> {
        match &self.client {
            Some(client) if now < client.until => client.permissions.as_ref().map_err(Clone::clone),
            Some(_) => {
                Err(Failure::unauthorized("ExpiredTokenException", "The connection's authorization has expired."))
            }
            None => {
                Err(Failure::unauthorized("MissingAuthenticationTokenException", "The connection is not authorized."))
            }
        }
    }

    /// Returns the cached reply and the message's length, if the next message is a GetItem for a cached item.
    fn cached_reply(&mut self, received: &[u8]) -> Option<(Bytes, usize)> {
        let get = self.reader.plain_get(received)?;
        let now = BootInstant::now();
        self.permissions(now).ok().filter(|permissions| permissions.contains("dax:GetItem"))?;
        Some((self.node.cached_reply(&get, &mut self.key, now)?, get.length))
    }

    async fn handle(&mut self, message: Message) -> Option<Bytes> {
        match message {
            Message::Preamble { .. } => return None,
            Message::AuthorizeConnection(signed) => {
                self.authorize(signed).await;
                return None;
            }
            _ => {}
        }
        let permissions = match self.permissions(BootInstant::now()) {
            Ok(permissions) => permissions,
            Err(failure) => return Some(failure.reply().into()),
        };
        let reply = match message {
            Message::Endpoints => Ok(self.endpoints().await.into()),
            Message::DefineKeySchema { table } => match self.node.schema(&table).await {
                Ok(Some(schema)) => Ok(key_schema_reply(&schema).into()),
                Ok(None) => Err(Failure::unknown_table()),
                Err(error) => Err(failure(error, true)),
            },
            Message::DefineAttributeListId { names } => match self.node.lists.define(&names).await {
                Ok(id) => Ok(attribute_list_id_reply(id).into()),
                Err(reason) => Err(Failure::internal(reason)),
            },
            Message::DefineAttributeList { id } => match self.node.lists.names_now(id).await {
                Ok(Some(names)) => Ok(attribute_list_reply(&names).into()),
                Ok(None) => Err(Failure::invalid("The attribute list does not exist.")),
                Err(reason) => Err(Failure::internal(reason)),
            },
            Message::Operation(operation) => self.operate(&operation, permissions).await,
            Message::Preamble { .. } | Message::AuthorizeConnection(_) => return None,
        };
        Some(reply.unwrap_or_else(|failure| failure.reply().into()))
    }

    /// Lists the cluster's reachable nodes. Each is reported as a leader, because any node accepts writes.
    async fn endpoints(&self) -> Vec<u8> {
        let cluster = self.node.cluster.borrow().clone();
        self.node.host.probe(cluster.nodes.iter().filter(|host| **host != self.node.host.me).cloned()).await;
        // The key is `aws/ACCOUNT/REGION/…`. AWS's name of `az-a` is the Region's with an `a`.
        let owner = String::from_utf8_lossy(&cluster.owner);
        let region = owner.split('/').nth(2).unwrap_or_default();
        let aws_name = |zone: &str| match zone.strip_prefix("az-") {
            Some(letter) if letter.len() == 1 => format!("{region}{letter}"),
            _ => zone.to_owned(),
        };
        let endpoint = |(n, host): (usize, &breakwater_types::NodeName)| {
            if self.node.host.is_unreachable(host) {
                return None;
            }
            let entry = self.node.host.nodes.get(&node_key(host))?;
            let record: NodeRecord = from_stored(&entry.value).ok()?;
            let at = self
                .node
                .host
                .published
                .map_or((record.rpc.ip(), cluster.port()).into(), |first| cluster.published(first, n));
            Some(Endpoint {
                node_id: n as i64 + 1,
                hostname: host.to_string(),
                address: at.ip(),
                port: at.port(),
                role: Role::Leader,
                availability_zone: record.zone.map(|zone| aws_name(zone.as_str())).unwrap_or_default(),
                leader_session_id: 1,
            })
        };
        endpoints_reply(&cluster.nodes.iter().enumerate().filter_map(endpoint).collect::<Vec<_>>())
    }

    async fn view(&self, operation: &Operation) -> Result<View<'_>, Failure> {
        let lists = &self.node.lists;
        let mut schemas = HashMap::new();
        for table in operation.tables() {
            let schema = self.node.schema(table).await.map_err(|error| failure(error, true))?;
            schemas.insert(table.to_owned(), schema.ok_or_else(Failure::unknown_table)?);
        }
        for id in operation.attribute_lists() {
            lists.names_now(id).await.map_err(Failure::internal)?;
        }
        Ok(View { lists, schemas })
    }

    async fn operate(&self, operation: &Operation, permissions: &BTreeSet<String>) -> Result<Bytes, Failure> {
        let view = self.view(operation).await?;
        let request = operation.request(&view)?;
        let page = request.page_key();
        let (name, mut body) = (request.operation, request.body);
        if let Some(action) = required_actions(name, &body).into_iter().find(|action| !permissions.contains(*action)) {
            let cluster = self.node.cluster.borrow().name.clone();
            let message = format!("The caller is not authorized to perform: {action} on the DAX cluster {cluster}");
            return Err(Failure::new("AccessDeniedException", message, 400));
        }
        let (items, pages) = (&self.node.items, &self.node.pages);
        // A table named by ARN would get different cache keys, so such reads aren't cached and such writes invalidate
        // everything.
        let by_arn = operation.tables().iter().any(|table| table.contains(':'));
        if !reads(name) {
            let keys = match by_arn {
                true => Vec::new(),
                false => operation.item_keys(&view)?,
            };
            self.node.invalidate(&keys);
            let outcome = match name {
                "BatchWriteItem" => self.write_all(body).await,
                _ => self.node.call(name, false, &body).await.map_err(|error| failure(error, false)),
            };
            self.node.invalidate(&keys);
            self.node.invalidate_peers(keys).await;
            let is_done = outcome.is_ok();
            // An applied write must not be reported as a failure without effect, which clients would retry.
            let replied = self.reply(operation, &view, outcome).await;
            return replied.map_err(|e| if is_done { Failure::outcome_unknown(e.message) } else { e });
        }
        let cacheable = !by_arn && is_cacheable(&body);
        let (cache, key) = match name {
            "GetItem" if cacheable => (items, operation.item_keys(&view)?.into_iter().next()),
            "Query" | "Scan" if cacheable => (pages, page.map(|key| key.to_vec())),
            _ => (items, None),
        };
        let Some(key) = key else {
            let outcome = self.node.call(name, true, &body).await.map_err(|error| failure(error, true));
            return self.reply(operation, &view, outcome).await;
        };
        if let Some(cached) = cache.get(&key) {
            return Ok(cached);
        }
        let version = cache.version(&key);
        let ttl_ms = {
            let cluster = self.node.cluster.borrow();
            match (name, cluster.item_ttl_ms) {
                // With a TTL of zero, items stay until they are written or evicted, and pages aren't cached.
                ("GetItem", 0) => u64::MAX,
                ("GetItem", ttl_ms) => ttl_ms,
                _ => cluster.query_ttl_ms,
            }
        };
        if name == "GetItem" {
            // The item will be cached for minutes, so it must not be stale to begin with.
            body["ConsistentRead"] = true.into();
        }
        let outcome = self.node.call(name, true, &body).await.map_err(|error| failure(error, true));
        let is_success = outcome.is_ok();
        let reply = self.reply(operation, &view, outcome).await?;
        if is_success {
            cache.put(key, reply.clone(), Duration::from_millis(ttl_ms), version);
        }
        Ok(reply)
    }

    /// Retries the unprocessed items of a batch, because clients can't.
    async fn write_all(&self, mut body: Value) -> Result<Value, Failure> {
        for attempt in 0..BATCH_ATTEMPTS {
            tokio::time::sleep(BATCH_RETRY_DELAY * attempt).await;
            let mut done =
                self.node.call("BatchWriteItem", false, &body).await.map_err(|error| failure(error, false))?;
            let left = done["UnprocessedItems"].take();
            if left.as_object().is_none_or(Map::is_empty) {
                done["UnprocessedItems"] = json!({});
                return Ok(done);
            }
            body["RequestItems"] = left;
        }
        Err(Failure::throttled("Some items of the batch were throttled. Retry the request."))
    }

    async fn reply(
        &self,
        operation: &Operation,
        view: &View<'_>,
        outcome: Result<Value, Failure>,
    ) -> Result<Bytes, Failure> {
        for _ in 0..LIST_ROUNDS {
            match operation.reply(outcome.as_ref(), view) {
                Ok(reply) => return Ok(reply.into()),
                Err(ReplyError::UnknownLists(lists)) => {
                    for names in lists {
                        self.node.lists.define(&names).await.map_err(Failure::internal)?;
                    }
                }
                Err(e @ ReplyError::InvalidResponse(_)) => return Err(Failure::internal(e.to_string())),
            }
        }
        Err(Failure::internal("the response has too many distinct sets of attribute names"))
    }
}
