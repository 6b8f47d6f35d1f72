from derived.account import Account
from derived.fixtures import TAGS, Fixtures, Resource

OF_SCHEDULES = ["CreateSchedule", "DeleteSchedule", "GetSchedule", "UpdateSchedule"]


def create(account: Account) -> Fixtures:
    group = account.client("scheduler").create_schedule_group(Name="tagged", Tags=TAGS)["ScheduleGroupArn"]
    # A schedule has the tags of its group, whether or not it exists.
    schedule = group.replace(":schedule-group/", ":schedule/") + "/daily"
    return Fixtures(
        [
            Resource("schedule-group", group, {"Name": "tagged", "ResourceArn": group}),
            Resource("schedule", schedule, {"Name": "daily", "GroupName": "tagged"}, only=OF_SCHEDULES),
        ],
        values={"RoleArn": f"arn:aws:iam::{group.split(':')[4]}:role/scheduler"},
    )
