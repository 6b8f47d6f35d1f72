//! The outbox, with a destination that fails as a test says.

use breakwater_aws::AwsError;
use breakwater_meta::Mirror;
use breakwater_meta::records::to_stored;
use breakwater_resources::{Delivered, Delivery, Envelope, Outbox, Versioned};
use breakwater_service_testkit::TestNode;
use breakwater_types::Clock;
use parking_lot::Mutex;
use std::sync::Arc;

const HOUR_MS: i64 = 3_600_000;

#[derive(Clone, Default)]
struct Destination {
    /// For the record `a1`.
    error: Arc<Mutex<Option<AwsError>>>,
    received: Arc<Mutex<Vec<String>>>,
}

impl Delivery for Destination {
    const TASK: &'static str = "test.deliver";
    const FAULT_POINT: &'static str = "task.test";
    const SERVICE: &'static str = "test";
    const PREFIX: &'static [u8] = b"test/";
    /// Its name, which begins with its lane, and its time.
    type Record = (String, i64);

    fn envelope(&self, Versioned { record: (name, unix_ms), .. }: &Versioned<(String, i64)>) -> Option<Envelope> {
        Some(Envelope { account: "111122223333".parse().ok()?, lane: name[..1].to_owned(), created_unix_ms: *unix_ms })
    }

    async fn deliver(&self, batch: &[Versioned<(String, i64)>]) -> Result<Delivered, AwsError> {
        let name = &batch[0].record.0;
        if let Some(error) = self.error.lock().clone().filter(|_| name == "a1") {
            return Err(error);
        }
        self.received.lock().push(name.clone());
        Ok(Delivered::first(1))
    }
}

struct Fixture {
    node: TestNode,
    destination: Destination,
    queued: Arc<Mirror>,
}

impl Fixture {
    async fn start(error: AwsError) -> anyhow::Result<Fixture> {
        let node = TestNode::start().await?;
        for name in ["a1", "a2", "b1"] {
            let record = to_stored(&(name, node.clock.unix_ms())).map_err(anyhow::Error::msg)?;
            node.put(format!("test/{name}").into_bytes(), record).await?;
        }
        let destination = Destination { error: Arc::new(Mutex::new(Some(error))), ..Destination::default() };
        Ok(Fixture { queued: node.platform.mirror(b"test/"), node, destination })
    }

    /// Returns what a pass has delivered, and how much has been dropped so far.
    async fn run_after(&self, delay_ms: i64) -> anyhow::Result<(String, usize)> {
        self.node.clock.advance_ms(delay_ms);
        self.node.sync(&self.queued).await?;
        self.node.run_once(&Outbox::new(&self.node.platform, self.queued.clone(), self.destination.clone())).await?;
        let mut received = std::mem::take(&mut *self.destination.received.lock());
        received.sort_by_key(|name| name.starts_with('b'));
        Ok((received.join(" "), self.node.platform.drops.total()))
    }
}

#[tokio::test]
async fn a_throttled_record_holds_up_only_its_own_lane_and_arrives_a_day_later() {
    let fixture = Fixture::start(AwsError::throttling()).await.unwrap();
    assert_eq!(fixture.run_after(0).await.unwrap(), ("b1".to_owned(), 0));
    assert_eq!(fixture.run_after(24 * HOUR_MS).await.unwrap(), (String::new(), 0));
    *fixture.destination.error.lock() = None;
    assert_eq!(fixture.run_after(0).await.unwrap(), ("a1 a2".to_owned(), 0));
    assert_eq!(fixture.queued.count_prefix(b"test/"), 0);
}

#[tokio::test]
async fn a_record_that_is_refused_or_too_old_is_dropped_and_counted() {
    for (error, delay_ms) in [(AwsError::access_denied("no"), 0), (AwsError::unavailable("down"), 97 * HOUR_MS)] {
        let fixture = Fixture::start(error).await.unwrap();
        assert_eq!(fixture.run_after(delay_ms).await.unwrap(), ("a2 b1".to_owned(), 1));
    }
}
