from subscribers import Subscriber

from derived.account import Account
from derived.fixtures import TAGS, Fixtures, Resource


def create(account: Account) -> Fixtures:
    sns = account.client("sns")
    topic = sns.create_topic(Name="tagged", Tags=TAGS)["TopicArn"]
    subscriber = {"Protocol": "http", "Endpoint": Subscriber().url("/")}
    subscription = sns.subscribe(TopicArn=topic, ReturnSubscriptionArn=True, **subscriber)["SubscriptionArn"]
    return Fixtures(
        [
            Resource("topic", topic, {"TopicArn": topic, "Name": "tagged", "SubscriptionArn": subscription}),
            Resource("topic", topic, {"TargetArn": topic}, only=("Publish",)),
        ],
        overrides={"Subscribe": subscriber},
    )
