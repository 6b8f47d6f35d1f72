//! A global table whose only replica is in this Region: a table, with the auto scaling that its properties describe.

use super::dynamodb::{TABLE, TAGGING};
use super::*;
use crate::calls::{is_missing, status_reason};

const INDEXES: &str = "GlobalSecondaryIndexes";
const CAPACITIES: [&str; 2] = ["Read", "Write"];
/// The properties that mean the same as a table's, at the top level or in the replica.
const SAME: [&str; 13] = [
    "AttributeDefinitions",
    "BillingMode",
    "DeletionProtectionEnabled",
    "IndexName",
    "KeySchema",
    "LocalSecondaryIndexes",
    "PointInTimeRecoverySpecification",
    "Projection",
    "StreamSpecification",
    "TableClass",
    "TableName",
    "TimeToLiveSpecification",
    "WarmThroughput",
];

pub const GLOBAL_TABLE: Kind = Kind {
    name: "AWS::DynamoDB::GlobalTable",
    handler: Some(&GlobalTable),
    tagging: Some(Tagging { pointer: "/Replicas/0/Tags", ..TAGGING }),
    defaults: |_| {
        json!({"BillingMode": "PROVISIONED", "MultiRegionConsistency": "EVENTUAL",
            "SSESpecification": {"SSEEnabled": false}, "SSESpecification/SSEType": "KMS",
            "Replicas/ContributorInsightsSpecification": {"Enabled": false}, "Replicas/DeletionProtectionEnabled": false,
            "Replicas/DisassociationProtectionEnabled": false, "Replicas/TableClass": "STANDARD",
            "TimeToLiveSpecification": {"Enabled": false}})
    },
    unordered: &[],
    refused: &[
        "GlobalTableSourceArn",
        "GlobalTableWitnesses",
        "MultiRegionConsistency",
        "Replicas/ReplicaStreamSpecification/ResourcePolicy",
        "Replicas/ResourcePolicy",
    ],
    ignored: &[
        "Replicas/ContributorInsightsSpecification",
        "Replicas/DisassociationProtectionEnabled",
        "Replicas/GlobalSecondaryIndexes/ContributorInsightsSpecification",
        "Replicas/GlobalTableSettingsReplicationMode",
        "Replicas/KinesisStreamSpecification",
        "Replicas/ReplicaStreamSpecification/Tags",
        "TableType",
        "VectorIndexes",
    ],
    fixed: &[],
    effect: |name, old, new| match name {
        "Replicas" => (regions(old) != regions(new)).then_some(Effect::Refused),
        _ => (TABLE.effect)(name, old, new),
    },
    ..TABLE
};

fn regions(properties: &Properties) -> Vec<&Value> {
    list(properties, "Replicas").iter().map(|replica| &replica["Region"]).collect()
}

fn members(value: Option<&Value>) -> Properties {
    value.and_then(Value::as_object).cloned().unwrap_or_default()
}

fn named<'v>(indexes: &'v Value, index: &Value) -> Option<&'v Value> {
    indexes.as_array()?.iter().find(|other| other["IndexName"] == index["IndexName"])
}

/// The settings of the table and those of its global indexes, each overlaid with the replica's.
fn settings(properties: &Properties) -> (Properties, Vec<Properties>) {
    let replica = list(properties, "Replicas").first().unwrap_or(&Value::Null);
    let overlaid = |mut base: Properties, own: Option<&Value>| {
        base.extend(members(own));
        base
    };
    let index = |index: &Value| overlaid(members(Some(index)), named(&replica[INDEXES], index));
    (overlaid(properties.clone(), Some(replica)), list(properties, INDEXES).iter().map(index).collect())
}

fn scaling<'p>(settings: &'p Properties, capacity: &str) -> Option<&'p Value> {
    let provisioned = settings.get(&format!("{capacity}ProvisionedThroughputSettings"))?;
    provisioned.get(format!("{capacity}CapacityAutoScalingSettings"))
}

/// A table or an index in the form of `AWS::DynamoDB::Table`. A scaled capacity keeps the units of its `description`.
fn converted(settings: &Properties, description: &Value) -> Properties {
    let (mut provisioned, mut on_demand) = (Properties::new(), Properties::new());
    for capacity in CAPACITIES {
        let member = format!("{capacity}CapacityUnits");
        let current = description["ProvisionedThroughput"].get(&member).filter(|units| **units != 0);
        let units = match scaling(settings, capacity) {
            Some(scaling) => current.or(scaling.get("SeedCapacity")).or(scaling.get("MinCapacity")),
            None => settings.get(&format!("{capacity}ProvisionedThroughputSettings")).and_then(|all| all.get(&member)),
        };
        provisioned.extend(units.map(|units| (member, units.clone())));
        on_demand.extend(entries(settings, &format!("{capacity}OnDemandThroughputSettings")));
    }
    let mut converted = only(settings, &SAME);
    for (name, members) in [("ProvisionedThroughput", provisioned), ("OnDemandThroughput", on_demand)] {
        converted.extend((!members.is_empty()).then(|| (name.to_owned(), members.into())));
    }
    converted
}

fn table(properties: &Properties, description: &Value) -> Properties {
    let (own, indexes) = settings(properties);
    let mut table = converted(&own, description);
    let index = |index: &Properties| {
        let current = named(&description[INDEXES], &index.clone().into());
        Value::Object(converted(index, current.unwrap_or(&Value::Null)))
    };
    table.extend((!indexes.is_empty()).then(|| (INDEXES.to_owned(), indexes.iter().map(index).collect())));
    // The replica has only the key.
    let mut encryption = entries(properties, "SSESpecification");
    encryption.extend(entries(&own, "SSESpecification"));
    table.extend((!encryption.is_empty()).then(|| ("SSESpecification".to_owned(), encryption.into())));
    // At the creation, these are the replica's and the stack's.
    table.extend(only(properties, &["Tags"]));
    table
}

/// One capacity that is scaled.
#[derive(PartialEq)]
struct Scaled {
    /// The members that name the scalable target.
    target: Properties,
    metric: String,
    settings: Value,
}

fn scaled(id: &str, properties: &Properties) -> Vec<Scaled> {
    let ((own, indexes), mut all) = (settings(properties), Vec::new());
    for settings in [own].iter().chain(&indexes) {
        let (resource, kind) = match settings.get("IndexName").and_then(Value::as_str) {
            Some(index) => (format!("table/{id}/index/{index}"), "index"),
            None => (format!("table/{id}"), "table"),
        };
        for capacity in CAPACITIES {
            let target = json!({"ServiceNamespace": "dynamodb", "ResourceId": resource,
                "ScalableDimension": format!("dynamodb:{kind}:{capacity}CapacityUnits")});
            let (target, metric) = (members(Some(&target)), format!("DynamoDB{capacity}CapacityUtilization"));
            all.extend(scaling(settings, capacity).map(|settings| Scaled {
                target,
                metric,
                settings: settings.clone(),
            }));
        }
    }
    all
}

async fn register(worker: &Worker, all: impl Iterator<Item = &Scaled>) -> Result<(), Stop> {
    let kind = &autoscaling::TARGET;
    for Scaled { target, metric, settings } in all {
        let mut tracking = members(settings.get("TargetTrackingScalingPolicyConfiguration"));
        tracking.insert("PredefinedMetricSpecification".to_owned(), json!({"PredefinedMetricType": metric}));
        let policy = json!({"PolicyName": metric, "PolicyType": "TargetTrackingScaling",
            "TargetTrackingScalingPolicyConfiguration": tracking});
        for (operation, more) in [("RegisterScalableTarget", settings.clone()), ("PutScalingPolicy", policy)] {
            let result = worker.call(kind, operation, renamed(target, &[], more)).await;
            result.map_err(|e| Stop::Failed(status_reason(kind, &e)))?;
        }
    }
    Ok(())
}

async fn deregister(worker: &Worker, all: impl Iterator<Item = &Scaled>) -> Result<(), Stop> {
    let kind = &autoscaling::TARGET;
    for Scaled { target, .. } in all {
        match worker.call(kind, "DeregisterScalableTarget", target.clone().into()).await {
            Err(e) if !is_missing(&e) => return Err(Stop::Failed(status_reason(kind, &e))),
            _ => {}
        }
    }
    Ok(())
}

struct GlobalTable;

impl Handler for GlobalTable {
    fn create<'w>(&self, worker: &'w mut Worker, properties: &'w Properties) -> BoxFuture<'w, Result<Value, Stop>> {
        Box::pin(async move {
            let region = worker.stack.scope.region.as_str();
            if regions(properties) != [region] {
                return Err(Stop::Failed(format!("A global table must have exactly one replica, in {region}.")));
            }
            let attributes = worker.create_and_wait(&TABLE, table(properties, &Value::Null)).await?;
            register(worker, scaled(&worker.resource.physical, properties).iter()).await?;
            Ok(attributes)
        })
    }

    fn update<'w>(&self, worker: &'w mut Worker, comparison: &'w Comparison) -> BoxFuture<'w, Result<Value, Stop>> {
        Box::pin(async move {
            let (id, old, new) = (&worker.resource.physical, &comparison.old.effective, &comparison.new.effective);
            let description = worker.describe(&TABLE, id).await.map_err(|e| Stop::Failed(status_reason(&TABLE, &e)))?;
            let description = description.unwrap_or_default();
            let of_tables = Comparison::new(&TABLE, &table(old, &description), &table(new, &description));
            let (old, new) = (scaled(id, old), scaled(id, new));
            let removed = Vec::from_iter(old.iter().filter(|one| new.iter().all(|other| other.target != one.target)));
            deregister(worker, removed.into_iter()).await?;
            let attributes = worker.apply(&TABLE, &of_tables, true, &mut false).await?;
            let changed = Vec::from_iter(new.iter().filter(|one| !old.contains(one)));
            register(worker, changed.into_iter()).await?;
            Ok(attributes)
        })
    }

    fn delete<'w>(&self, worker: &'w mut Worker, properties: &'w Properties) -> BoxFuture<'w, Result<(), Stop>> {
        Box::pin(async move {
            // The table is first, so that a protected one keeps its scaling.
            worker.delete(&TABLE).await?;
            match worker.resource.physical.as_str() {
                "" => Ok(()),
                id => deregister(worker, scaled(id, properties).iter()).await,
            }
        })
    }
}
