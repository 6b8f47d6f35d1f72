//! What the AWS CDK needs of services that this region lacks.
//!
//! Its bootstrap stack has an ECR repository, and two constructs have a Lambda function behind a custom resource. The
//! repository and the functions are only recorded. [`super::cdk_buckets`] and [`super::cdk_networks`] do what the
//! functions would do.

use super::{BASE, cdk_buckets, cdk_networks};
use crate::worker::Worker;
use breakwater_descriptions::ResourceType;
use breakwater_descriptions::stack::{Change, Lifecycle, Naming, Pending, Properties, Rules, StackType, Stop};
use breakwater_templates::{References, Resource, Template};
use breakwater_types::Scope;
use serde_json::{Value, json};
use std::future::ready;

/// Whether a function is used, and only as the `ServiceToken` of custom resources that this region carries out itself.
pub fn is_helper_function(template: &Template, function: &str) -> bool {
    let is_carried_out = |user: &Resource| {
        [cdk_buckets::AUTO_DELETE_OBJECTS.name, cdk_networks::RESTRICT_DEFAULT_GROUP.name].contains(&user.kind.as_str())
    };
    let refers = |value: &Value| {
        let references = References::of(value);
        references.names.contains(function) || references.resources.contains(function)
    };
    let mut is_used = false;
    for user in template.resources.values() {
        for (property, _) in user.properties.iter().filter(|(_, value)| refers(value)) {
            if property != "ServiceToken" || !is_carried_out(user) {
                return false;
            }
            is_used = true;
        }
    }
    is_used && !template.outputs.iter().any(|output| refers(&output.value))
}

/// A resource that exists only in its stack. The function returns the attributes of the resource with a name.
pub struct Recorded(fn(&Scope, &str) -> Value);

impl Lifecycle<Worker> for Recorded {
    fn create<'w>(
        &self,
        worker: &'w mut Worker,
        kind: &'static ResourceType,
        properties: Properties,
    ) -> Pending<'w, Value> {
        worker.resource.physical = worker.name(kind, &properties);
        Box::pin(ready(Ok(self.0(&worker.stack.scope, &worker.resource.physical))))
    }

    fn update<'w>(&self, worker: &'w mut Worker, _: &'w mut Change) -> Pending<'w, Value> {
        Box::pin(ready(Ok(self.0(&worker.stack.scope, &worker.resource.physical))))
    }

    fn delete<'w>(&self, _: &'w mut Worker, _: &'static ResourceType, _: Properties) -> Pending<'w, ()> {
        Box::pin(ready(Ok(())))
    }
}

pub const METADATA: ResourceType =
    ResourceType { name: "AWS::CDK::Metadata", stack: Some(&StackType::DEFAULT), ..BASE };

pub const REPOSITORY: ResourceType = ResourceType {
    name: "AWS::ECR::Repository",
    service: "ecr",
    stack: Some(&StackType {
        naming: Some(Naming { property: "RepositoryName", chars_max: 256, is_lowercase: true }),
        rules: Rules {
            notice: Some("Recorded only: this region has no ECR, so the repository can't store images."),
            ..Rules::NONE
        },
        ..StackType::DEFAULT
    }),
    ..BASE
};

pub const RECORDED_REPOSITORY: Recorded = Recorded(|scope, name| {
    let uri = format!("{}.dkr.ecr.{}.amazonaws.com/{name}", scope.account, scope.region);
    json!({"Arn": scope.arn("ecr", &format!("repository/{name}")), "RepositoryUri": uri})
});

pub const FUNCTION: ResourceType = ResourceType {
    name: "AWS::Lambda::Function",
    service: "lambda",
    stack: Some(&StackType {
        naming: Some(Naming { property: "FunctionName", chars_max: 64, is_lowercase: false }),
        rules: Rules {
            notice: Some(
                "Recorded only: this region has no Lambda, and carries out the function's custom resources itself.",
            ),
            ..Rules::NONE
        },
        ..StackType::DEFAULT
    }),
    ..BASE
};

pub const RECORDED_FUNCTION: Recorded =
    Recorded(|scope, name| json!({"Arn": scope.arn("lambda", &format!("function:{name}"))}));

/// Returns a property that a custom resource can't do without.
pub(super) fn required(properties: &Properties, name: &str) -> Result<String, Stop> {
    let value = properties.get(name).and_then(Value::as_str).filter(|value| !value.is_empty());
    value.map(str::to_owned).ok_or_else(|| Stop::Failed(format!("The property {name} is required.")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_function_is_accepted_only_as_the_service_token_of_the_two_types() {
        let token = json!({"ServiceToken": {"Fn::GetAtt": ["F", "Arn"]}});
        let helper = json!({"Type": "Custom::S3AutoDeleteObjects", "Properties": token});
        let topic = json!({"Type": "AWS::SNS::Topic", "Properties": {"DisplayName": {"Fn::Sub": "${F.Arn}"}}});
        let cases = [
            (json!({"A": helper}), json!({}), true),
            (json!({"A": helper, "B": {"Type": "Custom::VpcRestrictDefaultSG", "Properties": token}}), json!({}), true),
            (json!({}), json!({}), false),
            (json!({"A": helper, "B": {"Type": "Custom::Other", "Properties": token}}), json!({}), false),
            (json!({"A": helper, "B": topic}), json!({}), false),
            (json!({"A": helper}), json!({"Name": {"Value": {"Ref": "F"}}}), false),
        ];
        for (mut resources, outputs, is_accepted) in cases {
            resources["F"] = json!({"Type": FUNCTION.name});
            let mut body = json!({"Resources": resources});
            if outputs != json!({}) {
                body["Outputs"] = outputs;
            }
            let template = Template::read(&body.to_string()).unwrap();
            assert_eq!(is_helper_function(&template, "F"), is_accepted, "{body}");
        }
    }
}
