//! `breakwater env`.

use super::RegionArgs;
use super::output::print;
use crate::profile::s3_control_endpoint;
use anyhow::Result;
use clap::Args;

/// Clients prefer these to the profile's credentials.
const CREDENTIAL_VARIABLES: &str = "AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_SESSION_TOKEN";

#[derive(Args)]
pub struct Env {
    /// Name of the AWS profile. The default is that of the region's first account.
    #[arg(long)]
    profile: Option<String>,
}

impl Env {
    pub fn run(&self, args: &RegionArgs) -> Result<()> {
        let region = args.existing()?;
        let profile = self.profile.as_ref().unwrap_or(&region.settings.name);
        let https = |endpoint: String| endpoint.replacen("http://", "https://", 1);
        let ca = region.ca_pem().display().to_string();
        let variables = [
            ("AWS_PROFILE", profile.as_str()),
            ("AWS_REGION", region.settings.region.as_str()),
            ("AWS_DEFAULT_REGION", region.settings.region.as_str()),
            ("AWS_ENDPOINT_URL", &https(region.endpoint())),
            // The variable above would also override the profile's endpoint for DynamoDB.
            ("AWS_ENDPOINT_URL_DYNAMODB", &https(region.dynamodb_endpoint())),
            // The region's certificates don't have the host names of S3 Control, which begin with an account's id.
            ("AWS_ENDPOINT_URL_S3_CONTROL", &s3_control_endpoint(&region.endpoint())),
            // For botocore and the Go SDK, and so for Terraform.
            ("AWS_CA_BUNDLE", &ca),
            ("NODE_EXTRA_CA_CERTS", &ca),
            // The SDKs use path-style URLs by themselves, because the endpoint is an IP address.
            ("CDK_S3_FORCE_PATH_STYLE", "true"),
            ("AWS_EC2_METADATA_DISABLED", "true"),
        ];
        print(&format!("unset {CREDENTIAL_VARIABLES}"))?;
        for (name, value) in variables {
            print(&format!("export {name}={}", shell_quoted(value)))?;
        }
        Ok(())
    }
}

fn shell_quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reads_a_quoted_value_unchanged() {
        let path = "/home/o'hara/my $HOME `files`/ca.pem";
        let script = format!("printf %s {}", shell_quoted(path));
        assert_eq!(std::process::Command::new("sh").args(["-c", &script]).output().unwrap().stdout, path.as_bytes());
    }
}
