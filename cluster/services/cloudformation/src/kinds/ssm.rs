//! Systems Manager's documents, associations and patch baselines.

use super::*;
use crate::calls::status_reason;

/// The properties of a document's version.
const VERSIONED: [&str; 4] = ["Content", "DocumentFormat", "TargetType", "VersionName"];
const WAIT: &str = "WaitForSuccessTimeoutSeconds";

const SSM: Kind = Kind { service: "ssm", model: "ssm", ..DEFAULT };

fn has_new_version(update: &Update<'_>) -> bool {
    VERSIONED.iter().any(|name| update.differs(name))
}

pub const DOCUMENT: Kind = Kind {
    name: "AWS::SSM::Document",
    naming: Some(Naming { property: "Name", chars_max: 128, is_lowercase: false }),
    create: |properties| Some(("CreateDocument", properties.clone().into())),
    find: |id| Some(("DescribeDocument", json!({"Name": id}))),
    description_pointer: "/Document",
    tagging: Some(Tagging::of_resource(|id, _| json!({"ResourceType": "Document", "ResourceId": id}))),
    defaults: |_| json!({"DocumentType": "Command"}),
    refused: &["Attachments", "Requires"],
    on_error: |operation, e| match operation {
        "DeleteDocument" | "DescribeDocument" => ignore_if(e.code == "InvalidDocument"),
        "UpdateDocument" => ignore_if(e.code == "DuplicateDocumentContent"),
        _ => Reaction::Fail,
    },
    effect: |name, _, new| {
        let adds_version = new.get("UpdateMethod").is_some_and(|method| method == "NewVersion");
        VERSIONED.contains(&name).then_some(if adds_version { Effect::InPlace } else { Effect::Replacement })
    },
    update: |update| {
        let mut request = full_definition(update, "Name");
        // An earlier version has that name.
        if update.is_rollback || !update.differs("VersionName") {
            request.remove("VersionName");
        }
        let step = ("UpdateDocument", renamed(&request, &[], json!({"DocumentVersion": "$LATEST"})));
        Vec::from_iter(has_new_version(update).then_some(step))
    },
    after_update: |update, document| {
        let request = json!({"Name": update.id, "DocumentVersion": document["LatestVersion"]});
        has_new_version(update).then_some(("UpdateDocumentDefaultVersion", request))
    },
    delete: |id, _, _| vec![("DeleteDocument", json!({"Name": id}))],
    ..SSM
};

const ASSOCIATION_CALLS: Kind = Kind {
    name: "AWS::SSM::Association",
    create: |properties| Some(("CreateAssociation", properties.clone().into())),
    id: Id::Created("/AssociationDescription/AssociationId"),
    find: |id| Some(("DescribeAssociation", json!({"AssociationId": id}))),
    description_pointer: "/AssociationDescription",
    derived_attributes: |id, _| json!({"AssociationId": id}),
    tagging: Some(Tagging::of_resource(|id, _| json!({"ResourceType": "Association", "ResourceId": id}))),
    defaults: |_| json!({"ApplyOnlyAtCronInterval": false, "DocumentVersion": "$DEFAULT"}),
    refused: &["CalendarNames"],
    update: |update| vec![("UpdateAssociation", full_definition(update, "AssociationId").into())],
    delete: |id, _, _| vec![("DeleteAssociation", json!({"AssociationId": id}))],
    ..SSM
};

pub const ASSOCIATION: Kind = Kind { handler: Some(&Association), ..ASSOCIATION_CALLS };

/// Makes the calls, and then waits for the association's success if the template asks for that.
struct Association;

async fn wait_for_success(worker: &Worker, properties: &Properties) -> Result<Value, Stop> {
    let Some(seconds) = properties.get(WAIT).and_then(Value::as_i64) else { return Ok(json!({})) };
    let (kind, id) = (&ASSOCIATION_CALLS, &worker.resource.physical);
    loop {
        let description = worker.describe(kind, id).await.map_err(|e| Stop::Failed(status_reason(kind, &e)))?;
        let waited_ms = worker.ctx.clock.unix_ms() - worker.resource.changed_unix_ms;
        match description.unwrap_or_default()["Overview"]["Status"].as_str() {
            Some("Success") => return Ok(json!({})),
            Some("Pending") if waited_ms / 1_000 < seconds => worker.pause().await?,
            Some("Pending") => return Err(Stop::Failed(format!("Association {id} did not succeed in {seconds} s."))),
            _ => return Err(Stop::Failed(format!("Association {id} has failed."))),
        }
    }
}

impl Handler for Association {
    fn create<'w>(&self, worker: &'w mut Worker, properties: &'w Properties) -> BoxFuture<'w, Result<Value, Stop>> {
        Box::pin(async move {
            worker.create_and_wait(&ASSOCIATION_CALLS, properties.clone()).await?;
            wait_for_success(worker, properties).await
        })
    }

    fn update<'w>(&self, worker: &'w mut Worker, comparison: &'w Comparison) -> BoxFuture<'w, Result<Value, Stop>> {
        Box::pin(async move {
            // Each update runs the association again.
            if comparison.with(Effect::InPlace).all(|name| ["Tags", WAIT].contains(&name)) {
                return Ok(json!({}));
            }
            worker.apply(&ASSOCIATION_CALLS, comparison, true, &mut false).await?;
            match worker.stack.is_rollback() {
                true => Ok(json!({})),
                false => wait_for_success(worker, &comparison.new.effective).await,
            }
        })
    }

    fn delete<'w>(&self, worker: &'w mut Worker, _: &'w Properties) -> BoxFuture<'w, Result<(), Stop>> {
        Box::pin(worker.delete(&ASSOCIATION_CALLS))
    }
}

fn patch_group(operation: &'static str, id: &str, group: &Value) -> Step {
    (operation, json!({"BaselineId": id, "PatchGroup": group}))
}

fn register_default(id: &Value) -> Step {
    ("RegisterDefaultPatchBaseline", json!({"BaselineId": id}))
}

/// Lists the baselines of the same operating system, if the properties make this one its default.
fn list_baselines(properties: &Properties) -> Option<Step> {
    let system = properties.get("OperatingSystem").and_then(Value::as_str).unwrap_or("WINDOWS");
    let request = json!({"Filters": [{"Key": "OPERATING_SYSTEM", "Values": [system]}]});
    is_set(properties, "DefaultBaseline").then_some(("DescribePatchBaselines", request))
}

/// Makes the predefined baseline the default again, unless another one has taken this one's place.
fn restore_default(id: &str, response: &Value) -> Option<Step> {
    let all = response["BaselineIdentities"].as_array()?;
    all.iter().find(|one| one["BaselineId"] == id && one["DefaultBaseline"] == true)?;
    let predefined =
        all.iter().find(|one| one["BaselineName"].as_str().is_some_and(|name| name.starts_with("AWS-")))?;
    Some(register_default(&predefined["BaselineId"]))
}

fn update_baseline(update: &Update<'_>) -> Vec<Step> {
    let (id, request) = (update.id, renamed(&full_definition(update, "BaselineId"), &[], json!({"Replace": true})));
    let (removed, added) = (update.removed("PatchGroups").into_iter(), update.added("PatchGroups").into_iter());
    let mut steps = vec![("UpdatePatchBaseline", request)];
    steps.extend(removed.map(|group| patch_group("DeregisterPatchBaselineForPatchGroup", id, group)));
    steps.extend(added.map(|group| patch_group("RegisterPatchBaselineForPatchGroup", id, group)));
    match update.change("DefaultBaseline") {
        Some(Value::Bool(true)) => steps.push(register_default(&id.into())),
        _ => steps.extend(restore_default(id, &update.response)),
    }
    steps
}

pub const BASELINE: Kind = Kind {
    name: "AWS::SSM::PatchBaseline",
    create: |properties| Some(("CreatePatchBaseline", properties.clone().into())),
    id: Id::Created("/BaselineId"),
    complete: |id, properties| {
        let groups = list(properties, "PatchGroups").iter();
        let groups = groups.map(|group| patch_group("RegisterPatchBaselineForPatchGroup", id, group));
        groups.chain(is_set(properties, "DefaultBaseline").then(|| register_default(&id.into()))).collect()
    },
    find: |id| Some(("GetPatchBaseline", json!({"BaselineId": id}))),
    derived_attributes: |id, _| json!({"Id": id}),
    tagging: Some(Tagging::of_resource(|id, _| json!({"ResourceType": "PatchBaseline", "ResourceId": id}))),
    unordered: &["PatchGroups"],
    secrets: &["Sources"],
    on_error: |operation, e| ignore_if(operation.starts_with("Deregister") && e.code == "InvalidResourceId"),
    lookup: |update| list_baselines(&update.old.effective).filter(|_| update.differs("DefaultBaseline")),
    update: update_baseline,
    deletion_lookup: |_, properties| list_baselines(properties),
    delete: |id, properties, _| {
        let groups = list(properties, "PatchGroups").iter();
        let groups = groups.map(|group| patch_group("DeregisterPatchBaselineForPatchGroup", id, group));
        let deletion = ("DeletePatchBaseline", json!({"BaselineId": id}));
        groups.chain(restore_default(id, looked_up(properties))).chain([deletion]).collect()
    },
    ..SSM
};
