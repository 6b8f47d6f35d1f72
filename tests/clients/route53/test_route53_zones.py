"""Hosted zones and their records, and the edge's responses for public zones."""

import contextlib
import http.client
import shutil
import subprocess
import urllib.parse

import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.exceptions import ClientError
from calls import error_of, outcome
from ec2_volumes import temporary_account
from identities import allow, name
from route53_lab import NO_SUCH_NAME, PRIMARY, REFUSED, Route53, addresses

pytestmark = pytest.mark.uses("ec2")


@pytest.fixture(scope="module")
def route53(session):
    with contextlib.closing(Route53(session.client("route53"))) as route53:
        yield route53


def test_a_zone_is_created_tagged_and_deleted_once_it_is_empty(route53):
    client, zone = route53.client, route53.zone()
    bare, created = zone.id.removeprefix("/hostedzone/"), zone.created["HostedZone"]
    assert (created["Name"], created["ResourceRecordSetCount"]) == (f"{zone.domain}.", 2)
    assert created["Config"] == {"PrivateZone": False}
    assert zone.created["Location"].endswith(zone.id) and zone.created["ChangeInfo"]["Status"] == "PENDING"
    servers = client.get_hosted_zone(Id=bare)["DelegationSet"]["NameServers"]
    assert [one["Type"] for one in zone.sets()] == ["NS", "SOA"]
    assert [one["Value"] for one in zone.sets()[0]["ResourceRecords"]] == [f"{server}." for server in servers]
    again = {"Name": "other.test", "CallerReference": created["CallerReference"]}
    assert outcome(client.create_hosted_zone, **again) == "HostedZoneAlreadyExists"
    for invalid in ("a..test", "*.test", "rds.us-east-1.breakwater.internal"):
        assert outcome(client.create_hosted_zone, Name=invalid, CallerReference=name("zone")) == "InvalidDomainName"
    assert client.update_hosted_zone_comment(Id=bare, Comment="<shop>")["HostedZone"]["Config"]["Comment"] == "<shop>"

    tagged = {"ResourceType": "hostedzone", "ResourceId": bare}
    client.change_tags_for_resource(**tagged, AddTags=[{"Key": "a", "Value": "1"}, {"Key": "b", "Value": "2"}])
    client.change_tags_for_resource(**tagged, RemoveTagKeys=["a"])
    assert client.list_tags_for_resource(**tagged)["ResourceTagSet"] == tagged | {"Tags": [{"Key": "b", "Value": "2"}]}

    change = zone.create(zone.record("www", "A", "192.0.2.1"))
    client.get_waiter("resource_record_sets_changed").wait(Id=change["Id"], WaiterConfig={"Delay": 1})
    zone.wait_for("www", ["192.0.2.1"])
    assert outcome(client.get_change, Id="C0") == "NoSuchChange"
    assert outcome(client.delete_hosted_zone, Id=zone.id) == "HostedZoneNotEmpty"
    zone.remove()
    assert outcome(client.get_hosted_zone, Id=zone.id) == "NoSuchHostedZone"
    zone.wait_for("www", REFUSED)


def test_a_batch_with_a_problem_changes_nothing(route53):
    zone = route53.zone()
    www = zone.record("www", "A", "192.0.2.1", "192.0.2.2")
    zone.create(www, zone.record("api", "A", "192.0.2.3", **PRIMARY))
    before = zone.sets()
    batch, single = "InvalidChangeBatch", "InvalidInput"
    cases = [
        ("CREATE", www, batch, f"create resource record set [name='www.{zone.domain}.', type='A'] but it already exists]"),
        ("DELETE", zone.record("www", "A", "192.0.2.1"), batch, "do not match the current values"),
        ("DELETE", zone.record("gone", "A", "192.0.2.1"), batch, "was not found"),
        ("DELETE", before[1], batch, "exactly one SOA"),
        ("CREATE", zone.record("www", "CNAME", "other.test"), batch, "conflicts with other records"),
        ("CREATE", zone.record("", "CNAME", "other.test"), batch, "not permitted at apex"),
        ("CREATE", www | {"Name": f"not{zone.domain}"}, batch, "not permitted in zone"),
        ("CREATE", zone.record("a", "A", "192.0.2.256"), batch, "not a valid IPv4 address"),
        ("CREATE", zone.record("a", "TXT", "unquoted"), batch, "quotation marks"),
        ("CREATE", www | PRIMARY, batch, "another routing policy"),
        ("CREATE", zone.record("api", "A", "192.0.2.4", Failover="PRIMARY", SetIdentifier="b"), batch, "same failover role"),
        ("CREATE", zone.alias("a", f"gone.{zone.domain}"), batch, "target was not found"),
        ("CREATE", zone.alias("a", "d1.cloudfront.test", "Z2FDTNDATAQYW2"), batch, "does not lie within the target zone"),
        ("CREATE", zone.record("a", "A", *(f"10.0.{n // 256}.{n % 256}" for n in range(1_000))), batch, "limit of 1000"),
        ("CREATE", zone.record("a", "A", "192.0.2.1", HealthCheckId="gone"), "NoSuchHealthCheck", "gone"),
        ("CREATE", zone.record("a", "A", "192.0.2.1", Weight=1), single, "SetIdentifier"),
        ("CREATE", zone.record("a", "A", "192.0.2.1", Weight=256, SetIdentifier="a"), single, "255"),
        ("CREATE", zone.record("a", "A", "192.0.2.1", SetIdentifier="a", GeoLocation={"CountryCode": "*"}), single, "supported"),
        ("CREATE", zone.record("a", "A"), single, "Expected exactly one of"),
    ]
    for action, one, code, text in cases:
        with pytest.raises(ClientError) as refusal:
            zone.change(("CREATE", zone.record("valid", "A", "192.0.2.9")), (action, one))
        assert error_of(refusal)[0] == code and text in error_of(refusal)[1], (error_of(refusal), text)
    assert zone.sets() == before

    cname = zone.record("www", "CNAME", "Other.test")
    zone.change(("DELETE", zone.record("WWW", "A", "192.0.2.2", "192.0.2.1")), ("CREATE", cname))
    zone.change(("UPSERT", cname | {"TTL": 7}))
    assert zone.sets()[-1] == cname | {"TTL": 7}


def test_records_and_zones_are_listed_by_their_reversed_names(route53):
    client, zone = route53.client, route53.zone()
    weighted = [zone.record("b", "A", "192.0.2.1", SetIdentifier=identifier, Weight=0) for identifier in "xy"]
    labels = ["\\052", "a-b", "a", "z.a"]
    expected = [zone.record(label, "A", "192.0.2.1") for label in labels] + weighted + [zone.record("b", "TXT", '"a"')]
    zone.create(*reversed(expected[1:]), zone.record("*", "A", "192.0.2.1"))
    assert zone.sets()[2:] == zone.sets(page_size=1)[2:] == expected
    start = {"StartRecordName": f"B.{zone.domain}", "StartRecordType": "AAAA"}
    assert client.list_resource_record_sets(HostedZoneId=zone.id, **start)["ResourceRecordSets"] == expected[-1:]
    assert outcome(client.list_resource_record_sets, HostedZoneId=zone.id, StartRecordType="A") == "InvalidInput"

    last, first = route53.zone(f"b.{zone.domain}"), route53.zone(f"z.a.{zone.domain}")
    page = client.list_hosted_zones_by_name(DNSName=zone.domain, MaxItems="2")
    assert ([one["Id"] for one in page["HostedZones"]], page["NextDNSName"]) == ([zone.id, first.id], f"{last.domain}.")
    pages = client.get_paginator("list_hosted_zones").paginate(PaginationConfig={"PageSize": 1})
    listed = [one["Id"] for page in pages for one in page["HostedZones"]]
    assert [listed.count(one.id) for one in (zone, first, last)] == [1, 1, 1]


def test_a_batch_may_be_sent_without_the_final_slash_as_by_the_sdk_for_go(route53, session):
    zone, endpoint = route53.zone(), route53.client.meta.endpoint_url
    body = f"""<ChangeResourceRecordSetsRequest><ChangeBatch><Changes><Change><Action>CREATE</Action><ResourceRecordSet>
        <Name>{zone.domain}</Name><Type>A</Type><TTL>1</TTL><ResourceRecords><ResourceRecord><Value>192.0.2.1</Value>
        </ResourceRecord></ResourceRecords></ResourceRecordSet></Change></Changes></ChangeBatch></ChangeResourceRecordSetsRequest>"""
    path = f"/2013-04-01{zone.id}/rrset"
    request = AWSRequest("POST", endpoint + path, data=body.encode())
    SigV4Auth(session.get_credentials(), "route53", "us-east-1").add_auth(request)
    with contextlib.closing(http.client.HTTPConnection(urllib.parse.urlsplit(endpoint).netloc, timeout=60)) as connection:
        connection.request("POST", path, body, dict(request.headers))
        assert b"<Status>PENDING</Status>" in connection.getresponse().read()


@pytest.mark.smoke("route53")
def test_the_edge_follows_wildcards_cnames_aliases_and_routing_policies(route53, account):
    zone, other = route53.zone(), route53.zone()
    other.create(other.record("far", "A", "192.0.2.7"))
    service = f"sqs-{account}.us-east-1.breakwater.internal"
    zone.create(
        zone.record("www", "A", "192.0.2.1", "192.0.2.2"),
        zone.record("*.apps", "CNAME", f"www.{zone.domain}"),
        zone.record("across", "CNAME", f"far.{other.domain}."),
        zone.record("database", "CNAME", "127.0.0.9"),
        zone.record("queues", "CNAME", service),
        zone.alias("", f"www.{zone.domain}"),
        *(zone.record("weighted", "A", f"192.0.2.{n}", SetIdentifier=str(n), Weight=min(n, 1)) for n in range(3)),
        *(zone.record("many", "A", f"192.0.2.{n}", SetIdentifier=str(n), MultiValueAnswer=True) for n in range(10)),
        zone.record("near", "A", "192.0.2.1", SetIdentifier="a", Region="eu-west-1"),
        zone.record("near", "A", "192.0.2.2", SetIdentifier="b", Region="us-east-1"),
    )
    zone.wait_for("www", ["192.0.2.1", "192.0.2.2"])
    assert zone.resolve("") == zone.resolve("a.b.apps") == zone.resolve("WWW")
    assert [zone.resolve(label) for label in ("across", "database", "near", "apps", "gone")] == [
        ["192.0.2.7"], ["127.0.0.9"], ["192.0.2.2"], [], NO_SUCH_NAME]
    assert zone.resolve("queues") == addresses(route53.client.meta.endpoint_url, service) != []
    assert {tuple(zone.resolve("weighted")) for _ in range(60)} == {("192.0.2.1",), ("192.0.2.2",)}
    answers = [zone.resolve("many") for _ in range(30)]
    assert ({len(answer) for answer in answers}, len(set().union(*answers))) == ({8}, 10)


@pytest.mark.skipif(not shutil.which("dig"), reason="dig is not installed on this machine")
def test_dig_reads_back_each_type_of_record(route53):
    zone, edge = route53.zone(), urllib.parse.urlsplit(route53.client.meta.endpoint_url)
    values = {
        "A": "192.0.2.1",
        "AAAA": "2001:db8::1",
        "CAA": '0 issue "ca.test"',
        "MX": "10 mail.test.",
        "NAPTR": '100 10 "U" "E2U+sip" "!^.*$!sip:a@b.test!" .',
        "PTR": "host.test.",
        "SRV": "1 2 443 host.test.",
        "SSHFP": "1 1 " + "AB" * 20,
        # It needs more than 512 bytes.
        "TXT": " ".join(['"a \\"b\\""'] + [f'"{"x" * 255}"'] * 3),
    }
    zone.create(*(zone.record("all", record_type, value) for record_type, value in values.items()))
    zone.wait_for("all", ["192.0.2.1"])
    for record_type, value in values.items():
        command = ["dig", "-r", "+short", "+ignore", f"@{edge.hostname}", "-p", str(edge.port), f"all.{zone.domain}", record_type]
        assert subprocess.run(command, capture_output=True, text=True, check=True).stdout.strip() == value


def test_a_private_zone_keeps_one_vpc_and_a_deleted_account_s_zones_are_gone(route53):
    with temporary_account() as session:
        own, ec2 = Route53(session.client("route53")), session.client("ec2")
        first, second = (ec2.create_vpc(CidrBlock="10.0.0.0/16")["Vpc"]["VpcId"] for _ in range(2))
        client, private, public = own.client, own.zone(vpc_id=first), own.zone()

        def request(zone, vpc_id):
            return {"HostedZoneId": zone.id, "VPC": {"VPCId": vpc_id, "VPCRegion": "us-east-1"}}

        assert outcome(own.zone, domain=private.domain, vpc_id=first) == "ConflictingDomainExists"
        assert outcome(route53.zone, vpc_id=first) == "InvalidVPCId"
        assert outcome(route53.client.get_hosted_zone, Id=public.id) == "NoSuchHostedZone"
        assert outcome(client.associate_vpc_with_hosted_zone, **request(public, first)) == "PublicZoneVPCAssociation"
        assert outcome(client.disassociate_vpc_from_hosted_zone, **request(private, first)) == "LastVPCAssociation"
        client.associate_vpc_with_hosted_zone(**request(private, second))
        client.disassociate_vpc_from_hosted_zone(**request(private, first))
        assert outcome(client.disassociate_vpc_from_hosted_zone, **request(private, first)) == "VPCAssociationNotFound"
        assert client.get_hosted_zone(Id=private.id)["VPCs"] == [request(private, second)["VPC"]]
        listed = [client.list_hosted_zones_by_vpc(VPCId=one, VPCRegion="us-east-1") for one in (first, second)]
        assert [[one["Name"] for one in page["HostedZoneSummaries"]] for page in listed] == [[], [f"{private.domain}."]]
        for zone in (private, public):
            zone.create(zone.record("www", "A", "192.0.2.1"))
        public.wait_for("www", ["192.0.2.1"])
        assert private.resolve("www") == REFUSED
    public.wait_for("www", REFUSED)


def test_a_policy_limits_the_names_that_a_user_may_change(route53, new_user):
    zone = route53.zone()
    names = {"route53:ChangeResourceRecordSetsNormalizedRecordNames": f"*.team.{zone.domain}"}
    arn = f"arn:aws:route53:::{zone.id[1:]}"
    user = new_user(allow("route53:ChangeResourceRecordSets", arn, Condition={"ForAllValues:StringLike": names}))

    def attempt(*labels):
        changes = [{"Action": "UPSERT", "ResourceRecordSet": zone.record(label, "A", "192.0.2.1")} for label in labels]
        return outcome(user.client("route53").change_resource_record_sets, HostedZoneId=zone.id, ChangeBatch={"Changes": changes})

    assert (attempt("WWW.Team"), attempt("www.team", "www")) == ("OK", "AccessDenied")
