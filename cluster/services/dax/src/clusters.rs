//! CreateCluster, DescribeClusters, UpdateCluster, DeleteCluster.

use crate::events::cluster_event;
use crate::parameter_groups::{DEFAULT_GROUP, ttls_ms};
use crate::prelude::*;
use breakwater_aws::{Arn, ConditionKeys};
use breakwater_dax_contract::NODES_MAX;
use breakwater_dax_contract::{self as dax, number_key};
use breakwater_meta::prefix_end;
use breakwater_resources::{RequestTags, ResourceKind, Tag, zones};
use std::time::Duration;
use tokio::time::Instant;

/// A describe call for a single cluster that is being created waits this long for it to become available.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(6);
const SETTLE_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Encryption {
    enabled: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    cluster_name: String,
    node_type: String,
    description: Option<String>,
    replication_factor: usize,
    #[serde(default)]
    availability_zones: Vec<String>,
    subnet_group_name: Option<String>,
    #[serde(default)]
    security_group_ids: Vec<String>,
    preferred_maintenance_window: Option<String>,
    iam_role_arn: String,
    parameter_group_name: Option<String>,
    #[serde(default)]
    tags: Vec<Tag>,
    #[serde(rename = "SSESpecification")]
    encryption: Option<Encryption>,
    cluster_endpoint_encryption_type: Option<String>,
    notification_topic_arn: Option<String>,
    network_type: Option<String>,
}

impl CreateRequest {
    fn validate(&self) -> Result<(), AwsError> {
        validate_name(&self.cluster_name)?;
        if !self.node_type.starts_with("dax.") {
            return Err(invalid(format!("Invalid node type: {}", self.node_type)));
        }
        if !(1..=NODES_MAX).contains(&self.replication_factor) {
            return Err(invalid(format!("ReplicationFactor must be between 1 and {NODES_MAX}")));
        }
        if !self.iam_role_arn.starts_with("arn:aws:iam::") || !self.iam_role_arn.contains(":role/") {
            return Err(invalid(format!("Invalid role ARN: {}", self.iam_role_arn)));
        }
        match self.cluster_endpoint_encryption_type.as_deref() {
            None | Some("NONE" | "TLS") => Ok(()),
            Some(other) => Err(invalid(format!("Invalid ClusterEndpointEncryptionType: {other}"))),
        }
    }
}

pub struct CreateCluster;

impl ResourceOperation for CreateCluster {
    operation!(CreateCluster, CreateRequest, Access::Write, CLUSTER);
    const TAGS: RequestTags<CreateRequest> = RequestTags::Adds(|request| &request.tags);
    const CONDITION_KEYS: &'static [&'static str] = &["iam:PassedToService"];
    const FURTHER_ACTIONS: &'static [&'static str] = &["iam:PassRole"];

    fn name(request: &CreateRequest) -> &str {
        &request.cluster_name
    }

    fn conditions(_request: &CreateRequest, keys: &mut ConditionKeys) {
        keys.set("iam:PassedToService", "dax.amazonaws.com");
    }

    fn further_grants(_call: &Call, request: &CreateRequest) -> Vec<(&'static str, Arn)> {
        vec![("iam:PassRole", Arn::raw(request.iam_role_arn.as_str()))]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        request.validate()?;
        let nodes = ctx.hosts.choose_hosts(request.replication_factor, &[], &request.availability_zones).await?;
        let group = request.parameter_group_name.as_deref().filter(|group| !group.is_empty()).unwrap_or(DEFAULT_GROUP);
        let (item_ttl_ms, query_ttl_ms) = ttls_ms(ctx, call, group).await?;
        let subnet_group = match request.subnet_group_name.as_deref() {
            None | Some("" | "default") => "default".to_owned(),
            Some(name) => ctx.get::<crate::record::SubnetGroupRecord>(call, name).await?.record.name,
        };
        ctx.check_security_groups(call, &subnet_group, &request.security_group_ids).await?;
        let is_aws_name = |zone: &String| zones::is_aws_name(&ctx.hosts.region, zone);
        let has_new_fields = ctx.can_store_new_fields();
        let owner = CLUSTER.key(&call.scope, &request.cluster_name);
        let config = ClusterConfig {
            name: validate_name(&request.cluster_name)?,
            id: format!("{:032x}", rand::random::<u128>()),
            description: request.description.unwrap_or_default(),
            node_type: request.node_type,
            created_unix_ms: ctx.clock.unix_ms(),
            maintenance_window: request.preferred_maintenance_window.unwrap_or("sun:04:00-sun:05:00".to_owned()),
            parameter_group: group.to_lowercase(),
            subnet_group,
            is_encrypted: request.encryption.is_some_and(|encryption| encryption.enabled),
            tags: API.new_tags(&request.tags)?,
            uses_aws_zone_names: has_new_fields && request.availability_zones.iter().any(is_aws_name),
            notification_topic: request.notification_topic_arn.filter(|_| has_new_fields).unwrap_or_default(),
            is_topic_inactive: false,
            network_type: request.network_type.filter(|_| has_new_fields),
            security_groups: request.security_group_ids,
        };
        let cluster = ClusterRecord {
            id: config.id.clone(),
            number: 0,
            account: call.scope.account.clone(),
            name: config.name.clone(),
            nodes,
            role: request.iam_role_arn,
            uses_tls: request.cluster_endpoint_encryption_type.as_deref() == Some("TLS"),
            item_ttl_ms,
            query_ttl_ms,
            restarts: 0,
            owner: owner.clone(),
        };
        ctx.commit(call, || async {
            if ctx.find::<ClusterConfig>(call, &config.name).await?.is_some() {
                return Err((CLUSTER.already_exists)(&config.name));
            }
            let (number, is_free, reserve) = ctx.free_number(call).await?;
            let cluster = ClusterRecord { number, ..cluster.clone() };
            let response = json!({"Cluster": ctx.describe(&call.scope, &config, &cluster, &[])});
            let event = cluster_event(ctx, &call.scope, &config.name, "Cluster created.".to_owned())?;
            let ops = vec![put(owner.clone(), &config)?, put(dax::key(&cluster.id), &cluster)?, reserve, event];
            Ok(Change { compares: vec![Compare::Absent(owner.clone()), is_free], ops, response })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    #[serde(default)]
    cluster_names: Vec<String>,
    max_results: Option<usize>,
    next_token: Option<String>,
}

pub struct DescribeClusters;

impl ResourceOperation for DescribeClusters {
    operation!(DescribeClusters, DescribeRequest, Access::List, CLUSTER);

    fn resources(request: &DescribeRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        Ok(match request.cluster_names.is_empty() {
            true => vec![(CLUSTER, "*")],
            false => request.cluster_names.iter().map(|name| (CLUSTER, name.as_str())).collect(),
        })
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let deadline = Instant::now() + SETTLE_TIMEOUT;
        loop {
            let names = match request.cluster_names.is_empty() {
                true => {
                    let all: Vec<ClusterConfig> = ctx.all(call).await?;
                    all.into_iter().map(|config| config.name).collect()
                }
                false => request.cluster_names.clone(),
            };
            let running = ctx.hosts.poll().await;
            let mut clusters = Vec::new();
            for name in names {
                let StoredCluster { config, nodes } = ctx.cluster(call, &name).await?;
                let hosts = running.get(&nodes.record.id).map_or(&[][..], Vec::as_slice);
                clusters.push((
                    config.record.name.clone(),
                    ctx.describe(&call.scope, &config.record, &nodes.record, hosts),
                ));
            }
            let is_new = matches!(&clusters[..], [(_, cluster)] if cluster["Status"] == "creating");
            if !is_new || Instant::now() > deadline {
                let page = API.page(clusters, request.next_token.as_deref(), request.max_results)?;
                return Ok(API.page_response("Clusters", page, identity));
            }
            tokio::time::sleep(SETTLE_INTERVAL).await;
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UpdateRequest {
    cluster_name: String,
    description: Option<String>,
    preferred_maintenance_window: Option<String>,
    parameter_group_name: Option<String>,
    notification_topic_arn: Option<String>,
    notification_topic_status: Option<String>,
    #[serde(default)]
    security_group_ids: Vec<String>,
}

pub struct UpdateCluster;

impl ResourceOperation for UpdateCluster {
    operation!(UpdateCluster, UpdateRequest, Access::Write, CLUSTER);

    fn name(request: &UpdateRequest) -> &str {
        &request.cluster_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: UpdateRequest) -> Result<Value, AwsError> {
        let group = request.parameter_group_name.as_deref();
        let ttls = match group {
            Some(group) => Some(ttls_ms(ctx, call, group).await?),
            None => None,
        };
        ctx.commit(call, || async {
            let StoredCluster { mut config, mut nodes } = ctx.cluster(call, &request.cluster_name).await?;
            for (to, requested) in [
                (&mut config.record.description, &request.description),
                (&mut config.record.maintenance_window, &request.preferred_maintenance_window),
            ] {
                if let Some(requested) = requested {
                    to.clone_from(requested);
                }
            }
            if ctx.can_store_new_fields() {
                if let Some(topic) = &request.notification_topic_arn {
                    (config.record.notification_topic, config.record.is_topic_inactive) = (topic.clone(), false);
                }
                if let Some(status) = &request.notification_topic_status {
                    config.record.is_topic_inactive = status.eq_ignore_ascii_case("inactive");
                }
            }
            if !request.security_group_ids.is_empty() {
                ctx.check_security_groups(call, &config.record.subnet_group, &request.security_group_ids).await?;
                config.record.security_groups.clone_from(&request.security_group_ids);
            }
            if let (Some(group), Some((items, queries))) = (group, ttls) {
                config.record.parameter_group = group.to_lowercase();
                (nodes.record.item_ttl_ms, nodes.record.query_ttl_ms) = (items, queries);
            }
            ctx.cluster_change(call, &config, &nodes)
        })
        .await
    }
}

/// Returns the writes that delete a cluster's nodes and its lists of attribute names, and release its number.
pub fn delete_nodes(nodes: &Versioned<ClusterRecord>) -> Vec<Op> {
    let start = dax::lists_prefix(&nodes.record.id);
    let lists = Op::DeleteRange { end: prefix_end(&start), start };
    vec![nodes.delete(), Op::Delete { key: number_key(nodes.record.number) }, lists]
}

impl Context {
    /// Returns the change that stores both records, and responds with the cluster.
    pub fn cluster_change(
        &self,
        call: &Call,
        config: &Versioned<ClusterConfig>,
        nodes: &Versioned<ClusterRecord>,
    ) -> Result<Change<Value>, AwsError> {
        let running = self.hosts.running.lock().get(&nodes.record.id).cloned().unwrap_or_default();
        let response = json!({"Cluster": self.describe(&call.scope, &config.record, &nodes.record, &running)});
        let compares = vec![config.unchanged(), nodes.unchanged()];
        Ok(Change { compares, ops: vec![config.put()?, nodes.put()?], response })
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    cluster_name: String,
}

pub struct DeleteCluster;

impl ResourceOperation for DeleteCluster {
    operation!(DeleteCluster, DeleteRequest, Access::Write, CLUSTER);

    fn name(request: &DeleteRequest) -> &str {
        &request.cluster_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let StoredCluster { config, nodes } = ctx.cluster(call, &request.cluster_name).await?;
            let mut description = ctx.describe(&call.scope, &config.record, &nodes.record, &[]);
            description["Status"] = "deleting".into();
            let compares = vec![config.unchanged(), nodes.unchanged()];
            let event = cluster_event(ctx, &call.scope, &config.record.name, "Cluster deleted.".to_owned())?;
            let mut ops = delete_nodes(&nodes);
            ops.extend([config.delete(), event]);
            Ok(Change { compares, ops, response: json!({"Cluster": description}) })
        })
        .await
    }
}
