//! Lists an account's resources of one type, with their descriptions and tags.

use super::{ResourceType, values_at};
use crate::prelude::*;
use breakwater_faults_contract::hosts::{HostState, OrderError};
use breakwater_resources::{Client, zones};

pub struct Resource {
    pub arn: String,
    /// What filters apply to. That of a table has only its name until [`Inventory::complete`].
    pub description: Value,
}

impl Resource {
    pub fn tags(&self) -> Tags {
        let tags = ["Tags", "TagList"].into_iter().flat_map(|member| values_at(&self.description, member));
        tags.filter_map(|tag| Some((tag["Key"].as_str()?.to_owned(), tag["Value"].as_str().unwrap_or("").to_owned())))
            .collect()
    }
}

pub struct Inventory<'a> {
    pub ctx: &'a Context,
    pub scope: &'a Scope,
    pub client: &'a Client,
}

/// An operation that lists resources.
struct Listing {
    service: &'static str,
    operation: &'static str,
    path: &'static str,
    /// The members of the response and of the next request.
    token: (&'static str, &'static str),
    /// The member of an item that has its name or ARN.
    id: &'static str,
}

impl Listing {
    fn of(resource_type: ResourceType) -> Option<Listing> {
        let (next_token, marker) = (("NextToken", "NextToken"), ("Marker", "Marker"));
        let (service, operation, path, token, id) = match resource_type {
            ResourceType::Instance => ("ec2", "DescribeInstances", "Reservations.Instances", next_token, "InstanceId"),
            ResourceType::Subnet => ("ec2", "DescribeSubnets", "Subnets", next_token, "SubnetId"),
            ResourceType::Volume => ("ec2", "DescribeVolumes", "Volumes", next_token, "VolumeId"),
            ResourceType::AutoScalingGroup => {
                ("autoscaling", "DescribeAutoScalingGroups", "AutoScalingGroups", next_token, "AutoScalingGroupARN")
            }
            ResourceType::Database => ("rds", "DescribeDBInstances", "DBInstances", marker, "DBInstanceArn"),
            ResourceType::ReplicationGroup => {
                ("elasticache", "DescribeReplicationGroups", "ReplicationGroups", marker, "ARN")
            }
            ResourceType::Role => ("iam", "ListRoles", "Roles", marker, "Arn"),
            ResourceType::Table => {
                let token = ("LastEvaluatedTableName", "ExclusiveStartTableName");
                ("dynamodb", "ListTables", "TableNames", token, "TableName")
            }
            ResourceType::DatabaseCluster | ResourceType::Host | ResourceType::Zone => return None,
        };
        Some(Listing { service, operation, path, token, id })
    }
}

impl Context {
    /// The hosts that can have faults.
    pub(crate) fn hosts(&self, scope: &Scope) -> Result<Vec<HostState>, AwsError> {
        if scope.account != self.parts.first_account {
            return Err(AwsError::access_denied("Only the region's first account can target hosts and zones."));
        }
        let report = self.parts.fault_controller.report().ok_or_else(controller_unreachable)?;
        Ok(report.hosts.iter().filter(|host| !host.kind.starts_with("edge")).cloned().collect())
    }
}

pub fn controller_unreachable() -> AwsError {
    AwsError::new("ServiceUnavailable", 503, OrderError::Unreachable.to_string())
}

impl Inventory<'_> {
    pub async fn list(&self, resource_type: ResourceType) -> Result<Vec<Resource>, AwsError> {
        if resource_type == ResourceType::DatabaseCluster {
            return Ok(Vec::new());
        }
        let Some(listing) = Listing::of(resource_type) else { return self.list_infrastructure(resource_type) };
        let (prefix, mut input, mut all) = (resource_type.arn_prefix(self.scope), json!({}), Vec::new());
        loop {
            let page: Value = self.client.call(listing.service, listing.operation, input).await?;
            for item in values_at(&page, listing.path) {
                let description = if item.is_string() { json!({listing.id: item}) } else { item.clone() };
                let name = name_in(description[listing.id].as_str().unwrap_or_default());
                // EC2 goes on listing instances that no longer exist.
                if !matches!(description["State"]["Name"].as_str(), Some("shutting-down" | "terminated")) {
                    all.push(Resource { arn: format!("{prefix}{name}"), description });
                }
            }
            let Some(token) = page[listing.token.0].as_str().filter(|token| !token.is_empty()) else { return Ok(all) };
            input = json!({listing.token.1: token});
        }
    }

    /// The attributes of hosts and zones are also their tags.
    fn list_infrastructure(&self, resource_type: ResourceType) -> Result<Vec<Resource>, AwsError> {
        let mut all = BTreeMap::new();
        for host in self.ctx.hosts(self.scope)? {
            let zone = host.zone.and_then(|zone| Some(zones::aws_name(&self.scope.region, &zone.parse().ok()?)));
            let (name, mut attributes) = match (resource_type, zone) {
                (ResourceType::Zone, None) => continue,
                (ResourceType::Zone, Some(zone)) => (zone.clone(), vec![("AvailabilityZone", zone)]),
                (_, zone) => {
                    let zone = zone.map(|zone| ("AvailabilityZone", zone));
                    (host.name, zone.into_iter().chain([("Kind", host.kind)]).collect())
                }
            };
            attributes.push(("Name", name.clone()));
            let tags = attributes.iter().map(|(key, value)| json!({"Key": key, "Value": value})).collect();
            let mut description: Value = attributes.into_iter().collect();
            description["Tags"] = tags;
            all.insert(format!("{}{name}", resource_type.arn_prefix(self.scope)), description);
        }
        Ok(all.into_iter().map(|(arn, description)| Resource { arn, description }).collect())
    }

    /// Adds what the list leaves out. Returns false if the resource has been deleted since.
    pub async fn complete(&self, resource_type: ResourceType, resource: &mut Resource) -> Result<bool, AwsError> {
        match self.read_details(resource_type, resource).await {
            Err(e) if e.code.contains("NotFound") || e.code == "NoSuchEntity" => Ok(false),
            result => result.map(|()| true),
        }
    }

    async fn read_details(&self, resource_type: ResourceType, resource: &mut Resource) -> Result<(), AwsError> {
        let Resource { arn, description } = resource;
        let (service, operation, input) = match resource_type {
            ResourceType::ReplicationGroup => ("elasticache", "ListTagsForResource", json!({"ResourceName": arn})),
            ResourceType::Role => ("iam", "ListRoleTags", json!({"RoleName": description["RoleName"]})),
            ResourceType::Table => {
                let mut response: Value = self.client.call("dynamodb", "DescribeTable", description.clone()).await?;
                *description = response["Table"].take();
                ("dynamodb", "ListTagsOfResource", json!({"ResourceArn": arn}))
            }
            _ => return Ok(()),
        };
        let response: Value = self.client.call(service, operation, input).await?;
        description["Tags"] = response.get("TagList").unwrap_or(&response["Tags"]).clone();
        Ok(())
    }

    /// Describes the resources with these ARNs. Fails if one doesn't exist.
    pub async fn get(&self, resource_type: ResourceType, arns: &[String]) -> Result<Vec<Resource>, AwsError> {
        let mut found = Vec::new();
        for mut resource in self.list(resource_type).await? {
            if arns.contains(&resource.arn) && self.complete(resource_type, &mut resource).await? {
                found.push(resource);
            }
        }
        match arns.iter().find(|arn| !found.iter().any(|resource| resource.arn == **arn)) {
            Some(missing) => Err(crate::not_found(format!("The resource {missing} does not exist."))),
            None => Ok(found),
        }
    }
}
