//! Checks the stack types of all services against AWS's schemas and models.

use crate::calls::convert_to_model;
use breakwater_descriptions::stack::{Comparison, Effect, Interpreted, Properties, Shape, Shapes, Step, Type, Update};
use breakwater_descriptions::tags::TagChange;
use breakwater_descriptions::{ResourceType, catalog};
use breakwater_types::Scope;
use breakwater_types::{AccountId, Region};
use serde_json::{Value, json};

/// Properties that cause no call when they alone are added: they are parameters of other steps.
const WITHOUT_OWN_CALL: &[&str] = &[
    "AttributeDefinitions",
    "BypassPolicyLockoutSafetyCheck",
    "PendingWindowInDays",
    "RotationPeriodInDays",
    // It is a parameter of a database's deletion.
    "DeleteAutomatedBackups",
    // An `AWS::IAM::Policy` without roles, users or groups.
    "PolicyDocument",
    "PolicyName",
    // Parts of a scaling policy's target.
    "ScalingTargetId",
    // A switch to on-demand capacity needs no throughput.
    "BillingMode",
    // The group of an `AWS::IAM::UserToGroupAddition` without users.
    "GroupName",
    // It decides what a change of a document's content does.
    "UpdateMethod",
];

/// The same for one type. The rules' properties belong to a source or destination.
const QUALIFIERS: [(&str, &str); 4] = [
    ("AWS::EC2::Instance", "PropagateTagsToVolumeOnCreation"),
    ("AWS::EC2::SecurityGroupEgress", "Description"),
    ("AWS::EC2::SecurityGroupIngress", "Description"),
    ("AWS::EC2::SecurityGroupIngress", "SourceSecurityGroupOwnerId"),
];

/// The types whose lifecycle replaces their calls.
const WITHOUT_PLAIN_CALLS: [&str; 8] = [
    "AWS::CloudFormation::Stack",
    "AWS::DynamoDB::GlobalTable",
    "AWS::EC2::KeyPair",
    "AWS::IAM::AccessKey",
    "AWS::Route53::RecordSet",
    "AWS::Route53::RecordSetGroup",
    "AWS::Scheduler::Schedule",
    "AWS::SecretsManager::SecretTargetAttachment",
];

/// The properties that a lifecycle acts on, before or after the calls.
const IN_LIFECYCLE: &[(&str, &str)] = &[
    ("AWS::EC2::SecurityGroup", "SecurityGroupEgress"),
    ("AWS::EC2::SecurityGroup", "SecurityGroupIngress"),
    ("AWS::EC2::SubnetNetworkAclAssociation", "SubnetId"),
    ("AWS::SSM::Association", "WaitForSuccessTimeoutSeconds"),
    ("AWS::SecretsManager::RotationSchedule", "HostedRotationLambda"),
    ("AWS::SecretsManager::Secret", "GenerateSecretString"),
];

/// Types whose creation never returns or overwrites a resource: the service assigns a new id, or refuses a duplicate.
const ALWAYS_NEW: &str = "
    CDK::Metadata CertificateManager::Certificate CloudFormation::CustomResource CloudFormation::Stack
    CloudFormation::WaitCondition CloudFormation::WaitConditionHandle EC2::DHCPOptions EC2::EIP
    EC2::EgressOnlyInternetGateway EC2::FlowLog EC2::Instance EC2::InternetGateway EC2::LaunchTemplate EC2::NatGateway
    EC2::NetworkAcl EC2::NetworkInterface EC2::PrefixList EC2::RouteTable EC2::SecurityGroup EC2::SecurityGroupIngress
    EC2::Subnet EC2::SubnetCidrBlock EC2::VPC EC2::VPCCidrBlock EC2::VPCEndpoint EC2::Volume ECR::Repository
    ElasticBeanstalk::ApplicationVersion ElasticBeanstalk::ConfigurationTemplate ElasticLoadBalancingV2::ListenerRule
    FIS::ExperimentTemplate IAM::AccessKey IAM::ManagedPolicy IAM::OIDCProvider IAM::SAMLProvider IAM::ServiceLinkedRole
    InspectorV2::Filter KMS::Key Lambda::Alias Lambda::EventSourceMapping Lambda::LayerVersion
    Lambda::LayerVersionPermission Lambda::Permission Lambda::Url Lambda::Version Route53::HealthCheck
    Route53::HostedZone Route53::RecordSet Route53::RecordSetGroup SSM::Association SSM::MaintenanceWindow
    SSM::MaintenanceWindowTarget SSM::MaintenanceWindowTask SSM::PatchBaseline Scheduler::Schedule";

/// Types that change a setting of another resource, whatever it was before. An egress rule replaces the default rule.
const SETTINGS: &str = "
    EC2::SecurityGroupEgress EC2::SubnetNetworkAclAssociation ElasticLoadBalancingV2::ListenerCertificate
    IAM::UserToGroupAddition SNS::TopicPolicy SQS::QueuePolicy SecretsManager::SecretTargetAttachment";

fn stack_types() -> impl Iterator<Item = &'static ResourceType> {
    breakwater_control::install_descriptions();
    catalog::types().filter(|kind| kind.stack.is_some())
}

/// A value that isn't the default.
fn example(shape: &Shape, default: Option<&Value>) -> Value {
    match shape.kind {
        Type::String => "example".into(),
        Type::Integer | Type::Number => 77.into(),
        Type::Boolean => (default != Some(&Value::Bool(true))).into(),
        Type::Array => shape.items.iter().map(|items| example(items, None)).collect(),
        Type::Object => shape
            .properties
            .iter()
            .map(|(name, shape)| (name.clone(), example(shape, default.and_then(|all| all.get(name)))))
            .collect(),
        Type::Document => json!({"example": "example"}),
    }
}

/// The calls as they are sent. Every operation must exist in AWS's model.
fn sent(kind: &ResourceType, mut steps: Vec<Step>) -> Vec<Step> {
    let model = breakwater_models::get(kind.model).unwrap();
    for (operation, request) in &mut steps {
        let modeled = model.operation(operation).unwrap_or_else(|| panic!("{}: {operation}", kind.name));
        convert_to_model(model, &modeled.input().unwrap().kind, request);
    }
    steps
}

fn creation(kind: &'static ResourceType, given: &Properties) -> Vec<Step> {
    let properties = Interpreted::new(kind, given).effective;
    let first = [(kind.stack_type().calls.create)(&properties), kind.find.map(|find| find.step("id"))];
    let mut steps: Vec<Step> = first.into_iter().flatten().collect();
    steps.extend((kind.stack_type().calls.complete)("id", &properties));
    steps.extend(
        [None, Some("last")]
            .into_iter()
            .flat_map(|snapshot| (kind.stack_type().calls.delete)("id", &properties, snapshot)),
    );
    sent(kind, steps)
}

fn update(kind: &'static ResourceType, comparison: &Comparison) -> Vec<Step> {
    let scope = Scope::new(AccountId::new("123456789012").unwrap(), Region::new("us-east-1").unwrap());
    let (old, new) = (&comparison.old, &comparison.new);
    let (description, response, token) = (Value::Null, Value::Null, String::new());
    let update = Update {
        id: "id",
        scope: &scope,
        old,
        new,
        uncertain: &comparison.uncertain,
        description,
        response,
        token,
        is_rollback: false,
    };
    let tags = kind.stack_tagging().into_iter().flat_map(|tagging| {
        let change = TagChange::between(&tagging.own(&old.effective), &tagging.own(&new.effective));
        tagging.steps("id", &Value::Null, &change, Default::default())
    });
    sent(
        kind,
        tags.chain((kind.stack_type().calls.lookup)(&update))
            .chain((kind.stack_type().calls.update)(&update))
            .collect(),
    )
}

/// Fails for a property that new schemas add, until it is handled or listed as refused or ignored.
#[test]
fn no_property_is_dropped_silently() {
    let (none, mut dropped) = (Properties::new(), Vec::new());
    for kind in stack_types().filter(|kind| !kind.model.is_empty() && !WITHOUT_PLAIN_CALLS.contains(&kind.name)) {
        let defaults = Interpreted::new(kind, &none);
        for (name, shape) in &kind.schema().properties {
            let given = Properties::from_iter([(name.clone(), example(shape, defaults.value(name)))]);
            let added = Comparison::new(kind, &none, &given);
            update(kind, &Comparison::new(kind, &given, &none));
            if !added.new.effective.contains_key(name) {
                assert!(!added.new.findings.is_empty(), "{} {name}", kind.name);
                continue;
            }
            if IN_LIFECYCLE.contains(&(kind.name, name.as_str())) {
                continue;
            }
            let is_sent =
                |steps: &[Step], others: &[Step]| steps != others || WITHOUT_OWN_CALL.contains(&name.as_str());
            let is_qualifier = QUALIFIERS.contains(&(kind.name, name.as_str()));
            if !is_qualifier && !is_sent(&creation(kind, &given), &creation(kind, &none)) {
                dropped.push(format!("{} {name} at creation", kind.name));
            }
            let unchanged = update(kind, &Comparison::new(kind, &none, &none));
            if added.changes[0].1 == Effect::InPlace && !is_sent(&update(kind, &added), &unchanged) {
                dropped.push(format!("{} {name} in an update", kind.name));
            }
        }
    }
    assert_eq!(dropped, [""; 0]);
}

/// Fails for a new type, until it searches for an existing resource or is listed as one that needs no search.
#[test]
fn no_type_adopts_an_existing_resource() {
    let scope = Scope::new(AccountId::new("123456789012").unwrap(), Region::new("us-east-1").unwrap());
    let listed = [ALWAYS_NEW, SETTINGS].into_iter().flat_map(str::split_whitespace);
    let listed: Vec<String> = listed.map(|name| format!("AWS::{name}")).collect();
    let mut unchecked = Vec::new();
    // The CDK's custom resources exist to act on a resource that they name.
    for kind in stack_types().filter(|kind| !kind.name.starts_with("Custom::")) {
        let none = Properties::new();
        if let Some(existing) = kind.stack_type().calls.existing {
            sent(kind, (existing.requests)(&none));
            continue;
        }
        let is_looked_up = kind.find.is_some() && kind.planned_id(&scope, "name", &none).is_some();
        if !is_looked_up && !listed.iter().any(|name| name == kind.name) {
            unchecked.push(kind.name);
        }
    }
    assert_eq!(unchecked, [""; 0]);
}

#[test]
fn the_lists_of_each_type_name_properties_of_its_schema() {
    fn exists(shapes: &Shapes, path: &str) -> bool {
        let (name, rest) = path.split_once('/').unwrap_or((path, ""));
        shapes
            .get(name)
            .is_some_and(|shape| rest.is_empty() || exists(&shape.items.as_deref().unwrap_or(shape).properties, rest))
    }
    for kind in stack_types() {
        for path in [
            kind.stack_type().rules.unordered,
            kind.stack_type().rules.refused,
            kind.stack_type().rules.ignored,
            kind.stack_type().rules.fixed,
        ]
        .concat()
        {
            assert!(exists(&kind.schema().properties, path), "{} {path}", kind.name);
        }
        // Both kinds of cache share their defaults.
        let family = |other: &&ResourceType| other.service == kind.service;
        for path in (kind.stack_type().rules.defaults)(&Properties::new()).as_object().unwrap().keys() {
            assert!(
                stack_types().filter(family).any(|kind| exists(&kind.schema().properties, path)),
                "{} {path}",
                kind.name
            );
        }
    }
}
