//! SNS's part in the reset and the deletion of an account: its messages that wait for their delivery.

use crate::record::{DELIVERIES, MESSAGES, Message, delivery_key};
use breakwater_meta::{Op, prefix_end};
use breakwater_resources::account_cleanup::{AccountCleanup, Purge};
use breakwater_resources::{TaskError, Versioned};
use futures::future::BoxFuture;

pub struct SnsCleanup;

fn deletions(message: &Versioned<Message>) -> [Op; 2] {
    let start = delivery_key(&message.record.id, "");
    [Op::DeleteRange { end: prefix_end(&start), start }, message.delete()]
}

impl AccountCleanup for SnsCleanup {
    fn own_prefixes(&self) -> Vec<Vec<u8>> {
        vec![MESSAGES.into(), DELIVERIES.into()]
    }

    fn clean<'a>(&'a self, purge: &'a Purge) -> BoxFuture<'a, Result<(), TaskError>> {
        Box::pin(async move {
            let messages = purge.find(MESSAGES, |message: &Message| message.scope.account == *purge.account()).await?;
            purge.write_all(messages.iter().flat_map(deletions).collect()).await
        })
    }
}
