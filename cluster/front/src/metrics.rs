//! The front door's numbers.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RequestLabels {
    service: &'static str,
    operation: &'static str,
    /// `OK`, or the error's code.
    code: Cow<'static, str>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OperationLabels {
    service: &'static str,
    operation: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct CutLabels {
    phase: &'static str,
}

/// What a connection can be cut in; each is there from the start, at zero, so that its first cut is seen as a rise.
const PHASES: [&str; 6] = ["handshake", "idle", "head", "body", "write", "evicted"];

/// In seconds. From 100 µs, under which nothing durable answers, to the default deadline.
const LATENCY_BOUNDS: [f64; 17] = [
    0.000_1, 0.000_2, 0.000_4, 0.000_8, 0.001_5, 0.003, 0.006, 0.012, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
];

fn latency() -> Histogram {
    Histogram::new(LATENCY_BOUNDS)
}

/// The totals of one service. They repeat the registry's, which can only be read by encoding every operation as text.
#[derive(Debug, Default)]
struct ServiceCounters {
    refused: AtomicU64,
    failed: AtomicU64,
    by_latency: [AtomicU64; LATENCY_BOUNDS.len()],
}

/// What one service has responded since the process started.
pub struct ServiceTotals {
    pub service: &'static str,
    pub requests: u64,
    pub errors: u64,
    /// The upper bound of each bucket in seconds, and its count. The last bucket includes everything slower.
    pub latencies: Vec<(f64, u64)>,
}

#[derive(Clone, Debug)]
pub struct Metrics {
    requests: Family<RequestLabels, Counter>,
    latency: Family<OperationLabels, Histogram, fn() -> Histogram>,
    pub in_flight: Gauge,
    pub connections: Gauge,
    cut: Family<CutLabels, Counter>,
    services: Arc<Mutex<BTreeMap<&'static str, Arc<ServiceCounters>>>>,
}

/// Of one operation; looked up once, at mounting.
#[derive(Clone, Debug)]
pub struct OperationMetrics {
    service: &'static str,
    operation: &'static str,
    ok: Counter,
    latency: Histogram,
    requests: Family<RequestLabels, Counter>,
    totals: Arc<ServiceCounters>,
}

impl Metrics {
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Metrics {
            requests: Family::default(),
            latency: Family::new_with_constructor(latency),
            in_flight: Gauge::default(),
            connections: Gauge::default(),
            cut: Family::default(),
            services: Arc::default(),
        };
        for phase in PHASES {
            metrics.cut.get_or_create_owned(&CutLabels { phase });
        }
        registry.register("aws_requests", "Requests answered, by operation and error code", metrics.requests.clone());
        registry.register("aws_request_duration_seconds", "From the body's end to the answer", metrics.latency.clone());
        registry.register("aws_requests_in_flight", "Requests being worked on", metrics.in_flight.clone());
        registry.register("aws_connections", "Open client connections", metrics.connections.clone());
        registry.register(
            "aws_connections_cut",
            "Client connections cut because the client was too slow, by phase",
            metrics.cut.clone(),
        );
        metrics
    }

    pub fn operation(&self, service: &'static str, operation: &'static str) -> OperationMetrics {
        let ok = RequestLabels { service, operation, code: Cow::Borrowed("OK") };
        OperationMetrics {
            service,
            operation,
            ok: self.requests.get_or_create_owned(&ok),
            latency: self.latency.get_or_create_owned(&OperationLabels { service, operation }),
            requests: self.requests.clone(),
            totals: self.counters(service),
        }
    }

    fn counters(&self, service: &'static str) -> Arc<ServiceCounters> {
        self.services.lock().unwrap_or_else(PoisonError::into_inner).entry(service).or_default().clone()
    }

    /// The services that have had requests.
    pub fn totals(&self) -> Vec<ServiceTotals> {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let services = self.services.lock().unwrap_or_else(PoisonError::into_inner);
        let totals = services.iter().map(|(&service, counters)| {
            let (refused, failed) = (read(&counters.refused), read(&counters.failed));
            let latencies: Vec<_> = LATENCY_BOUNDS.into_iter().zip(counters.by_latency.iter().map(read)).collect();
            let requests = refused + latencies.iter().map(|(_, count)| count).sum::<u64>();
            ServiceTotals { service, requests, errors: refused + failed, latencies }
        });
        totals.filter(|totals| totals.requests > 0).collect()
    }

    /// A request that reached no operation.
    pub fn refused(&self, service: &'static str, code: Cow<'static, str>) {
        self.requests.get_or_create(&RequestLabels { service, operation: "", code }).inc();
        self.counters(service).refused.fetch_add(1, Ordering::Relaxed);
    }

    pub fn cut(&self, phase: &'static str) {
        self.cut.get_or_create(&CutLabels { phase }).inc();
    }
}

impl OperationMetrics {
    pub fn answered(&self, code: Option<&Cow<'static, str>>, seconds: f64) {
        self.latency.observe(seconds);
        let bucket = LATENCY_BOUNDS.partition_point(|bound| *bound < seconds).min(LATENCY_BOUNDS.len() - 1);
        self.totals.by_latency[bucket].fetch_add(1, Ordering::Relaxed);
        match code {
            None => self.ok.inc(),
            Some(code) => {
                self.totals.failed.fetch_add(1, Ordering::Relaxed);
                let (service, operation, code) = (self.service, self.operation, code.clone());
                self.requests.get_or_create(&RequestLabels { service, operation, code }).inc()
            }
        };
    }
}
