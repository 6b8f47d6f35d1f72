//! The state that Systems Manager's operations share, and how they resolve names.

use crate::parameters::names::{alternate, parse};
use crate::parameters::record::{PARAMETER, ParameterRecord};
use breakwater_aws::{AwsError, Call};
use breakwater_compute_contract::View;
use breakwater_kms_contract::Keys;
use breakwater_meta::{MetaClient, Mirror};
use breakwater_resources::{Api, Clients, Location, Platform, ResourceKind, ServiceContext, Tagging, Versioned};
use breakwater_types::{AccountId, Scope, SharedClock, formats};
use futures::future::BoxFuture;
use std::sync::Arc;

pub const RESOURCE_TAG: &str = "ssm:resourceTag/${TagKey}";

pub const API: Api = Api {
    invalid: AwsError::validation,
    conflict: || {
        AwsError::client(
            "TooManyUpdates",
            "There are concurrent updates for a resource that supports one update at a time.",
        )
    },
    tagging: Tagging {
        add: "AddTagsToResource",
        condition_key: Some(RESOURCE_TAG),
        too_many_code: Some("TooManyTagsError"),
        ..Tagging::DEFAULT
    },
    ..Api::new("ssm")
};

pub struct Context {
    pub keys: Arc<Keys>,
    pub meta: MetaClient,
    pub clock: SharedClock,
    pub clients: Clients,
    pub platform: Arc<Platform>,
    /// A mirror of IAM's records.
    pub iam: Arc<Mirror>,
    pub ec2: View,
    /// The region's hosts are managed nodes of this account.
    pub first_account: AccountId,
    pub instance_role: crate::nodes::InstanceRole,
    pub nodes: crate::nodes::State,
    pub commands: crate::commands::State,
    pub automation: crate::automation::State,
}

impl Context {
    pub fn scope(&self, account: &AccountId) -> Scope {
        Scope::new(account.clone(), self.platform.region.clone())
    }

    /// Fails while a node of the region could not read the records of anything but parameters.
    pub fn require_current_format(&self) -> Result<(), AwsError> {
        if self.platform.formats.active() < formats::RECOVERY {
            return Err(AwsError::unavailable("this operation is available once all nodes have been upgraded"));
        }
        Ok(())
    }

    /// Returns the record that a name or an ARN refers to, even if it has expired. `name` and `/name` are one
    /// parameter, which is stored as it was first written. Earlier releases could store both, so the exact spelling
    /// comes first.
    pub async fn find_stored(&self, call: &Call, id: &str) -> Result<Option<Versioned<ParameterRecord>>, AwsError> {
        let (name, _) = parse(&call.scope, id);
        let other = alternate(&name);
        for name in [name].into_iter().chain(other) {
            if let Some(stored) = self.store().find(call, PARAMETER.key(&call.scope, &name)).await? {
                return Ok(Some(stored));
            }
        }
        Ok(None)
    }

    /// Like [`Context::find_stored`], but an expired parameter doesn't exist.
    pub async fn find_parameter(&self, call: &Call, id: &str) -> Result<Option<ParameterRecord>, AwsError> {
        let record = self.find_stored(call, id).await?.map(|stored| stored.record);
        Ok(record.filter(|record| !record.is_expired(self.clock.unix_s())))
    }
}

impl ServiceContext for Context {
    const API: &'static Api = &API;
    const TAGGED_KINDS: &'static [ResourceKind] = &crate::tags::KINDS;

    fn meta(&self) -> &MetaClient {
        &self.meta
    }

    fn locate<'c>(
        &'c self,
        call: &'c Call,
        kind: ResourceKind,
        id: &'c str,
    ) -> BoxFuture<'c, Result<Location, AwsError>> {
        Box::pin(async move {
            if kind == crate::documents::DOCUMENT {
                return Ok(crate::documents::locate(&call.scope, id));
            }
            if kind != PARAMETER {
                return Ok(Location { key: kind.key(&call.scope, id), arn: kind.arn(&call.scope, id) });
            }
            let name =
                self.find_stored(call, id).await?.map_or_else(|| parse(&call.scope, id).0, |stored| stored.record.name);
            Ok(Location { key: kind.key(&call.scope, &name), arn: kind.arn(&call.scope, &name) })
        })
    }
}
