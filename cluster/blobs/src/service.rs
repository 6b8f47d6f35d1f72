//! A holder's side: keeps chunks for other nodes and gives them out.

use crate::blobs::Blobs;
use crate::chunks::{Chunks, Read, StoreError};
use crate::in_use::InUse;
use crate::remote;
use crate::wire::{Reply, Request, decode, encode};
use breakwater_transport::{Handler, Inbound, Refusal};
use bytes::Bytes;
use futures::future::BoxFuture;
use std::sync::{Arc, Weak};

pub(crate) struct Service(pub(crate) Arc<Chunks>, pub(crate) Arc<InUse>, pub(crate) Weak<Blobs>);

fn store_reply(stored: Result<(), StoreError>) -> Result<Reply, (Refusal, String)> {
    match stored {
        Ok(()) => Ok(Reply::Stored),
        Err(e @ StoreError::Malformed(_)) => Err((Refusal::Malformed, e.to_string())),
        Err(StoreError::Busy(why)) => Ok(Reply::Busy(why)),
        Err(StoreError::NoSpace) => Ok(Reply::NoSpace),
    }
}

impl Handler for Service {
    fn handle(self: Arc<Self>, call: Inbound) -> BoxFuture<'static, Result<Bytes, (Refusal, String)>> {
        Box::pin(async move {
            let blobs = || self.2.upgrade().ok_or_else(|| (Refusal::Unhandled, "the node is stopping".to_owned()));
            if call.group == remote::GROUP {
                return remote::serve(&*blobs()?, &call).await.map_err(|error| (Refusal::Failed, error));
            }
            let request = decode(&call.payload).map_err(|e| (Refusal::Malformed, e))?;
            // It is held once, not twice, while it is written.
            drop(call.payload);
            let reply = match request {
                Request::Store { id, sha256, data } => store_reply(self.0.store(id, sha256, data, None).await)?,
                Request::StoreFor { id, sha256, data, blob } => {
                    let stored = self.0.store(id, sha256, data, Some(blob)).await;
                    blobs().iter().for_each(|blobs| blobs.check_placement(id));
                    store_reply(stored)?
                }
                Request::Adopt { chunk, blob } => {
                    blobs()?.adopt(chunk, blob, call.deadline).await.map_or_else(Reply::Busy, |()| Reply::Stored)
                }
                Request::InUse(ids) => Reply::InUse(self.1.among(ids)),
                Request::Fetch(chunk) => match self.0.read(chunk).await {
                    Read::Whole(data) => Reply::Chunk(data),
                    Read::Missing => Reply::Missing,
                    Read::Damaged => Reply::Damaged,
                    Read::Busy(why) => Reply::Busy(why),
                },
            };
            encode(&reply).map_err(|e| (Refusal::Failed, e))
        })
    }
}
