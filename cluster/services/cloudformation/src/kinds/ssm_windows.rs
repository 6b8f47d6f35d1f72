//! Systems Manager's maintenance windows, with their targets and tasks.

use super::*;

/// The request that replaces all settings.
fn replacement(update: &Update<'_>, id_member: &str) -> Properties {
    let mut request = full_definition(update, id_member);
    request.insert("Replace".to_owned(), true.into());
    request
}

pub const WINDOW: Kind = Kind {
    name: "AWS::SSM::MaintenanceWindow",
    service: "ssm",
    model: "ssm",
    create: |properties| Some(("CreateMaintenanceWindow", properties.clone().into())),
    id: Id::Created("/WindowId"),
    find: |id| Some(("GetMaintenanceWindow", json!({"WindowId": id}))),
    derived_attributes: |id, _| json!({"WindowId": id}),
    tagging: Some(Tagging::of_resource(|id, _| json!({"ResourceType": "MaintenanceWindow", "ResourceId": id}))),
    update: |update| {
        // A window that a user has disabled stays so.
        let enabled = json!({"Enabled": update.description["Enabled"]});
        vec![("UpdateMaintenanceWindow", renamed(&replacement(update, "WindowId"), &[], enabled))]
    },
    delete: |id, _, _| vec![("DeleteMaintenanceWindow", json!({"WindowId": id}))],
    ..DEFAULT
};

pub const TARGET: Kind = Kind {
    name: "AWS::SSM::MaintenanceWindowTarget",
    service: "ssm",
    model: "ssm",
    create: |properties| Some(("RegisterTargetWithMaintenanceWindow", properties.clone().into())),
    id: Id::Created("/WindowTargetId"),
    derived_attributes: |id, _| json!({"WindowTargetId": id}),
    fixed: &["ResourceType"],
    update: |update| vec![("UpdateMaintenanceWindowTarget", replacement(update, "WindowTargetId").into())],
    delete: |id, properties, _| {
        let request = json!({"WindowId": properties.get("WindowId"), "WindowTargetId": id});
        vec![("DeregisterTargetFromMaintenanceWindow", request)]
    },
    ..DEFAULT
};

/// The properties with the names that the API uses.
fn task_request(mut properties: Properties) -> Value {
    let logging = [("Region", "S3Region"), ("S3Bucket", "S3BucketName"), ("S3Prefix", "S3KeyPrefix")];
    let invocation = [
        ("MaintenanceWindowAutomationParameters", "Automation"),
        ("MaintenanceWindowRunCommandParameters", "RunCommand"),
    ];
    for (name, names) in [("LoggingInfo", &logging[..]), ("TaskInvocationParameters", &invocation[..])] {
        if let Some(Value::Object(members)) = properties.remove(name) {
            properties.insert(name.to_owned(), renamed(&members, names, json!({})));
        }
    }
    properties.into()
}

pub const TASK: Kind = Kind {
    name: "AWS::SSM::MaintenanceWindowTask",
    service: "ssm",
    model: "ssm",
    create: |properties| Some(("RegisterTaskWithMaintenanceWindow", task_request(properties.clone()))),
    id: Id::Created("/WindowTaskId"),
    derived_attributes: |id, _| json!({"WindowTaskId": id}),
    refused: &[
        "TaskInvocationParameters/MaintenanceWindowLambdaParameters",
        "TaskInvocationParameters/MaintenanceWindowStepFunctionsParameters",
    ],
    update: |update| vec![("UpdateMaintenanceWindowTask", task_request(replacement(update, "WindowTaskId")))],
    delete: |id, properties, _| {
        let request = json!({"WindowId": properties.get("WindowId"), "WindowTaskId": id});
        vec![("DeregisterTaskFromMaintenanceWindow", request)]
    },
    ..DEFAULT
};
