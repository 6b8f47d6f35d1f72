//! The environment variables with which AWS's clients use a region.
//! <https://docs.aws.amazon.com/sdkref/latest/guide/settings-reference.html#EVarSettings>

use crate::Region;
use crate::profile::s3_control_endpoint;
use crate::signed_calls::Credentials;
use std::collections::BTreeSet;
use std::process::Command;

/// Clients prefer these to a profile's credentials.
const KEY_VARIABLES: [&str; 3] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"];

pub const PROFILE_VARIABLES: [&str; 2] = ["AWS_PROFILE", "AWS_DEFAULT_PROFILE"];

/// Variables that give a client other credentials or another endpoint.
const CONFLICTING_VARIABLES: [&str; 15] = [
    "AWS_SESSION_TOKEN",
    "AWS_SECURITY_TOKEN",
    "AWS_ACCESS_KEY",
    "AWS_SECRET_KEY",
    "AWS_CREDENTIAL_EXPIRATION",
    "AWS_ACCOUNT_ID",
    "AWS_ROLE_ARN",
    "AWS_ROLE_SESSION_NAME",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_USE_FIPS_ENDPOINT",
    "AWS_USE_DUALSTACK_ENDPOINT",
    // Terraform's provider still reads these four.
    "AWS_DYNAMODB_ENDPOINT",
    "AWS_IAM_ENDPOINT",
    "AWS_S3_ENDPOINT",
    "AWS_STS_ENDPOINT",
];
const CONFLICTING_PREFIXES: [&str; 3] = ["AWS_ENDPOINT_URL_", "AWS_CONTAINER_", "AWS_BEARER_TOKEN_"];

const PROXY_VARIABLES: [&str; 6] = ["HTTP_PROXY", "http_proxy", "HTTPS_PROXY", "https_proxy", "ALL_PROXY", "all_proxy"];

/// Where a client finds its credentials.
pub enum ClientIdentity {
    /// In the AWS profile of this name.
    Profile(String),
    /// In the environment, for programs that read no profile.
    Key(Credentials),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheme {
    Http,
    Https,
}

/// Changes to the environment of this process. It has no `Debug`, because it may hold a secret key.
pub struct ClientEnvironment {
    pub unset: Vec<String>,
    pub set: Vec<(&'static str, String)>,
}

impl ClientEnvironment {
    pub fn apply(&self, command: &mut Command) {
        for name in &self.unset {
            command.env_remove(name);
        }
        command.envs(self.set.iter().map(|(name, value)| (name, value)));
    }
}

impl Region {
    /// With [`ClientIdentity::Key`], the result also removes whatever would send a client to the real AWS.
    pub(crate) fn client_environment(&self, identity: ClientIdentity, scheme: Scheme) -> ClientEnvironment {
        let mut set = match &identity {
            ClientIdentity::Profile(name) => vec![("AWS_PROFILE", name.clone())],
            ClientIdentity::Key(key) => key_variables(key),
        };
        set.extend(self.endpoint_variables(scheme));
        if matches!(identity, ClientIdentity::Profile(_)) {
            return ClientEnvironment { unset: KEY_VARIABLES.map(str::to_owned).into(), set };
        }
        // The default profile, which clients still read, may have the opposite setting.
        set.push(("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "false".to_owned()));
        // Some operations put a prefix before the endpoint's host, which an IP address can't have.
        set.push(("AWS_DISABLE_HOST_PREFIX_INJECTION", "true".to_owned()));
        set.extend(proxy_exception(&self.settings.client_address().to_string(), |name| std::env::var(name).ok()));
        let inherited = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
        let mut unset = conflicting_variables(inherited);
        unset.retain(|name| set.iter().all(|(other, _)| name != other));
        ClientEnvironment { unset, set }
    }

    fn endpoint_variables(&self, scheme: Scheme) -> [(&'static str, String); 9] {
        let with_scheme = |endpoint: String| match scheme {
            Scheme::Http => endpoint,
            Scheme::Https => endpoint.replacen("http://", "https://", 1),
        };
        let ca = self.ca_pem().display().to_string();
        [
            ("AWS_REGION", self.settings.region.as_str().to_owned()),
            ("AWS_DEFAULT_REGION", self.settings.region.as_str().to_owned()),
            ("AWS_ENDPOINT_URL", with_scheme(self.endpoint())),
            // The variable above would also override the profile's endpoint for DynamoDB.
            ("AWS_ENDPOINT_URL_DYNAMODB", with_scheme(self.dynamodb_endpoint())),
            // The region's certificates don't have the host names of S3 Control, which begin with an account's id.
            ("AWS_ENDPOINT_URL_S3_CONTROL", s3_control_endpoint(&self.endpoint())),
            // For botocore and the Go SDK, and so for Terraform. With plain HTTP it still matters: a client that ignores the
            // endpoint fails in its handshake with the real AWS.
            ("AWS_CA_BUNDLE", ca.clone()),
            ("NODE_EXTRA_CA_CERTS", ca),
            // The SDKs use path-style URLs by themselves, because the endpoint is an IP address.
            ("CDK_S3_FORCE_PATH_STYLE", "true".to_owned()),
            ("AWS_EC2_METADATA_DISABLED", "true".to_owned()),
        ]
    }
}

fn key_variables(key: &Credentials) -> Vec<(&'static str, String)> {
    let values = [Some(&key.access_key_id), Some(&key.secret_access_key), key.session_token.as_ref()];
    KEY_VARIABLES.into_iter().zip(values).filter_map(|(name, value)| Some((name, value?.clone()))).collect()
}

/// Returns the fixed names, and those of `inherited` that have a conflicting prefix.
fn conflicting_variables(inherited: impl Iterator<Item = String>) -> Vec<String> {
    // A name with other characters is read by no client, and a shell couldn't unset it.
    let is_identifier = |name: &String| name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    let has_prefix = |name: &String| CONFLICTING_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
    let fixed = PROFILE_VARIABLES.into_iter().chain(CONFLICTING_VARIABLES).map(str::to_owned);
    let names: BTreeSet<String> = fixed.chain(inherited.filter(has_prefix).filter(is_identifier)).collect();
    names.into_iter().collect()
}

/// Exempts the region's address from the user's proxy, which can't reach it. Clients differ in the spelling that they read.
pub fn proxy_exception(address: &str, variable: impl Fn(&str) -> Option<String>) -> Vec<(&'static str, String)> {
    let value_of = |name: &str| variable(name).filter(|value| !value.is_empty());
    if PROXY_VARIABLES.into_iter().all(|name| value_of(name).is_none()) {
        return Vec::new();
    }
    let extended = |(name, other): (&'static str, &str)| match value_of(name).or_else(|| value_of(other)) {
        None => (name, address.to_owned()),
        Some(hosts) if hosts.split(',').any(|host| [address, "*"].contains(&host.trim())) => (name, hosts),
        Some(hosts) => (name, format!("{hosts},{address}")),
    };
    [("NO_PROXY", "no_proxy"), ("no_proxy", "NO_PROXY")].map(extended).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_of_single_services_and_other_credentials_conflict() {
        let inherited =
            ["AWS_ENDPOINT_URL_SQS", "AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_ENDPOINT_URL_$(id)", "HOME"];
        let names = conflicting_variables(inherited.into_iter().map(str::to_owned));
        let conflicts = |name: &str| names.iter().any(|other| other == name);
        assert_eq!(inherited.map(conflicts), [true, true, false, false]);
        assert!(conflicts("AWS_PROFILE") && conflicts("AWS_WEB_IDENTITY_TOKEN_FILE"));
    }

    #[test]
    fn a_proxy_is_bypassed_for_the_region_only() {
        let exception = |variables: &[(&str, &str)]| {
            let variable = |name: &str| variables.iter().find(|(key, _)| *key == name).map(|(_, v)| (*v).to_owned());
            proxy_exception("127.0.0.1", variable).into_iter().map(|(_, hosts)| hosts).collect::<Vec<_>>()
        };
        let proxy = ("https_proxy", "http://proxy.invalid");
        assert!(exception(&[("NO_PROXY", "a")]).is_empty());
        assert_eq!(exception(&[proxy]), ["127.0.0.1"; 2]);
        assert_eq!(exception(&[proxy, ("no_proxy", "a")]), ["a,127.0.0.1"; 2]);
        assert_eq!(exception(&[proxy, ("NO_PROXY", "*"), ("no_proxy", "a, 127.0.0.1")]), ["*", "a, 127.0.0.1"]);
    }
}
