//! Elastic Beanstalk.

use super::*;
use crate::calls::status_reason;
use tokio::time::Instant;

const APPLICATION_NAME: &str = "ApplicationName";
const LIFECYCLE: &str = "ResourceLifecycleConfig";
const OPTIONS: &str = "OptionSettings";

const BEANSTALK: Kind = Kind { service: "elasticbeanstalk", model: "elasticbeanstalk", on_error, ..DEFAULT };

/// The service has one error code for all of these.
fn on_error(operation: &str, e: &AwsError) -> Reaction {
    let is_missing = e.code == "InvalidParameterValue" && e.message.starts_with("No ") && e.message.contains("found");
    let is_busy = e.message.contains("invalid state") || e.code == "OperationInProgressFailure";
    match operation {
        "TerminateEnvironment" if is_busy => Reaction::WaitUntilUnused,
        _ if is_busy => Reaction::Retry,
        _ => {
            ignore_if(is_missing && ["Delete", "Describe", "Terminate"].iter().any(|verb| operation.starts_with(verb)))
        }
    }
}

fn failed(e: AwsError) -> Stop {
    Stop::Failed(status_reason(&BEANSTALK, &e))
}

/// The members that name a resource of an application.
fn target(properties: &Properties, member: &str, id: &str) -> Value {
    json!({APPLICATION_NAME: properties.get(APPLICATION_NAME), member: id})
}

/// The members of an update for `OptionSettings`: the options that differ, and those that were removed.
fn changed_options(update: &Update<'_>) -> Properties {
    let name = |option: &Value| json!({"Namespace": option["Namespace"], "OptionName": option["OptionName"], "ResourceName": option["ResourceName"]});
    let (old, new) = (list(&update.old.effective, OPTIONS), list(&update.new.effective, OPTIONS));
    let changed = Vec::from_iter(new.iter().filter(|option| !old.contains(option)).cloned());
    let removed = Vec::from_iter(old.iter().map(name).filter(|one| new.iter().all(|other| name(other) != *one)));
    let members =
        [(OPTIONS, changed), ("OptionsToRemove", removed)].into_iter().filter(|(_, options)| !options.is_empty());
    members.map(|(member, options)| (member.to_owned(), options.into())).collect()
}

fn update_application(update: &Update<'_>) -> Vec<Step> {
    let target = json!({APPLICATION_NAME: update.id});
    let description = modify("UpdateApplication", update.changes(&["Description"]), target.clone());
    description
        .into_iter()
        .chain(modify("UpdateApplicationResourceLifecycle", update.changes(&[LIFECYCLE]), target))
        .collect()
}

pub const APPLICATION: Kind = Kind {
    name: "AWS::ElasticBeanstalk::Application",
    naming: Some(Naming { property: APPLICATION_NAME, chars_max: 100, is_lowercase: false }),
    create: |properties| Some(("CreateApplication", properties.clone().into())),
    find: |id| Some(("DescribeApplications", json!({"ApplicationNames": [id]}))),
    description_pointer: "/Applications/0",
    defaults: |_| {
        json!({"Description": "",
            LIFECYCLE: {"VersionLifecycleConfig": {"MaxAgeRule": {"Enabled": false}, "MaxCountRule": {"Enabled": false}}}})
    },
    update: update_application,
    delete: |id, _, _| vec![("DeleteApplication", json!({APPLICATION_NAME: id}))],
    is_deletion_asynchronous: true,
    ..BEANSTALK
};

/// AWS's responses have the status in upper case, unlike its model.
fn has_status(version: &Value, status: &str) -> bool {
    version["Status"].as_str().is_some_and(|its| its.eq_ignore_ascii_case(status))
}

pub const VERSION: Kind = Kind {
    name: "AWS::ElasticBeanstalk::ApplicationVersion",
    // A template can't name a version, so its label is unique among those of all applications.
    naming: Some(Naming { property: "VersionLabel", chars_max: 100, is_lowercase: true }),
    create: |properties| Some(("CreateApplicationVersion", properties.clone().into())),
    id: Id::Created("/ApplicationVersion/VersionLabel"),
    find: |id| Some(("DescribeApplicationVersions", json!({"VersionLabels": [id]}))),
    description_pointer: "/ApplicationVersions/0",
    is_ready: |version| has_status(version, "Processed") || has_status(version, "Unprocessed"),
    is_failed: |version| has_status(version, "Failed"),
    attributes: |id, _| json!({"Id": id}),
    defaults: |_| json!({"Description": "", "Process": false}),
    refused: &["BuildConfiguration", "ImageConfiguration"],
    update: |update| {
        let target = target(&update.new.effective, "VersionLabel", update.id);
        Vec::from_iter(modify("UpdateApplicationVersion", update.changes(&["Description"]), target))
    },
    delete: |id, properties, _| vec![("DeleteApplicationVersion", target(properties, "VersionLabel", id))],
    ..BEANSTALK
};

pub const TEMPLATE: Kind = Kind {
    name: "AWS::ElasticBeanstalk::ConfigurationTemplate",
    naming: Some(Naming { property: "TemplateName", chars_max: 100, is_lowercase: false }),
    create: |properties| Some(("CreateConfigurationTemplate", without_empty(properties).into())),
    id: Id::Created("/TemplateName"),
    attributes: |id, _| json!({"TemplateName": id}),
    defaults: |_| json!({"Description": ""}),
    secrets: &[OPTIONS],
    effect: |name, _, _| (name == "TemplateName").then_some(Effect::Replacement),
    update: |update| {
        let mut changes = update.changes(&["Description"]);
        changes.extend(changed_options(update));
        let target = target(&update.new.effective, "TemplateName", update.id);
        Vec::from_iter(modify("UpdateConfigurationTemplate", changes, target))
    },
    delete: |id, properties, _| vec![("DeleteConfigurationTemplate", target(properties, "TemplateName", id))],
    ..BEANSTALK
};

/// The configuration and the version change one after the other.
fn update_environment(update: &Update<'_>) -> Vec<Step> {
    let mut changes = without_empty(&update.changes(&["PlatformArn", "TemplateName"]));
    let has_new_template = changes.contains_key("TemplateName");
    changes.extend(update.changes(&["Description"]));
    changes.extend(changed_options(update));
    if has_new_template {
        // The environment's own options take precedence over those of its template.
        changes.extend(only(&update.new.effective, &[OPTIONS]));
    }
    // A failed deployment has returned to the previous version by itself.
    let mut version = without_empty(&update.changes(&["VersionLabel"]));
    version.retain(|name, label| update.description[name] != *label);
    let call = |changes| modify("UpdateEnvironment", changes, json!({"EnvironmentName": update.id}));
    [changes, version].into_iter().filter_map(call).collect()
}

/// An environment is ready after a failed operation too. Only its events tell the outcome.
async fn check_events(worker: &Worker, name: &str, since_unix_ms: i64) -> Result<(), Stop> {
    let environment = worker.describe(&ENVIRONMENT, name).await.map_err(failed)?.unwrap_or_default();
    let request = json!({"EnvironmentId": environment["EnvironmentId"], "EnvironmentName": name, "Severity": "ERROR"});
    let response = worker.call(&ENVIRONMENT, "DescribeEvents", request).await.map_err(failed)?;
    let is_recent =
        |event: &&Value| event["EventDate"].as_f64().is_some_and(|seconds| seconds * 1e3 >= since_unix_ms as f64);
    // Events are returned newest first, and the oldest has the cause.
    match items(&response["Events"]).filter(is_recent).last() {
        Some(event) => Err(Stop::Failed(event["Message"].as_str().unwrap_or_default().to_owned())),
        None => Ok(()),
    }
}

fn check_creation(worker: &mut Worker) -> BoxFuture<'_, Result<(), Stop>> {
    Box::pin(async move { check_events(worker, &worker.resource.physical, worker.stack.started_unix_ms).await })
}

fn update<'w>(
    worker: &'w mut Worker,
    comparison: &'w mut Comparison,
    is_partial: bool,
    is_changed: &'w mut bool,
) -> BoxFuture<'w, Result<Value, Stop>> {
    Box::pin(async move {
        let name = worker.resource.physical.clone();
        // A change of tags is an operation too.
        worker.wait_until_ready(&ENVIRONMENT, &name).await?;
        // Without a timeout, the deadline is the time at which the first attempt began.
        if worker.begin_wait("Environment", 0) {
            worker.store(false).await?;
        }
        let attributes = worker.apply(&ENVIRONMENT, comparison, is_partial, is_changed).await?;
        check_events(worker, &name, worker.details.wait.deadline_unix_ms).await.map(|()| attributes)
    })
}

fn terminate<'w>(worker: &'w Worker, name: &'w str) -> BoxFuture<'w, Result<(), Stop>> {
    Box::pin(async move {
        let describe = || async { worker.describe(&ENVIRONMENT, name).await.map_err(failed) };
        let (started, since_unix_ms) = (Instant::now(), worker.resource.changed_unix_ms);
        if describe().await?.is_some_and(|environment| environment["Status"] != "Terminating") {
            for step in worker.unique([("TerminateEnvironment", json!({"EnvironmentName": name}))]) {
                worker.call_to_delete(&ENVIRONMENT, &step).await?.map_err(failed)?;
            }
        }
        while let Some(environment) = describe().await? {
            if environment["Status"] != "Terminating" {
                check_events(worker, name, since_unix_ms).await?;
            }
            if started.elapsed() > STABILIZE_TIMEOUT {
                return Err(Stop::Failed(format!("{name} did not stabilize.")));
            }
            worker.pause().await?;
        }
        Ok(())
    })
}

/// The members of `Tier` that replace an environment.
fn tier(properties: &Properties) -> [Option<&Value>; 2] {
    ["Name", "Type"].map(|member| properties.get("Tier")?.get(member))
}

/// The stack of an environment has an execution of its own, so this type's waits take nothing from it.
pub const ENVIRONMENT: Kind = Kind {
    name: "AWS::ElasticBeanstalk::Environment",
    naming: Some(Naming { property: "EnvironmentName", chars_max: 40, is_lowercase: false }),
    create: |properties| Some(("CreateEnvironment", without_empty(properties).into())),
    after_creation: Some(check_creation),
    find: |id| Some(("DescribeEnvironments", json!({"EnvironmentNames": [id], "IncludeDeleted": false}))),
    description_pointer: "/Environments",
    select: |_, all| items(all).find(|environment| environment["Status"] != "Terminated").cloned(),
    is_ready: |environment| environment["Status"] == "Ready",
    is_failed: |environment| environment["Status"] == "Terminating",
    attributes: |_, environment| json!({"EndpointURL": environment["EndpointURL"]}),
    tagging: Some(Tagging {
        tags_member: "TagsToAdd",
        keys_member: Some("TagsToRemove"),
        ..Tagging::with(
            "UpdateTagsForResource",
            "UpdateTagsForResource",
            |_, environment| json!({"ResourceArn": environment["EnvironmentArn"]}),
        )
    }),
    defaults: |_| json!({"Description": "", "Tier": {}, "Tier/Name": "WebServer", "Tier/Type": "Standard"}),
    refused: &["OperationsRole"],
    secrets: &[OPTIONS],
    effect: |name, old, new| match name {
        "Tier" => Some(if tier(old) == tier(new) { Effect::Ignored } else { Effect::Replacement }),
        _ => ignore_removal(&["PlatformArn", "TemplateName", "VersionLabel"], name, new),
    },
    update: update_environment,
    around_update: Some(update),
    before_deletion: Some(terminate),
    ..BEANSTALK
};
