//! Forwards requests from a partition that was split to its children, for routers whose partition map is outdated.
//!
//! A router repeats a request at the group that it first chose, whatever its map says by then. The parent answers the
//! writes that it applied itself from its journal, which is final once it is closed, and a child recognizes those that
//! it got before. So a write of unknown outcome is applied once, although the journal isn't copied.

use super::context::Context;
use super::replica::Replica;
use crate::router::RouteError;
use crate::rpc::{
    FeedPart, GetRead, IndexPage, ItemWrite, Observed, Page, PartitionAnswer, PartitionError, PartitionRequest,
    PartitionResponse, TransactPart, WriteDone,
};
use crate::tables::PartitionRecord;
use breakwater_build::boxed;
use breakwater_items::key::{PrimaryKey, hash_of_key, partition_hash, partition_hash_of};
use futures::future::{join_all, try_join_all};
use std::sync::Weak;
use tokio::time::Instant;

/// Whether a request concerns items, rather than the state of the very group that it is sent to.
pub(super) fn is_forwarded(request: &PartitionRequest) -> bool {
    match request {
        PartitionRequest::Get(get) => !get.keys.is_empty(),
        PartitionRequest::Write(_)
        | PartitionRequest::BatchWrite(_)
        | PartitionRequest::Query(_)
        | PartitionRequest::Scan(_)
        | PartitionRequest::Feed(_)
        | PartitionRequest::QueryIndex(_)
        | PartitionRequest::ScanIndex(_)
        | PartitionRequest::AwaitIndex(_)
        | PartitionRequest::AwaitConfig(_)
        | PartitionRequest::Prepare(_)
        | PartitionRequest::Finish { .. }
        | PartitionRequest::Observe(_)
        | PartitionRequest::Recheck(_)
        | PartitionRequest::Dump { .. } => true,
        PartitionRequest::Stream(_)
        | PartitionRequest::Records(_)
        | PartitionRequest::Fill(_)
        | PartitionRequest::Open(_)
        | PartitionRequest::Children
        | PartitionRequest::Debit(_)
        | PartitionRequest::HasKey
        | PartitionRequest::Encrypt
        | PartitionRequest::ReadArchive { .. } => false,
    }
}

fn from_route(error: RouteError) -> PartitionError {
    match error {
        RouteError::Partition(error) => error,
        RouteError::Unavailable(reason) => PartitionError::NotApplied(reason),
        RouteError::Unknown(reason) => PartitionError::Unknown(reason),
    }
}

fn unexpected() -> PartitionError {
    PartitionError::Unknown("unexpected response type".to_owned())
}

/// The elements of a request that belong to one child, and their positions in the request.
struct Part<'a, T> {
    child: &'a PartitionRecord,
    positions: Vec<usize>,
    elements: Vec<T>,
}

/// Restores the order of a request from results that are paired with their positions.
fn in_order<T>(results: impl IntoIterator<Item = (usize, T)>) -> Vec<T> {
    let mut results: Vec<_> = results.into_iter().collect();
    results.sort_by_key(|(position, _)| *position);
    results.into_iter().map(|(_, result)| result).collect()
}

/// Appends the next child's page to a scan's page, and reduces the limits for the rest by it.
fn append(page: &mut Page, next: Page, limit: &mut Option<u32>, bytes_max: &mut u32) {
    *limit = limit.map(|limit| limit.saturating_sub(next.scanned_count));
    *bytes_max = u64::from(*bytes_max).saturating_sub(next.examined_bytes) as u32;
    page.items.extend(next.items);
    page.count += next.count;
    page.scanned_count += next.scanned_count;
    page.examined_bytes += next.examined_bytes;
    page.fetched_blocks += next.fetched_blocks;
    (page.last_evaluated, page.ended_by) = (next.last_evaluated, next.ended_by);
}

struct Forwarder<'a> {
    parent: &'a Replica,
    context: &'a Context,
    children: &'a [PartitionRecord; 2],
    deadline: Instant,
}

impl Replica {
    #[boxed]
    pub(super) async fn forward(&self, request: &PartitionRequest, deadline: Instant) -> PartitionAnswer {
        let (Some(context), Some(children)) = (self.context.get().and_then(Weak::upgrade), self.children()) else {
            return Err(PartitionError::Stopped("the node is shutting down".to_owned()));
        };
        Forwarder { parent: self, context: &context, children: &children, deadline }.forward(request).await
    }
}

impl<'a> Forwarder<'a> {
    async fn forward(&self, request: &PartitionRequest) -> PartitionAnswer {
        let salt = &self.parent.partition.descriptor().salt;
        let hash = match request {
            PartitionRequest::Write(write) => match self.route_write(write)? {
                WriteRoute::Applied(done) => return Ok(PartitionResponse::Write(done)),
                WriteRoute::Child(hash) => hash,
            },
            PartitionRequest::Query(query) => partition_hash(salt, &query.key_condition.hash),
            PartitionRequest::QueryIndex(query) => partition_hash_of(salt, &query.condition.hash),
            PartitionRequest::Dump { start } => hash_of_key(start).ok_or(PartitionError::WrongPartition)?,
            PartitionRequest::Get(get) => return self.get(get).await,
            PartitionRequest::BatchWrite(writes) => return Ok(self.batch_write(writes).await),
            PartitionRequest::Scan(_) | PartitionRequest::ScanIndex(_) => return self.scan(request.clone()).await,
            PartitionRequest::Feed(part) => return self.feed(part).await,
            PartitionRequest::Prepare(part) => return self.prepare(part).await,
            PartitionRequest::Observe(keys) => return self.observe(keys, PartitionRequest::Observe).await,
            PartitionRequest::Recheck(keys) => return self.observe(keys, PartitionRequest::Recheck).await,
            _ => {
                let responses =
                    try_join_all(self.children.iter().map(|child| self.call(child, request.clone()))).await?;
                return responses.into_iter().next().ok_or_else(unexpected);
            }
        };
        self.call(self.child_of(hash), request.clone()).await
    }

    fn child_of(&self, hash: u128) -> &'a PartitionRecord {
        &self.children[usize::from(hash > self.children[0].hash_end)]
    }

    /// Divides elements, each given with its position and hash, among the children that own some.
    fn divide<T>(&self, elements: impl IntoIterator<Item = (usize, u128, T)>) -> Vec<Part<'a, T>> {
        let mut parts = self.children.each_ref().map(|child| Part { child, positions: vec![], elements: vec![] });
        for (position, hash, element) in elements {
            let part = &mut parts[usize::from(hash > self.children[0].hash_end)];
            part.positions.push(position);
            part.elements.push(element);
        }
        parts.into_iter().filter(|part| !part.positions.is_empty()).collect()
    }

    fn divide_keys(&self, keys: &[PrimaryKey]) -> Vec<Part<'a, PrimaryKey>> {
        let salt = &self.parent.partition.descriptor().salt;
        self.divide(keys.iter().enumerate().map(|(at, key)| (at, partition_hash(salt, &key.hash), key.clone())))
    }

    /// Eventually consistent reads go to the leader too, because only the first router knows what was written lately.
    async fn call(&self, child: &PartitionRecord, request: PartitionRequest) -> PartitionAnswer {
        let id = self.parent.partition.descriptor().table_id;
        self.context.router.leader_by_id(id, child, request, self.deadline).await.map_err(from_route)
    }

    fn route_write(&self, write: &ItemWrite) -> Result<WriteRoute, PartitionError> {
        let partition = &self.parent.partition;
        let key = partition.latch_key(write)?;
        match partition.earlier_result(write)? {
            Some(done) => Ok(WriteRoute::Applied(done)),
            None => hash_of_key(&key).map(WriteRoute::Child).ok_or(PartitionError::WrongPartition),
        }
    }

    async fn get(&self, get: &GetRead) -> PartitionAnswer {
        let read = async |Part { child, positions, elements: keys }| {
            let get = GetRead { keys, projection: get.projection.clone(), consistent: get.consistent };
            match self.call(child, PartitionRequest::Get(get)).await? {
                PartitionResponse::Get(items) => Ok(positions.into_iter().zip(items)),
                _ => Err(unexpected()),
            }
        };
        let found = try_join_all(self.divide_keys(&get.keys).into_iter().map(read)).await?;
        Ok(PartitionResponse::Get(in_order(found.into_iter().flatten())))
    }

    async fn batch_write(&self, writes: &[ItemWrite]) -> PartitionResponse {
        let (mut results, mut remaining) = (Vec::new(), Vec::new());
        for (position, write) in writes.iter().enumerate() {
            match self.route_write(write) {
                Ok(WriteRoute::Child(hash)) => remaining.push((position, hash, write.clone())),
                Ok(WriteRoute::Applied(done)) => results.push((position, Ok(done))),
                Err(error) => results.push((position, Err(error))),
            }
        }
        let write = async |Part { child, positions, elements }| {
            let results = match self.call(child, PartitionRequest::BatchWrite(elements)).await {
                Ok(PartitionResponse::BatchWrite(results)) => results,
                Ok(_) => vec![Err(unexpected()); positions.len()],
                Err(error) => vec![Err(error); positions.len()],
            };
            positions.into_iter().zip(results)
        };
        results.extend(join_all(self.divide(remaining).into_iter().map(write)).await.into_iter().flatten());
        PartitionResponse::BatchWrite(in_order(results))
    }

    /// Returns the hashes that a scan has yet to read.
    fn unread_hashes(&self, request: &PartitionRequest) -> Option<(u128, u128)> {
        let descriptor = self.parent.partition.descriptor();
        let (start, range) = match request {
            PartitionRequest::Scan(scan) => {
                let start = scan.exclusive_start.as_ref();
                (start.map(|start| partition_hash(&descriptor.salt, &start.key.hash)), scan.hash_range)
            }
            PartitionRequest::ScanIndex(scan) => {
                let keys = &descriptor.index.as_ref()?.hash;
                let hash = |start: &breakwater_items::Item| {
                    partition_hash_of(&descriptor.salt, keys.iter().filter_map(|key| start.get(&key.name)))
                };
                (scan.exclusive_start.as_ref().map(hash), scan.hash_range)
            }
            _ => return None,
        };
        Some((start.unwrap_or(range.0), range.1))
    }

    async fn scan(&self, mut request: PartitionRequest) -> PartitionAnswer {
        let (first, last) = self.unread_hashes(&request).ok_or(PartitionError::WrongPartition)?;
        let mut merged = IndexPage::default();
        for child in self.children.iter().filter(|child| child.hash_end >= first && child.hash_start <= last) {
            match (self.call(child, request.clone()).await?, &mut request) {
                (PartitionResponse::Page(page), PartitionRequest::Scan(scan)) => {
                    scan.exclusive_start = None;
                    append(&mut merged.page, page, &mut scan.limit, &mut scan.bytes_max);
                }
                (PartitionResponse::IndexPage(found), PartitionRequest::ScanIndex(scan)) => {
                    scan.exclusive_start = None;
                    append(&mut merged.page, found.page, &mut scan.limit, &mut scan.bytes_max);
                    merged.last_evaluated = found.last_evaluated;
                }
                _ => return Err(unexpected()),
            }
            if merged.last_evaluated.is_some() || merged.page.last_evaluated.is_some() {
                break;
            }
        }
        Ok(match request {
            PartitionRequest::Scan(_) => PartitionResponse::Page(merged.page),
            _ => PartitionResponse::IndexPage(merged),
        })
    }

    /// The children have inherited this partition's cursors, so they skip the changes that it had applied.
    async fn feed(&self, part: &FeedPart) -> PartitionAnswer {
        let changes = part.changes.iter().map(|change| Some((0, hash_of_key(&change.key)?, change.clone())));
        let changes: Vec<_> = changes.collect::<Option<_>>().ok_or(PartitionError::WrongPartition)?;
        let send = |Part { child, elements: changes, .. }| {
            self.call(child, PartitionRequest::Feed(FeedPart { source: part.source, upto: part.upto, changes }))
        };
        try_join_all(self.divide(changes).into_iter().map(send)).await?;
        Ok(PartitionResponse::Fed(part.upto))
    }

    async fn prepare(&self, part: &TransactPart) -> PartitionAnswer {
        let keys = self.parent.partition.transact_keys(part)?;
        let actions = keys.iter().zip(&part.actions).enumerate();
        let parts =
            self.divide(actions.filter_map(|(at, (key, action))| Some((at, hash_of_key(key)?, action.clone()))));
        let (id, is_divided) = (self.parent.partition.descriptor().table_id, parts.len() > 1);
        let prepare = async |Part { child, positions, elements: actions }| {
            let request = PartitionRequest::Prepare(TransactPart { id: part.id, token: part.token.clone(), actions });
            match self.context.router.leader_once(id, child, request, self.deadline).await {
                Ok(PartitionResponse::Prepared(prepared)) => Ok((positions, prepared)),
                Ok(_) => Err(unexpected()),
                // The other child may be prepared, so the router must not send the request again.
                Err(RouteError::Unavailable(reason)) if is_divided => Err(PartitionError::Unknown(reason)),
                Err(error) => Err(from_route(error)),
            }
        };
        let (mut done, mut reasons) = (Vec::new(), vec![None; part.actions.len()]);
        for prepared in join_all(parts.into_iter().map(prepare)).await {
            match prepared? {
                (positions, Ok(results)) => done.extend(positions.into_iter().zip(results)),
                (positions, Err(own)) => positions.into_iter().zip(own).for_each(|(at, reason)| reasons[at] = reason),
            }
        }
        Ok(PartitionResponse::Prepared(if done.len() == reasons.len() { Ok(in_order(done)) } else { Err(reasons) }))
    }

    /// The caller expects items of one moment. Those of two children are read twice, and count as locked if they differ.
    async fn observe(&self, keys: &[PrimaryKey], request: ObserveRequest) -> PartitionAnswer {
        let first = self.observe_children(keys, request).await?;
        let is_divided = first.len() > 1;
        let mut items = in_order(first.into_iter().flatten());
        if is_divided {
            let second = self.observe_children(keys, PartitionRequest::Recheck).await?;
            for (item, again) in items.iter_mut().zip(in_order(second.into_iter().flatten())) {
                item.is_locked |= again.is_locked || again.stamp != item.stamp;
            }
        }
        Ok(PartitionResponse::Observed(items))
    }

    async fn observe_children(
        &self,
        keys: &[PrimaryKey],
        request: ObserveRequest,
    ) -> Result<Vec<Vec<(usize, Observed)>>, PartitionError> {
        let observe = async |Part { child, positions, elements }| match self.call(child, request(elements)).await? {
            PartitionResponse::Observed(items) => Ok(positions.into_iter().zip(items).collect()),
            _ => Err(unexpected()),
        };
        try_join_all(self.divide_keys(keys).into_iter().map(observe)).await
    }
}

type ObserveRequest = fn(Vec<PrimaryKey>) -> PartitionRequest;

enum WriteRoute {
    /// The parent applied it before it closed.
    Applied(WriteDone),
    /// It belongs to the child that owns this hash.
    Child(u128),
}
