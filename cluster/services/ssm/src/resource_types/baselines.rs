//! Patch baselines.

use super::BASE;
use breakwater_descriptions::stack::{
    Calls, DynWork, Id, Lifecycle, Pending, Properties, Rules, StackType, Step, Update, full_definition, ignore_if,
    is_set, list, renamed,
};
use breakwater_descriptions::{ArnForm, Find, Listing, NameInArn, ResourceType, Tagging, query};
use serde_json::{Value, json};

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

pub const BASELINE: ResourceType = ResourceType {
    name: "AWS::SSM::PatchBaseline",
    arn: Some(ArnForm { name: NameInArn::Rest, ..ArnForm::new("patchbaseline") }),
    find: Some(Find::new("GetPatchBaseline", "", |id| json!({"BaselineId": id}))),
    listing: Some(Listing {
        id: "/BaselineId",
        name: "/BaselineName",
        columns: &[("Operating system", "/OperatingSystem"), ("Default", "/DefaultBaseline")],
        ..Listing::new(
            "Patch baselines",
            query("ssm", "DescribePatchBaselines", "/BaselineIdentities/*")
                .with(|_| json!({"Filters": [{"Key": "OWNER", "Values": ["Self"]}]})),
        )
    }),
    tagging: Some(
        Tagging::of_resource(|id, _| json!({"ResourceType": "PatchBaseline", "ResourceId": id}))
            .read_by("ListTagsForResource", "/TagList/*"),
    ),
    stack: Some(&BASELINE_STACK),
    ..BASE
};

const BASELINE_STACK: StackType = StackType {
    id: Id::Created("/BaselineId"),
    identifiers: &["Id"],
    calls: Calls {
        create: |properties| Some(("CreatePatchBaseline", properties.clone().into())),
        complete: |id, properties| {
            let groups = list(properties, "PatchGroups").iter();
            let groups = groups.map(|group| patch_group("RegisterPatchBaselineForPatchGroup", id, group));
            groups.chain(is_set(properties, "DefaultBaseline").then(|| register_default(&id.into()))).collect()
        },
        lookup: |update| list_baselines(&update.old.effective).filter(|_| update.differs("DefaultBaseline")),
        update: update_baseline,
        delete: |id, properties, _| {
            let groups = list(properties, "PatchGroups").iter();
            let groups = groups.map(|group| patch_group("DeregisterPatchBaselineForPatchGroup", id, group));
            let deletion = ("DeletePatchBaseline", json!({"BaselineId": id}));
            groups.chain([deletion]).collect()
        },
        on_error: |operation, e| ignore_if(operation.starts_with("Deregister") && e.code == "InvalidResourceId"),
        ..Calls::NONE
    },
    lifecycle: &Baseline,
    derived_attributes: |id, _| json!({"Id": id}),
    rules: Rules { unordered: &["PatchGroups"], secrets: &["Sources"], ..Rules::NONE },
    ..StackType::DEFAULT
};

/// The default baseline can't be deleted.
struct Baseline;

impl Lifecycle for Baseline {
    fn delete<'w>(
        &self,
        work: &'w mut DynWork,
        kind: &'static ResourceType,
        properties: Properties,
    ) -> Pending<'w, ()> {
        Box::pin(async move {
            if let Some(step) = list_baselines(&properties)
                && let Some(id) = work.existing_id(kind, &properties).await?
            {
                let baselines = work.request_list(kind, step).await?;
                work.run_deletion_steps(kind, Vec::from_iter(restore_default(&id, &baselines))).await?;
            }
            work.delete_plain(kind, properties).await
        })
    }
}
