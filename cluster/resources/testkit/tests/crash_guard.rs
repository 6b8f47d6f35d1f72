//! The crash guard is global to its process, so it has a test program of its own.

use anyhow::Result;
use breakwater_resources::{Pass, Task, TaskError, crash_guard};
use breakwater_service_testkit::TestNode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const SPINS: &[u8] = b"notes/spins";
const WAITS: &[u8] = b"notes/waits";

/// Its work on one record never completes.
struct Waiting;

impl Task for Waiting {
    const NAME: &'static str = "notes.waiting";
    const INTERVAL: Duration = Duration::from_millis(10);
    const TIMEOUT: Duration = Duration::from_millis(500);
    const LEADER_ONLY: bool = false;
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        pass.process("task.note", (WAITS, 0), std::future::pending()).await;
        Ok(())
    }
}

#[tokio::test]
async fn records_whose_work_hangs_are_set_aside() -> Result<()> {
    static SPINNING: AtomicBool = AtomicBool::new(true);
    let node = TestNode::start().await?;
    let platform = &node.platform;
    for key in [SPINS, WAITS] {
        node.put(key.to_vec(), Vec::new()).await?;
    }
    let markers = std::env::temp_dir().join(format!("breakwater-hangs-{}", std::process::id()));
    let crashes = platform.mirror(crash_guard::PREFIX);
    crash_guard::start(&markers, platform.meta.clone(), crashes, platform.clock.clone(), platform.formats.clone())?;
    std::fs::remove_file(markers)?;

    platform.tasks.spawn(Waiting);
    let spin = async {
        while SPINNING.load(Ordering::Relaxed) {
            std::hint::spin_loop();
        }
    };
    let worker = std::thread::spawn(|| futures::executor::block_on(crash_guard::run("task.note", SPINS, 0, spin)));
    let both_are_set_aside = async {
        while !crash_guard::is_set_aside(SPINS) || !crash_guard::is_set_aside(WAITS) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(600), both_are_set_aside).await?;

    let problems = crash_guard::problems().join("\n");
    for expected in ["notes/spins is set aside", "notes/waits is set aside", "hangs on notes/spins"] {
        assert!(problems.contains(expected), "{problems}");
    }
    assert_eq!(crash_guard::run("task.note", SPINS, 0, async {}).await, None);
    SPINNING.store(false, Ordering::Relaxed);
    assert_eq!(worker.join().ok(), Some(Some(())));
    Ok(())
}
