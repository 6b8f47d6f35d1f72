//! A global table whose only replica is in this Region: a table, with the auto scaling that its properties describe.

use super::BASE;
use super::table::{TABLE, TABLE_STACK, TAGGING};
use breakwater_descriptions::stack::{
    Change, Comparison, Delivery, DynWork, Effect, Lifecycle, Pending, Properties, Rules, StackType, Stop, entries,
    is_missing, list, only, renamed,
};
use breakwater_descriptions::{ResourceType, Tagging};
use serde_json::{Value, json};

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

pub const GLOBAL_TABLE: ResourceType = ResourceType {
    name: "AWS::DynamoDB::GlobalTable",
    find: TABLE.find,
    tagging: Some(Tagging { pointer: "/Replicas/0/Tags", ..TAGGING }),
    stack: Some(&GLOBAL_TABLE_STACK),
    ..BASE
};

const GLOBAL_TABLE_STACK: StackType = StackType {
    lifecycle: &GlobalTable,
    rules: Rules {
        defaults: |_| {
            json!({"BillingMode": "PROVISIONED", "MultiRegionConsistency": "EVENTUAL",
                "SSESpecification": {"SSEEnabled": false}, "SSESpecification/SSEType": "KMS",
                "Replicas/ContributorInsightsSpecification": {"Enabled": false},
                "Replicas/DeletionProtectionEnabled": false,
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
            _ => (TABLE_STACK.rules.effect)(name, old, new),
        },
        ..TABLE_STACK.rules
    },
    ..TABLE_STACK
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

const AUTO_SCALING: ResourceType = ResourceType::of_service("application-autoscaling", "application-autoscaling");

async fn register(work: &DynWork, all: Vec<&Scaled>) -> Result<(), Stop> {
    for Scaled { target, metric, settings } in all {
        let mut tracking = members(settings.get("TargetTrackingScalingPolicyConfiguration"));
        tracking.insert("PredefinedMetricSpecification".to_owned(), json!({"PredefinedMetricType": metric}));
        let policy = json!({"PolicyName": metric, "PolicyType": "TargetTrackingScaling",
            "TargetTrackingScalingPolicyConfiguration": tracking});
        for (operation, more) in [("RegisterScalableTarget", settings.clone()), ("PutScalingPolicy", policy)] {
            work.request(&AUTO_SCALING, (operation, renamed(target, &[], more))).await?;
        }
    }
    Ok(())
}

async fn deregister(work: &DynWork, all: Vec<&Scaled>) -> Result<(), Stop> {
    for Scaled { target, .. } in all {
        let step = ("DeregisterScalableTarget", target.clone().into());
        match work.dispatch(&AUTO_SCALING, step, Delivery::Idempotent).await.result {
            Err(e) if !is_missing(&e) => return Err(AUTO_SCALING.failure(&e)),
            _ => {}
        }
    }
    Ok(())
}

/// Converts the properties to those of a table, and registers the scaled capacities.
struct GlobalTable;

impl Lifecycle for GlobalTable {
    fn create<'w>(
        &self,
        work: &'w mut DynWork,
        _: &'static ResourceType,
        properties: Properties,
    ) -> Pending<'w, Value> {
        Box::pin(async move {
            let region = work.progress().scope.region.as_str();
            if regions(&properties) != [region] {
                return Err(Stop::Failed(format!("A global table must have exactly one replica, in {region}.")));
            }
            let attributes = work.create_plain(&TABLE, table(&properties, &Value::Null)).await?;
            register(work, scaled(work.progress().id, &properties).iter().collect()).await?;
            Ok(attributes)
        })
    }

    fn update<'w>(&self, work: &'w mut DynWork, change: &'w mut Change) -> Pending<'w, Value> {
        Box::pin(async move {
            change.is_changed = true;
            let id = work.progress().id;
            let Comparison { old, new, .. } = &change.comparison;
            let description = work.read(&TABLE, id).await?.unwrap_or_default();
            let [old_table, new_table] = [old, new].map(|properties| table(&properties.effective, &description));
            let [old, new] = [old, new].map(|properties| scaled(id, &properties.effective));
            let removed = old.iter().filter(|one| new.iter().all(|other| other.target != one.target)).collect();
            deregister(work, removed).await?;
            let comparison = Comparison::new(&TABLE, &old_table, &new_table);
            let attributes = work.update_plain(&mut Change { comparison, is_partial: true, is_changed: true }).await?;
            register(work, new.iter().filter(|one| !old.contains(one)).collect()).await?;
            Ok(attributes)
        })
    }

    fn delete<'w>(
        &self,
        work: &'w mut DynWork,
        kind: &'static ResourceType,
        properties: Properties,
    ) -> Pending<'w, ()> {
        Box::pin(async move {
            // The table is first, so that a protected one keeps its scaling.
            work.delete_plain(kind, properties.clone()).await?;
            match work.progress().id {
                "" => Ok(()),
                id => deregister(work, scaled(id, &properties).iter().collect()).await,
            }
        })
    }
}
