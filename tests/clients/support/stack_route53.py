"""Resources of Route 53, each with properties that equal defaults."""

from stack_networks import ref
from stack_templates import Json, resource

ZONE = {"HostedZoneId": ref("DnsZone")}
ADDRESS = {"Type": "A", "TTL": "60", "ResourceRecords": ["192.0.2.1"]}
ALIAS = {"Name": "shop.test", "Type": "A", "AliasTarget": ZONE | {"DNSName": ref("DnsRecord")}}
WEIGHTED = {"Name": "api.shop.test", "SetIdentifier": "a", "Weight": 1, "HealthCheckId": ref("DnsCheck"), **ADDRESS}

ROUTE53_RESOURCES: dict[str, tuple[Json, Json]] = {
    "DnsVpc": (resource("EC2::VPC", CidrBlock="10.53.0.0/16"), {}),
    "DnsZone": (
        resource(
            "Route53::HostedZone",
            Name="shop.test",
            HostedZoneConfig={"Comment": "first"},
            VPCs=[{"VPCId": ref("DnsVpc"), "VPCRegion": ref("AWS::Region")}],
        ),
        {"HostedZoneTags": []},
    ),
    "DnsCheck": (
        resource("Route53::HealthCheck", HealthCheckConfig={"Type": "CALCULATED", "HealthThreshold": 0}),
        {"HealthCheckTags": []},
    ),
    "DnsRecord": (resource("Route53::RecordSet", **ZONE, Name="www.shop.test.", **ADDRESS), {}),
    "DnsRecords": (
        resource(
            "Route53::RecordSetGroup",
            **ZONE,
            RecordSets=[ALIAS, WEIGHTED],
        ),
        {},
    ),
}

ROUTE53_DESCRIPTION_CALLS: dict[str, str] = {}
