//! Chunks on blob-nodes, which are added and drained.

mod region;

use anyhow::Result;
use breakwater_blobs::{Also, Settings};
use region::{Region, content, patience, quick, until};
use std::collections::BTreeMap;
use std::time::Duration;

const BLOBS: u8 = 40;

/// One control node, and then a blob-node for each zone.
async fn filled() -> Result<(Region, Settings)> {
    let settings = Settings { uses_blob_nodes: true, collect_unused_after: Duration::from_millis(100), ..quick() };
    let mut region = Region::start(&["az-a"], &settings).await?;
    for zone in ["az-a", "az-b", "az-c"] {
        region.add_blob_node(zone, &settings).await?;
    }
    for number in 0..BLOBS {
        region.nodes[0]
            .blobs()
            .put(&number.to_string(), content(number, 100_000), BTreeMap::new(), Also::default(), patience())
            .await?;
    }
    for node in &region.nodes[1..] {
        node.holds(BLOBS.into()).await;
    }
    assert_eq!(region.nodes[0].stored_chunks(), 0);
    Ok((region, settings))
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_copies_survive_their_handover() -> Result<()> {
    let (mut region, settings) = filled().await?;
    region.nodes[2].wipe_blobs().await;
    region.nodes[3].wipe_blobs().await;
    region.add_blob_node("az-a", &settings).await?;
    let [control, old, _, _, new] = &region.nodes[..] else { unreachable!() };
    let kept = until("the chunks to spread", async || {
        let counts = [old, new].map(|node| node.stored_chunks());
        (old.blobs().is_settled() && new.blobs().is_settled() && counts[0] + counts[1] == usize::from(BLOBS))
            .then_some(counts[0])
    })
    .await;
    assert!(0 < kept && kept < usize::from(BLOBS));

    new.stop_blobs_and_wait().await;
    region.record_blob_node(old, "az-a", true).await?;
    until("a sweep without the successor", async || old.blobs().is_settled().then_some(())).await;
    assert_eq!(old.stored_chunks(), kept);

    new.start_blobs(&settings).await;
    old.holds(0).await;
    for number in 0..BLOBS {
        let read = control.blobs().get(&number.to_string(), patience()).await?;
        assert!(read.is_some_and(|(_, data)| data == content(number, 100_000)));
    }
    region.stop().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_node_is_filled_and_deleted_chunks_are_collected() -> Result<()> {
    let (region, settings) = filled().await?;
    region.nodes[1].wipe_blobs().await;
    region.nodes[0].blobs().delete("0", patience()).await?;
    region.nodes[1].start_blobs(&settings).await;
    for node in &region.nodes[1..] {
        node.holds(usize::from(BLOBS) - 1).await;
    }
    region.stop().await;
    Ok(())
}
