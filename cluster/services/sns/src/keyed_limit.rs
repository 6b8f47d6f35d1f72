//! Limits the concurrency for each key, such as an endpoint or a topic.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::Semaphore;

pub struct KeyedLimit {
    concurrency_max: usize,
    /// Only keys that are in use have an entry.
    semaphores: Mutex<HashMap<String, Arc<Semaphore>>>,
}

impl KeyedLimit {
    pub fn new(concurrency_max: usize) -> Self {
        KeyedLimit { concurrency_max, semaphores: Mutex::default() }
    }

    /// Returns the semaphore of a key. The caller must hold it as long as it holds a permit.
    pub fn of(&self, key: &str) -> Arc<Semaphore> {
        let mut all = self.semaphores.lock();
        all.retain(|_, semaphore| Arc::strong_count(semaphore) > 1);
        all.entry(key.to_owned()).or_insert_with(|| Arc::new(Semaphore::new(self.concurrency_max))).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_independent_and_evicted_when_unused() {
        let limit = KeyedLimit::new(1);
        let a = limit.of("a");
        let _permit = a.try_acquire().unwrap();
        assert!(limit.of("a").try_acquire().is_err() && limit.of("b").try_acquire().is_ok());
        limit.of("c");
        assert_eq!(limit.semaphores.lock().keys().map(String::as_str).collect::<Vec<_>>().len(), 2);
    }
}
