from derived.account import Account
from derived.fixtures import TAG_KEY, TAG_VALUE, Fixtures, Resource


def create(account: Account) -> Fixtures:
    fis, own_tags = account.client("fis"), {TAG_KEY: TAG_VALUE}
    template = fis.create_experiment_template(
        description="tagged",
        roleArn=account.create_service_role("fis"),
        stopConditions=[{"source": "none"}],
        actions={"wait": {"actionId": "aws:fis:wait", "parameters": {"duration": "PT1S"}}},
        tags=own_tags,
    )["experimentTemplate"]
    experiment = fis.start_experiment(experimentTemplateId=template["id"], tags=own_tags)["experiment"]
    # FIS's members begin in lower case, so the generated tags don't apply.
    tags = {"tags": {TAG_KEY: f"not-{TAG_VALUE}"}, "tagKeys": [TAG_KEY]}
    experiment_names = {"id": experiment["id"], "experimentId": experiment["id"], "resourceArn": experiment["arn"]}
    return Fixtures(
        [
            Resource(
                "experiment-template",
                template["arn"],
                {"id": template["id"], "experimentTemplateId": template["id"], "resourceArn": template["arn"]},
            ),
            Resource(
                "experiment",
                experiment["arn"],
                experiment_names,
                names_in={
                    operation: {"resourceArn": experiment["arn"]}
                    for operation in ("TagResource", "UntagResource", "ListTagsForResource")
                },
            ),
        ],
        values=tags,
        key_members={"aws:RequestTag/${TagKey}": tags, "aws:TagKeys": tags},
    )
