from derived.account import Account
from derived.fixtures import TAG_KEY, TAG_VALUE, Fixtures, Resource


def create(account: Account) -> Fixtures:
    inspector = account.client("inspector2")
    arn = inspector.create_filter(name="tagged", action="NONE", filterCriteria={}, tags={TAG_KEY: TAG_VALUE})["arn"]
    # Inspector's members begin in lower case, so the generated tags don't apply.
    tags = {"tags": {TAG_KEY: f"not-{TAG_VALUE}"}, "tagKeys": [TAG_KEY]}
    return Fixtures(
        [Resource("filter", arn, {"arn": arn, "filterArn": arn, "resourceArn": arn})],
        values=tags,
        key_members={"aws:RequestTag/${TagKey}": tags, "aws:TagKeys": tags},
    )
