//! What an account runs, as its APIs describe it.

use super::api::{AUTO_SCALING, Api, EC2, ELASTICACHE, ELB, Element, RDS};
use anyhow::Result;
use breakwater_rehearsal_report::count;

const NAMES_LISTED_MAX: usize = 12;

#[derive(Clone, Debug, Default)]
pub struct Database {
    pub name: String,
    pub is_available: bool,
    pub is_multi_az: bool,
    pub has_standby: bool,
    pub is_replica: bool,
    pub zone: String,
}

#[derive(Clone, Debug, Default)]
pub struct CacheNode {
    pub name: String,
    pub zone: String,
    /// It is empty in cluster mode.
    pub role: String,
}

/// A replication group, or a cache cluster outside of any.
#[derive(Clone, Debug, Default)]
pub struct Cache {
    pub name: String,
    pub is_available: bool,
    pub has_failover: bool,
    pub has_cluster_mode: bool,
    /// The first shard, and its nodes.
    pub shard: String,
    pub nodes: Vec<CacheNode>,
}

#[derive(Clone, Debug, Default)]
pub struct Instance {
    pub id: String,
    pub zone: String,
    pub address: String,
    /// The zones in which its Auto Scaling group can replace it.
    pub group_zones: Vec<String>,
}

#[derive(Clone, Debug, Default)]
pub struct TargetGroup {
    pub name: String,
    pub arn: String,
    /// How long health checks take to remove a dead target.
    pub detection_s: f64,
    /// Ids of instances, or addresses.
    pub healthy: Vec<String>,
}

#[derive(Clone, Debug, Default)]
pub struct Inventory {
    pub databases: Vec<Database>,
    pub caches: Vec<Cache>,
    /// Those that are running.
    pub instances: Vec<Instance>,
    pub scaling_groups: Vec<String>,
    pub balancers: Vec<String>,
    /// Those of load balancers.
    pub target_groups: Vec<TargetGroup>,
    pub tables: Vec<String>,
    /// Those with rotation.
    pub secrets: Vec<String>,
}

impl Cache {
    pub fn node(&self, role: &str) -> Option<&CacheNode> {
        self.nodes.iter().find(|node| node.role == role)
    }
}

impl Instance {
    pub fn is_target(&self, target: &str) -> bool {
        self.id == target || self.address == target
    }
}

pub fn databases(api: &Api) -> Result<Vec<Database>> {
    let database = |description: &Element| Database {
        name: description.text("DBInstanceIdentifier"),
        is_available: matches!(description.text("DBInstanceStatus").as_str(), "available" | "backing-up"),
        is_multi_az: description.text("MultiAZ") == "true",
        has_standby: description.child("SecondaryAvailabilityZone").is_some(),
        is_replica: description.child("ReadReplicaSourceDBInstanceIdentifier").is_some(),
        zone: description.text("AvailabilityZone"),
    };
    Ok(api.query_all(RDS, "DescribeDBInstances", "DBInstances")?.iter().map(database).collect())
}

pub fn replication_groups(api: &Api) -> Result<Vec<Cache>> {
    let node = |description: &Element| CacheNode {
        name: description.text("CacheClusterId"),
        zone: description.text("PreferredAvailabilityZone"),
        role: description.text("CurrentRole"),
    };
    let cache = |description: &Element| {
        let shard = description.list("NodeGroups").first();
        Cache {
            name: description.text("ReplicationGroupId"),
            is_available: description.text("Status") == "available",
            has_failover: description.text("AutomaticFailover") == "enabled",
            has_cluster_mode: description.text("ClusterEnabled") == "true",
            shard: shard.map_or_else(String::new, |shard| shard.text("NodeGroupId")),
            nodes: shard.iter().flat_map(|shard| shard.list("NodeGroupMembers")).map(node).collect(),
        }
    };
    Ok(api.query_all(ELASTICACHE, "DescribeReplicationGroups", "ReplicationGroups")?.iter().map(cache).collect())
}

fn standalone_caches(api: &Api) -> Result<Vec<Cache>> {
    let cache = |description: &Element| {
        let name = description.text("CacheClusterId");
        let zone = description.text("PreferredAvailabilityZone");
        Cache {
            nodes: vec![CacheNode { name: name.clone(), zone, role: "primary".to_owned() }],
            name,
            is_available: description.text("CacheClusterStatus") == "available",
            ..Cache::default()
        }
    };
    let clusters = api.query_all(ELASTICACHE, "DescribeCacheClusters", "CacheClusters")?;
    Ok(clusters.iter().filter(|cluster| cluster.child("ReplicationGroupId").is_none()).map(cache).collect())
}

fn instances(api: &Api, scaling_groups: &[Element]) -> Result<Vec<Instance>> {
    let instance = |description: &Element| {
        let id = description.text("instanceId");
        let has_it = |group: &&Element| group.list("Instances").iter().any(|member| member.text("InstanceId") == id);
        let zones = scaling_groups.iter().filter(has_it).flat_map(|group| group.list("AvailabilityZones"));
        Instance {
            group_zones: zones.map(|zone| zone.text.clone()).collect(),
            id,
            zone: description.text("placement/availabilityZone"),
            address: description.text("privateIpAddress"),
        }
    };
    let reservations = api.query_all(EC2, "DescribeInstances", "reservationSet")?;
    let all = reservations.iter().flat_map(|reservation| reservation.list("instancesSet"));
    let mut running = Vec::from_iter(all.filter(|it| it.text("instanceState/name") == "running").map(instance));
    // Ids are random, so a repeated rehearsal would choose another instance by them.
    running.sort_by(|a, b| (&a.zone, &a.address).cmp(&(&b.zone, &b.address)));
    Ok(running)
}

pub fn healthy_targets(api: &Api, group_arn: &str) -> Result<Vec<String>> {
    let response = api.query(ELB, "DescribeTargetHealth", &[("TargetGroupArn", group_arn)])?;
    let targets = response.list("TargetHealthDescriptions").iter();
    Ok(targets.filter(|it| it.text("TargetHealth/State") == "healthy").map(|it| it.text("Target/Id")).collect())
}

fn target_groups(api: &Api) -> Result<Vec<TargetGroup>> {
    let group = |description: &Element| {
        let number = |name| description.text(name).parse::<f64>().unwrap_or(0.0);
        let check_s = number("HealthCheckIntervalSeconds") + number("HealthCheckTimeoutSeconds");
        let arn = description.text("TargetGroupArn");
        Ok(TargetGroup {
            name: description.text("TargetGroupName"),
            detection_s: check_s * number("UnhealthyThresholdCount"),
            healthy: healthy_targets(api, &arn)?,
            arn,
        })
    };
    let groups = api.query_all(ELB, "DescribeTargetGroups", "TargetGroups")?;
    groups.iter().filter(|group| !group.list("LoadBalancerArns").is_empty()).map(group).collect()
}

impl Inventory {
    pub fn read(api: &Api) -> Result<Inventory> {
        let scaling_groups = api.query_all(AUTO_SCALING, "DescribeAutoScalingGroups", "AutoScalingGroups")?;
        let balancers = api.query_all(ELB, "DescribeLoadBalancers", "LoadBalancers")?;
        let table_tokens = ["ExclusiveStartTableName", "LastEvaluatedTableName"];
        let tables = api.call_all("dynamodb", "DynamoDB_20120810.ListTables", "TableNames", table_tokens)?;
        let secrets = api.call_all("secretsmanager", "secretsmanager.ListSecrets", "SecretList", ["NextToken"; 2])?;
        let rotating = secrets.iter().filter(|secret| secret["RotationEnabled"] == true);
        Ok(Inventory {
            databases: databases(api)?,
            caches: [replication_groups(api)?, standalone_caches(api)?].concat(),
            instances: instances(api, &scaling_groups)?,
            scaling_groups: scaling_groups.iter().map(|group| group.text("AutoScalingGroupName")).collect(),
            balancers: balancers.iter().map(|balancer| balancer.text("LoadBalancerName")).collect(),
            target_groups: target_groups(api)?,
            tables: tables.iter().filter_map(|name| Some(name.as_str()?.to_owned())).collect(),
            secrets: rotating.filter_map(|secret| Some(secret["Name"].as_str()?.to_owned())).collect(),
        })
    }

    /// The instances that get requests from a load balancer.
    pub fn targets(&self) -> Vec<&Instance> {
        let healthy = || self.target_groups.iter().flat_map(|group| &group.healthy);
        self.instances.iter().filter(|instance| healthy().any(|target| instance.is_target(target))).collect()
    }

    /// Describes a resource that is in a worse state than in `initial`, so that it couldn't take the next fault.
    pub fn unready(&self, initial: &Inventory, needs_targets: bool) -> Option<String> {
        let database = self.databases.iter().find(|now| {
            let is_worse =
                |then: &Database| then.is_available && (!now.is_available || now.is_multi_az && !now.has_standby);
            initial.databases.iter().any(|then| then.name == now.name && is_worse(then))
        });
        let cache = self.caches.iter().find(|now| {
            let is_complete = now.is_available && now.nodes.iter().all(|node| node.role != "unavailable");
            let is_worse =
                |then: &Cache| !is_complete || then.node("replica").is_some() && now.node("replica").is_none();
            initial.caches.iter().any(|then| then.name == now.name && then.is_available && is_worse(then))
        });
        let group = self.target_groups.iter().filter(|_| needs_targets).find(|now| {
            // Auto Scaling may have removed targets, and two are enough to lose one.
            initial
                .target_groups
                .iter()
                .any(|then| then.arn == now.arn && now.healthy.len() < then.healthy.len().min(2))
        });
        let database = database.map(|it| format!("the database {} to be available with all its servers", it.name));
        let cache = cache.map(|it| format!("the cache {} to be available with all its nodes", it.name));
        let group = group.map(|it| format!("the targets of {} to be healthy again", it.name));
        database.or(cache).or(group)
    }

    /// The names of the resources, by kind.
    pub fn summary(&self) -> Vec<(&'static str, Vec<String>)> {
        let database = |it: &Database| match (it.is_replica, it.is_multi_az) {
            (true, _) => format!("{} (replica)", it.name),
            (false, true) => format!("{} (Multi-AZ)", it.name),
            (false, false) => it.name.clone(),
        };
        let group = |it: &TargetGroup| format!("{} ({})", it.name, count(it.healthy.len(), "healthy target"));
        let kinds: [(_, Vec<String>); 8] = [
            ("Load balancers", self.balancers.clone()),
            ("Target groups", self.target_groups.iter().map(group).collect()),
            ("Auto Scaling groups", self.scaling_groups.clone()),
            ("Instances", self.instances.iter().map(|it| format!("{} ({})", it.id, it.zone)).collect()),
            ("Databases", self.databases.iter().map(database).collect()),
            ("Caches", self.caches.iter().map(|it| it.name.clone()).collect()),
            ("Tables", self.tables.clone()),
            ("Rotating secrets", self.secrets.clone()),
        ];
        kinds.into_iter().filter(|(_, names)| !names.is_empty()).map(|(kind, names)| (kind, shortened(names))).collect()
    }
}

pub fn shortened(mut names: Vec<String>) -> Vec<String> {
    if names.len() > NAMES_LISTED_MAX {
        let rest = names.split_off(NAMES_LISTED_MAX);
        names.push(format!("and {} more", rest.len()));
    }
    names
}
