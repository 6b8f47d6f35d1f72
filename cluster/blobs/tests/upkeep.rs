//! What nodes do with their chunks behind the scenes: repair, scrub, collect.

mod region;

use anyhow::Result;
use breakwater_blobs::{Also, BlobError, Settings};
use breakwater_meta::{Op, Txn};
use breakwater_types::Formats;
use breakwater_types::formats::{PARCELS, RECOVERY};
use region::{Node, Region, content, damage, patience, quick, until};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

const ZONES: &[&str] = &["az-a", "az-b", "az-c"];

async fn put(node: &Node, key: &str, number: u8, bytes: usize) -> Result<(), BlobError> {
    let content = content(number, bytes);
    node.blobs().put(key, content, BTreeMap::new(), Also::default(), patience()).await.map(|_| ())
}

/// A region of three in which every node has the chunks of one blob.
async fn filled(settings: &Settings, chunks: usize) -> Result<Region> {
    let region = Region::start(ZONES, settings).await?;
    put(&region.nodes[0], "k", 1, chunks << 20).await?;
    restart_when_filled(&region, settings, chunks).await;
    Ok(region)
}

/// A put's last copy is also made by a repair if it is slow. A restart waits for such repairs and resets the counters.
async fn restart_when_filled(region: &Region, settings: &Settings, chunks: usize) {
    for node in &region.nodes {
        node.holds(chunks).await;
    }
    for node in &region.nodes {
        node.stop_blobs();
        node.start_blobs(settings).await;
    }
    for node in &region.nodes {
        node.holds(chunks).await;
    }
}

async fn gets(node: &Node, chunks: usize) -> Result<bool, BlobError> {
    Ok(node.blobs().get("k", patience()).await?.is_some_and(|(_, got)| got == content(1, chunks << 20)))
}

fn bytes_of(files: &[PathBuf]) -> Vec<Vec<u8>> {
    files.iter().map(|path| std::fs::read(path).unwrap_or_default()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_chunk_is_found_by_who_reads_it_and_repaired() -> Result<()> {
    let region = filled(&quick(), 3).await?;
    let node = &region.nodes[1];
    let files = node.chunk_files();
    damage(&files[0]);
    std::fs::write(&files[1], b"cut off")?;
    std::fs::remove_file(&files[2])?;
    let broken = bytes_of(&files);
    assert!(gets(node, 3).await?);
    until("three repairs", async || (node.metric("blob_chunks_repaired_total") == 3.0).then_some(())).await;
    // The file that is gone counts as missing, not as damaged.
    assert_eq!(node.metric("blob_chunks_damaged_total"), 2.0);
    node.holds(3).await;
    let repaired = bytes_of(&files);
    assert!(broken.iter().zip(&repaired).all(|(before, after)| before != after));
    // Its own copies are good again: alone it has all.
    region.nodes[0].stop_blobs();
    region.nodes[2].stop_blobs();
    assert!(gets(node, 3).await?);
    region.stop().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_chunk_that_another_node_asks_for_is_repaired_too() -> Result<()> {
    let region = filled(&quick(), 1).await?;
    let [a, b, c] = &region.nodes[..] else { unreachable!() };
    b.stop_blobs();
    // Every byte of it that was there is gone from b; c is damaged; a has the only good copy.
    damage(&c.chunk_files()[0]);
    b.wipe_blobs().await;
    b.start_blobs(&quick()).await;
    b.holds(1).await;
    assert!(gets(c, 1).await?);
    until("the repair", async || (c.metric("blob_chunks_repaired_total") == 1.0).then_some(())).await;
    a.stop_blobs();
    assert!(gets(b, 1).await? && gets(c, 1).await?);
    region.stop().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_scrubber_finds_damage_that_nobody_reads() -> Result<()> {
    let settings = Settings { scrub_every: Duration::from_millis(20), ..quick() };
    let region = filled(&settings, 2).await?;
    let node = &region.nodes[2];
    let files = node.chunk_files();
    let before = bytes_of(&files);
    damage(&files[1]);
    until("the repair", async || (node.metric("blob_chunks_repaired_total") == 1.0).then_some(())).await;
    node.holds(2).await;
    let after = bytes_of(&files);
    assert_eq!(before[0], after[0]);
    assert_ne!(before[1], after[1], "sealed anew");
    assert_eq!(node.metric("blob_chunks_damaged_total"), 1.0);
    region.stop().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_lost_its_disk_gets_its_chunks_back() -> Result<()> {
    let region = filled(&quick(), 4).await?;
    let [a, b, c] = &region.nodes[..] else { unreachable!() };
    b.wipe_blobs().await;
    put(c, "other", 7, 10).await?;
    b.start_blobs(&quick()).await;
    b.holds(5).await;
    a.stop_blobs();
    c.stop_blobs();
    assert!(gets(b, 4).await?);
    region.stop().await;
    Ok(())
}

/// Without its header a node can't read any of its chunks; that mustn't keep the node from starting.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_chunks_can_not_be_opened_gets_them_back() -> Result<()> {
    let region = filled(&quick(), 2).await?;
    let node = &region.nodes[1];
    let store = node.chunk_files()[0].ancestors().nth(3).expect("the store").to_owned();
    node.stop_blobs();
    damage(&store.join("STORE"));
    node.start_blobs(&quick()).await;
    node.holds(2).await;
    node.reports("blob_chunks_repaired_total", 2.0).await;
    let mut names = std::fs::read_dir(store.parent().expect("the node's"))?
        .filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    assert!(names.any(|name| name.starts_with("blobs.damaged-")), "nothing is thrown away");
    region.stop().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn no_whole_copy_is_damage_and_one_that_can_not_be_asked_is_not() -> Result<()> {
    let region = filled(&quick(), 1).await?;
    let [a, b, c] = &region.nodes[..] else { unreachable!() };
    damage(&a.chunk_files()[0]);
    damage(&b.chunk_files()[0]);
    c.stop_blobs();
    assert!(matches!(gets(a, 1).await, Err(BlobError::NotApplied(_))));
    damage(&c.chunk_files()[0]);
    c.start_blobs(&quick()).await;
    until("that it is damaged", async || matches!(gets(a, 1).await, Err(BlobError::Damaged(_))).then_some(())).await;
    assert_eq!(a.metric("blob_chunks_damaged_total"), 1.0);
    assert_eq!(a.metric("blob_chunks_missing"), 1.0);
    region.stop().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn what_no_blob_names_is_collected_and_what_one_names_stays() -> Result<()> {
    let settings = Settings { collect_after: Duration::from_millis(200), ..quick() };
    // The short period applies only after the puts: it would also remove the chunks of a put that takes longer.
    let region = Region::start(ZONES, &quick()).await?;
    let [a, b, c] = &region.nodes[..] else { unreachable!() };
    put(a, "kept", 1, 2 << 20).await?;
    put(b, "gone", 2, 3 << 20).await?;
    restart_when_filled(&region, &settings, 5).await;
    assert!(c.blobs().delete("gone", patience()).await?);
    for node in &region.nodes {
        node.holds(2).await;
        // Counted after the last file is gone.
        let counted = async || (node.metric("blob_chunks_collected_total") == 3.0).then_some(());
        until("the count of what was collected", counted).await;
    }
    // A put that comes to nothing leaves a copy in one zone.
    b.stop_blobs();
    c.stop_blobs();
    assert!(put(a, "nothing", 3, 100).await.is_err());
    a.holds(2).await;
    b.start_blobs(&settings).await;
    c.start_blobs(&settings).await;
    for node in &region.nodes {
        let (_, kept) = node.blobs().get("kept", patience()).await?.expect("it stays");
        assert_eq!(kept, content(1, 2 << 20));
    }
    region.stop().await;
    Ok(())
}

/// An hour is long for a test: as long as a chunk is not old enough it stays.
#[tokio::test(flavor = "multi_thread")]
async fn what_no_blob_names_stays_for_as_long_as_a_put_may_take() -> Result<()> {
    let region = filled(&quick(), 1).await?;
    assert!(region.nodes[0].blobs().delete("k", patience()).await?);
    // Nodes look many times while the others' chunks come and are repaired.
    for n in 0..3 {
        put(&region.nodes[n], &format!("k{n}"), n as u8, 10).await?;
        region.nodes[n].wipe_blobs().await;
        region.nodes[n].start_blobs(&quick()).await;
        region.nodes[n].holds(n + 1).await;
    }
    assert_eq!(region.nodes[0].metric("blob_chunks_collected_total"), 0.0);
    region.stop().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_chunks_are_collected_early_unless_they_are_being_read() -> Result<()> {
    let settings = Settings { collect_unused_after: Duration::from_millis(200), ..quick() };
    let region = filled(&settings, 2).await?;
    let [a, b, c] = &region.nodes[..] else { unreachable!() };
    put(a, "other", 2, 100).await?;
    let reading = b.blobs().open("k", patience()).await?.expect("it exists");
    assert!(a.blobs().delete("k", patience()).await?);
    assert!(a.blobs().delete("other", patience()).await?);
    // A restart doesn't make a holder wait for the long period.
    c.stop_blobs();
    c.start_blobs(&settings).await;
    for node in &region.nodes {
        node.holds(2).await;
    }
    assert_eq!(b.blobs().read(&reading, 0..100, patience()).await?, content(1, 100));
    drop(reading);
    for node in &region.nodes {
        node.holds(0).await;
    }
    region.stop().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unreachable_holder_delays_only_chunks_that_were_never_named() -> Result<()> {
    let settings = Settings { collect_unused_after: Duration::from_millis(200), ..quick() };
    let region = filled(&settings, 2).await?;
    let [a, b, c] = &region.nodes[..] else { unreachable!() };
    // Replacing a lost copy takes several passes, in which the collector sees the chunks named.
    a.wipe_blobs().await;
    a.start_blobs(&settings).await;
    a.holds(2).await;
    b.stop_blobs();
    c.stop_blobs();
    assert!(put(a, "failed", 3, 100).await.is_err());
    a.holds(3).await;
    assert!(a.blobs().delete("k", patience()).await?);
    a.holds(1).await;
    region.stop().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn chunks_leave_the_reserve_free() -> Result<()> {
    let full = Settings { reserve_bytes: Some(u64::MAX), ..quick() };
    let region = Region::start(ZONES, &quick()).await?;
    let [a, b, c] = &region.nodes[..] else { unreachable!() };
    b.stop_blobs();
    b.start_blobs(&full).await;
    put(a, "two zones", 1, 100).await?;
    until("the missing copy to be reported", async || (b.blobs().problems().len() == 2).then_some(())).await;
    assert_eq!(b.stored_chunks(), 0);
    c.stop_blobs();
    c.start_blobs(&full).await;
    let refused = BlobError::NoSpace(format!("the disk is full on {}, {}", b.name, c.name));
    assert_eq!(put(a, "one zone", 2, 100).await, Err(refused));
    b.stop_blobs();
    b.start_blobs(&quick()).await;
    b.holds(1).await;
    assert_eq!(b.blobs().problems(), Vec::<String>::new());
    region.stop().await;
    Ok(())
}

fn eager() -> Settings {
    Settings { collect_unused_after: Duration::from_millis(100), ..quick() }
}

async fn wait_for_sweeps(node: &Node, count: f64) {
    until("a sweep", async || (node.metric("blob_sweeps_total") >= count).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn puts_failed_puts_and_deletions_need_no_sweep() -> Result<()> {
    let region = Region::start(&["az-a"], &eager()).await?;
    let node = &region.nodes[0];
    wait_for_sweeps(node, 1.0).await;
    put(node, "kept", 1, 100).await?;
    put(node, "deleted", 2, 2 << 20).await?;
    let fails = Also { compares: vec![breakwater_meta::Compare::Exists(b"none".to_vec())], ops: vec![] };
    assert!(node.blobs().put("failed", content(3, 100), BTreeMap::new(), fails, patience()).await.is_err());
    assert!(node.blobs().delete("deleted", patience()).await?);
    node.holds(1).await;
    node.reports("blob_chunk_bytes", 100.0).await;
    assert_eq!((node.metric("blob_sweeps_total"), node.metric("blobs")), (1.0, 1.0));
    region.stop().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn chunks_of_an_earlier_format_are_read_and_collected_where_they_are() -> Result<()> {
    let mut region = Region::start(&["az-a"], &eager()).await?;
    let node = &mut region.nodes[0];
    node.stop_blobs();
    node.formats = Arc::new(Formats::default());
    node.formats.raise_to(PARCELS);
    node.start_blobs(&eager()).await;
    put(node, "k", 1, 2 << 20).await?;
    put(node, "deleted", 2, 100).await?;
    let unsharded = |node: &Node| {
        node.chunk_files().iter().filter(|path| path.parent().is_some_and(|dir| dir.ends_with("files"))).count()
    };
    assert_eq!(unsharded(node), 3);
    node.formats.raise_to(RECOVERY);
    put(node, "new", 3, 100).await?;
    assert!(node.blobs().delete("deleted", patience()).await?);
    node.stop_blobs();
    node.start_blobs(&eager()).await;
    node.holds(3).await;
    assert_eq!(unsharded(node), 2);
    assert!(gets(node, 2).await?);
    region.stop().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_that_can_not_be_decoded_keeps_all_chunks_whose_blob_is_unknown() -> Result<()> {
    let region = Region::start(&["az-a"], &eager()).await?;
    let node = &region.nodes[0];
    put(node, "k", 1, 1 << 20).await?;
    node.stop_blobs();
    let key = b"control/blobs/blob/k";
    let write =
        async |value| node.meta.txn(Txn { success: vec![Op::put(*key, value)], ..Txn::default() }, patience()).await;
    let entry = node.meta.get(key, patience()).await?.expect("it exists");
    write(vec![99]).await?;
    node.start_blobs(&Settings { sweep_every: Duration::ZERO, ..eager() }).await;
    wait_for_sweeps(node, 15.0).await;
    write(entry.value.to_vec()).await?;
    assert!(gets(node, 1).await?);
    region.stop().await;
    Ok(())
}

/// Sweeps run all the time, and chunks are due as soon as they are unused.
#[tokio::test(flavor = "multi_thread")]
async fn sweeps_during_puts_and_deletions_remove_exactly_the_unreferenced_chunks() -> Result<()> {
    let settings = Settings { collect_unused_after: Duration::ZERO, sweep_every: Duration::ZERO, ..quick() };
    let region = Region::start(ZONES, &settings).await?;
    let writers = region.nodes.iter().enumerate().map(|(writer, node)| async move {
        for n in 0..60 {
            let key = format!("{n}/{writer}");
            until("a put", async || put(node, &key, n, 100).await.ok()).await;
            if n % 2 == 0 {
                until("a deletion", async || node.blobs().delete(&key, patience()).await.ok()).await;
            }
        }
    });
    futures::future::join_all(writers).await;
    for node in &region.nodes {
        node.holds(90).await;
    }
    for (n, writer) in (1..60).step_by(2).flat_map(|n| (0..3).map(move |writer| (n, writer))) {
        let found = region.nodes[0].blobs().get(&format!("{n}/{writer}"), patience()).await?;
        assert_eq!(found.expect("it stays").1, content(n, 100));
    }
    region.stop().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn small_chunks_are_packed_and_a_lost_pack_is_repaired() -> Result<()> {
    let region = Region::start(ZONES, &quick()).await?;
    let [a, b, c] = &region.nodes[..] else { unreachable!() };
    for number in 0..5 {
        put(a, &number.to_string(), number, 10_000).await?;
    }
    for node in [a, b, c] {
        node.holds(5).await;
        assert!(node.chunk_files().is_empty());
    }
    std::fs::remove_file(b.first_pack())?;
    let read = async |number: u8| {
        b.blobs().get(&number.to_string(), patience()).await.map(|found| found.map(|(_, bytes)| bytes))
    };
    assert_eq!(read(0).await?, Some(content(0, 10_000)));
    b.holds(5).await;
    a.stop_blobs();
    c.stop_blobs();
    for number in 0..5 {
        assert_eq!(read(number).await?, Some(content(number, 10_000)));
    }
    region.stop().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pack_is_rewritten_when_most_of_its_blobs_are_deleted() -> Result<()> {
    let region =
        Region::start(&["az-a"], &Settings { collect_unused_after: Duration::from_millis(100), ..quick() }).await?;
    let node = &region.nodes[0];
    for number in 0..21 {
        put(node, &number.to_string(), number, 200_000).await?;
    }
    for number in 1..21 {
        assert!(node.blobs().delete(&number.to_string(), patience()).await?);
    }
    until("the pack's removal", async || (!node.first_pack().exists()).then_some(())).await;
    node.holds(1).await;
    assert_eq!(node.blobs().get("0", patience()).await?.expect("it was moved").1, content(0, 200_000));
    region.stop().await;
    Ok(())
}
