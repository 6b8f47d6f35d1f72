from derived.account import Account
from derived.fixtures import TAGS, Fixtures, Resource


def create(account: Account) -> Fixtures:
    arn = account.client("cloudtrail").create_trail(Name="tagged", S3BucketName="logs", TagsList=TAGS)["TrailARN"]
    delivery = {"CloudWatchLogsLogGroupArn": f"arn:aws:logs:us-east-1:{account.id}:log-group:trail:*",
                "CloudWatchLogsRoleArn": f"arn:aws:iam::{account.id}:role/trail"}
    return Fixtures([
        Resource("trail", arn, {"Name": name, "TrailName": name, "ResourceId": arn, "ResourceIdList": [arn]})
        for name in ("tagged", arn)], key_members={"iam:PassedToService": delivery},
        denied_as_further_action=("iam:PassedToService",))
