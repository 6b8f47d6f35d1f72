//! Notices when a busy front door forwards all its requests to one other node. Its clients are then better served there.

use breakwater_types::NodeName;
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// So many consecutive requests within [`WINDOW`] are 500 a second. Slower clients wouldn't notice the difference.
const REQUESTS_MIN: u32 = 125;
const WINDOW: Duration = Duration::from_millis(250);

struct Streak {
    node: NodeName,
    window_start: Instant,
    requests: u32,
    preferred_until: Option<Instant>,
}

#[derive(Default)]
pub(crate) struct Affinity(Mutex<Option<Streak>>);

impl Affinity {
    /// Records the leader that answered a request.
    pub(crate) fn record(&self, node: &NodeName, now: Instant) {
        let mut streak = self.0.lock();
        let Some(streak) = streak.as_mut().filter(|streak| streak.node == *node) else {
            *streak = Some(Streak { node: node.clone(), window_start: now, requests: 1, preferred_until: None });
            return;
        };
        if now > streak.window_start + WINDOW {
            (streak.window_start, streak.requests) = (now, 0);
        }
        streak.requests += 1;
        if streak.requests >= REQUESTS_MIN {
            streak.preferred_until = Some(now + WINDOW);
        }
    }

    pub(crate) fn preferred(&self, now: Instant) -> Option<NodeName> {
        let streak = self.0.lock();
        let streak = streak.as_ref()?;
        (now < streak.preferred_until?).then(|| streak.node.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_fast_and_unbroken_streak_names_a_node() {
        let (a, b): (NodeName, NodeName) = ("a".parse().unwrap(), "b".parse().unwrap());
        let (affinity, mut now) = (Affinity::default(), Instant::now());
        let mut after = |node: &NodeName, count: u32, gap_ms: u64| {
            for _ in 0..count {
                now += Duration::from_millis(gap_ms);
                affinity.record(node, now);
            }
            affinity.preferred(now)
        };
        assert_eq!(after(&a, 1_000, 3), None);
        assert_eq!(after(&a, 300, 1), Some(a.clone()));
        assert_eq!(after(&b, 1, 1), None);
        assert_eq!(after(&a, REQUESTS_MIN - 1, 1), None);
        assert_eq!(after(&a, 1, 1), Some(a.clone()));
        assert_eq!(after(&a, 1, 1_000), None);
    }
}
