//! The resources of a Terraform plan in JSON.
//!
//! A type of the AWS provider stands for the operation that creates it, and its arguments for that operation's members.
//! Most names follow from the operation's. `terraform_types.txt` has the others.

use crate::report::{Finding, Level, Report};
use crate::requests::{Services, check_policies};
use anyhow::{Context, Result};
use serde_json::{Map, Value, json};

pub const NOT_A_PLAN: &str =
    "this is Terraform's state. Run `terraform plan -out plan`, and check the output of `terraform show -json plan`";

const IRREGULAR_TYPES: &str = include_str!("terraform_types.txt");

/// The beginning of types, their service's model, and a word that its operations have before the rest of the type. The
/// first match counts.
const PREFIXES: &[(&str, &str, &str)] = &[
    ("acm_", "acm", ""),
    ("appautoscaling_", "application-autoscaling", ""),
    ("autoscaling_", "autoscaling", ""),
    ("cloudformation_", "cloudformation", ""),
    ("cloudtrail_", "cloudtrail", ""),
    ("cloudwatch_event_", "events", "event"),
    ("cloudwatch_log_", "logs", "log"),
    ("cloudwatch_", "cloudwatch", ""),
    ("config_", "config", ""),
    ("dax_", "dax", ""),
    ("db_", "rds", "db"),
    ("dynamodb_", "dynamodb", ""),
    ("ebs_", "ec2", ""),
    ("ec2_", "ec2", ""),
    ("elastic_beanstalk_", "elasticbeanstalk", ""),
    ("elasticache_", "elasticache", "cache"),
    ("fis_", "fis", ""),
    ("iam_", "iam", ""),
    ("inspector2_", "inspector2", ""),
    ("kms_", "kms", ""),
    ("lambda_", "lambda", ""),
    ("lb_", "elbv2", ""),
    ("rds_", "rds", "db"),
    ("route53_", "route53", ""),
    ("s3_", "s3", ""),
    ("scheduler_", "scheduler", ""),
    ("secretsmanager_", "secretsmanager", ""),
    ("sns_", "sns", ""),
    ("sqs_", "sqs", ""),
    ("ssm_", "ssm", ""),
];
/// The first words of EC2's types that don't name their service.
const EC2_WORDS: &str = "customer default egress internet key launch nat network placement route security spot subnet verifiedaccess vpc vpn";

#[derive(Debug, PartialEq, Eq)]
enum Creation {
    /// The model, and its operation.
    Operation(&'static str, &'static str),
    /// The region has the service, but the operation is not known.
    Unknown,
    OtherService,
}

/// `changes` is the text of the plan's `resource_changes`.
pub fn check(services: &Services, changes: &str) -> Result<Report> {
    let mut report = Report::default();
    for text in crate::json::elements(changes) {
        let resource = crate::json::parse(text).context("failed to read a resource of the plan")?;
        let kind = resource["type"].as_str().filter(|_| resource["mode"] == "managed");
        // A resource that is to be deleted has no arguments.
        let (Some(kind), Some(arguments)) = (kind, resource["change"]["after"].as_object()) else { continue };
        let findings = match kind.strip_prefix("aws_") {
            Some(name) => check_resource(services, name, arguments),
            None if kind.starts_with("awscc_") => {
                vec![(Level::Missing, "The provider awscc needs the Cloud Control API.".to_owned())]
            }
            None => continue,
        };
        report.resource_count += 1;
        report.add(resource["address"].as_str().unwrap_or(kind), findings);
    }
    Ok(report)
}

/// `name` is the type without `aws_`.
fn check_resource(services: &Services, name: &str, arguments: &Map<String, Value>) -> Vec<Finding> {
    let mut findings = match creation(name) {
        Creation::Operation(model, operation) => {
            services.check(model, operation, &request(model, operation, arguments))
        }
        Creation::Unknown => {
            vec![(Level::Unknown, format!("The operation that creates aws_{name:.200} is not known."))]
        }
        Creation::OtherService => vec![(Level::Missing, format!("The service of aws_{name:.200} is not available."))],
    };
    if name.starts_with("iam_") {
        let policies = ["policy_arn", "policy_arns", "managed_policy_arns", "permissions_boundary"];
        findings.extend(policies.iter().filter_map(|name| arguments.get(*name)).flat_map(check_policies));
    }
    findings
}

/// Returns each line's model, operation and types.
fn irregular_types() -> impl Iterator<Item = (&'static str, &'static str, impl Iterator<Item = &'static str>)> {
    IRREGULAR_TYPES.lines().filter(|line| !line.starts_with('#')).filter_map(|line| {
        let mut words = line.split_whitespace();
        Some((words.next()?, words.next()?, words))
    })
}

fn creation(name: &str) -> Creation {
    // The provider has each type of load balancers under two names.
    let name = name.strip_prefix("alb").map_or_else(|| name.to_owned(), |rest| format!("lb{rest}"));
    for (model, operation, mut types) in irregular_types() {
        if types.any(|pattern| pattern.strip_suffix('*').map_or(pattern == name, |start| name.starts_with(start))) {
            return if model == "-" { Creation::OtherService } else { Creation::Operation(model, operation) };
        }
    }
    let prefixed = PREFIXES.iter().find_map(|(prefix, model, word)| Some((*model, *word, name.strip_prefix(prefix)?)));
    let is_ec2 = EC2_WORDS.split(' ').any(|word| name.split('_').next() == Some(word));
    let Some((model, word, noun)) = prefixed.or(is_ec2.then_some(("ec2", "", name.as_str()))) else {
        return Creation::OtherService;
    };
    let noun = noun.replace('_', "");
    let nouns = [noun.clone(), format!("{word}{noun}"), format!("{noun}configuration")];
    let mut candidates = ["create", "put", "register", "enable"]
        .iter()
        .flat_map(|verb| nouns.iter().map(move |noun| format!("{verb}{noun}")));
    let find = |candidate: String| {
        let mut operations = breakwater_models::get(model)?.operations();
        operations.find(|operation| operation.name().eq_ignore_ascii_case(&candidate))
    };
    candidates.find_map(find).map_or(Creation::Unknown, |operation| Creation::Operation(model, operation.name()))
}

/// `block_device_mapping` and `BlockDeviceMappings` have the same key.
fn comparison_key(name: &str) -> String {
    name.replace('_', "").to_lowercase().trim_end_matches('s').to_owned()
}

/// The request, as far as its top-level members have the names of arguments.
fn request(model: &str, operation: &str, arguments: &Map<String, Value>) -> Value {
    let input = breakwater_models::get(model).and_then(|model| model.operation(operation)?.input()?.structure());
    let mut request = json!({});
    // The provider doesn't send a zero.
    for (name, value) in arguments.iter().filter(|(_, value)| value.as_i64() != Some(0)) {
        let key = comparison_key(if name == "load_balancer_type" { "type" } else { name });
        let mut members = input.iter().flat_map(|input| &input.members);
        if let Some(member) = members.find(|member| comparison_key(&member.name) == key) {
            request[&*member.name] = value.clone();
        }
    }
    if let Some(source) = arguments.get("source").filter(|_| operation == "PutConfigRule").map(|blocks| &blocks[0]) {
        request["ConfigRule"] =
            json!({"Source": {"Owner": source["owner"], "SourceIdentifier": source["source_identifier"]}});
    }
    request
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tables_name_operations_and_models_of_aws() {
        for (model, operation, _) in irregular_types().filter(|(model, ..)| *model != "-") {
            assert!(breakwater_models::get(model).unwrap().operation(operation).is_some(), "{model} {operation}");
        }
        assert!(PREFIXES.iter().all(|(_, model, _)| breakwater_models::get(model).is_some()));
    }

    #[test]
    fn a_type_leads_to_the_operation_that_creates_it() {
        for (name, model, operation) in [
            ("db_instance", "rds", "CreateDBInstance"),
            ("rds_cluster", "rds", "CreateDBCluster"),
            ("alb", "elbv2", "CreateLoadBalancer"),
            ("alb_listener", "elbv2", "CreateListener"),
            ("cloudwatch_log_group", "logs", "CreateLogGroup"),
            ("vpc", "ec2", "CreateVpc"),
            ("vpc_ipam_pool", "ec2", "CreateIpam"),
        ] {
            assert_eq!(creation(name), Creation::Operation(model, operation));
        }
        assert_eq!(["ecs_cluster", "route53_resolver_rule", ""].map(creation), [const { Creation::OtherService }; 3]);
        assert_eq!(creation("sqs_something_new"), Creation::Unknown);
    }
}
