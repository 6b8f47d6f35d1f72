//! The services that have a service-linked role.

pub struct LinkedService {
    /// The service's principal.
    pub service: &'static str,
    pub role: &'static str,
    /// The name of its AWS managed policy under `aws-service-role/`.
    pub policy: &'static str,
    /// Whether an account may have several, distinguished by a suffix.
    pub suffix: bool,
}

const fn linked(service: &'static str, role: &'static str, policy: &'static str, suffix: bool) -> LinkedService {
    LinkedService { service, role, policy, suffix }
}

pub const ALL: [LinkedService; 15] = [
    linked("autoscaling.amazonaws.com", "AWSServiceRoleForAutoScaling", "AutoScalingServiceRolePolicy", true),
    linked("cloudtrail.amazonaws.com", "AWSServiceRoleForCloudTrail", "CloudTrailServiceRolePolicy", false),
    linked("config.amazonaws.com", "AWSServiceRoleForConfig", "AWSConfigServiceRolePolicy", false),
    linked(
        "contributorinsights.dynamodb.amazonaws.com",
        "AWSServiceRoleForDynamoDBCloudWatchContributorInsights",
        "DynamoDBCloudWatchContributorInsightsServiceRolePolicy",
        false,
    ),
    linked("dax.amazonaws.com", "AWSServiceRoleForDAX", "DAXServiceRolePolicy", false),
    linked(
        "dynamodb.application-autoscaling.amazonaws.com",
        "AWSServiceRoleForApplicationAutoScaling_DynamoDBTable",
        "AWSApplicationAutoscalingDynamoDBTablePolicy",
        false,
    ),
    linked("elasticache.amazonaws.com", "AWSServiceRoleForElastiCache", "ElastiCacheServiceRolePolicy", false),
    linked(
        "elasticbeanstalk.amazonaws.com",
        "AWSServiceRoleForElasticBeanstalk",
        "AWSElasticBeanstalkServiceRolePolicy",
        false,
    ),
    linked(
        "elasticloadbalancing.amazonaws.com",
        "AWSServiceRoleForElasticLoadBalancing",
        "AWSElasticLoadBalancingServiceRolePolicy",
        false,
    ),
    linked(
        "kinesisreplication.dynamodb.amazonaws.com",
        "AWSServiceRoleForDynamoDBKinesisDataStreamsReplication",
        "DynamoDBKinesisReplicationServiceRolePolicy",
        false,
    ),
    linked(
        "maintenance.elasticbeanstalk.amazonaws.com",
        "AWSServiceRoleForElasticBeanstalkMaintenance",
        "AWSElasticBeanstalkMaintenance",
        false,
    ),
    linked("rds.amazonaws.com", "AWSServiceRoleForRDS", "AmazonRDSServiceRolePolicy", false),
    linked(
        "rds.application-autoscaling.amazonaws.com",
        "AWSServiceRoleForApplicationAutoScaling_RDSCluster",
        "AWSApplicationAutoscalingRDSClusterPolicy",
        false,
    ),
    linked(
        "replication.dynamodb.amazonaws.com",
        "AWSServiceRoleForDynamoDBReplication",
        "DynamoDBReplicationServiceRolePolicy",
        false,
    ),
    linked("ssm.amazonaws.com", "AWSServiceRoleForAmazonSSM", "AmazonSSMServiceRolePolicy", false),
];

pub fn find(service: &str) -> Option<&'static LinkedService> {
    ALL.iter().find(|linked| linked.service == service)
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_role_has_its_policy() {
        for linked in &super::ALL {
            let arn = format!("arn:aws:iam::aws:policy/aws-service-role/{}", linked.policy);
            assert!(breakwater_guard::aws_managed(&arn).is_some(), "{arn}");
        }
    }
}
