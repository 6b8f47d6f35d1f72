//! A topic's tags and policy, for callers that authorize access to it outside of SNS's operations.

use crate::prelude::*;
use breakwater_aws::ResourcePolicy;
use breakwater_meta::records::from_stored;
use breakwater_meta::{MetaClient, MetaError};
use breakwater_resources::resource_policies::for_authorization;
use breakwater_resources::{Tagged, Tags, resource_tags};
use tokio::time::Instant;

pub struct TopicPermissions {
    tags: Tags,
    pub policy: Option<ResourcePolicy>,
}

impl TopicPermissions {
    /// Returns None if the topic doesn't exist.
    pub async fn find(
        meta: &MetaClient,
        scope: &Scope,
        topic: &str,
        deadline: Instant,
    ) -> Result<Option<Self>, MetaError> {
        let Some(entry) = meta.get(&Namespace(scope).topic(topic), deadline).await? else { return Ok(None) };
        let topic: Topic = from_stored(&entry.value).map_err(MetaError::Invalid)?;
        let policy = topic.policy().and_then(|document| for_authorization(document, &topic.principal_ids));
        Ok(Some(TopicPermissions { tags: topic.tags, policy }))
    }

    pub fn conditions(&self, keys: &mut ConditionKeys) {
        resource_tags(keys, &self.tags, None);
    }
}
