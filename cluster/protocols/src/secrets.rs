//! Members that hold secrets, which audit events, logs and error messages must not repeat.

use crate::limits::DEPTH_MAX;
use crate::model::{Kind, Member, Model, Operation, Shape};
use serde_json::Value;

/// Secrets that AWS's model doesn't mark as sensitive, as `Shape.Member`, or `Shape.Key` for a map.
pub(crate) fn unmarked(service: &str) -> &'static [&'static str] {
    match service {
        "iam" => &[
            "EnableMFADeviceRequest.AuthenticationCode1",
            "EnableMFADeviceRequest.AuthenticationCode2",
            "ResyncMFADeviceRequest.AuthenticationCode1",
            "ResyncMFADeviceRequest.AuthenticationCode2",
        ],
        "sts" => &[
            "AssumeRoleRequest.TokenCode",
            "Credentials.SessionToken",
            "GetSessionTokenRequest.TokenCode",
            "ProvidedContext.ContextAssertion",
        ],
        "sns" => &[
            "ConfirmSubscriptionInput.Token",
            "CreatePlatformEndpointInput.Token",
            "MapStringToString.PlatformCredential",
            "MapStringToString.Token",
            "VerifySMSSandboxPhoneNumberInput.OneTimePassword",
        ],
        // NoEcho parameters are indistinguishable from others here, and templates may contain passwords.
        "cloudformation" => &[
            "CreateChangeSetInput.TemplateBody",
            "CreateStackInput.TemplateBody",
            "Parameter.ParameterValue",
            "RecordHandlerProgressInput.BearerToken",
            "UpdateStackInput.TemplateBody",
        ],
        // User data often contains passwords, and the console shows what it prints.
        "ec2" => {
            &["GetConsoleOutputResult.Output", "InstanceAttribute.UserData", "ModifyInstanceAttributeRequest.UserData"]
        }
        "autoscaling" => &["CreateLaunchConfigurationType.UserData", "LaunchConfiguration.UserData"],
        "elbv2" => &["AuthenticateOidcActionConfig.ClientSecret"],
        // Environment variables and the database's password.
        "elasticbeanstalk" => &["ConfigurationOptionSetting.Value"],
        "elasticache" => &[
            "AuthenticationMode.Passwords",
            "CreateCacheClusterMessage.AuthToken",
            "CreateReplicationGroupMessage.AuthToken",
            "CreateUserMessage.Passwords",
            "ModifyCacheClusterMessage.AuthToken",
            "ModifyReplicationGroupMessage.AuthToken",
            "ModifyUserMessage.Passwords",
        ],
        "ssm" => &[
            "CreateActivationResult.ActivationCode",
            "ResumeSessionResponse.TokenValue",
            // A runbook may pass a decrypted parameter on to another.
            "StartAutomationExecutionRequest.Parameters",
            "StartSessionResponse.TokenValue",
        ],
        _ => &[],
    }
}

/// Selects an operation's input or output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    Input,
    Output,
}

impl Operation<'_> {
    /// An input or output without its secrets, for events and logs. Members that the model lacks are left out too.
    pub fn without_secrets(self, side: Side, value: Value) -> Value {
        let shape = match side {
            Side::Input => self.input(),
            Side::Output => self.output(),
        };
        shape.map_or(Value::Null, |shape| without_secrets(self.model(), shape, value))
    }
}

/// Whether the entire value must be redacted, because the member or all of its elements are secret.
pub(crate) fn is_hidden<'m>(model: &'m Model, mut member: &'m Member) -> bool {
    // Descend through nested collections. A recursive one is treated as secret.
    for _ in 0..DEPTH_MAX {
        match &model.shape(member.shape).kind {
            _ if member.secret => return true,
            Kind::List(element) | Kind::Map { value: element, .. } => member = element,
            _ => return false,
        }
    }
    true
}

fn without_secrets(model: &Model, shape: &Shape, value: Value) -> Value {
    match (&shape.kind, value) {
        (Kind::Structure(structure), Value::Object(members)) => {
            let retained = members.into_iter().filter_map(|(name, value)| {
                let member = structure.member(&name).filter(|member| !is_hidden(model, member))?;
                Some((name, without_secrets(model, model.shape(member.shape), value)))
            });
            Value::Object(retained.collect())
        }
        (Kind::List(element), Value::Array(elements)) => {
            let element = model.shape(element.shape);
            elements.into_iter().map(|value| without_secrets(model, element, value)).collect()
        }
        (Kind::Map { value: element, .. }, Value::Object(entries)) => {
            let retained =
                entries.into_iter().filter(|(key, _)| !shape.secret_keys.iter().any(|secret| **secret == **key));
            let element = model.shape(element.shape);
            Value::Object(retained.map(|(key, value)| (key, without_secrets(model, element, value))).collect())
        }
        // A message that doesn't fit the model could hold anything.
        (Kind::Structure(_) | Kind::List(_) | Kind::Map { .. }, _) => Value::Null,
        (_, Value::Array(_) | Value::Object(_)) if !matches!(shape.kind, Kind::Document) => Value::Null,
        (_, scalar) => scalar,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_has_what_the_models_have_and_do_not_mark() {
        for service in Model::services() {
            let model = Model::of(service).unwrap();
            for (shape, name) in unmarked(service).iter().map(|secret| secret.split_once('.').unwrap()) {
                let shape = model.shape_named(shape).unwrap_or_else(|| panic!("{service} has no {shape}"));
                if let Some(structure) = shape.structure() {
                    let member = structure.member(name).unwrap_or_else(|| panic!("{} has no {name}", shape.name));
                    assert!(member.secret);
                    let plain =
                        Model::parse(&std::fs::read_to_string(format!("models/{service}.json")).unwrap()).unwrap();
                    let plain =
                        plain.shape_named(&shape.name).unwrap().structure().unwrap().member(name).unwrap().secret;
                    assert!(!plain, "the model marks {}.{name}", shape.name);
                } else {
                    assert!(matches!(shape.kind, Kind::Map { .. }), "{}", shape.name);
                }
            }
        }
    }
}
