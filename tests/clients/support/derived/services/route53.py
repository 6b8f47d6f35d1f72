from derived.account import Account
from derived.fixtures import TAG_KEY, TAGS, Fixtures, Members, Resource

VPC = {"VPCId": "vpc-00000000", "VPCRegion": "us-east-1"}
ADDED_TAGS = {"AddTags": [{"Key": TAG_KEY, "Value": "other"}]}


def _resource(account: Account, kind: str, resource_id: str, *members: str) -> Resource:
    one: Members = {"ResourceType": kind, "ResourceId": resource_id}
    account.client("route53").change_tags_for_resource(**one, AddTags=TAGS)
    many: Members = {"ResourceType": kind, "ResourceIds": [resource_id]}
    tagging = {"ChangeTagsForResource": one, "ListTagsForResource": one, "ListTagsForResources": many}
    return Resource(kind, f"arn:aws:route53:::{kind}/{resource_id}", dict.fromkeys(members, resource_id), tagging)


def create(account: Account) -> Fixtures:
    route53 = account.client("route53")
    zone = route53.create_hosted_zone(Name="tagged.test", CallerReference="tagged")["HostedZone"]["Id"].split("/")[-1]
    check = route53.create_health_check(CallerReference="tagged", HealthCheckConfig={"Type": "CALCULATED"})["HealthCheck"]["Id"]
    return Fixtures(
        [_resource(account, "hostedzone", zone, "Id", "HostedZoneId"), _resource(account, "healthcheck", check, "HealthCheckId")],
        key_members={"route53:VPCs": {"VPC": VPC}, "aws:RequestTag/${TagKey}": ADDED_TAGS, "aws:TagKeys": ADDED_TAGS},
    )
