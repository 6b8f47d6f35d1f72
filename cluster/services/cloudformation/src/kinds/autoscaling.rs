//! Application Auto Scaling.

use super::*;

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

pub const TARGET: Kind = Kind {
    name: "AWS::ApplicationAutoScaling::ScalableTarget",
    service: "application-autoscaling",
    model: "application-autoscaling",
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
    id: Id::Given(|properties| {
        let parts = PARTS.iter().map(|name| properties.get(*name).and_then(Value::as_str).unwrap_or_default());
        Vec::from_iter(parts).join("|")
    }),
    find: |id| Some(("DescribeScalableTargets", describe_request(id))),
    description_pointer: "/ScalableTargets/0",
    attributes: |id, _| json!({"Id": id}),
    defaults: |_| {
        json!({"ScheduledActions/Timezone": "UTC", "SuspendedState": {},
            "SuspendedState/DynamicScalingInSuspended": false,
            "SuspendedState/DynamicScalingOutSuspended": false, "SuspendedState/ScheduledScalingSuspended": false})
    },
    ignored: &["RoleARN"],
    update: update_target,
    delete: |id, _, _| vec![("DeregisterScalableTarget", target_parameters(id).into())],
    tagging: Some(Tagging {
        form: Form::Map,
        ..Tagging::new(|_, target| json!({"ResourceARN": target["ScalableTargetARN"]}))
    }),
    ..DEFAULT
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

pub const POLICY: Kind = Kind {
    name: "AWS::ApplicationAutoScaling::ScalingPolicy",
    service: "application-autoscaling",
    model: "application-autoscaling",
    create: |properties| Some(put(properties)),
    id: Id::Created("/PolicyARN"),
    attributes: |id, _| json!({"Arn": id}),
    defaults: |_| json!({"TargetTrackingScalingPolicyConfiguration/DisableScaleIn": false}),
    update: |update| vec![put(&update.new.effective)],
    delete: |_, properties, _| {
        let mut request = target(properties);
        request.extend(only(properties, &["PolicyName"]));
        vec![("DeleteScalingPolicy", request.into())]
    },
    ..DEFAULT
};
