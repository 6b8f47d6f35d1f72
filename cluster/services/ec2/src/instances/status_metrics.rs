//! Publishes the status checks of running instances to CloudWatch. A control node does it, because a dead host can't.

use super::status::Check;
use super::{delays, hosts};
use crate::context::Context;
use breakwater_compute_contract::instances::{Instance, InstanceState};
use breakwater_metrics::{Batcher, Datum, MetricName, Stats, Unit};
use breakwater_resources::{Pass, Task, TaskError};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const INSTANCES_PER_BATCH: usize = 300;

pub struct PublishStatusChecks {
    pub ctx: Arc<Context>,
    pub batcher: Batcher,
}

fn data(instance: &Instance, (system, own): (Check, Check), unix_s: i64) -> [Datum; 3] {
    let (system, own) = (system == Check::Failed, own == Check::Failed);
    let checks = [
        ("StatusCheckFailed", system || own),
        ("StatusCheckFailed_Instance", own),
        ("StatusCheckFailed_System", system),
    ];
    checks.map(|(name, has_failed)| Datum {
        metric: MetricName::new(&instance.account, "AWS/EC2", name, &[("InstanceId", &instance.id)]),
        unit: Unit::COUNT,
        unix_s,
        by_second: false,
        stats: Stats::of(f64::from(u8::from(has_failed))),
    })
}

impl Task for PublishStatusChecks {
    const NAME: &'static str = "ec2.publish_status_checks";
    const INTERVAL: Duration = Duration::from_secs(10);
    /// The last minute for which each instance has its one data point.
    type State = BTreeMap<String, i64>;

    async fn run_once(&self, _pass: &Pass, published: &mut Self::State) -> Result<(), TaskError> {
        let now_unix_ms = self.ctx.platform.clock.unix_ms();
        let minute = now_unix_ms.div_euclid(60_000);
        published.retain(|_, last| *last == minute);
        let mut due = self.ctx.view.all::<Instance>();
        due.retain(|instance| instance.state == InstanceState::Running && !published.contains_key(&instance.id));
        let reachable = hosts::probe(&self.ctx, due.iter().map(|instance| instance.host.clone()).collect()).await;
        for batch in due.chunks(INSTANCES_PER_BATCH) {
            let checks = |one| delays::noticed(&self.ctx, one, Check::both(one, &reachable, now_unix_ms));
            let data = batch.iter().flat_map(|one| data(one, checks(one), minute * 60));
            let submitted = self.batcher.submit(data.collect()).await;
            // A batch that failed may have been stored, so it isn't sent again.
            published.extend(batch.iter().map(|instance| (instance.id.clone(), minute)));
            submitted.map_err(|error| TaskError::other(format_args!("failed to submit metrics: {error:?}")))?;
        }
        Ok(())
    }
}
