//! Checks changes to caches against the enforced rules of AWS Config.

use crate::context::Context;
use crate::describe::{ShardView, describe_group};
use crate::kinds::{CLUSTER, GROUP};
use crate::record::CacheConfig;
use breakwater_aws::{AwsError, Call, EnforcedRules, Proposed};
use breakwater_cache_contract::servers::CacheRecord;
use breakwater_resources::{ServiceContext, Tags};

pub const GROUP_TYPE: &str = "AWS::ElastiCache::ReplicationGroup";
pub const CLUSTER_TYPE: &str = "AWS::ElastiCache::CacheCluster";

/// A cache's configuration and its shards.
type Cache<'c> = (&'c CacheConfig, &'c [CacheRecord]);

pub async fn rules(call: &Call) -> Result<Option<Box<dyn EnforcedRules>>, AwsError> {
    call.enforced_rules(&call.scope.account, "elasticache").await
}

impl Context {
    /// Returns a cluster, or a group and its first member: some rules evaluate only clusters, and all members have the
    /// group's settings and tags.
    fn propose(&self, call: &Call, (config, shards): Cache<'_>) -> Vec<Proposed> {
        let Some(servers) = shards.first() else { return Vec::new() };
        let member = servers.members.first().filter(|_| servers.is_replication_group);
        let group = member.map(|_| (GROUP_TYPE, "Status", describe_group(self, &call.scope, config, shards)));
        let cluster = ShardView { ctx: self, scope: &call.scope, config, servers }.cluster(member, false);
        let all = group.into_iter().chain([(CLUSTER_TYPE, "CacheClusterStatus", cluster)]);
        all.map(|(kind, status, mut description)| {
            description[status] = "available".into();
            Proposed::new(kind, description).with_tags(&config.tags)
        })
        .collect()
    }

    /// Runs before the cache has a data key, because that comes with a grant.
    pub async fn admit_new(
        &self,
        call: &Call,
        rules: &dyn EnforcedRules,
        cache: Cache<'_>,
        key_id: Option<&str>,
    ) -> Result<(), AwsError> {
        for mut proposed in self.propose(call, cache) {
            if key_id.is_some() && proposed.kind == GROUP_TYPE {
                proposed.description["KmsKeyId"] = self.resolve_key(call, key_id).await?.arn.as_str().into();
            }
            rules.check(None, proposed, &[]).await?;
        }
        Ok(())
    }

    pub async fn admit_change(&self, call: &Call, before: Cache<'_>, after: Cache<'_>) -> Result<(), AwsError> {
        let Some(rules) = rules(call).await? else { return Ok(()) };
        for (before, after) in self.propose(call, before).into_iter().zip(self.propose(call, after)) {
            rules.check(Some(before), after, &[]).await?;
        }
        Ok(())
    }

    pub async fn admit_cache_tags(&self, call: &Call, arn: &str, tags: &Tags) -> Result<(), AwsError> {
        let kind = Context::kind_of(arn)?;
        if kind != GROUP && kind != CLUSTER {
            return Ok(());
        }
        let Some(rules) = rules(call).await? else { return Ok(()) };
        let group = match kind == GROUP {
            true => Some(self.group_in_any_state(call, arn).await?),
            false => self.owning_group(call, arn).await?.map(|(group, ..)| group),
        };
        let all = match group {
            Some(group) => self.propose(call, (&group.config.record, &group.records())),
            None => {
                let cluster = self.cluster_in_any_state(call, arn).await?;
                self.propose(call, (&cluster.config.record, &[cluster.servers.record]))
            }
        };
        for before in all {
            rules.check(Some(before.clone()), before.with_tags(tags), &[]).await?;
        }
        Ok(())
    }
}
