//! A node's copy of the switches, and of the other records under [`PREFIX`].

use crate::{Behaviour, Behaviours, Draw, PREFIX, Rehearsal, SWITCHES};
use breakwater_meta::records::from_stored;
use breakwater_meta::{MetaClient, Mirror};
use breakwater_types::AccountId;
use breakwater_types::hash::stable_hash;
use parking_lot::{Mutex, RwLock};
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use tokio::sync::watch;

/// At this number, all counters begin again.
const COUNTERS_MAX: usize = 100_000;

/// The default value has the mode off, and follows no control store.
#[derive(Default)]
pub struct Rehearsals {
    /// The behaviours that are on in any account. It spares callers the lock.
    anywhere: AtomicU64,
    switches: RwLock<BTreeMap<Option<AccountId>, Arc<Rehearsal>>>,
    /// By the hash of the account, the start of its rehearsal, the behaviour and the resource.
    counters: Mutex<HashMap<u64, u64>>,
    mirror: Option<Arc<Mirror>>,
    changed: watch::Sender<()>,
}

impl Rehearsals {
    pub fn follow(meta: MetaClient) -> Arc<Rehearsals> {
        Rehearsals::follow_mirror(Mirror::start(meta, PREFIX.into()))
    }

    /// `mirror` has the keys under [`PREFIX`].
    pub fn follow_mirror(mirror: Arc<Mirror>) -> Arc<Rehearsals> {
        let rehearsals = Arc::new(Rehearsals { mirror: Some(mirror.clone()), ..Rehearsals::default() });
        tokio::spawn(follow(Arc::downgrade(&rehearsals), mirror));
        rehearsals
    }

    /// Replaces the switches until the stored ones change. Tests call it too.
    pub fn replace(&self, switches: Vec<Rehearsal>) {
        let anywhere = switches.iter().fold(Behaviours::default(), |set, switch| set.with(switch.behaviours));
        *self.switches.write() = switches.into_iter().map(|it| (it.account.clone(), Arc::new(it))).collect();
        self.anywhere.store(anywhere.bits(), Ordering::Relaxed);
        if anywhere.is_empty() {
            *self.counters.lock() = HashMap::new();
        }
        self.changed.send_replace(());
    }

    /// Whether any account has the behaviour on.
    #[inline]
    pub fn is_on_anywhere(&self, behaviour: Behaviour) -> bool {
        Behaviours::from_bits(self.anywhere.load(Ordering::Relaxed)).contains(behaviour)
    }

    /// The account's settings, if it has the behaviour on.
    #[inline]
    pub fn active(&self, account: &AccountId, behaviour: Behaviour) -> Option<Arc<Rehearsal>> {
        if !self.is_on_anywhere(behaviour) {
            return None;
        }
        self.of(account).filter(|rehearsal| rehearsal.behaviours.contains(behaviour))
    }

    /// The account's settings, if it has any behaviour on.
    pub fn of(&self, account: &AccountId) -> Option<Arc<Rehearsal>> {
        if self.anywhere.load(Ordering::Relaxed) == 0 {
            return None;
        }
        let switches = self.switches.read();
        let switch = switches.get(&Some(account.clone())).or_else(|| switches.get(&None));
        switch.filter(|switch| !switch.behaviours.is_empty()).cloned()
    }

    /// The region's switch comes first.
    pub fn switches(&self) -> Vec<Rehearsal> {
        self.switches.read().values().map(|switch| Rehearsal::clone(switch)).collect()
    }

    /// Draws for one call, if the behaviour is on. Each process counts the draws for a resource by itself.
    pub fn next_draw(&self, account: &AccountId, behaviour: Behaviour, resource: &str) -> Option<Draw> {
        let rehearsal = self.active(account, behaviour)?;
        let key = stable_hash(format!("{account}/{}/{behaviour}/{resource}", rehearsal.started_unix_ms).as_bytes());
        let mut counters = self.counters.lock();
        if counters.len() >= COUNTERS_MAX {
            counters.clear();
        }
        let counter = counters.entry(key).or_default();
        *counter += 1;
        Some(rehearsal.draw(behaviour, resource, *counter - 1))
    }

    /// Signals each change of a switch, or of another record under [`PREFIX`].
    pub fn changed(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// Decodes the records under a prefix that begins with [`PREFIX`]. One that can't be decoded has no effect.
    pub fn records<T: DeserializeOwned>(&self, prefix: &str) -> Vec<T> {
        let entries = self.mirror.iter().flat_map(|mirror| mirror.scan_prefix(prefix.as_bytes()));
        entries.filter_map(|entry| from_stored(&entry.value).ok()).collect()
    }

    /// False until the control store has responded. Until then, the mode seems to be off.
    pub fn is_loaded(&self) -> bool {
        self.mirror.as_ref().is_none_or(|mirror| mirror.is_fresh())
    }
}

async fn follow(rehearsals: Weak<Rehearsals>, mirror: Arc<Mirror>) {
    let mut changed = mirror.changed();
    // The mirror's revision also advances with changes of other keys.
    let mut fingerprint = (0, None);
    loop {
        let Some(current) = rehearsals.upgrade() else { return };
        let entries = mirror.scan_prefix(PREFIX.as_bytes());
        let newest = (entries.len(), entries.iter().map(|entry| entry.mod_revision).max());
        if std::mem::replace(&mut fingerprint, newest) != newest {
            current.replace(current.records(SWITCHES));
        }
        drop(current);
        if changed.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn account(digit: char) -> AccountId {
        AccountId::new(digit.to_string().repeat(12)).unwrap()
    }

    fn switch(account: Option<AccountId>, behaviours: Behaviours, started_unix_ms: i64) -> Rehearsal {
        let source = String::new();
        Rehearsal { account, behaviours, scale: 1.0, seed: 7, started_unix_ms, changed_unix_ms: 0, source }
    }

    #[test]
    fn an_account_s_switch_overrides_that_of_the_region_and_spares_others() {
        let rehearsals = Rehearsals::default();
        let has = |digit, behaviour| rehearsals.active(&account(digit), behaviour).is_some();
        let own = switch(Some(account('1')), Behaviour::Pages.into(), 0);
        rehearsals.replace(vec![own.clone()]);
        assert!(has('1', Behaviour::Pages) && !has('1', Behaviour::Duplicates) && !has('2', Behaviour::Pages));
        let exempt = switch(Some(account('3')), Behaviours::default(), 0);
        rehearsals.replace(vec![own, exempt, switch(None, Behaviours::DEFAULT, 0)]);
        assert!(has('2', Behaviour::Duplicates) && !has('1', Behaviour::Duplicates) && !has('3', Behaviour::Pages));
    }

    #[test]
    fn a_new_rehearsal_repeats_the_draws_whatever_other_accounts_draw() {
        let rehearsals = Rehearsals::default();
        let next = |digit| rehearsals.next_draw(&account(digit), Behaviour::Pages, "orders").unwrap().number();
        rehearsals.replace(vec![switch(None, Behaviours::DEFAULT, 1)]);
        let first = [next('1'), next('1')];
        rehearsals.replace(vec![switch(None, Behaviours::DEFAULT, 2)]);
        assert_eq!([next('1'), next('2'), next('1')], [first[0], first[0], first[1]]);
        assert_ne!(first[0], first[1]);
    }
}
