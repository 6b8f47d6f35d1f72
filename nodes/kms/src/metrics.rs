//! Metrics for Prometheus. They name no key and no account.

use crate::vault::Vault;
use breakwater_kms_contract::message::{KmsRequest, KmsResponse};
use breakwater_node::Pages;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

type Label = (&'static str, &'static str);

pub struct Metrics {
    operations: Family<[Label; 2], Counter>,
    durations: Family<[Label; 1], Histogram, fn() -> Histogram>,
}

/// From 10 µs, for AES, to 10 s, for generating an RSA key.
fn durations() -> Histogram {
    Histogram::new(exponential_buckets(0.000_01, 4.0, 11))
}

pub fn operation(request: &KmsRequest) -> &'static str {
    match request {
        KmsRequest::Generate { .. } => "generate_key",
        KmsRequest::Encrypt { .. } => "encrypt",
        KmsRequest::Decrypt { .. } => "decrypt",
        KmsRequest::ReEncrypt { .. } => "re_encrypt",
        KmsRequest::DataKey { .. } => "data_key",
        KmsRequest::DataKeyPair { .. } => "data_key_pair",
        KmsRequest::Sign { .. } => "sign",
        KmsRequest::Verify { .. } => "verify",
        KmsRequest::Mac { .. } => "mac",
        KmsRequest::VerifyMac { .. } => "verify_mac",
        KmsRequest::Random { .. } => "random",
        KmsRequest::RootKey => "root_key",
    }
}

impl Metrics {
    pub fn register(pages: &Pages, vault: Arc<Vault>) -> Metrics {
        let metrics = Metrics { operations: Family::default(), durations: Family::new_with_constructor(durations) };
        pages.register(|registry| {
            registry.register("kms_operations", "Cryptographic operations, by outcome", metrics.operations.clone());
            registry.register("kms_operation_duration_seconds", "Time of an operation", metrics.durations.clone());
            registry.register_collector(Box::new(OpenKeys(vault)));
        });
        metrics
    }

    /// There is no response if the operation failed.
    pub fn record(&self, operation: &'static str, response: Option<&KmsResponse>, duration: Duration) {
        let outcome = match response {
            None => "failed",
            Some(KmsResponse::InvalidCiphertext | KmsResponse::Valid(false)) => "invalid",
            Some(_) => "ok",
        };
        self.operations.get_or_create(&[("operation", operation), ("outcome", outcome)]).inc();
        self.durations.get_or_create(&[("operation", operation)]).observe(duration.as_secs_f64());
    }
}

struct OpenKeys(Arc<Vault>);

impl fmt::Debug for OpenKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OpenKeys")
    }
}

impl Collector for OpenKeys {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let gauge = ConstGauge::new(self.0.open_keys() as f64);
        gauge.encode(encoder.encode_descriptor(
            "kms_open_keys",
            "Unsealed keys in memory",
            None,
            gauge.metric_type(),
        )?)
    }
}
