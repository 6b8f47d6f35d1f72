import json
from collections.abc import Callable
from typing import Any

from story.chapters.config import DATABASE_RULE, FOUND_DATABASE, REFUSED_DATABASE
from story.checks import require, wait_for
from story.context import Chapter, Story
from story.output import passed

Event = dict[str, Any]


def find_event(story: Story, name: str, matches: Callable[[Event], object]) -> Event:
    """Returns the latest event of this name that matches."""
    lookup = story.client("cloudtrail").get_paginator("lookup_events")

    def matching() -> list[Event]:
        pages = lookup.paginate(LookupAttributes=[{"AttributeKey": "EventName", "AttributeValue": name}])
        events = (json.loads(event["CloudTrailEvent"]) for page in pages for event in page["Events"])
        return [event for event in events if matches(event)]

    return wait_for(f"the event {name}", matching)[0]


def find_creation(story: Story, database: str) -> Event:
    return find_event(story, "CreateDBInstance", lambda event: database in (event["requestParameters"] or {}).values())


def require_user(event: Event, user: str) -> str:
    """Returns who made the call, when, and from where."""
    require(event["userIdentity"].get("userName") == user, f"Expected an event of {user}, but found: {event}")
    return f"{user}, at {event['eventTime'][11:19]} UTC, from {event['sourceIPAddress']}"


def run(story: Story) -> None:
    created = find_creation(story, FOUND_DATABASE)
    passed(f"Who created the unencrypted database? {require_user(created, 'bob')}, with {created['userAgent'].split()[0]}.")

    refused = find_creation(story, REFUSED_DATABASE)
    require(DATABASE_RULE in refused.get("errorMessage", ""), f"The event doesn't name the rule: {refused}")
    passed(f"Who tried it again? {require_user(refused, 'bob')}. The event has the {refused['errorCode']}, and names the rule.")

    passed(f"Who deleted it? {require_user(find_event(story, 'DeleteDBInstance', bool), 'ann')}.")

    login = find_event(story, "ConsoleLogin", lambda event: event["userIdentity"]["type"] == "Root")
    require(login["additionalEventData"]["MFAUsed"] == "Yes", f"The root user last signed in without MFA: {login}")
    passed(f"When did root last sign in? At {login['eventTime'][11:19]} UTC, with MFA.")

    if story.load:
        read = find_event(story, "GetSecretValue", lambda event: "role/shop-web/" in event["userIdentity"].get("arn", ""))
        require(story.password() not in json.dumps(read), "The event contains the password.")
        passed(f"Who reads the password? {read['userIdentity']['arn'].rpartition(':')[2]}. The event doesn't contain it.")


CHAPTER = Chapter(
    "cloudtrail",
    "CloudTrail tells who did it",
    "Every management call has left an event, whether it succeeded or was refused. Ann has some questions.",
    run,
    needs=("config",),
)
