//! The state that operations and tasks share, and reading and describing a cluster.

use crate::hosts::Hosts;
use crate::prelude::*;
use breakwater_build::boxed;
use breakwater_dax_contract::{self as dax, CLUSTERS_MAX, number_key};
use breakwater_meta::MetaClient;
use breakwater_resources::vpcs::Vpcs;
use breakwater_resources::{Api, ResourceKind, Tags, seconds, zones};
use breakwater_types::formats::RECOVERY;
use breakwater_types::{Formats, NodeName, Scope, SharedClock};
use parking_lot::Mutex;

/// The edge polls for new endpoints every second, so a new cluster is reachable after this time.
const PUBLISH_DELAY_MS: i64 = 2_000;

pub struct Context {
    pub meta: MetaClient,
    pub clock: SharedClock,
    pub formats: Arc<Formats>,
    pub vpcs: Arc<Vpcs>,
    pub hosts: Arc<Hosts>,
    /// The address of the cluster endpoints, and the port of the first one.
    pub endpoint: (String, u16),
    /// The last tags that this node has read, by the cluster's id.
    pub(crate) cached_tags: Mutex<BTreeMap<String, Tags>>,
}

/// Both records of a cluster.
pub struct StoredCluster {
    pub config: Versioned<ClusterConfig>,
    pub nodes: Versioned<ClusterRecord>,
}

impl ServiceContext for Context {
    const API: &'static Api = &API;
    const TAGGED_KINDS: &'static [ResourceKind] = &[CLUSTER];

    fn meta(&self) -> &MetaClient {
        &self.meta
    }

    fn kind_of(arn: &str) -> Result<ResourceKind, AwsError> {
        let resource = arn.splitn(6, ':').nth(5).filter(|_| arn.starts_with("arn:aws:dax:"));
        match resource.is_some_and(|resource| resource.starts_with("cache/")) {
            true => Ok(CLUSTER),
            false => Err(AwsError::client("InvalidARNFault", format!("{arn} is not the ARN of a cluster."))),
        }
    }
}

impl Context {
    /// Whether every node preserves the fields that format 8 added to [`ClusterConfig`].
    pub fn can_store_new_fields(&self) -> bool {
        self.formats.active() >= RECOVERY
    }

    #[boxed]
    pub async fn cluster(&self, call: &Call, name: &str) -> Result<StoredCluster, AwsError> {
        let config: Versioned<ClusterConfig> = self.get(call, name).await?;
        let nodes = self.store().find(call, dax::key(&config.record.id)).await?;
        Ok(StoredCluster { config, nodes: nodes.ok_or_else(|| (CLUSTER.not_found)(name))? })
    }

    /// Returns a free cluster number, with the comparison and the write that reserve it.
    pub async fn free_number(&self, call: &Call) -> Result<(u16, Compare, Op), AwsError> {
        let taken: Vec<u16> = self.store().all(call, b"engines/dax/numbers/").await?;
        let Some(number) = (0..CLUSTERS_MAX).find(|number| !taken.contains(number)) else {
            let message = format!("A region has at most {CLUSTERS_MAX} clusters.");
            return Err(AwsError::client("ClusterQuotaForCustomerExceededFault", message));
        };
        let key = number_key(number);
        Ok((number, Compare::Absent(key.clone()), put(key, &number)?))
    }

    /// `running` has the hosts on which the cluster's node accepts connections.
    pub fn describe(
        &self,
        scope: &Scope,
        config: &ClusterConfig,
        cluster: &ClusterRecord,
        running: &[NodeName],
    ) -> Value {
        let scheme = if cluster.uses_tls { "daxs" } else { "dax" };
        let is_published = self.clock.unix_ms() - config.created_unix_ms >= PUBLISH_DELAY_MS;
        let running = if is_published { running } else { &[] };
        let status = |host| match running.contains(host) {
            true => "available",
            false if !is_published || self.hosts.health.lock().is_new(cluster, host) => "creating",
            false => "unavailable",
        };
        let statuses: Vec<&str> = cluster.nodes.iter().map(status).collect();
        let best =
            ["available", "creating"].into_iter().find(|status| statuses.contains(status)).unwrap_or("unavailable");
        let zone_name = |zone| zones::aws_name(&scope.region, &zone);
        let nodes: Vec<Value> = cluster
            .nodes
            .iter()
            .enumerate()
            .map(|(n, host)| {
                let endpoint = self.hosts.endpoint(cluster, n);
                json!({
                    "NodeId": node_id(&config.name, n),
                    "Endpoint": {"Address": endpoint.map(|at| at.ip()), "Port": endpoint.map_or(cluster.port(), |at| at.port())},
                    "NodeCreateTime": seconds(config.created_unix_ms),
                    "AvailabilityZone": self.hosts.zone_of(host).map(zone_name),
                    "NodeStatus": statuses[n],
                    "ParameterGroupStatus": "in-sync",
                })
            })
            .collect();
        let active = cluster.nodes.iter().filter(|host| running.contains(host)).count();
        let (address, port) = (&self.endpoint.0, self.endpoint.1 + cluster.number);
        let groups = config.security_groups.iter().map(|id| json!({"SecurityGroupIdentifier": id, "Status": "active"}));
        let mut description = json!({
            "ClusterName": config.name,
            "Description": config.description,
            "ClusterArn": CLUSTER.arn(scope, &config.name).to_string(),
            "TotalNodes": cluster.nodes.len(),
            "ActiveNodes": active,
            "NodeType": config.node_type,
            // A cluster is available as soon as one node is.
            "Status": best,
            "ClusterDiscoveryEndpoint": {"Address": address, "Port": port, "URL": format!("{scheme}://{address}:{port}")},
            "Nodes": nodes,
            "PreferredMaintenanceWindow": config.maintenance_window,
            "SubnetGroup": config.subnet_group,
            "SecurityGroups": Value::from_iter(groups),
            "IamRoleArn": cluster.role,
            "ParameterGroup": {"ParameterGroupName": config.parameter_group, "ParameterApplyStatus": "in-sync", "NodeIdsToReboot": []},
            "SSEDescription": {"Status": if config.is_encrypted { "ENABLED" } else { "DISABLED" }},
            "ClusterEndpointEncryptionType": if cluster.uses_tls { "TLS" } else { "NONE" },
            "NetworkType": config.network_type.as_deref().unwrap_or("ipv4"),
        });
        if !config.notification_topic.is_empty() {
            let status = if config.is_topic_inactive { "inactive" } else { "active" };
            description["NotificationConfiguration"] =
                json!({"TopicArn": config.notification_topic, "TopicStatus": status});
        }
        description
    }
}

/// Returns a node's id, such as `orders-a`.
pub fn node_id(cluster: &str, n: usize) -> String {
    format!("{cluster}-{}", char::from(b'a' + (n % 26) as u8))
}
