//! A secret's policy, its rotation, and the address of its database. The id of each is the secret's ARN.

use super::{BASE, SECRETS, hosted_rotation};
use breakwater_aws::AwsError;
use breakwater_descriptions::config::ConfigType;
use breakwater_descriptions::json::{keep_if, pick};
use breakwater_descriptions::stack::{
    Calls, Change, Delivery, DynWork, Existing, Id, Lifecycle, Pending, Properties, Reaction, Rules, StackType, Stop,
    full_definition, ignore_if, is_missing, renamed, string,
};
use breakwater_descriptions::{Find, Listing, ResourceType, catalog};
use serde_json::{Value, json};

const IMMEDIATELY: &str = "RotateImmediatelyOnUpdate";

/// The members that an attachment adds to the secret's JSON, each with its place in the instance's description.
const CONNECTION: [(&str, &str); 5] = [
    ("engine", "/Engine"),
    ("host", "/Endpoint/Address"),
    ("port", "/Endpoint/Port"),
    ("dbname", "/DBName"),
    ("dbInstanceIdentifier", "/DBInstanceIdentifier"),
];

/// The secret is scheduled for deletion, or RDS manages its rotation.
fn on_error(operation: &str, e: &AwsError) -> Reaction {
    let is_removal = ["CancelRotateSecret", "DeleteResourcePolicy"].contains(&operation);
    ignore_if(is_removal && e.code == "InvalidRequestException")
}

pub const POLICY: ResourceType = ResourceType {
    name: "AWS::SecretsManager::ResourcePolicy",
    listing: Some(Listing { id: "/ARN", arn: "/SecretId", ..Listing::new("", SECRETS) }),
    stack: Some(&POLICY_STACK),
    config: Some(&POLICY_ITEM),
    ..BASE
};

const POLICY_STACK: StackType = StackType {
    id: Id::Created("/ARN"),
    calls: Calls {
        existing: Some(Existing::new(
            |policy| vec![("GetResourcePolicy", json!({"SecretId": policy.get("SecretId")}))],
            |_, response| response["ResourcePolicy"].is_string(),
        )),
        create: |properties| Some(("PutResourcePolicy", properties.clone().into())),
        update: |update| vec![("PutResourcePolicy", full_definition(update, "SecretId").into())],
        delete: |id, _, _| vec![("DeleteResourcePolicy", json!({"SecretId": id}))],
        on_error,
        ..Calls::NONE
    },
    derived_attributes: |id, _| json!({"Id": id}),
    rules: Rules { defaults: |_| json!({"BlockPublicPolicy": false}), ..Rules::NONE },
    ..StackType::DEFAULT
};

const POLICY_ITEM: ConfigType = ConfigType { describe: Some(POLICY_ITEM_FIND), ..ROTATION_ITEM };

pub const ROTATION: ResourceType = ResourceType {
    name: "AWS::SecretsManager::RotationSchedule",
    listing: Some(Listing { id: "/SecretId", arn: "/SecretId", ..Listing::new("", SECRETS.map(rotation_schedule)) }),
    stack: Some(&ROTATION_STACK),
    config: Some(&ROTATION_ITEM),
    ..BASE
};

const ROTATION_STACK: StackType = StackType {
    id: Id::Created("/ARN"),
    calls: Calls {
        // A secret that RDS manages always has a rotation. A stack only changes its schedule, and can't cancel it.
        existing: Some(Existing::new(
            |schedule| vec![("DescribeSecret", json!({"SecretId": schedule.get("SecretId")}))],
            |_, secret| secret["RotationEnabled"] == true && secret["OwningService"].is_null(),
        )),
        create: |properties| {
            Some(("RotateSecret", renamed(properties, &[(IMMEDIATELY, "RotateImmediately")], json!({}))))
        },
        update: |update| {
            let is_immediate = !update.is_rollback && update.new.value(IMMEDIATELY) == Some(&Value::Bool(true));
            // With the token, a resumed update rotates once. Empty rules remove the schedule.
            let mut request = full_definition(update, "SecretId");
            hosted_rotation::set_function(&mut request, update.scope);
            request.entry("RotationRules").or_insert(json!({}));
            let more = json!({"RotateImmediately": is_immediate, "ClientRequestToken": update.token});
            vec![("RotateSecret", renamed(&request, &[], more))]
        },
        delete: |id, _, _| vec![("CancelRotateSecret", json!({"SecretId": id}))],
        on_error,
        ..Calls::NONE
    },
    derived_attributes: |id, _| json!({"Id": id}),
    lifecycle: &hosted_rotation::Schedule,
    rules: Rules {
        defaults: |_| json!({IMMEDIATELY: true}),
        refused: &[
            "ExternalSecretRotationMetadata",
            "ExternalSecretRotationRoleArn",
            "HostedRotationLambda/MasterSecretArn",
            "HostedRotationLambda/MasterSecretKmsKeyArn",
            "HostedRotationLambda/SuperuserSecretArn",
            "HostedRotationLambda/SuperuserSecretKmsKeyArn",
        ],
        // A built-in function has no role, runtime or network interface.
        ignored: &[
            "HostedRotationLambda/KmsKeyArn",
            "HostedRotationLambda/PermissionsBoundaryArn",
            "HostedRotationLambda/RoleArn",
            "HostedRotationLambda/RotationLambdaName",
            "HostedRotationLambda/Runtime",
            "HostedRotationLambda/VpcSecurityGroupIds",
            "HostedRotationLambda/VpcSubnetIds",
        ],
        ..Rules::NONE
    },
    ..StackType::DEFAULT
};

const ROTATION_ITEM: ConfigType =
    ConfigType { keeps_spelling: true, complete: |draft| draft.copy("", &[("SecretId", "Id")]), ..ConfigType::DEFAULT };

pub const ATTACHMENT: ResourceType =
    ResourceType { name: "AWS::SecretsManager::SecretTargetAttachment", stack: Some(&ATTACHMENT_STACK), ..BASE };

const ATTACHMENT_STACK: StackType = StackType {
    id: Id::Created("/ARN"),
    calls: Calls { on_error, ..Calls::NONE },
    lifecycle: &Attachment,
    derived_attributes: |id, _| json!({"Id": id}),
    ..StackType::DEFAULT
};

/// Returns the secret's ARN, and its value if that is a JSON object.
async fn read(work: &DynWork, id: &str) -> Result<(String, Option<Properties>), AwsError> {
    let step = ("GetSecretValue", json!({"SecretId": id}));
    let response = work.dispatch(&ATTACHMENT, step, Delivery::Idempotent).await.result?;
    let members = response["SecretString"].as_str().and_then(|text| serde_json::from_str(text).ok());
    Ok((response["ARN"].as_str().unwrap_or_default().to_owned(), members))
}

/// Stores a version with the connection of `database`, or without one if that is null.
async fn write(work: &DynWork, current: Properties, database: &Value) -> Result<(), Stop> {
    let mut members = current.clone();
    members.retain(|name, _| CONNECTION.iter().all(|(other, _)| name != other));
    members
        .extend(CONNECTION.iter().filter_map(|(name, at)| Some(((*name).to_owned(), database.pointer(at)?.clone()))));
    if members == current {
        return Ok(());
    }
    let request = json!({"SecretId": work.progress().id, "SecretString": Value::Object(members).to_string()});
    let written = work.dispatch(&ATTACHMENT, ("PutSecretValue", request), Delivery::Verbatim).await.result;
    written.map(drop).map_err(|e| ATTACHMENT.failure(&e))
}

async fn attach(work: &mut DynWork, properties: &Properties) -> Result<Value, Stop> {
    const DATABASE: &str = "AWS::RDS::DBInstance";
    let target = string(properties, "TargetId");
    let kind = catalog::find(DATABASE).filter(|_| string(properties, "TargetType") == DATABASE && !target.is_empty());
    let kind = kind.ok_or_else(|| Stop::Failed(format!("The target must be an {DATABASE} in this region.")))?;
    let database = work.read(kind, target).await?.filter(|database| database["Endpoint"].is_object());
    let database =
        database.ok_or_else(|| Stop::Failed(format!("DBInstance {target} not found, or has no endpoint.")))?;
    let (arn, members) = read(work, string(properties, "SecretId")).await.map_err(|e| ATTACHMENT.failure(&e))?;
    let members = members.ok_or_else(|| Stop::Failed("SecretString is not valid JSON".to_owned()))?;
    if work.progress().id.is_empty() {
        work.record_id(arn).await?;
    }
    write(work, members, &database).await.map(|()| json!({}))
}

/// The secret's value stays in memory: it is in no record, receipt or error.
struct Attachment;

impl Lifecycle for Attachment {
    fn create<'w>(
        &self,
        work: &'w mut DynWork,
        _: &'static ResourceType,
        properties: Properties,
    ) -> Pending<'w, Value> {
        Box::pin(async move { attach(work, &properties).await })
    }

    fn update<'w>(&self, work: &'w mut DynWork, change: &'w mut Change) -> Pending<'w, Value> {
        Box::pin(async move {
            change.is_changed = true;
            attach(work, &change.comparison.new.effective).await
        })
    }

    fn delete<'w>(&self, work: &'w mut DynWork, kind: &'static ResourceType, _: Properties) -> Pending<'w, ()> {
        Box::pin(async move {
            if work.progress().id.is_empty() {
                return Ok(());
            }
            match read(work, work.progress().id).await {
                Ok((_, Some(members))) => write(work, members, &Value::Null).await,
                // The latter is the error for a secret that is scheduled for deletion.
                Err(e) if !is_missing(&e) && e.code != "InvalidRequestException" => Err(kind.failure(&e)),
                _ => Ok(()),
            }
        })
    }
}

fn rotation_schedule(secret: Value) -> Value {
    let mut schedule = pick(&secret, &["RotationRules", "RotationLambdaARN"]);
    schedule["SecretId"] = secret["ARN"].clone();
    keep_if(secret["RotationEnabled"] == true, schedule)
}

const POLICY_ITEM_FIND: Find = Find {
    select: |_, response| {
        let policy = response["ResourcePolicy"].as_str()?;
        Some(json!({"SecretId": response["ARN"], "ResourcePolicy": policy}))
    },
    ..Find::new("GetResourcePolicy", "", |id| json!({"SecretId": id}))
};
