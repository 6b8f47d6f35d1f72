//! A shard's primary gives slots away that another shard is to have, with their keys, while clients go on.
//!
//! The records say who has a slot. They change when all keys of the slot have moved, and before servers are told: whoever starts
//! again has what the records say.

use super::{Member, Role};
use crate::cluster::SLOTS_AT_ONCE;
use crate::door::Gate;
use breakwater_cache_contract::servers::{CacheRecord, NodeRequest, NodeResponse};
use breakwater_cache_contract::shards::{Shard, expand, ranges, server_id};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// After so long the member looks after its other duties.
const TURN: Duration = Duration::from_millis(300);
const ASK: Duration = Duration::from_secs(2);

fn changed(shard: &Shard, change: impl FnOnce(&mut BTreeSet<u16>)) -> Option<Shard> {
    let mut slots: BTreeSet<u16> = expand(&shard.slots).collect();
    change(&mut slots);
    Some(Shard { slots: ranges(&slots), ..shard.clone() })
}

impl Member {
    /// Some slots, if there are any to give.
    pub(super) async fn give_slots(&mut self) -> Result<(), String> {
        let until = Instant::now() + TURN;
        while Instant::now() < until {
            let Role::Leads { gate, .. } = &self.role else { return Ok(()) };
            let gate = gate.clone();
            if !self.give_some(&gate, until).await? {
                return Ok(());
            }
        }
        Ok(())
    }

    /// Before a new primary lets clients in. Redis neither replicates nor saves which slots are migrating: keys that the former
    /// primary has already moved would seem not to exist, and could be created a second time.
    pub(super) async fn resume_export(&self, record: &CacheRecord) {
        let resumed = async {
            let Some(shard) = &record.shard else { return Ok(()) };
            let Some((to, _, slots)) = self.next_slots(shard, &record.leaving_slots())? else { return Ok(()) };
            let Some(to_shard) = &to.shard else { return Ok(()) };
            self.session()?.export(&slots, &server_id(to_shard, to.group.primary)).await
        };
        // Refused while the server doesn't know the other shard's primary, which it learns only once it leads.
        if let Err(why) = resumed.await {
            tracing::warn!(
                cache = self.key.0,
                member = self.key.1,
                why,
                "failed to resume a slot migration, will retry"
            );
        }
    }

    /// False where nothing can be given now.
    async fn give_some(&mut self, gate: &Arc<Gate>, until: Instant) -> Result<bool, String> {
        let Some((revision, record)) = self.known()? else { return Ok(false) };
        let (Some(shard), leaving) = (&record.shard, record.leaving_slots()) else { return Ok(false) };
        let Some((to, to_revision, slots)) = self.next_slots(shard, &leaving)? else { return Ok(false) };
        let Some(to_shard) = to.shard.clone().filter(|_| !to.group.is_promoting) else { return Ok(false) };
        let Some(peer) = self.peer(&to, &to_shard, to.group.primary) else { return Ok(false) };
        let me = server_id(shard, self.key.1);
        self.ask_to_take(&to, &me, &slots, false).await?;
        let session = self.session()?;
        session.export(&slots, &peer.id).await?;
        for slot in &slots {
            // A former primary has keys that may be old by now.
            while gate.is_open() && session.move_keys(*slot, &peer, &to.secret).await? {
                if Instant::now() > until {
                    return Ok(false);
                }
            }
        }
        if !gate.is_open() {
            return Ok(false);
        }
        let left =
            CacheRecord { shard: changed(shard, |has| has.retain(|slot| !slots.contains(slot))), ..record.clone() };
        let grown = CacheRecord { shard: changed(&to_shard, |has| has.extend(&slots)), ..to.clone() };
        let records = [(&record.id[..], revision, &left), (&to.id[..], to_revision, &grown)];
        match self.host.caches.write_all(&records).await {
            // Others have changed one of them: it is tried again with what they are now.
            Ok(false) => return Ok(false),
            Ok(true) => {}
            Err(e) => {
                self.is_uncertain = true;
                return Err(format!("slots that have moved can't be written down: {e}"));
            }
        }
        self.ask_to_take(&to, &me, &slots, true).await?;
        self.session()?.exported(&slots, &peer.id).await?;
        if left.leaving_slots().is_empty() {
            tracing::info!(
                cache = self.key.0,
                member = self.key.1,
                "all slots have moved that other shards are to have"
            );
        }
        Ok(true)
    }

    /// The shard that is to have the first of these slots, and those of them that go there with it.
    fn next_slots(&self, shard: &Shard, leaving: &[u16]) -> Result<Option<(CacheRecord, u64, Vec<u16>)>, String> {
        let Some(first) = leaving.first() else { return Ok(None) };
        let others = self.servers(&shard.cluster).into_iter().filter(|(_, other)| other.n != shard.n);
        for (other, _) in others {
            let wanted: BTreeSet<u16> = expand(other.desired_slots.as_deref().unwrap_or_default()).collect();
            if wanted.contains(first) {
                let slots = leaving.iter().copied().filter(|slot| wanted.contains(slot)).take(SLOTS_AT_ONCE);
                let slots = slots.collect();
                return Ok(self.host.caches.get(&other.id)?.map(|(revision, record)| (record, revision, slots)));
            }
        }
        Ok(None)
    }

    async fn ask_to_take(&self, to: &CacheRecord, me: &str, slots: &[u16], is_complete: bool) -> Result<(), String> {
        let member = to.member(to.group.primary).ok_or("a shard has no primary")?;
        let (id, n, from, slots) = (to.id.clone(), member.n, me.to_owned(), slots.to_vec());
        match self
            .host
            .peers
            .call(&member.host, &NodeRequest::ImportSlots { id, n, from, slots, is_complete }, ASK)
            .await
        {
            Ok(NodeResponse::Granted) => Ok(()),
            Ok(NodeResponse::Refused(why)) => Err(format!("another shard takes no slots now: {why}")),
            Ok(_) => Err("an answer to another question".to_owned()),
            Err(e) => Err(format!("another shard's host doesn't answer: {e}")),
        }
    }
}
