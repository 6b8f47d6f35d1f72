//! Reports the addresses and security groups of each cluster to EC2.

use crate::kinds::SUBNET_GROUP;
use crate::prelude::*;
use crate::record::SubnetGroupRecord;
use breakwater_dax_contract::CLUSTERS;
use breakwater_meta::Entry;
use breakwater_meta::records::from_stored;
use breakwater_resources::vpcs::{EndpointSource, ServerEndpoint, read, scope_of};
use futures::future::BoxFuture;
use std::net::SocketAddr;
use tokio::time::Instant;

impl EndpointSource for Context {
    fn servers(&self) -> Vec<Arc<Entry>> {
        self.hosts.clusters.scan_prefix(CLUSTERS)
    }

    fn endpoint<'a>(
        &'a self,
        server: &'a Entry,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Option<ServerEndpoint>, AwsError>> {
        Box::pin(async move {
            let Ok(server) = from_stored::<ClusterRecord>(&server.value) else { return Ok(None) };
            let (Some(scope), Some(config)) =
                (scope_of(&server.owner), read::<ClusterConfig>(&self.meta, &server.owner, deadline).await?)
            else {
                return Ok(None);
            };
            let group =
                read::<SubnetGroupRecord>(&self.meta, &SUBNET_GROUP.key(&scope, &config.subnet_group), deadline)
                    .await?;
            let discovery =
                SocketAddr::new(self.endpoint.0.parse().map_err(AwsError::internal)?, self.endpoint.1 + server.number);
            let nodes = (0..server.nodes.len()).filter_map(|index| self.hosts.endpoint(&server, index));
            let addresses = nodes.chain([discovery]).collect();
            Ok(Some(ServerEndpoint {
                arn: CLUSTER.arn(&scope, &config.name).to_string(),
                account: scope.account,
                addresses,
                subnet_ids: group.map(|group| group.subnets).unwrap_or_default(),
                group_ids: config.security_groups,
                is_public: false,
            }))
        })
    }
}

impl Context {
    /// Fails unless the security groups are in the VPC of the subnet group.
    pub async fn check_security_groups(&self, call: &Call, subnet_group: &str, ids: &[String]) -> Result<(), AwsError> {
        if ids.is_empty() {
            return Ok(());
        }
        let group = self.store().find::<SubnetGroupRecord>(call, SUBNET_GROUP.key(&call.scope, subnet_group)).await?;
        let subnet_ids = group.map(|group| group.record.subnets).unwrap_or_default();
        self.vpcs.check_groups(call, &subnet_ids, ids, API.invalid).await
    }
}
