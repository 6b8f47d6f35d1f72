//! What the AWS CDK needs of services that this region lacks.
//!
//! Its bootstrap stack has an ECR repository, and two constructs have a Lambda function behind a custom resource. The
//! repository and the functions are only recorded. [`super::cdk_buckets`] and [`super::cdk_networks`] do what the
//! functions would do.

use super::*;
use breakwater_templates::{References, Resource, Template};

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

/// A resource that exists only in its stack.
struct Recorded {
    notice: &'static str,
    /// The attributes of the resource with this name.
    attributes: fn(&Scope, &str) -> Value,
}

impl Handler for Recorded {
    fn notice(&self) -> Option<&'static str> {
        Some(self.notice)
    }

    fn create<'w>(&self, worker: &'w mut Worker, properties: &'w Properties) -> BoxFuture<'w, Result<Value, Stop>> {
        if let Some(kind) = find(&worker.resource.kind) {
            worker.resource.physical = worker.name(kind, properties);
        }
        Box::pin(std::future::ready(Ok((self.attributes)(&worker.stack.scope, &worker.resource.physical))))
    }

    fn update<'w>(&self, worker: &'w mut Worker, _: &'w Comparison) -> BoxFuture<'w, Result<Value, Stop>> {
        Box::pin(std::future::ready(Ok((self.attributes)(&worker.stack.scope, &worker.resource.physical))))
    }

    fn delete<'w>(&self, _: &'w mut Worker, _: &'w Properties) -> BoxFuture<'w, Result<(), Stop>> {
        Box::pin(std::future::ready(Ok(())))
    }
}

pub const REPOSITORY: Kind = Kind {
    name: "AWS::ECR::Repository",
    service: "ecr",
    naming: Some(Naming { property: "RepositoryName", chars_max: 256, is_lowercase: true }),
    handler: Some(&Recorded {
        notice: "Recorded only: this region has no ECR, so the repository can't store images.",
        attributes: |scope, name| {
            let uri = format!("{}.dkr.ecr.{}.amazonaws.com/{name}", scope.account, scope.region);
            json!({"Arn": scope.arn("ecr", &format!("repository/{name}")), "RepositoryUri": uri})
        },
    }),
    ..DEFAULT
};

pub const FUNCTION: Kind = Kind {
    name: "AWS::Lambda::Function",
    service: "lambda",
    naming: Some(Naming { property: "FunctionName", chars_max: 64, is_lowercase: false }),
    handler: Some(&Recorded {
        notice: "Recorded only: this region has no Lambda, and carries out the function's custom resources itself.",
        attributes: |scope, name| json!({"Arn": scope.arn("lambda", &format!("function:{name}"))}),
    }),
    ..DEFAULT
};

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
