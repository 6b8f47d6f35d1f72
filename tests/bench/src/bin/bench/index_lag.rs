//! Measures the time from the response to a put until the end of the first query of the index that finds the item.

use crate::load::CONNECTION_STRIDE;
use crate::server::{REQUEST_TIMEOUT, Server};
use crate::summary::percentile;
use crate::tables::call;
use crate::workload::{Workload, put_indexed, query_index};
use anyhow::{Result, ensure};
use breakwater_testkit::client::Client;
use futures::future::try_join_all;
use std::time::{Duration, Instant};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);

/// Returns the number of successful puts.
async fn put_steadily(mut client: Client, first: u64, interval: Duration, until: Instant) -> u64 {
    let (mut ticks, mut template, mut count) = (tokio::time::interval(interval), Workload::PutIndexed.template(), 0);
    while Instant::now() < until {
        ticks.tick().await;
        let response = client.call_borrowed("PutItem", template.body(first + count)).await;
        count += u64::from(matches!(response, Ok((200, _))));
    }
    count
}

/// Measures while `connections` others put at the given total rate. Returns a line for the report.
pub async fn measure(server: &Server, connections: usize, per_second: f64, duration: Duration) -> Result<String> {
    let until = Instant::now() + duration;
    let interval = Duration::try_from_secs_f64(connections as f64 / per_second)?;
    let writers: Vec<_> = (0..connections as u64)
        .map(|index| tokio::spawn(put_steadily(server.client(), index * CONNECTION_STRIDE, interval, until)))
        .collect();
    let (mut client, mut lags_us) = (server.client(), Vec::new());
    while Instant::now() < until {
        let name = format!("lag-{:x}", rand::random::<u64>());
        call(&mut client, "PutItem", put_indexed(&name, &name, "x").as_bytes()).await?;
        let (query, written) = (query_index(&name), Instant::now());
        while call(&mut client, "Query", query.as_bytes()).await?["Count"] != 1 {
            ensure!(written.elapsed() < REQUEST_TIMEOUT, "the index never got {name}");
        }
        lags_us.push(written.elapsed().as_micros() as u32);
        tokio::time::sleep(SAMPLE_INTERVAL).await;
    }
    let reached = try_join_all(writers).await?.into_iter().sum::<u64>() as f64 / duration.as_secs_f64();
    lags_us.sort_unstable();
    let [p50, p99] = [500, 990].map(|permille| percentile(&lags_us, permille) / 1_000.0);
    Ok(format!(
        "An index shows a put after {p50:.1} ms (p50), {p99:.1} ms (p99), at {reached:.0} puts a second on {connections} connections"
    ))
}
