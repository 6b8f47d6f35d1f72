//! Counts API calls for CloudWatch's `CallCount` metric in the AWS/Usage namespace.

use crate::settings::Settings;
use breakwater_aws::Plane;
use breakwater_aws::usage::{Usage, Used};
use breakwater_metrics::{Counter, MetricName, MetricSender, Minute, Unit, publish};
use breakwater_resources::Platform;
use breakwater_types::AccountId;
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

/// Counts calls, and passes them on to `next`.
pub struct CallCounter {
    next: Arc<dyn Usage>,
    minute: Arc<Minute>,
    first_account: AccountId,
    /// By service and operation. A counter is never removed, so only the account that can't be deleted has any.
    counters: RwLock<HashMap<(&'static str, &'static str), Arc<Counter>>>,
}

fn metric(used: &Used<'_>) -> MetricName {
    let name = NAMES.iter().find(|(service, _)| *service == used.service);
    let service = name.map_or_else(|| used.service.to_uppercase(), |(_, name)| (*name).to_owned());
    let dimensions = [("Type", "API"), ("Resource", used.operation), ("Service", &service), ("Class", "None")];
    MetricName::new(&used.principal.account, "AWS/Usage", "CallCount", &dimensions)
}

impl CallCounter {
    /// Publishes the counts, and whatever else `minute` collects, to the control nodes each minute.
    pub fn start(platform: &Platform, settings: &Settings, minute: Arc<Minute>, next: Arc<dyn Usage>) -> Self {
        let sender = MetricSender::new(platform.transport.clone(), settings.control_nodes());
        publish(sender, platform.clock.clone(), minute.clone());
        CallCounter { next, minute, first_account: settings.common.account.clone(), counters: RwLock::default() }
    }

    fn count(&self, used: &Used<'_>) {
        if used.principal.account != self.first_account {
            return self.minute.add(metric(used), Unit::NONE, 1.0);
        }
        let key = (used.service, used.operation);
        if let Some(existing) = self.counters.read().get(&key) {
            return existing.add();
        }
        self.counters.write().entry(key).or_insert_with(|| self.minute.counter(metric(used))).add();
    }
}

impl Usage for CallCounter {
    fn used(&self, used: &Used<'_>) {
        // Data-plane calls are not counted, because tables have metrics of their own.
        if used.plane == Plane::Control {
            self.count(used);
        }
        self.next.used(used);
    }
}
