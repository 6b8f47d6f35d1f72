//! The options of the instance metadata service.

use super::given;
use super::record::{self, modifiable};
use crate::errors::{invalid_value, unsupported};
use crate::operation::{Ec2Operation, Invocation, Target};
use crate::store::Store;
use crate::{ec2_operation, kinds};
use breakwater_aws::AwsError;
use breakwater_compute_contract::instances::MetadataOptions;
use serde::Deserialize;
use serde_json::{Value, json};

pub const DEFAULT: MetadataOptions =
    MetadataOptions { is_enabled: true, requires_token: true, hop_limit: 2, shows_tags: false };

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RequestedOptions {
    http_tokens: Option<String>,
    http_put_response_hop_limit: Option<i64>,
    http_endpoint: Option<String>,
    http_protocol_ipv6: Option<String>,
    instance_metadata_tags: Option<String>,
}

impl RequestedOptions {
    pub fn apply(&self, current: MetadataOptions) -> Result<MetadataOptions, AwsError> {
        if given(&self.http_protocol_ipv6) == Some("enabled") {
            return Err(unsupported("IPv6 is not supported in this Region.".to_owned()));
        }
        let hop_limit = match self.http_put_response_hop_limit {
            None => current.hop_limit,
            Some(limit @ 1..=64) => limit as u8,
            Some(limit) => {
                return Err(invalid_value(format!(
                    "Invalid value '{limit}' for HttpPutResponseHopLimit. Specify a value between 1 and 64."
                )));
            }
        };
        Ok(MetadataOptions {
            is_enabled: given(&self.http_endpoint).map_or(current.is_enabled, |value| value == "enabled"),
            requires_token: given(&self.http_tokens).map_or(current.requires_token, |value| value == "required"),
            hop_limit,
            shows_tags: given(&self.instance_metadata_tags).map_or(current.shows_tags, |value| value == "enabled"),
        })
    }
}

pub fn describe(options: MetadataOptions) -> Value {
    let switch = |is_on| if is_on { "enabled" } else { "disabled" };
    json!({
        "State": "applied",
        "HttpTokens": if options.requires_token { "required" } else { "optional" },
        "HttpPutResponseHopLimit": options.hop_limit,
        "HttpEndpoint": switch(options.is_enabled),
        "HttpProtocolIpv6": "disabled",
        "InstanceMetadataTags": switch(options.shows_tags),
    })
}

/// The options aren't flattened, because audit events retain only the fields of a plain struct.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ModifyRequest {
    instance_id: String,
    http_tokens: Option<String>,
    http_put_response_hop_limit: Option<i64>,
    http_endpoint: Option<String>,
    http_protocol_ipv6: Option<String>,
    instance_metadata_tags: Option<String>,
}

pub struct ModifyInstanceMetadataOptions;

impl Ec2Operation for ModifyInstanceMetadataOptions {
    ec2_operation!(ModifyInstanceMetadataOptions, ModifyRequest, Write, kinds::INSTANCE);
    const CONDITION_KEYS: &'static [&'static str] = record::ATTRIBUTE_CONDITION_KEYS;

    fn targets(store: &Store<'_>, request: &ModifyRequest) -> Result<Vec<Target>, AwsError> {
        let attributes = [
            ("HttpTokens", request.http_tokens.clone()),
            ("HttpEndpoint", request.http_endpoint.clone()),
            ("HttpPutResponseHopLimit", request.http_put_response_hop_limit.map(|limit| limit.to_string())),
            ("InstanceMetadataTags", request.instance_metadata_tags.clone()),
        ];
        let changed = attributes.into_iter().filter_map(|(name, value)| Some((name, Some(value?))));
        record::attribute_targets(store, &request.instance_id, changed.collect())
    }

    async fn handle(op: &Invocation<'_>, request: &ModifyRequest) -> Result<Value, AwsError> {
        let options = RequestedOptions {
            http_tokens: request.http_tokens.clone(),
            http_put_response_hop_limit: request.http_put_response_hop_limit,
            http_endpoint: request.http_endpoint.clone(),
            http_protocol_ipv6: request.http_protocol_ipv6.clone(),
            instance_metadata_tags: request.instance_metadata_tags.clone(),
        };
        op.transact(|store| {
            let mut instance = modifiable(store, &request.instance_id)?;
            instance.metadata = options.apply(instance.metadata)?;
            store.put(&instance)?;
            Ok(json!({"InstanceId": instance.id, "InstanceMetadataOptions": describe(instance.metadata)}))
        })
        .await
    }
}
