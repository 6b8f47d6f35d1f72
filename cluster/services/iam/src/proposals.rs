//! The user that a stack would create from CloudFormation's properties, for AWS Config's proactive rules.

use breakwater_aws::Proposed;
use breakwater_descriptions::proposal::{elements, name};
use breakwater_types::Scope;
use serde_json::{Value, json};

pub fn user(scope: &Scope, properties: &Value) -> Proposed {
    let name = name(&properties["UserName"]);
    let arn = format!("arn:aws:iam::{}:user/{name}", scope.account);
    let list = |property: &str, convert: fn(&Value) -> Value| {
        Value::from_iter(elements(&properties[property]).iter().map(convert))
    };
    let attached = list("ManagedPolicyArns", |arn| json!({"PolicyArn": arn}));
    let settings = [
        ("ListGroupsForUser", json!({"Groups": list("Groups", |name| json!({"GroupName": name}))})),
        ("ListUserPolicies", json!({"PolicyNames": list("Policies", |policy| policy["PolicyName"].clone())})),
        ("ListAttachedUserPolicies", json!({"AttachedPolicies": attached})),
    ];
    let user = json!({"UserName": name, "UserId": "AIDA", "Arn": arn, "Path": "/"});
    Proposed { settings: settings.into(), ..Proposed::new("AWS::IAM::User", user) }
}
