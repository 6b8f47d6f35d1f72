//! A website's configuration and its routing rules: PutBucketWebsite, GetBucketWebsite and DeleteBucketWebsite.

use crate::errors::{invalid_request, malformed_xml};
use crate::prelude::*;
use crate::settings::{not_set, remove_setting, setting, store_setting};
use crate::web::{bad_argument, encode_path};
use http::StatusCode;
use http::uri::Authority;
use serde::Serialize;

const SETTING: &str = "WebsiteConfiguration";
const RULES_MAX: usize = 50;
const CONFIGURATION_BYTES_MAX: usize = 128 << 10;
const REDIRECT_STATUSES: &[&str] = &["301", "302", "303", "304", "305", "307", "308"];

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Configuration {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redirect_all_requests_to: Option<Redirect>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub index_document: Option<IndexDocument>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error_document: Option<ErrorDocument>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub routing_rules: Option<Vec<RoutingRule>>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct IndexDocument {
    pub suffix: String,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ErrorDocument {
    pub key: String,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RoutingRule {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub condition: Option<Condition>,
    pub redirect: Redirect,
}

#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Condition {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub http_error_code_returned_equals: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_prefix_equals: Option<String>,
}

#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Redirect {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host_name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub http_redirect_code: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub protocol: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replace_key_prefix_with: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replace_key_with: Option<String>,
}

impl Redirect {
    /// `prefix` is the part of the key that the redirect's rule has matched.
    pub fn path(&self, key: &str, prefix: &str) -> String {
        // A replacement is part of a URL, such as `#!/` for an application that routes by the fragment.
        let literal = |text: &str| -> String {
            let encode = |c: char| if c.is_ascii_graphic() { c.to_string() } else { encode_path(&c.to_string()) };
            text.chars().map(encode).collect()
        };
        match (&self.replace_key_with, &self.replace_key_prefix_with) {
            (Some(replacement), _) => literal(replacement),
            (None, Some(replacement)) => literal(replacement) + &encode_path(&key[prefix.len()..]),
            (None, None) => encode_path(key),
        }
    }

    fn validate(&self) -> Result<(), AwsError> {
        // As at AWS, a path may follow the host.
        let is_host = |host: &String| {
            !host.contains(char::is_control) && host.split('/').next().unwrap_or_default().parse::<Authority>().is_ok()
        };
        let problem = if *self == Redirect::default() {
            "Redirect cannot be empty."
        } else if self.replace_key_with.is_some() && self.replace_key_prefix_with.is_some() {
            "You can only define ReplaceKeyPrefix or ReplaceKey but not both."
        } else if !matches!(self.protocol.as_deref(), None | Some("http" | "https")) {
            "Invalid protocol, protocol can be http or https. If not defined the protocol will be selected automatically."
        } else if !self.http_redirect_code.as_deref().is_none_or(|code| REDIRECT_STATUSES.contains(&code)) {
            "The provided HTTP redirect code is not valid. Valid codes are 3XX except 300."
        } else if !self.host_name.as_ref().is_none_or(is_host) {
            "The provided host name is not valid."
        } else {
            return Ok(());
        };
        Err(invalid_request(problem))
    }
}

impl Condition {
    fn validate(&self) -> Result<(), AwsError> {
        let is_error = |code: &String| code.len() == 3 && matches!(code.parse::<u16>(), Ok(400..=599));
        let problem = if *self == Condition::default() {
            "Condition cannot be empty. To redirect all requests without a condition, the condition element shouldn't \
             be present."
        } else if !self.http_error_code_returned_equals.as_ref().is_none_or(is_error) {
            "The provided HTTP error code is not valid. Valid codes are 4XX or 5XX."
        } else {
            return Ok(());
        };
        Err(invalid_request(problem))
    }
}

impl Configuration {
    pub fn of(bucket: &Bucket) -> Result<Configuration, AwsError> {
        let message = "The specified bucket does not have a website configuration";
        let text =
            bucket.settings.get(SETTING).ok_or_else(|| not_set("NoSuchWebsiteConfiguration", message, bucket))?;
        serde_json::from_str(text).map_err(AwsError::internal)
    }

    /// The redirect and the prefix of the first rule for this key and error. Without an error, only rules that name none apply.
    pub fn route(&self, key: &str, error: Option<StatusCode>) -> Option<(&Redirect, &str)> {
        self.routing_rules.iter().flatten().find_map(|rule| {
            let condition = rule.condition.as_ref();
            let prefix = condition.and_then(|condition| condition.key_prefix_equals.as_deref()).unwrap_or_default();
            let code = condition.and_then(|condition| condition.http_error_code_returned_equals.as_deref());
            let applies = key.starts_with(prefix) && code == error.as_ref().map(StatusCode::as_str);
            applies.then_some((&rule.redirect, prefix))
        })
    }

    fn validate(&self) -> Result<(), AwsError> {
        if let Some(redirect) = &self.redirect_all_requests_to {
            if self.index_document.is_some() || self.error_document.is_some() || self.routing_rules.is_some() {
                let message = "RedirectAllRequestsTo cannot be provided in conjunction with other Routing Rules.";
                return Err(bad_argument("RedirectAllRequestsTo", "not null", message));
            }
            return redirect.validate();
        }
        let Some(IndexDocument { suffix }) = &self.index_document else {
            let message = "A value for IndexDocument Suffix must be provided if RedirectAllRequestsTo is empty";
            return Err(bad_argument("IndexDocument", "null", message));
        };
        if suffix.is_empty() || suffix.contains('/') {
            return Err(bad_argument("IndexDocument", suffix, "The IndexDocument Suffix is not well formed"));
        }
        let Some(rules) = &self.routing_rules else { return Ok(()) };
        match rules.len() {
            0 => Err(malformed_xml()),
            1..=RULES_MAX => rules.iter().try_for_each(|rule| {
                rule.condition.iter().try_for_each(Condition::validate)?;
                rule.redirect.validate()
            }),
            count => Err(invalid_request(format!(
                "{count} routing rules provided, the number of routing rules in a website configuration is limited to \
                 {RULES_MAX}."
            ))),
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PutRequest {
    #[serde(default)]
    website_configuration: Configuration,
}

setting!(PutBucketWebsite, Access::Write, "PutBucketWebsite", request = PutRequest, |it| {
    it.request.website_configuration.validate()?;
    let stored = json!(it.request.website_configuration);
    if stored.to_string().len() > CONFIGURATION_BYTES_MAX {
        return Err(AwsError::client("MaxMessageLengthExceeded", "Your request was too big."));
    }
    it.ctx.check_upgraded()?;
    store_setting(it.ctx, it.call, it.bucket, SETTING, &stored).await
});

setting!(GetBucketWebsite, Access::Read, "GetBucketWebsite", |it| Ok(json!(Configuration::of(it.bucket)?)));

setting!(DeleteBucketWebsite, Access::Write, "DeleteBucketWebsite", |it| {
    remove_setting(it.ctx, it.call, it.bucket, SETTING).await
});

/// A target of `tests/fuzz`, for a configuration and a key. Every redirect has a status, and a location that fits a header.
pub fn fuzz_website(data: &[u8]) {
    let Ok((configuration, key)) = serde_json::from_slice::<(Configuration, String)>(data) else { return };
    if configuration.validate().is_err() {
        return;
    }
    let routed = [None, Some(StatusCode::NOT_FOUND)].into_iter().filter_map(|error| configuration.route(&key, error));
    for (redirect, prefix) in routed.chain(configuration.redirect_all_requests_to.iter().map(|all| (all, ""))) {
        assert!(redirect.path(&key, prefix).bytes().all(|byte| byte.is_ascii_graphic()));
        assert!(redirect.host_name.iter().all(|host| http::HeaderValue::from_str(host).is_ok()));
        assert!(redirect.http_redirect_code.iter().all(|code| code.parse::<StatusCode>().unwrap().is_redirection()));
    }
}
