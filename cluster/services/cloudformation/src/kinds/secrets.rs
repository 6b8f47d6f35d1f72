//! What Secrets Manager adds to a secret: its policy, its rotation, and the address of its database. The physical id of
//! each is the secret's ARN.

use super::*;
use crate::calls::{is_missing, status_reason};

const IMMEDIATELY: &str = "RotateImmediatelyOnUpdate";
/// The members that an attachment adds to the secret's JSON, each with its place in the instance's description.
const CONNECTION: [(&str, &str); 5] = [
    ("engine", "/Engine"),
    ("host", "/Endpoint/Address"),
    ("port", "/Endpoint/Port"),
    ("dbname", "/DBName"),
    ("dbInstanceIdentifier", "/DBInstanceIdentifier"),
];

const OF_SECRET: Kind = Kind {
    service: "secretsmanager",
    model: "secretsmanager",
    id: Id::Created("/ARN"),
    derived_attributes: |id, _| json!({"Id": id}),
    // The secret is scheduled for deletion, or RDS manages its rotation.
    on_error: |operation, e| {
        ignore_if(
            ["CancelRotateSecret", "DeleteResourcePolicy"].contains(&operation) && e.code == "InvalidRequestException",
        )
    },
    ..DEFAULT
};

pub const POLICY: Kind = Kind {
    name: "AWS::SecretsManager::ResourcePolicy",
    create: |properties| Some(("PutResourcePolicy", properties.clone().into())),
    defaults: |_| json!({"BlockPublicPolicy": false}),
    update: |update| vec![("PutResourcePolicy", full_definition(update, "SecretId").into())],
    delete: |id, _, _| vec![("DeleteResourcePolicy", json!({"SecretId": id}))],
    ..OF_SECRET
};

pub const ROTATION: Kind = Kind {
    name: "AWS::SecretsManager::RotationSchedule",
    create: |properties| Some(("RotateSecret", renamed(properties, &[(IMMEDIATELY, "RotateImmediately")], json!({})))),
    defaults: |_| json!({IMMEDIATELY: true}),
    refused: &["ExternalSecretRotationMetadata", "ExternalSecretRotationRoleArn", "HostedRotationLambda"],
    update: |update| {
        let is_immediate = !update.is_rollback && update.new.value(IMMEDIATELY) == Some(&Value::Bool(true));
        // With the token, a resumed update rotates once. Empty rules remove the schedule.
        let mut request = full_definition(update, "SecretId");
        request.entry("RotationRules").or_insert(json!({}));
        let more = json!({"RotateImmediately": is_immediate, "ClientRequestToken": update.token});
        vec![("RotateSecret", renamed(&request, &[], more))]
    },
    delete: |id, _, _| vec![("CancelRotateSecret", json!({"SecretId": id}))],
    ..OF_SECRET
};

pub const ATTACHMENT: Kind =
    Kind { name: "AWS::SecretsManager::SecretTargetAttachment", handler: Some(&Attachment), ..OF_SECRET };

/// The secret's value stays in memory: it is in no record, receipt or error.
struct Attachment;

fn failed(e: AwsError) -> Stop {
    Stop::Failed(status_reason(&ATTACHMENT, &e))
}

/// Returns the secret's ARN, and its value if that is a JSON object.
async fn read(worker: &Worker, id: Value) -> Result<(String, Option<Properties>), AwsError> {
    let response = worker.call(&ATTACHMENT, "GetSecretValue", json!({"SecretId": id})).await?;
    let members = response["SecretString"].as_str().and_then(|text| serde_json::from_str(text).ok());
    Ok((response["ARN"].as_str().unwrap_or_default().to_owned(), members))
}

/// Stores a version with the connection of `database`, or without one if that is null.
async fn write(worker: &Worker, current: Properties, database: &Value) -> Result<(), Stop> {
    let mut members = current.clone();
    members.retain(|name, _| CONNECTION.iter().all(|(other, _)| name != other));
    members
        .extend(CONNECTION.iter().filter_map(|(name, at)| Some(((*name).to_owned(), database.pointer(at)?.clone()))));
    if members == current {
        return Ok(());
    }
    // `Worker::call` would resolve what looks like a dynamic reference in the value.
    let request = json!({"SecretId": worker.resource.physical, "SecretString": Value::Object(members).to_string()});
    worker.deliver(ATTACHMENT.service, "PutSecretValue", request, None).await.result.map(drop).map_err(failed)
}

async fn attach(worker: &mut Worker, properties: &Properties) -> Result<Value, Stop> {
    let text = |name: &str| properties.get(name).and_then(Value::as_str).unwrap_or_default();
    let (kind, target) = (&rds::INSTANCE, text("TargetId"));
    if text("TargetType") != kind.name || target.is_empty() {
        return Err(Stop::Failed(format!("The target must be an {} in this region.", kind.name)));
    }
    let database = worker.describe(kind, target).await.map_err(|e| Stop::Failed(status_reason(kind, &e)))?;
    let database = database.filter(|database| database["Endpoint"].is_object());
    let database =
        database.ok_or_else(|| Stop::Failed(format!("DBInstance {target} not found, or has no endpoint.")))?;
    let (arn, members) = read(worker, text("SecretId").into()).await.map_err(failed)?;
    let members = members.ok_or_else(|| Stop::Failed("SecretString is not valid JSON".to_owned()))?;
    if worker.resource.physical.is_empty() {
        worker.resource.physical = arn;
        worker.set_status("CREATE_IN_PROGRESS", "Resource creation Initiated").await?;
    }
    write(worker, members, &database).await.map(|()| json!({}))
}

impl Handler for Attachment {
    fn create<'w>(&self, worker: &'w mut Worker, properties: &'w Properties) -> BoxFuture<'w, Result<Value, Stop>> {
        Box::pin(attach(worker, properties))
    }

    fn update<'w>(&self, worker: &'w mut Worker, comparison: &'w Comparison) -> BoxFuture<'w, Result<Value, Stop>> {
        Box::pin(attach(worker, &comparison.new.effective))
    }

    fn delete<'w>(&self, worker: &'w mut Worker, _: &'w Properties) -> BoxFuture<'w, Result<(), Stop>> {
        Box::pin(async move {
            if worker.resource.physical.is_empty() {
                return Ok(());
            }
            match read(worker, worker.resource.physical.as_str().into()).await {
                Ok((_, Some(members))) => write(worker, members, &Value::Null).await,
                // The latter is the error for a secret that is scheduled for deletion.
                Err(e) if !is_missing(&e) && e.code != "InvalidRequestException" => Err(failed(e)),
                _ => Ok(()),
            }
        })
    }
}
