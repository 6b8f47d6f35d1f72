//! The service models that are embedded in this crate.

use crate::model::Model;
use crate::secrets;
use std::sync::OnceLock;

struct Service {
    name: &'static str,
    text: &'static str,
    model: OnceLock<Model>,
}

macro_rules! services {
    ($($name:literal)*) => {
        static SERVICES: [Service; [$($name),*].len()] = [$(Service {
            name: $name,
            text: include_str!(concat!("../models/", $name, ".json")),
            model: OnceLock::new(),
        }),*];
    };
}

services! {
    "application-autoscaling" "autoscaling" "cloudformation" "cloudtrail" "cloudwatch" "config" "dax" "dynamodb"
    "dynamodbstreams" "ec2" "elasticache" "elasticbeanstalk" "elbv2" "fis" "iam" "inspector2" "kms" "rds" "s3"
    "s3control" "secretsmanager" "sns" "ssm" "sts"
}

impl Model {
    /// The services that [`Model::of`] has.
    pub fn services() -> impl ExactSizeIterator<Item = &'static str> {
        SERVICES.iter().map(|service| service.name)
    }

    /// Returns a service's model by its boto3 name, such as `rds`. The model is parsed on first use.
    pub fn of(service: &str) -> Option<&'static Model> {
        let service = SERVICES.iter().find(|entry| entry.name == service)?;
        Some(service.model.get_or_init(|| {
            let model = Model::with_secrets(service.text, secrets::unmarked(service.name));
            model.unwrap_or_else(|e| panic!("failed to parse the embedded model of {}: {e}", service.name))
        }))
    }
}
