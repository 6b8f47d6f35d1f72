//! Scalable targets and their policies.

use breakwater_descriptions::stack::{
    Calls, Drift, Existing, Id, Observed, Properties, Rules, StackType, Step, Update, list, modify, only, renamed,
    with_times,
};
use breakwater_descriptions::tags::tags_of;
use breakwater_descriptions::{ArnForm, Find, Form, Listing, Query, ResourceType, ServiceDescription, Tagging, query};
use serde_json::{Value, json};

pub static DESCRIPTION: ServiceDescription = ServiceDescription {
    types: &[&TARGET, &POLICY],
    schemas: &[include_str!("../schemas.json")],
    ..ServiceDescription::new("application-autoscaling", "AWS Application Auto Scaling")
};

const BASE: ResourceType = ResourceType::of_service("application-autoscaling", "application-autoscaling");

const TARGETS: Query =
    query("application-autoscaling", "DescribeScalableTargets", "/ScalableTargets/*").map(|mut target| {
        target["Id"] = Vec::from_iter(PARTS.iter().filter_map(|part| target[part].as_str())).join("|").into();
        target
    });

/// The parts of a target's physical id.
const PARTS: [&str; 3] = ["ResourceId", "ScalableDimension", "ServiceNamespace"];

/// The parts of a physical id as request parameters.
fn target_parameters(id: &str) -> Properties {
    PARTS.iter().zip(id.split('|')).map(|(name, part)| ((*name).to_owned(), part.into())).collect()
}

/// The parameters of DescribeScalableTargets for one target.
fn describe_request(id: &str) -> Value {
    let mut request = target_parameters(id);
    let resource = request.remove("ResourceId");
    request.insert("ResourceIds".to_owned(), json!([resource]));
    request.into()
}

fn with_target(id: &str, properties: &Properties) -> Value {
    let mut request = properties.clone();
    request.extend(target_parameters(id));
    request.into()
}

fn put_action(id: &str, action: &Value) -> Step {
    let action = with_times(action.as_object().cloned().unwrap_or_default());
    ("PutScheduledAction", with_target(id, &action))
}

fn update_target(update: &Update<'_>) -> Vec<Step> {
    let changes = update.changes(&["MaxCapacity", "MinCapacity", "SuspendedState"]);
    let mut steps = Vec::from_iter(modify("RegisterScalableTarget", changes, target_parameters(update.id).into()));
    // A changed action is deleted too: PutScheduledAction keeps the times that a request omits.
    for action in update.removed("ScheduledActions") {
        let name = json!({"ScheduledActionName": action["ScheduledActionName"]});
        steps.push(("DeleteScheduledAction", renamed(&target_parameters(update.id), &[], name)));
    }
    steps.extend(update.added("ScheduledActions").into_iter().map(|action| put_action(update.id, action)));
    steps
}

const TARGET: ResourceType = ResourceType {
    name: "AWS::ApplicationAutoScaling::ScalableTarget",
    arn: Some(ArnForm { has_id: false, ..ArnForm::new("scalable-target") }),
    find: Some(Find::new("DescribeScalableTargets", "/ScalableTargets/0", describe_request)),
    listing: Some(Listing {
        more: &[TARGETS.with(|_| json!({"ServiceNamespace": "rds"}))],
        id: "/Id",
        name: "/ResourceId",
        arn: "/ScalableTargetARN",
        created: "/CreationTime",
        columns: &[("Dimension", "/ScalableDimension"), ("Minimum", "/MinCapacity"), ("Maximum", "/MaxCapacity")],
        ..Listing::new("Scalable targets", TARGETS.with(|_| json!({"ServiceNamespace": "dynamodb"})))
    }),
    tagging: Some(Tagging {
        form: Form::Map,
        ..Tagging::new(|_, target| json!({"ResourceARN": target["ScalableTargetARN"]}))
            .read_by("ListTagsForResource", "/Tags")
    }),
    stack: Some(&TARGET_STACK),
    ..BASE
};

const TARGET_STACK: StackType = StackType {
    id: Id::Given(|properties| {
        let parts = PARTS.iter().map(|name| properties.get(*name).and_then(Value::as_str).unwrap_or_default());
        Vec::from_iter(parts).join("|")
    }),
    identifiers: &["ResourceId", "ScalableDimension", "ServiceNamespace"],
    calls: Calls {
        create: |properties| {
            let tags = tags_of(properties);
            Some((
                "RegisterScalableTarget",
                renamed(properties, &[], json!({"Tags": Some(tags).filter(|tags| !tags.is_empty())})),
            ))
        },
        complete: |id, properties| {
            list(properties, "ScheduledActions").iter().map(|action| put_action(id, action)).collect()
        },
        update: update_target,
        delete: |id, _, _| vec![("DeregisterScalableTarget", target_parameters(id).into())],
        ..Calls::NONE
    },
    attributes: |id, _| json!({"Id": id}),
    rules: Rules {
        defaults: |_| {
            json!({"ScheduledActions/Timezone": "UTC", "SuspendedState": {},
                "SuspendedState/DynamicScalingInSuspended": false,
                "SuspendedState/DynamicScalingOutSuspended": false, "SuspendedState/ScheduledScalingSuspended": false})
        },
        ignored: &["RoleARN"],
        ..Rules::NONE
    },
    ..StackType::DEFAULT
};

/// The target of a policy, from its id or from its parts.
fn target(properties: &Properties) -> Properties {
    match properties.get("ScalingTargetId").and_then(Value::as_str) {
        Some(id) => target_parameters(id),
        None => only(properties, &PARTS),
    }
}

fn put(properties: &Properties) -> Step {
    let mut request = properties.clone();
    request.extend(target(properties));
    ("PutScalingPolicy", request.into())
}

fn describe_policy(properties: &Properties) -> Vec<Step> {
    let names = json!({"PolicyNames": [properties.get("PolicyName")]});
    vec![("DescribeScalingPolicies", renamed(&target(properties), &[], names))]
}

const POLICY: ResourceType =
    ResourceType { name: "AWS::ApplicationAutoScaling::ScalingPolicy", stack: Some(&POLICY_STACK), ..BASE };

const POLICY_STACK: StackType = StackType {
    id: Id::Created("/PolicyARN"),
    calls: Calls {
        existing: Some(Existing::new(describe_policy, |_, response| response["ScalingPolicies"][0].is_object())),
        create: |properties| Some(put(properties)),
        update: |update| vec![put(&update.new.effective)],
        delete: |_, properties, _| {
            let mut request = target(properties);
            request.extend(only(properties, &["PolicyName"]));
            vec![("DeleteScalingPolicy", request.into())]
        },
        ..Calls::NONE
    },
    attributes: |id, _| json!({"Arn": id}),
    rules: Rules {
        defaults: |_| json!({"TargetTrackingScalingPolicyConfiguration/DisableScaleIn": false}),
        ..Rules::NONE
    },
    drift: Drift { find: Some((scaling_policy, "/ScalingPolicies/0")), ..Drift::DEFAULT },
    ..StackType::DEFAULT
};

fn scaling_policy(target: &Observed<'_>) -> Step {
    let properties = &target.properties;
    let mut parts = properties["ScalingTargetId"].as_str().into_iter().flat_map(|id| id.split('|'));
    let mut request = json!({"PolicyNames": [properties["PolicyName"]]});
    for name in ["ResourceId", "ScalableDimension", "ServiceNamespace"] {
        request[name] = parts.next().map_or_else(|| properties[name].clone(), Value::from);
    }
    ("DescribeScalingPolicies", request)
}
