//! Metrics as requests name them.

use crate::prelude::*;
use breakwater_metrics::{MetricName, Unit};
use breakwater_types::AccountId;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Dimension {
    pub name: String,
    pub value: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Metric {
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub metric_name: String,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dimensions: Vec<Dimension>,
}

impl Metric {
    pub fn qualified(&self, account: &AccountId) -> MetricName {
        metric_name(account, &self.namespace, &self.metric_name, &self.dimensions)
    }
}

pub fn metric_name(account: &AccountId, namespace: &str, name: &str, dimensions: &[Dimension]) -> MetricName {
    let dimensions: Vec<(&str, &str)> =
        dimensions.iter().map(|dimension| (dimension.name.as_str(), dimension.value.as_str())).collect();
    MetricName::new(account, namespace, name, &dimensions)
}

pub fn describe(metric: &MetricName) -> Value {
    let dimensions: Vec<Value> =
        metric.dimensions.iter().map(|(name, value)| json!({"Name": name, "Value": value})).collect();
    json!({"Namespace": metric.namespace, "MetricName": metric.name, "Dimensions": dimensions})
}

/// The API's model has validated the name already, except in calls from other services.
pub fn unit(name: Option<&String>) -> Result<Option<Unit>, AwsError> {
    name.map(|name| Unit::of(name).ok_or_else(|| invalid(format!("The unit {name} is unknown.")))).transpose()
}
