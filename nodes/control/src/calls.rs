//! Counts API calls for CloudWatch's `CallCount` metric in the AWS/Usage namespace.

use breakwater_aws::Plane;
use breakwater_aws::usage::{Usage, Used};
use breakwater_metrics::{Counter, MetricName, MetricSender, Minute, publish};
use breakwater_resources::Platform;
use breakwater_types::{AccountId, NodeName};
use parking_lot::RwLock;
use std::collections::HashMap;
use std::sync::Arc;

/// The names of services in AWS/Usage. Other services use their signing name in upper case.
const NAMES: [(&str, &str); 7] = [
    ("application-autoscaling", "Application Auto Scaling"),
    ("autoscaling", "EC2 Auto Scaling"),
    ("cloudtrail", "CloudTrail"),
    ("dynamodb", "DynamoDB"),
    ("elasticache", "ElastiCache"),
    ("monitoring", "CloudWatch"),
    ("secretsmanager", "Secrets Manager"),
];

/// The counters by service and operation, then by account.
type Counters = HashMap<(&'static str, &'static str), HashMap<AccountId, Arc<Counter>>>;

/// Counts calls, and passes them on to `next`.
pub struct CallCounter {
    next: Arc<dyn Usage>,
    minute: Arc<Minute>,
    counters: RwLock<Counters>,
}

impl CallCounter {
    /// Publishes the counts, and whatever else `minute` collects, to the control nodes each minute.
    pub fn start(platform: &Platform, control: Vec<NodeName>, minute: Arc<Minute>, next: Arc<dyn Usage>) -> Self {
        publish(MetricSender::new(platform.transport.clone(), control), platform.clock.clone(), minute.clone());
        CallCounter { next, minute, counters: RwLock::default() }
    }

    fn counter(&self, used: &Used<'_>) -> Arc<Counter> {
        let (key, account) = ((used.service, used.operation), &used.principal.account);
        if let Some(existing) = self.counters.read().get(&key).and_then(|by_account| by_account.get(account)) {
            return existing.clone();
        }
        let new = || {
            let name = NAMES.iter().find(|(service, _)| *service == used.service);
            let service = name.map_or_else(|| used.service.to_uppercase(), |(_, name)| (*name).to_owned());
            let dimensions = [("Type", "API"), ("Resource", used.operation), ("Service", &service), ("Class", "None")];
            self.minute.counter(MetricName::new(account, "AWS/Usage", "CallCount", &dimensions))
        };
        self.counters.write().entry(key).or_default().entry(account.clone()).or_insert_with(new).clone()
    }
}

impl Usage for CallCounter {
    fn used(&self, used: &Used<'_>) {
        // Data-plane calls are not counted, because tables have metrics of their own.
        if used.plane == Plane::Control {
            self.counter(used).add();
        }
        self.next.used(used);
    }
}
