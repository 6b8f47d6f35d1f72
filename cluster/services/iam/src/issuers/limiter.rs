//! A concurrency limit with a total maximum and a maximum for each owner.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

pub struct Limiter<A> {
    all_max: usize,
    each_max: usize,
    /// The number of permits that each owner holds.
    taken: Arc<Mutex<HashMap<A, usize>>>,
}

/// A permit, which is released when dropped.
pub struct Permit<A: Hash + Eq> {
    taken: Arc<Mutex<HashMap<A, usize>>>,
    owner: A,
}

impl<A: Hash + Eq + Clone> Limiter<A> {
    pub fn new(all_max: usize, each_max: usize) -> Limiter<A> {
        Limiter { all_max, each_max, taken: Arc::default() }
    }

    pub fn take(&self, owner: &A) -> Option<Permit<A>> {
        let mut taken = self.taken.lock();
        let all: usize = taken.values().sum();
        let count = taken.get(owner).copied().unwrap_or_default();
        if all >= self.all_max || count >= self.each_max {
            return None;
        }
        taken.insert(owner.clone(), count + 1);
        Some(Permit { taken: self.taken.clone(), owner: owner.clone() })
    }
}

impl<A: Hash + Eq> Drop for Permit<A> {
    fn drop(&mut self) {
        let mut taken = self.taken.lock();
        if let Some(count) = taken.get_mut(&self.owner) {
            *count -= 1;
        }
        taken.retain(|_, count| *count > 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_account_leaves_permits_for_others() {
        let limiter = Limiter::new(5, 2);
        let mut taken: Vec<_> = (0..2).filter_map(|_| limiter.take(&"a")).collect();
        assert!(limiter.take(&"a").is_none());
        taken.extend(["b", "b", "c"].iter().filter_map(|owner| limiter.take(owner)));
        assert_eq!(taken.len(), 5);
        assert!(limiter.take(&"d").is_none());
        taken.clear();
        assert!(limiter.take(&"a").is_some());
        assert!(limiter.taken.lock().is_empty());
    }
}
