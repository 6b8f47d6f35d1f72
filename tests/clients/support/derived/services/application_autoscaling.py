from calls import make_table

from derived.account import Account
from derived.fixtures import TAG_KEY, TAG_VALUE, Fixtures, Resource


def create(account: Account) -> Fixtures:
    capacity = {"ReadCapacityUnits": 1, "WriteCapacityUnits": 1}
    table = make_table(account.client("dynamodb"), BillingMode="PROVISIONED", ProvisionedThroughput=capacity)
    target = {
        "ServiceNamespace": "dynamodb", "ResourceId": f"table/{table}", "ScalableDimension": "dynamodb:table:ReadCapacityUnits"}
    arn = account.client("application-autoscaling").register_scalable_target(
        MinCapacity=1, MaxCapacity=2, Tags={TAG_KEY: TAG_VALUE}, **target)["ScalableTargetARN"]
    return Fixtures([Resource("scalable-target", arn, target)])
