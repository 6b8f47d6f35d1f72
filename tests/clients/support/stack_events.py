"""Resources of EventBridge and its Scheduler, each with properties that equal defaults."""

from stack_networks import attribute, ref
from stack_templates import Json, resource, role

QUEUE_ARN = attribute("EventQueue", "Arn")
STATEMENT = {"Effect": "Allow", "Principal": {"AWS": "444455556666"}, "Action": "events:PutEvents", "Resource": "*"}
TRANSFORMER = {"InputPathsMap": {"id": "$.id"}, "InputTemplate": "<id>"}

EVENT_RESOURCES: dict[str, tuple[Json, Json]] = {
    "EventQueue": (resource("SQS::Queue"), {}),
    "EventBus": (resource("Events::EventBus", Name=ref("AWS::StackName")), {"Tags": []}),
    "EventBusPolicy": (
        resource("Events::EventBusPolicy", EventBusName=ref("EventBus"), StatementId="partner", Statement=STATEMENT),
        {},
    ),
    "EventRule": (
        resource(
            "Events::Rule",
            EventBusName=ref("EventBus"),
            EventPattern={"source": ["shop"]},
            Targets=[{"Id": "a", "Arn": QUEUE_ARN, "InputTransformer": TRANSFORMER, "RetryPolicy": {"MaximumRetryAttempts": 2}}],
        ),
        {"State": "ENABLED"},
    ),
    "SchedulerRole": (role("scheduler"), {}),
    "ScheduleGroup": (resource("Scheduler::ScheduleGroup"), {"Tags": []}),
    "EventSchedule": (
        resource(
            "Scheduler::Schedule",
            GroupName=ref("ScheduleGroup"),
            ScheduleExpression="rate(1 day)",
            StartDate="2100-01-01T00:00:00.000Z",
            FlexibleTimeWindow={"Mode": "FLEXIBLE", "MaximumWindowInMinutes": 5},
            Target={"Arn": QUEUE_ARN, "RoleArn": attribute("SchedulerRole", "Arn")},
        ),
        {"State": "ENABLED", "ScheduleExpressionTimezone": "UTC"},
    ),
}

EVENT_DESCRIPTION_CALLS = {
    "EventBus": "UpdateEventBus",
    "EventRule": "PutRule",
    "EventSchedule": "UpdateSchedule",
    "SchedulerRole": "UpdateRole",
}
