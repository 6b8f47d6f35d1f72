//! Publishes the enabled metrics of each group to CloudWatch, once a minute.

use crate::operations::METRICS;
use crate::prelude::*;
use breakwater_metrics::{Batcher, Datum, MetricName, Stats, Unit};
use breakwater_resources::{Pass, Task, TaskError};
use std::collections::BTreeMap;
use std::time::Duration;

pub struct PublishMetrics {
    pub ctx: Arc<Context>,
    pub batcher: Batcher,
}

fn data(group: &Group, unix_s: i64) -> Vec<Datum> {
    let enabled = METRICS.iter().filter(|(name, _)| group.enabled_metrics.contains(*name));
    let dimensions = [("AutoScalingGroupName", group.name.as_str())];
    let data = enabled.map(|(name, measure)| Datum {
        metric: MetricName::new(&group.scope.account, "AWS/AutoScaling", name, &dimensions),
        unit: Unit::NONE,
        unix_s,
        by_second: false,
        stats: Stats::of(measure(group) as f64),
    });
    data.collect()
}

impl Task for PublishMetrics {
    const NAME: &'static str = "ec2_autoscaling.publish_metrics";
    const INTERVAL: Duration = Duration::from_secs(5);
    const RECORDS: &'static [&'static [u8]] = &[GROUPS];
    /// The last minute for which each group, by its seed, has its one data point.
    type State = BTreeMap<u128, i64>;

    async fn run_once(&self, pass: &Pass, published: &mut Self::State) -> Result<(), TaskError> {
        let minute = self.ctx.now_ms().div_euclid(60_000);
        published.retain(|_, last| *last == minute);
        for stored in pass.decode_all::<Group>(&self.ctx.groups.scan_prefix(GROUPS)) {
            let group = stored.record;
            // A batch that failed may have been stored, so it isn't sent again.
            if !group.enabled_metrics.is_empty() && published.insert(group.seed, minute).is_none() {
                let submitted = self.batcher.submit(data(&group, minute * 60)).await;
                submitted.map_err(|error| TaskError::other(format_args!("failed to submit metrics: {error:?}")))?;
            }
        }
        Ok(())
    }
}
