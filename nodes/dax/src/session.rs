//! A client's connection: one message after another, each answered before the next.

use crate::cluster::Node;
use crate::dynamodb::Failure as Lost;
use crate::lookups::View;
use breakwater_dax_contract::{ClusterRecord, ControlRequest, ControlResponse};
use breakwater_dax_protocol::{
    Authorization, Endpoint, Failure, MESSAGE_BYTES_MAX, Message, MessageReader, Operation, ReplyError, Role,
    attribute_list_id_reply, attribute_list_reply, endpoints_reply, key_schema_reply,
};
use breakwater_meta::records::{NodeRecord, from_stored, node_key};
use bytes::{Buf, Bytes, BytesMut};
use serde_json::{Map, Value, json};
use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::watch;
use tokio::time::Instant;

/// The largest message of a client that isn't authorised yet.
const FIRST_BYTES_MAX: usize = 64 << 10;
/// Room for what a connection sends next.
const READ_BYTES: usize = 4 << 10;
/// How long the last replies may take to be sent when a session ends.
const LINGER: Duration = Duration::from_secs(10);
/// Clients sign again before.
const RIGHTS_LAST: Duration = Duration::from_secs(300);
/// What a client could do before it may go on with while no control node answers.
const RIGHTS_LAST_ALONE: Duration = Duration::from_secs(3_600);
/// Puts that a table is too busy for are sent again.
const BATCH_ATTEMPTS: u32 = 6;
const BATCH_PAUSE: Duration = Duration::from_millis(20);
/// Lists of names that a reply may need one after another.
const LIST_ROUNDS: usize = 3;

/// The actions that a client may do, or how its requests are refused.
type Rights = Result<BTreeSet<String>, Failure>;

/// Who has authorised the connection, and for what.
struct Client {
    access_key_id: String,
    rights: Rights,
    /// When a control node said so.
    checked: Instant,
    until: Instant,
}

pub struct Session {
    node: Arc<Node>,
    source: SocketAddr,
    reader: MessageReader,
    client: Option<Client>,
    /// Room for an item's key.
    key: Vec<u8>,
}

/// Asks a control node for the rights of a signer. None if no control node answers.
async fn rights(node: &Node, source: SocketAddr, signed: Authorization) -> Option<Rights> {
    if let Err(e) = signed.scope() {
        return Some(Err(Failure::not_authorised("InvalidSignatureException", e.to_string())));
    }
    let cluster = node.cluster.borrow().clone();
    let ask = ControlRequest::Permissions {
        cluster: cluster.id,
        source,
        access_key_id: signed.access_key_id,
        token: signed.session_token,
        text: String::from_utf8_lossy(&signed.string_to_sign).into_owned(),
        signature: signed.signature,
    };
    match node.host.control.ask(&ask).await {
        Ok(ControlResponse::Permissions(actions)) if actions.is_empty() => {
            let message = format!("The caller is not authorized to use the DAX cluster {}", cluster.name);
            Some(Err(Failure::new("AccessDeniedException", message, 400)))
        }
        Ok(ControlResponse::Permissions(actions)) => Some(Ok(actions.into_iter().collect())),
        Ok(ControlResponse::Refused(why)) => Some(Err(Failure::not_authorised("UnrecognizedClientException", why))),
        Ok(_) => Some(Err(Failure::internal("an answer to another question"))),
        Err(why) => {
            tracing::warn!(why, "a client of DAX can't be checked");
            None
        }
    }
}

fn failure(lost: Lost, reads: bool) -> Failure {
    match lost {
        Lost::Refused(status, body) => Failure::from_dynamodb(status, &body),
        Lost::Unknown(why) if !reads => Failure::outcome_unknown(why),
        Lost::Unknown(why) | Lost::Away(why) => Failure::internal(why),
    }
}

/// The actions of DAX that a request needs.
fn needed(operation: &str, body: &Value) -> BTreeSet<&'static str> {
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

/// Whether an answer from memory would do.
fn may_be_kept(body: &Value) -> bool {
    let is_counted = body["ReturnConsumedCapacity"].as_str().is_some_and(|capacity| capacity != "NONE");
    !is_counted && body["ConsistentRead"] != true && body["ProjectionExpression"].is_null()
}

/// Until the cluster has no node here any more.
async fn ended(mut cluster: watch::Receiver<ClusterRecord>) {
    while cluster.changed().await.is_ok() {}
}

async fn send(stream: &mut (impl AsyncWrite + Unpin), reply: &[u8]) -> std::io::Result<()> {
    stream.write_all(reply).await?;
    // TLS keeps the end of a reply that didn't fit into the socket's buffer.
    stream.flush().await
}

impl Session {
    pub fn new(node: Arc<Node>, source: SocketAddr) -> Self {
        let mut reader = MessageReader::default();
        reader.limit(FIRST_BYTES_MAX);
        Session { node, source, reader, client: None, key: Vec::new() }
    }

    /// Answers until the client leaves, or the cluster has no node here any more.
    pub async fn run<S: AsyncRead + AsyncWrite + Unpin>(mut self, mut stream: S) {
        self.exchange(&mut stream).await;
        let _ = tokio::time::timeout(LINGER, stream.shutdown()).await;
    }

    async fn exchange<S: AsyncRead + AsyncWrite + Unpin>(&mut self, stream: &mut S) {
        let gone = ended(self.node.cluster.clone());
        tokio::pin!(gone);
        let mut received = BytesMut::new();
        loop {
            if let Some((reply, bytes)) = self.remembered(&received) {
                received.advance(bytes);
                if send(stream, &reply).await.is_err() {
                    return;
                }
                continue;
            }
            match self.reader.next(&received) {
                Ok(Some((message, bytes))) => {
                    received.advance(bytes);
                    let Some(reply) = self.answer(message).await else { continue };
                    if send(stream, &reply).await.is_err() {
                        return;
                    }
                }
                // Checked only between messages, so that a request under way is answered.
                Ok(None) => {
                    // Or it would read what little room is left, and then the rest.
                    received.reserve(READ_BYTES);
                    tokio::select! {
                        biased;
                        read = stream.read_buf(&mut received) => if !matches!(read, Ok(1..)) { return },
                        () = &mut gone => return,
                    }
                }
                Err(e) => {
                    // Where the next message begins isn't known any more.
                    if self.client.is_some() {
                        let _ = send(stream, &Failure::from(e).reply()).await;
                    }
                    return;
                }
            }
        }
    }

    async fn authorise(&mut self, signed: Authorization) {
        let (access_key_id, now) = (signed.access_key_id.clone(), Instant::now());
        if let Some(rights) = rights(&self.node, self.source, signed).await {
            if rights.is_ok() {
                // Before the next message, which may have come with this one.
                self.reader.limit(MESSAGE_BYTES_MAX);
            }
            self.client = Some(Client { access_key_id, rights, checked: now, until: now + RIGHTS_LAST });
            return;
        }
        match &mut self.client {
            Some(client) if client.access_key_id == access_key_id && client.rights.is_ok() => {
                client.until = client.until.max((now + RIGHTS_LAST).min(client.checked + RIGHTS_LAST_ALONE));
            }
            client => {
                let rights = Err(Failure::internal("The region's control nodes can't be asked who signed this."));
                *client = Some(Client { access_key_id, rights, checked: now, until: now + RIGHTS_LAST });
            }
        }
    }

    fn rights(&self, now: Instant) -> Result<&BTreeSet<String>, Failure> {
        match &self.client {
            Some(client) if now < client.until => client.rights.as_ref().map_err(Clone::clone),
            Some(_) => {
                Err(Failure::not_authorised("ExpiredTokenException", "The connection's authorisation has expired."))
            }
            None => {
                Err(Failure::not_authorised("MissingAuthenticationTokenException", "The connection isn't authorised."))
            }
        }
    }

    /// Answers the next message if this node has the item that it asks for. Also how many bytes the message took.
    fn remembered(&mut self, received: &[u8]) -> Option<(Bytes, usize)> {
        let get = self.reader.plain_get(received)?;
        let now = Instant::now();
        self.rights(now).ok().filter(|rights| rights.contains("dax:GetItem"))?;
        Some((self.node.remembered(&get, &mut self.key, now)?, get.length))
    }

    async fn answer(&mut self, message: Message) -> Option<Bytes> {
        match message {
            Message::Preamble { .. } => return None,
            Message::AuthorizeConnection(signed) => {
                self.authorise(signed).await;
                return None;
            }
            _ => {}
        }
        let rights = match self.rights(Instant::now()) {
            Ok(rights) => rights,
            Err(failure) => return Some(failure.reply().into()),
        };
        let reply = match message {
            Message::Endpoints => Ok(self.endpoints().await.into()),
            Message::DefineKeySchema { table } => match self.node.schema(&table).await {
                Ok(Some(schema)) => Ok(key_schema_reply(&schema).into()),
                Ok(None) => Err(Failure::unknown_table()),
                Err(lost) => Err(failure(lost, true)),
            },
            Message::DefineAttributeListId { names } => match self.node.lists.define(&names).await {
                Ok(id) => Ok(attribute_list_id_reply(id).into()),
                Err(why) => Err(Failure::internal(why)),
            },
            Message::DefineAttributeList { id } => match self.node.lists.names_now(id).await {
                Ok(Some(names)) => Ok(attribute_list_reply(&names).into()),
                Ok(None) => Err(Failure::invalid("There is no such list of attributes.")),
                Err(why) => Err(Failure::internal(why)),
            },
            Message::Operation(operation) => self.operate(&operation, rights).await,
            Message::Preamble { .. } | Message::AuthorizeConnection(_) => return None,
        };
        Some(reply.unwrap_or_else(|failure| failure.reply().into()))
    }

    /// The nodes of the cluster that answer now, each as a leader: writes are taken by any.
    async fn endpoints(&self) -> Vec<u8> {
        let cluster = self.node.cluster.borrow().clone();
        self.node.host.look_at(cluster.nodes.iter().filter(|host| **host != self.node.host.me).cloned()).await;
        let endpoint = |(n, host): (usize, &breakwater_types::NodeName)| {
            if self.node.host.is_away(host) {
                return None;
            }
            let entry = self.node.host.nodes.get(&node_key(host))?;
            let record: NodeRecord = from_stored(&entry.value).ok()?;
            Some(Endpoint {
                node_id: n as i64 + 1,
                hostname: host.to_string(),
                address: record.rpc.ip(),
                port: cluster.port(),
                role: Role::Leader,
                availability_zone: record.zone.map(|zone| zone.to_string()).unwrap_or_default(),
                leader_session_id: 1,
            })
        };
        endpoints_reply(&cluster.nodes.iter().enumerate().filter_map(endpoint).collect::<Vec<_>>())
    }

    async fn view(&self, operation: &Operation) -> Result<View<'_>, Failure> {
        let lists = &self.node.lists;
        let mut schemas = HashMap::new();
        for table in operation.tables() {
            let schema = self.node.schema(table).await.map_err(|lost| failure(lost, true))?;
            schemas.insert(table.to_owned(), schema.ok_or_else(Failure::unknown_table)?);
        }
        for id in operation.attribute_lists() {
            lists.names_now(id).await.map_err(Failure::internal)?;
        }
        Ok(View { lists, schemas })
    }

    async fn operate(&self, operation: &Operation, rights: &BTreeSet<String>) -> Result<Bytes, Failure> {
        let view = self.view(operation).await?;
        let request = operation.request(&view)?;
        let page = request.page_key();
        let (name, mut body) = (request.operation, request.body);
        if let Some(action) = needed(name, &body).into_iter().find(|action| !rights.contains(*action)) {
            let cluster = self.node.cluster.borrow().name.clone();
            let message = format!("The caller is not authorized to perform: {action} on the DAX cluster {cluster}");
            return Err(Failure::new("AccessDeniedException", message, 400));
        }
        let (items, pages) = (&self.node.items, &self.node.pages);
        // The same table has another key in the cache then.
        let by_arn = operation.tables().iter().any(|table| table.contains(':'));
        if !reads(name) {
            let keys = match by_arn {
                true => Vec::new(),
                false => operation.item_keys(&view)?,
            };
            self.node.forget(&keys);
            let outcome = match name {
                "BatchWriteItem" => self.write_all(body).await,
                _ => self.node.call(name, false, &body).await.map_err(|lost| failure(lost, false)),
            };
            self.node.forget(&keys);
            self.node.forget_elsewhere(keys).await;
            let is_done = outcome.is_ok();
            // Not as a request without effect, which clients repeat.
            let replied = self.reply(operation, &view, outcome).await;
            return replied.map_err(|e| if is_done { Failure::outcome_unknown(e.message) } else { e });
        }
        let kept = !by_arn && may_be_kept(&body);
        let (answers, key) = match name {
            "GetItem" if kept => (items, operation.item_keys(&view)?.into_iter().next()),
            "Query" | "Scan" if kept => (pages, page.map(|key| key.to_vec())),
            _ => (items, None),
        };
        let Some(key) = key else {
            let outcome = self.node.call(name, true, &body).await.map_err(|lost| failure(lost, true));
            return self.reply(operation, &view, outcome).await;
        };
        if let Some(answer) = answers.get(&key) {
            return Ok(answer);
        }
        let mark = answers.mark(&key);
        let ttl_ms = {
            let cluster = self.node.cluster.borrow();
            match (name, cluster.item_ttl_ms) {
                // Items stay until they are written or make room for others. Pages with this time aren't kept.
                ("GetItem", 0) => u64::MAX,
                ("GetItem", ttl_ms) => ttl_ms,
                _ => cluster.query_ttl_ms,
            }
        };
        if name == "GetItem" {
            // What is kept for minutes is what holds now.
            body["ConsistentRead"] = true.into();
        }
        let outcome = self.node.call(name, true, &body).await.map_err(|lost| failure(lost, true));
        let is_answer = outcome.is_ok();
        let reply = self.reply(operation, &view, outcome).await?;
        if is_answer {
            answers.put(key, reply.clone(), Duration::from_millis(ttl_ms), mark);
        }
        Ok(reply)
    }

    /// Clients can't repeat what a batch leaves unprocessed.
    async fn write_all(&self, mut body: Value) -> Result<Value, Failure> {
        for attempt in 0..BATCH_ATTEMPTS {
            tokio::time::sleep(BATCH_PAUSE * attempt).await;
            let mut done = self.node.call("BatchWriteItem", false, &body).await.map_err(|lost| failure(lost, false))?;
            let left = done["UnprocessedItems"].take();
            if left.as_object().is_none_or(Map::is_empty) {
                done["UnprocessedItems"] = json!({});
                return Ok(done);
            }
            body["RequestItems"] = left;
        }
        Err(Failure::throttled("The table is too busy for a part of the batch."))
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
                Err(e @ ReplyError::Answer(_)) => return Err(Failure::internal(e.to_string())),
            }
        }
        Err(Failure::internal("the answer has too many different sets of attributes"))
    }
}
