//! An agent's poll: it registers the node, and is held until there is work.

use super::handler::Sender;
use super::presence;
use crate::commands::{self, store};
use crate::prelude::*;
use breakwater_commands_contract::inventory::WANTS_ADVISORIES_PREFIX;
use breakwater_commands_contract::nodes::{self as contract, ManagedNode, NodeFacts};
use breakwater_commands_contract::orders::{POLL_WAIT, Poll, Work};
use breakwater_compute_contract::Resource;
use breakwater_compute_contract::instances::Instance;
use breakwater_meta::Compare;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The part of the caller's time that is left for the response to reach it.
const RESPONSE_MARGIN: Duration = Duration::from_secs(1);
/// Mirrors advance with every write to the store, so a poll that lacks a permission is evaluated at most this often.
const RECHECK_INTERVAL: Duration = Duration::from_millis(200);
const FACT_CHARS_MAX: usize = 255;
const ADDRESS_CHARS_MAX: usize = 46;

pub async fn hold(ctx: &Arc<Context>, sender: &Sender, mut poll: Poll, deadline: Instant) -> Result<Work, AwsError> {
    let now = Instant::now();
    let end = deadline.checked_sub(RESPONSE_MARGIN).unwrap_or(now).min(now + POLL_WAIT);
    bound(&mut poll.facts);
    let mut wakeup = ctx.nodes.wakeups.subscribe(&sender.id);
    let (mut iam_changes, mut ec2_changes) = (ctx.iam.changed(), ctx.ec2.mirror.changed());
    let mut is_recorded = false;
    loop {
        let admission = sender.admit(ctx);
        let gets_commands = admission.as_ref().is_some_and(|admission| admission.gets_commands);
        let mut work = Work { wants_advisories: poll.wants_advisories, ..Work::default() };
        let mut must_respond = false;
        if let Some(admission) = admission {
            if !std::mem::replace(&mut is_recorded, true) {
                presence::record(ctx, &sender.id, admission.generation);
                must_respond = register(ctx, sender, &poll.facts).await? || poll.is_first;
            }
            if gets_commands && poll.facts.accepts_commands {
                work.orders = commands::orders(ctx, &sender.account, &sender.id, &poll).await?;
            }
            work.cancel = commands::review_active(ctx, &sender.account, &sender.id, &poll).await?;
            let key = format!("{WANTS_ADVISORIES_PREFIX}{}", sender.account);
            work.wants_advisories = sender.is_instance && ctx.nodes.wants_advisories.get(key.as_bytes()).is_some();
        }
        let has_work = !work.orders.is_empty() || !work.cancel.is_empty();
        if must_respond || has_work || work.wants_advisories != poll.wants_advisories {
            return Ok(work);
        }
        let permissions_changed = async {
            tokio::time::sleep(RECHECK_INTERVAL).await;
            tokio::select! {
                _ = iam_changes.changed() => {}
                _ = ec2_changes.changed() => {}
            }
        };
        let changed = async {
            tokio::select! {
                _ = wakeup.changed() => {}
                () = permissions_changed, if !gets_commands => {}
            }
        };
        if timeout_at(end, changed).await.is_err() {
            // After its first response, an agent assumes that it is registered and resumes the commands in its journal.
            return if poll.is_first { Err(AwsError::unavailable("the node isn't served")) } else { Ok(work) };
        }
    }
}

fn bound(facts: &mut NodeFacts) {
    let NodeFacts { agent_version, computer_name, os_id, os_name, os_version, os_codename, architecture, .. } = facts;
    for text in [agent_version, computer_name, os_id, os_name, os_version, os_codename, architecture] {
        *text = text.chars().filter(|c| !c.is_control()).take(FACT_CHARS_MAX).collect();
    }
    facts.address = facts.address.chars().filter(char::is_ascii_graphic).take(ADDRESS_CHARS_MAX).collect();
}

/// Stores the node if it is new or its facts have changed, and returns whether it did.
async fn register(ctx: &Context, sender: &Sender, facts: &NodeFacts) -> Result<bool, AwsError> {
    let Sender { account, id, .. } = sender;
    if super::find(ctx, &ctx.scope(account), id).is_some_and(|node| node.facts == *facts) {
        return Ok(false);
    }
    ctx.require_current_format()?;
    let key = contract::key(account, id);
    let existing = store::read::<ManagedNode>(ctx, key.clone()).await?.map(|stored| stored.record);
    if existing.as_ref().is_some_and(|node| node.facts == *facts) {
        return Ok(false);
    }
    let node = ManagedNode {
        account: account.clone(),
        id: id.clone(),
        host: (!sender.is_instance).then(|| sender.host.clone()),
        facts: facts.clone(),
        registered_unix_ms: existing.map_or_else(|| ctx.clock.unix_ms(), |node| node.registered_unix_ms),
    };
    // The account may have been deleted since the mirror showed its instance.
    let instance_exists =
        sender.is_instance.then(|| Compare::Exists(breakwater_compute_contract::key(Instance::KIND, account, id)));
    Ok(store::write(ctx, instance_exists.into_iter().collect(), vec![put(key, &node)?]).await?.is_some())
}
