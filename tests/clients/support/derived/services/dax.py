from derived.account import Account
from derived.fixtures import TAGS, Fixtures, Resource

NAME = "tagged"


def create(account: Account) -> Fixtures:
    cluster = {"NodeType": "dax.r5.large", "ReplicationFactor": 1, "IamRoleArn": account.create_service_role("dax")}
    arn = account.client("dax").create_cluster(ClusterName=NAME, Tags=TAGS, **cluster)["Cluster"]["ClusterArn"]
    return Fixtures(
        [Resource("application", arn, {"ClusterName": NAME, "ClusterNames": [NAME]})],
        values=cluster,
        denied_as_further_action=("iam:PassedToService",),
    )
