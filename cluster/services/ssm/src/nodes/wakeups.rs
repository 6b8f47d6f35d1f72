//! Wakes the held polls of the nodes that a change concerns, and no others.

use crate::commands;
use crate::prelude::*;
use breakwater_commands_contract::inventory::WANTS_ADVISORIES_PREFIX;
use parking_lot::Mutex;
use std::collections::{BTreeSet, HashMap};
use tokio::sync::watch;

/// By the node's id.
#[derive(Default)]
pub struct Wakeups(Mutex<HashMap<String, watch::Sender<()>>>);

impl Wakeups {
    pub fn subscribe(&self, id: &str) -> watch::Receiver<()> {
        self.0.lock().entry(id.to_owned()).or_default().subscribe()
    }

    pub fn remove_unused(&self) {
        self.0.lock().retain(|_, sender| !sender.is_closed());
    }
}

pub async fn follow(ctx: Arc<Context>) {
    let (running, wanted) = (&ctx.commands.running, &ctx.nodes.wants_advisories);
    let (mut running_changes, mut wanted_changes) = (running.changed(), wanted.changed());
    let (mut previous_deliveries, mut previous_accounts) = (BTreeSet::new(), Vec::new());
    loop {
        let deliveries = commands::deliveries(&ctx);
        let accounts = wanted.scan_prefix(WANTS_ADVISORIES_PREFIX.as_bytes());
        {
            let senders = ctx.nodes.wakeups.0.lock();
            for (id, _) in deliveries.symmetric_difference(&previous_deliveries) {
                if let Some(sender) = senders.get(id) {
                    sender.send_replace(());
                }
            }
            if accounts != previous_accounts {
                senders.values().for_each(|sender| sender.send_replace(()));
            }
        }
        (previous_deliveries, previous_accounts) = (deliveries, accounts);
        // The context holds both mirrors, so neither channel closes.
        tokio::select! {
            _ = running_changes.changed() => {}
            _ = wanted_changes.changed() => {}
        }
    }
}
