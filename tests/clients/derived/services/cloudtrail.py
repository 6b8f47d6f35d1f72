from derived.account import Account
from derived.fixtures import TAGS, Fixtures, Resource


def create(account: Account) -> Fixtures:
    arn = account.client("cloudtrail").create_trail(Name="tagged", S3BucketName="logs", TagsList=TAGS)["TrailARN"]
    return Fixtures([
        Resource("trail", arn, {"Name": name, "TrailName": name, "ResourceId": arn, "ResourceIdList": [arn]})
        for name in ("tagged", arn)])
