//! Rejects a launch whose instance profile hasn't propagated (`iam-propagation` in rehearsal mode). EC2's dry runs can't
//! detect that, because the calls of services aren't delayed.

use crate::context::{Context, invalid};
use crate::records::Source;
use breakwater_aws::{AwsError, Call};
use breakwater_build::boxed;
use breakwater_iam_contract::changes::is_profile_pending;
use breakwater_rehearsal::Behaviour;
use breakwater_resources::Client;
use serde_json::{Value, json};

/// `profile` is a name or an ARN.
pub async fn is_pending(ctx: &Context, call: &Call, profile: &str) -> Result<bool, AwsError> {
    let name = profile.rsplit('/').next().unwrap_or(profile);
    is_profile_pending(&ctx.platform.meta, &ctx.platform.rehearsals, call, name).await
}

/// A launch configuration's profile was checked when the configuration was created.
#[boxed]
pub async fn check_template(ctx: &Context, call: &Call, role: &Client, source: &Source) -> Result<(), AwsError> {
    let is_on = ctx.platform.rehearsals.active(&call.scope.account, Behaviour::IamPropagation).is_some();
    let (Source::Template { id, version, .. }, true) = (source, is_on && call.provenance.is_from_client) else {
        return Ok(());
    };
    let request = json!({"LaunchTemplateId": id, "Versions": [version]});
    let response: Value = role.call("ec2", "DescribeLaunchTemplateVersions", request).await?;
    let profile = &response["LaunchTemplateVersions"][0]["LaunchTemplateData"]["IamInstanceProfile"];
    for (member, parameter, noun) in [("Name", "name", "name"), ("Arn", "arn", "ARN")] {
        if let Some(value) = profile[member].as_str()
            && is_pending(ctx, call, value).await?
        {
            // Terraform retries on this wording, which is AWS's.
            return Err(invalid(format!(
                "You must use a valid fully-formed launch template. Value ({value}) for parameter \
                 iamInstanceProfile.{parameter} is invalid. Invalid IAM Instance Profile {noun}"
            )));
        }
    }
    Ok(())
}
