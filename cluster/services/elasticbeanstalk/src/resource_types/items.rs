//! How AWS Config records and relates applications, their versions and environments.

use breakwater_descriptions::config::{ConfigType, Draft, Link, Relationship, Source, Target, joined, link};
use breakwater_descriptions::json::{items, keep_if, text_at};
use breakwater_descriptions::{Query, query};
use serde_json::{Value, json};

const ENVIRONMENT_TYPE: &str = "AWS::ElasticBeanstalk::Environment";
const VERSION_TYPE: &str = "AWS::ElasticBeanstalk::ApplicationVersion";
const OPTIONS_ENTRY: &str = "OptionSettings";

/// Other namespaces may have secrets, such as an application's variables.
const RECORDED_NAMESPACES: [&str; 5] = [
    "aws:elasticbeanstalk:cloudwatch:logs",
    "aws:elasticbeanstalk:environment",
    "aws:elasticbeanstalk:healthreporting:system",
    "aws:elasticbeanstalk:managedactions",
    "aws:elasticbeanstalk:managedactions:platformupdate",
];

pub const VERSIONS: Query = query("elasticbeanstalk", "DescribeApplicationVersions", "/ApplicationVersions/*");
pub const ENVIRONMENTS: Query = query("elasticbeanstalk", "DescribeEnvironments", "/Environments/*")
    .with(|_| json!({"IncludeDeleted": false}))
    .map(|environment| keep_if(environment["Status"] != "Terminated", environment));

const DEPLOYMENTS: Query = ENVIRONMENTS.map(|mut environment| {
    environment["VersionArn"] = json!(version_arn(&environment));
    (ENVIRONMENTS.convert)(environment)
});

const OPTIONS: Query = query(
    "elasticbeanstalk",
    "DescribeConfigurationSettings",
    "/ConfigurationSettings/*/OptionSettings/*",
)
.with(|environment| {
    let environment = environment.description;
    json!({"ApplicationName": environment["ApplicationName"], "EnvironmentName": environment["EnvironmentName"]})
})
.map(|option| keep_if(RECORDED_NAMESPACES.iter().any(|namespace| option["Namespace"] == *namespace), option));

const IN_APPLICATION: Link =
    link("Is contained in Application", "AWS::ElasticBeanstalk::Application", "/ApplicationName");

/// An environment has only the label of its version, which other applications may use too.
fn version_arn(environment: &Value) -> Option<String> {
    let account = environment["EnvironmentArn"].as_str()?.split(":environment/").next()?;
    let application = environment["ApplicationName"].as_str()?;
    Some(format!("{account}:applicationversion/{application}/{}", environment["VersionLabel"].as_str()?))
}

fn by_name(name: &str, kind: &str, resource_name: &str) -> Relationship {
    Relationship {
        name: name.to_owned(),
        kind: kind.to_owned(),
        resource_id: String::new(),
        resource_name: resource_name.to_owned(),
    }
}

/// Takes a role's name or its ARN.
fn role(role: &Value) -> Option<Relationship> {
    let name = role.as_str()?.rsplit('/').next().filter(|name| !name.is_empty())?;
    Some(by_name("Is associated with Role", "AWS::IAM::Role", name))
}

fn link_environment(draft: &mut Draft) {
    let environment = &draft.configuration;
    let stack = text_at(environment, "/EnvironmentId")
        .map(|id| by_name("Contains Stack", "AWS::CloudFormation::Stack", &format!("awseb-{id}-stack")));
    let version = version_arn(environment).zip(environment["VersionLabel"].as_str()).map(|(arn, label)| Relationship {
        resource_id: arn,
        ..by_name("Is associated with ApplicationVersion", VERSION_TYPE, label)
    });
    let mut options = draft.supplementary.get(OPTIONS_ENTRY).into_iter().flat_map(items);
    let service_role = options.find(|option| option["OptionName"] == "ServiceRole");
    let service_role = service_role.and_then(|option| role(&option["Value"]));
    draft.relationships.extend([stack, version, service_role].into_iter().flatten());
}

pub const APPLICATION_ITEM: ConfigType = ConfigType {
    links: &[
        joined(
            "Contains ApplicationVersion",
            VERSION_TYPE,
            Source::Join(VERSIONS, "/ApplicationName", "/ApplicationName"),
            "/ApplicationVersionArn",
        )
        .named("/VersionLabel"),
        joined(
            "Contains Environment",
            ENVIRONMENT_TYPE,
            Source::Join(ENVIRONMENTS, "/ApplicationName", "/ApplicationName"),
            "/EnvironmentId",
        )
        .named("/EnvironmentName"),
    ],
    adjust: |draft| draft.relationships.extend(role(&draft.configuration["ResourceLifecycleConfig"]["ServiceRole"])),
    ..ConfigType::NEW
};

pub const VERSION_ITEM: ConfigType = ConfigType {
    id: Some("/ApplicationVersionArn"),
    links: &[
        IN_APPLICATION,
        link("Is associated with Bucket", "AWS::S3::Bucket", "/SourceBundle/S3Bucket"),
        joined(
            "Is associated with Environment",
            ENVIRONMENT_TYPE,
            Source::Join(DEPLOYMENTS, "/VersionArn", "/ApplicationVersionArn"),
            "/EnvironmentId",
        )
        .named("/EnvironmentName"),
    ],
    synonyms: &[("dateUpdated", "dateModified")],
    ..ConfigType::NEW
};

pub const ENVIRONMENT_ITEM: ConfigType = ConfigType {
    id: Some("/EnvironmentId"),
    // An operation outlasts the scans that follow its call. It proceeds by calls to these services.
    affected_by: &["autoscaling", "cloudformation"],
    volatile: &["AbortableOperationInProgress", "Health", "HealthStatus"],
    extras: &[(Target::Entry(OPTIONS_ENTRY), Source::Call(OPTIONS))],
    links: &[IN_APPLICATION],
    adjust: link_environment,
    ..ConfigType::NEW
};
