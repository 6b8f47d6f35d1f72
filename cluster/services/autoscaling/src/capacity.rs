//! Reads and changes the capacity of a resource, through the operations of its own service.

use crate::prelude::*;
use breakwater_types::Scope;
use serde::de::IgnoredAny;
use uuid::Uuid;

/// The names of read replicas that scaling has created begin with this. Other replicas are never deleted.
const NAME_PREFIX: &str = "application-autoscaling-";

/// The parsed form of a [`ScalableResource`].
pub enum Scaled<'p> {
    Table {
        table: &'p str,
        index: Option<&'p str>,
        writes: bool,
    },
    /// The read replicas of this instance.
    Replicas(&'p str),
}

impl ScalableResource {
    pub fn scaled(&self) -> Result<Scaled<'_>, AwsError> {
        let unsupported =
            || invalid(format!("Unsupported service namespace, resource type or scalable dimension: {}", self.name()));
        let (dimension, units) = self.scalable_dimension.rsplit_once(':').ok_or_else(unsupported)?;
        let writes = units == "WriteCapacityUnits";
        let table = self.resource_id.strip_prefix("table/");
        match (self.service_namespace.as_str(), dimension, table) {
            ("dynamodb", "dynamodb:table", Some(table)) if !table.contains('/') => {
                Ok(Scaled::Table { table, index: None, writes })
            }
            ("dynamodb", "dynamodb:index", Some(rest)) => {
                let (table, index) = rest.split_once("/index/").ok_or_else(unsupported)?;
                Ok(Scaled::Table { table, index: Some(index), writes })
            }
            ("rds", "rds:cluster", _) => {
                self.resource_id.strip_prefix("cluster:").map(Scaled::Replicas).ok_or_else(unsupported)
            }
            _ => Err(unsupported()),
        }
    }
}

/// A service-linked role, with the service principal that assumes it.
#[derive(PartialEq)]
pub struct LinkedRole {
    pub service: &'static str,
    suffix: &'static str,
}

pub const DYNAMODB_ROLE: LinkedRole =
    LinkedRole { service: "dynamodb.application-autoscaling.amazonaws.com", suffix: "DynamoDBTable" };
pub const RDS_ROLE: LinkedRole =
    LinkedRole { service: "rds.application-autoscaling.amazonaws.com", suffix: "RDSCluster" };

impl LinkedRole {
    pub fn of(resource: &ScalableResource) -> &'static LinkedRole {
        if resource.service_namespace == "rds" { &RDS_ROLE } else { &DYNAMODB_ROLE }
    }

    pub fn arn(&self, scope: &Scope) -> String {
        let (LinkedRole { service, suffix }, account) = (self, &scope.account);
        format!(
            "arn:aws:iam::{account}:role/aws-service-role/{service}/AWSServiceRoleForApplicationAutoScaling_{suffix}"
        )
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DescribeTableResponse {
    table: TableOrIndex,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct TableOrIndex {
    index_name: String,
    provisioned_throughput: Throughput,
    global_secondary_indexes: Vec<TableOrIndex>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Throughput {
    read_capacity_units: i64,
    write_capacity_units: i64,
}

#[derive(Deserialize)]
struct DescribeInstancesResponse {
    #[serde(rename = "DBInstances")]
    instances: Vec<Instance>,
}

#[derive(Deserialize)]
struct Instance {
    #[serde(default, rename = "ReadReplicaDBInstanceIdentifiers")]
    replicas: Vec<String>,
}

/// Reports a missing permission as AWS does, and a missing resource with the given message. Other errors are passed on.
pub fn explain(error: AwsError, action: &str, missing: Option<String>) -> AwsError {
    match missing {
        _ if error.code.starts_with("AccessDenied") => {
            invalid(format!("User is missing the following permissions: {action}"))
        }
        Some(message) if error.code.contains("NotFound") => invalid(message),
        _ => error,
    }
}

async fn throughput(client: &Client, table: &str, index: Option<&str>) -> Result<Throughput, AwsError> {
    let response = client.call::<DescribeTableResponse>("dynamodb", "DescribeTable", json!({"TableName": table})).await;
    let missing = format!("DynamoDB table does not exist: table/{table}");
    let description = response.map_err(|e| explain(e, "dynamodb:DescribeTable", Some(missing)))?.table;
    let Some(index) = index else { return Ok(description.provisioned_throughput) };
    let found = description.global_secondary_indexes.into_iter().find(|other| other.index_name == index);
    let found = found.ok_or_else(|| invalid(format!("DynamoDB index does not exist: table/{table}/index/{index}")))?;
    Ok(found.provisioned_throughput)
}

async fn replicas(client: &Client, source: &str) -> Result<Vec<String>, AwsError> {
    let request = json!({"DBInstanceIdentifier": source});
    let response = client.call::<DescribeInstancesResponse>("rds", "DescribeDBInstances", request).await;
    let missing = format!("RDS instance does not exist: {source}");
    let response = response.map_err(|e| explain(e, "rds:DescribeDBInstances", Some(missing)))?;
    // Replicas in other accounts and Regions are listed by their ARNs, and are no capacity of this one.
    let all = response.instances.into_iter().flat_map(|instance| instance.replicas);
    Ok(all.filter(|name| !name.starts_with("arn:")).collect())
}

fn update_table(table: &str, index: Option<&str>, units: &Throughput) -> Value {
    match index {
        None => json!({"TableName": table, "ProvisionedThroughput": units}),
        Some(index) => json!({"TableName": table, "GlobalSecondaryIndexUpdates": [
            {"Update": {"IndexName": index, "ProvisionedThroughput": units}}]}),
    }
}

fn new_name() -> String {
    format!("{NAME_PREFIX}{}", Uuid::new_v4())
}

pub async fn get(client: &Client, resource: &ScalableResource) -> Result<i64, AwsError> {
    match resource.scaled()? {
        Scaled::Table { table, index, writes } => {
            let units = throughput(client, table, index).await?;
            Ok(if writes { units.write_capacity_units } else { units.read_capacity_units })
        }
        Scaled::Replicas(source) => Ok(i64::try_from(replicas(client, source).await?.len()).unwrap_or(0)),
    }
}

pub async fn set(client: &Client, resource: &ScalableResource, capacity: i64) -> Result<(), AwsError> {
    match resource.scaled()? {
        Scaled::Table { table, index, writes } => {
            let mut units = throughput(client, table, index).await?;
            *(if writes { &mut units.write_capacity_units } else { &mut units.read_capacity_units }) = capacity;
            client.call::<IgnoredAny>("dynamodb", "UpdateTable", update_table(table, index, &units)).await?;
        }
        Scaled::Replicas(source) => {
            let (existing, desired) = (replicas(client, source).await?, usize::try_from(capacity).unwrap_or(0));
            for _ in existing.len()..desired {
                let request = json!({"DBInstanceIdentifier": new_name(), "SourceDBInstanceIdentifier": source});
                client.call::<IgnoredAny>("rds", "CreateDBInstanceReadReplica", request).await?;
            }
            let excess = existing.len().saturating_sub(desired);
            for name in existing.iter().filter(|name| name.starts_with(NAME_PREFIX)).take(excess) {
                let request = json!({"DBInstanceIdentifier": name, "SkipFinalSnapshot": true});
                client.call::<IgnoredAny>("rds", "DeleteDBInstance", request).await?;
            }
        }
    }
    Ok(())
}

/// Checks that the caller could read and change the capacity without Auto Scaling, and returns the capacity.
///
/// Like AWS, it sends requests that the other service authorizes, with the resource's tags, and then has to reject.
pub async fn check_permissions(caller: &Client, resource: &ScalableResource) -> Result<i64, AwsError> {
    let capacity = get(caller, resource).await?;
    let probes = match resource.scaled()? {
        Scaled::Table { table, .. } => {
            let units = Throughput { read_capacity_units: 1, write_capacity_units: 1 };
            vec![("dynamodb", "UpdateTable", update_table(table, Some(&new_name()), &units))]
        }
        Scaled::Replicas(source) => {
            // An identifier must not end with a hyphen.
            let create = json!({"DBInstanceIdentifier": new_name() + "-", "SourceDBInstanceIdentifier": source});
            let delete = json!({"DBInstanceIdentifier": new_name(), "SkipFinalSnapshot": true});
            vec![("rds", "CreateDBInstanceReadReplica", create), ("rds", "DeleteDBInstance", delete)]
        }
    };
    for (service, operation, request) in probes {
        // These are the errors of a handler. Any other doesn't show that the request was authorized.
        let handled = ["Validation", "Invalid", "NotFound", "InUse"];
        if let Err(e) = caller.call::<IgnoredAny>(service, operation, request).await
            && !handled.iter().any(|part| e.code.contains(part))
        {
            return Err(explain(e, &format!("{service}:{operation}"), None));
        }
    }
    Ok(capacity)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resource_ids_name_tables_indexes_and_instances() {
        let resource = |namespace: &str, id: &str, dimension: &str| ScalableResource {
            service_namespace: namespace.to_owned(),
            resource_id: id.to_owned(),
            scalable_dimension: dimension.to_owned(),
        };
        let index = resource("dynamodb", "table/a/index/b", "dynamodb:index:WriteCapacityUnits");
        assert!(matches!(index.scaled(), Ok(Scaled::Table { table: "a", index: Some("b"), writes: true })));
        let table = resource("dynamodb", "table/a", "dynamodb:table:ReadCapacityUnits");
        assert!(matches!(table.scaled(), Ok(Scaled::Table { table: "a", index: None, writes: false })));
        assert!(matches!(
            resource("rds", "cluster:a", "rds:cluster:ReadReplicaCount").scaled(),
            Ok(Scaled::Replicas("a"))
        ));
        for (namespace, id, dimension) in [
            ("ecs", "service/a/b", "ecs:service:DesiredCount"),
            ("dynamodb", "a", "dynamodb:table:ReadCapacityUnits"),
            ("dynamodb", "table/a", "dynamodb:index:ReadCapacityUnits"),
            ("dynamodb", "table/a", "nothing"),
        ] {
            assert!(resource(namespace, id, dimension).scaled().is_err(), "{id}");
        }
    }
}
