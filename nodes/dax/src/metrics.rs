//! Cache metrics for Prometheus and CloudWatch, both under CloudWatch's names.

use crate::cluster::Node;
use breakwater_metrics::{MetricName, Minute, Unit};
use breakwater_types::NodeName;
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The running nodes by cluster id.
pub type Nodes = Arc<Mutex<BTreeMap<String, Arc<Node>>>>;

const REPORT_INTERVAL: Duration = Duration::from_secs(10);

type Measure = fn(&Node) -> f64;

const MEASURES: [(&str, &str, Measure); 6] = [
    ("ItemCacheHits", "Items served from the cache", |node| node.items.hits.load(Ordering::Relaxed) as f64),
    ("ItemCacheMisses", "Items read from DynamoDB", |node| node.items.misses.load(Ordering::Relaxed) as f64),
    ("QueryCacheHits", "Pages served from the cache", |node| node.pages.hits.load(Ordering::Relaxed) as f64),
    ("QueryCacheMisses", "Pages read from DynamoDB", |node| node.pages.misses.load(Ordering::Relaxed) as f64),
    ("CachedItems", "Items and pages in memory", |node| (node.items.size().0 + node.pages.size().0) as f64),
    ("CacheMemoryBytes", "Size of the cached items and pages", |node| {
        (node.items.size().1 + node.pages.size().1) as f64
    }),
];

pub struct CacheMetrics(pub Nodes);

/// Reports each node's counters to CloudWatch. As at AWS, zeros aren't reported.
pub async fn run(nodes: Nodes, host: NodeName, minute: Arc<Minute>) {
    loop {
        tokio::time::sleep(REPORT_INTERVAL).await;
        let running: Vec<Arc<Node>> = nodes.lock().values().cloned().collect();
        for node in running {
            let cluster = node.cluster.borrow().clone();
            let position = cluster.nodes.iter().position(|member| *member == host).unwrap_or_default();
            let id = format!("{}-{}", cluster.name, (b'a' + u8::try_from(position).unwrap_or_default()) as char);
            let sets: [&[(&str, &str)]; 3] =
                [&[], &[("ClusterId", &cluster.name)], &[("ClusterId", &cluster.name), ("NodeId", &id)]];
            for ((name, _, measure), dimensions) in MEASURES[..4].iter().flat_map(|one| sets.map(|set| (one, set))) {
                let metric = MetricName::new(&cluster.account, "AWS/DAX", name, dimensions);
                // Growth is tracked per cluster, because some dimensions are shared by all clusters.
                let own = MetricName::new(&cluster.account, &cluster.id, name, dimensions);
                if let Some(growth) = minute.growth(&own, measure(&node)).filter(|growth| *growth > 0.0) {
                    minute.add(metric, Unit::COUNT, growth);
                }
            }
        }
    }
}

impl fmt::Debug for CacheMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CacheMetrics")
    }
}

impl Collector for CacheMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> Result<(), fmt::Error> {
        let nodes = self.0.lock();
        for (name, help, measure) in MEASURES {
            let family = Family::<Vec<(String, String)>, Gauge<f64, AtomicU64>>::default();
            for node in nodes.values() {
                let label = vec![("ClusterName".to_owned(), node.cluster.borrow().name.clone())];
                family.get_or_create(&label).set(measure(node));
            }
            family.encode(encoder.encode_descriptor(name, help, None, family.metric_type())?)?;
        }
        Ok(())
    }
}
