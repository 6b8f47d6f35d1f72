//! The store's service on a control node.

use crate::access::Access;
use crate::cold;
use crate::machine::MetaMachine;
use crate::model::{Command, LeaseId, Op, RangeRequest, RangeResponse, Reply, Request, Response, Txn, decode, encode};
use breakwater_consensus::{Group, Lead, ProposeError, ReadError};
use breakwater_net::idle;
use breakwater_transport::{Handler, Inbound, Kind, Refusal, Transport};
use breakwater_types::{NodeKind, SharedClock};
use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// Transactions that wait for a quorum at the same time; more are told to try again.
const PROPOSALS_MAX: usize = 1_024;
const EVENTS_PER_ANSWER: usize = 1_000;
/// A log entry has to fit well into one message to a follower.
const COMMAND_BYTES_MAX: usize = 4 << 20;
/// The most entries that a transaction deletes with ranges of cold keys, since they pass through memory.
const COLD_DELETIONS_MAX: usize = 10_000;
const NOTHING_NEW: Duration = Duration::from_millis(100);
/// A watch answers a little before its caller gives up.
const WATCH_MARGIN: Duration = Duration::from_millis(500);
const LEASE_CHECK_INTERVAL: Duration = Duration::from_millis(250);
const LEASE_TTL_MS_MIN: u64 = 500;
const LEASE_TTL_MS_MAX: u64 = 3_600_000;

pub struct MetaService {
    group: Arc<Group>,
    machine: Arc<MetaMachine>,
    clock: SharedClock,
    proposals: Semaphore,
    /// When each lease ends, on the clock that counts suspended time. The leader's own, made anew by the next.
    renewed: Mutex<Renewed>,
}

#[derive(Default)]
struct Renewed {
    term: u64,
    ends_ns: HashMap<LeaseId, u64>,
}

impl MetaService {
    /// Serves the store on this node, and ends leases while it leads.
    pub fn start(group: Arc<Group>, machine: Arc<MetaMachine>, transport: &Transport, clock: SharedClock) -> Arc<Self> {
        let service = Arc::new(MetaService {
            group,
            machine,
            clock,
            proposals: Semaphore::new(PROPOSALS_MAX),
            renewed: Mutex::default(),
        });
        let callers = [
            NodeKind::Control,
            NodeKind::Dynamo,
            NodeKind::Kms,
            NodeKind::Sql,
            NodeKind::Cache,
            NodeKind::Dax,
            NodeKind::Compute,
            NodeKind::Blob,
        ];
        transport.register(Kind::Meta, &callers, service.clone());
        tokio::spawn(end_leases(Arc::downgrade(&service)));
        service
    }

    fn not_leading(e: ReadError) -> Response {
        match e {
            ReadError::NotLeader(hint) => Response::NotLeader { leader: hint.leader },
            ReadError::NotConfirmed(why) | ReadError::Stopped(why) => Response::Busy(why),
        }
    }

    async fn propose(&self, lead: Lead, command: &Command) -> Response {
        let data = match encode(command) {
            Ok(data) if data.len() <= COMMAND_BYTES_MAX => data,
            Ok(data) => return Response::Invalid(format!("a transaction of {} bytes", data.len())),
            Err(why) => return Response::Invalid(why),
        };
        let reply = match self.group.propose(lead, data.into()).await {
            Ok(reply) => reply,
            Err(ProposeError::NotLeader(hint)) => return Response::NotLeader { leader: hint.leader },
            Err(ProposeError::Unknown(why)) => return Response::Unknown(why),
            Err(ProposeError::Stopped(why)) => return Response::Busy(why),
            Err(e @ ProposeError::TooLarge(_)) => return Response::Invalid(e.to_string()),
        };
        match decode(&reply) {
            Ok(Reply::Txn(outcome)) => Response::Txn(outcome),
            Ok(Reply::Lease(id)) => Response::Lease(id),
            Ok(Reply::Done) => Response::Done,
            Ok(Reply::Invalid(why)) => Response::Invalid(why),
            Err(why) => Response::Unknown(why),
        }
    }

    async fn write(&self, command: Command) -> Response {
        let Ok(_permit) = self.proposals.try_acquire() else {
            return Response::Busy("too many transactions wait".to_owned());
        };
        match self.group.lead().await {
            Ok(lead) => self.propose(lead, &command).await,
            Err(e) => Self::not_leading(e),
        }
    }

    /// Refuses what would make a replica read an unbounded number of cold entries to apply one command.
    async fn check_cold_keys(&self, txn: &Txn) -> Result<(), Response> {
        let mut deletions = 0;
        for op in txn.success.iter().chain(&txn.failure) {
            match op {
                Op::Put { key, lease: Some(_), .. } if cold::contains(key) => {
                    return Err(Response::Invalid("a lease on a cold key".to_owned()));
                }
                Op::DeleteRange { start, end } if cold::overlaps(start, end) => {
                    // A follower may still have entries that are deleted.
                    self.group.lead().await.map_err(Self::not_leading)?;
                    let limit = COLD_DELETIONS_MAX - deletions;
                    let found = self.read(RangeRequest { start: start.clone(), end: end.clone(), limit }).await?;
                    if found.more {
                        return Err(Response::Invalid("a range with too many cold keys to delete at once".to_owned()));
                    }
                    deletions += found.entries.len();
                }
                _ => {}
            }
        }
        Ok(())
    }

    async fn read(&self, range: RangeRequest) -> Result<RangeResponse, Response> {
        self.machine.read(range).await.map_err(|e| Response::Busy(e.to_string()))
    }

    async fn answer(&self, request: Request, access: Access, deadline: Instant) -> Response {
        match request {
            Request::Txn { request_id, txn } => match self.check_cold_keys(&txn).await {
                Ok(()) => self.write(Command::Txn { request_id, txn }).await,
                Err(refusal) => refusal,
            },
            Request::Range(range) => match self.group.lead().await {
                Ok(_) => self.read(range).await.map_or_else(|failure| failure, Response::Range),
                Err(e) => Self::not_leading(e),
            },
            // A replica that only learns may know nothing yet, and what it doesn't know would be taken for deleted.
            Request::List { .. } | Request::ListPage { .. } | Request::Watch { .. } if !self.group.is_voter() => {
                Response::Busy("this node doesn't have the control store yet".to_owned())
            }
            Request::ListPage { prefix, start } => {
                let (mut start, end) = (start.max(prefix.clone()), crate::prefix_end(&prefix));
                let mut first = None;
                loop {
                    let range = RangeRequest { start, end: end.clone(), limit: usize::MAX };
                    let RangeResponse { revision: now, entries, more } = match self.read(range).await {
                        Ok(page) => page,
                        Err(failure) => return failure,
                    };
                    // What changes behind this page's back a watch from here on tells.
                    let revision = *first.get_or_insert(now);
                    // The caller continues after the last entry that it gets.
                    match entries.last() {
                        Some(last) if more && !entries.iter().any(|entry| access.reads(&entry.key)) => {
                            start = [&last.key[..], &[0]].concat();
                        }
                        _ => return Response::ListPage { revision, entries, more },
                    }
                }
            }
            Request::List { prefix } => match self.read(RangeRequest::prefix(&prefix, usize::MAX)).await {
                Ok(RangeResponse { revision, entries, more: false }) => Response::List { revision, entries },
                Ok(_) => Response::Invalid("too many entries for one response".to_owned()),
                Err(failure) => failure,
            },
            Request::Watch { prefix, after } => self.watch(&prefix, after, deadline).await,
            Request::LeaseGrant { request_id, ttl_ms } => {
                if !(LEASE_TTL_MS_MIN..=LEASE_TTL_MS_MAX).contains(&ttl_ms) {
                    return Response::Invalid(format!("a lease of {ttl_ms} ms"));
                }
                self.write(Command::LeaseGrant { request_id, ttl_ms }).await
            }
            Request::LeaseKeepAlive { id } => self.keep_alive(id).await,
            Request::LeaseRevoke { id } => self.write(Command::LeaseRevoke { id }).await,
        }
    }

    async fn watch(&self, prefix: &[u8], after: u64, deadline: Instant) -> Response {
        let mut until = deadline.checked_sub(WATCH_MARGIN).unwrap_or(deadline);
        let mut revision = self.machine.revision();
        // A node that lags behind the one that the watch began on waits until it has caught up.
        let seen = tokio::time::timeout_at(until, revision.wait_for(|r| *r >= after)).await.is_ok();
        if !seen {
            return Response::Busy("this node lags behind".to_owned());
        }
        let mut hot_revision = self.machine.hot_revision();
        let has_cold_keys = cold::overlaps(prefix, &crate::prefix_end(prefix));
        let mut is_due = false;
        loop {
            // What this node doesn't hear of would pass for what hasn't happened.
            if !self.group.in_touch() {
                return Response::Busy("this node has lost touch with the others".to_owned());
            }
            revision.mark_unchanged();
            hot_revision.mark_unchanged();
            match self.machine.events(prefix, after, EVENTS_PER_ANSWER) {
                Err(e) => return Response::Busy(e.to_string()),
                Ok(None) => return Response::Compacted,
                Ok(Some((revision, events))) if is_due || !events.is_empty() => {
                    return Response::Events { revision, events };
                }
                Ok(Some((up_to, _))) => {
                    // Who waits for a revision that changed nothing here should hear of it soon.
                    if up_to > after {
                        until = until.min(Instant::now() + NOTHING_NEW);
                    }
                    // Otherwise every upload of an object would wake the watches of all mirrors.
                    let wake = if up_to > after && !has_cold_keys { &mut hot_revision } else { &mut revision };
                    is_due = tokio::time::timeout_at(until, wake.changed()).await.is_err() || Instant::now() >= until;
                }
            }
        }
    }

    async fn keep_alive(&self, id: LeaseId) -> Response {
        let lead = match self.group.lead().await {
            Ok(lead) => lead,
            Err(e) => return Self::not_leading(e),
        };
        self.meet_leases(lead.term());
        let Some((_, ttl_ms)) = self.machine.leases().into_iter().find(|(lease, _)| *lease == id) else {
            return Response::NoLease;
        };
        let now = self.clock.boot_ns();
        let mut renewed = self.renewed.lock();
        if renewed.term != lead.term() {
            return Response::Busy("leadership changed".to_owned());
        }
        match renewed.ends_ns.get_mut(&id) {
            Some(ends) if *ends > now => {
                *ends = now + ttl_ms * 1_000_000;
                Response::Done
            }
            // What has ended is being revoked: it can't be kept alive any more.
            _ => Response::NoLease,
        }
    }

    /// A new leader gives every lease its whole time: it can't know when the last one renewed it.
    fn meet_leases(&self, term: u64) -> Vec<LeaseId> {
        let now = self.clock.boot_ns();
        let leases = self.machine.leases();
        let mut renewed = self.renewed.lock();
        if renewed.term != term {
            *renewed = Renewed { term, ends_ns: HashMap::new() };
        }
        for (id, ttl_ms) in &leases {
            renewed.ends_ns.entry(*id).or_insert(now + ttl_ms * 1_000_000);
        }
        renewed.ends_ns.retain(|id, _| leases.iter().any(|(lease, _)| lease == id));
        renewed.ends_ns.iter().filter(|(_, ends)| **ends <= now).map(|(id, _)| *id).collect()
    }
}

async fn end_leases(service: std::sync::Weak<MetaService>) {
    loop {
        tokio::time::sleep(idle::aligned(LEASE_CHECK_INTERVAL)).await;
        let Some(service) = service.upgrade() else { return };
        if !service.group.is_leader() || service.machine.leases().is_empty() {
            continue;
        }
        let Ok(lead) = service.group.lead().await else { continue };
        for id in service.meet_leases(lead.term()) {
            tracing::info!(lease = id, "lease ended");
            // Where it fails, the next round or the next leader does it.
            service.propose(lead, &Command::LeaseRevoke { id }).await;
        }
    }
}

impl Handler for MetaService {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            let request: Request = decode(&call.payload).map_err(|e| (Refusal::Malformed, e))?;
            let access = Access::of(call.from.kind);
            if !access.allows(&call.from.name, &request) {
                return Err((Refusal::Forbidden, format!("a {} may not access these keys", call.from.kind.binary())));
            }
            let response = access.filter(self.answer(request, access, call.deadline).await);
            Ok(encode(&response).map_err(|e| (Refusal::Failed, e))?.into())
        })
    }
}
