//! The services that reports of last use name.

use breakwater_descriptions::catalog;
use std::collections::BTreeMap;

/// Namespaces that AWS's managed policies or this region's agents use, although no service of that name is mounted.
const UNMOUNTED: [(&str, &str); 6] = [
    ("access-analyzer", "AWS IAM Access Analyzer"),
    ("acm", "AWS Certificate Manager"),
    ("ebs", "Amazon Elastic Block Store"),
    ("ec2messages", "Amazon Message Delivery Service"),
    ("logs", "Amazon CloudWatch Logs"),
    ("ssmmessages", "Amazon Session Manager Message Gateway Service"),
];

/// Returns the titles by namespace.
pub fn all() -> BTreeMap<&'static str, &'static str> {
    let mounted = catalog::services().iter().map(|service| (service.namespace, service.title));
    UNMOUNTED.into_iter().chain(mounted).collect()
}
