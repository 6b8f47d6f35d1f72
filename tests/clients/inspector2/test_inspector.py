"""Inspector: findings from changelogs and from imported feeds, coverage, filters and exports.

A feed applies to the whole region, so all tests that import one or depend on its absence are in this file.
"""

import csv
import gzip
import io
import json
import subprocess
import zipfile

import pytest
from botocore.exceptions import ClientError
from calls import outcome
from ec2_lab import poll
from ec2_volumes import temporary_account
from events_lab import Capture
from identities import ONCE, Person, allow, name, settles
from own_region import BREAKWATER
from ssm_lab import Fleet, Repository

pytestmark = pytest.mark.uses("cloudtrail", "ec2", "eventbridge", "s3", "ssm")

FIRST, SECOND, UNFIXED = "CVE-2026-0001", "CVE-2026-0002", "CVE-2026-0003"


def equals(*values):
    return [{"comparison": "EQUALS", "value": value} for value in values]


def vulnerabilities(*words, check=True):
    result = subprocess.run([BREAKWATER, "vulnerabilities", *map(str, words)], capture_output=True, text=True, check=False)
    assert (result.returncode == 0) == check, result.stderr
    return result.stdout + result.stderr


def search(inspector, vulnerability_id):
    return inspector.search_vulnerabilities(filterCriteria={"vulnerabilityIds": [vulnerability_id]})["vulnerabilities"][0]


def issue(status, **release):
    return {"description": "An overflow in the café's parser.", "releases": {"bookworm": {"status": status, **release}}}


def osv(vulnerability_id, source, *events, ecosystem="Debian:12"):
    ranges = [{"type": "ECOSYSTEM", "events": [{"introduced": "0"}, *events]}]
    return {
        "id": f"DEBIAN-{vulnerability_id}",
        "details": "An overflow.",
        "severity": [{"type": "CVSS_V3", "score": "CVSS:3.1/AV:N/AC:L/PR:N/UI:N/S:U/C:H/I:H/A:H"}],
        "affected": [{"package": {"ecosystem": ecosystem, "name": source}, "ranges": ranges}],
    }


class Scanned:
    """A node, as Inspector sees it."""

    def __init__(self, inspector, node_id):
        self.inspector, self.id = inspector, node_id

    def list(self, sort=None, **criteria):
        request = {"filterCriteria": {"resourceId": equals(self.id), **criteria}} | ({"sortCriteria": sort} if sort else {})
        return self.inspector.get_paginator("list_findings").paginate(**request).build_full_result()["findings"]

    def findings(self, **criteria):
        return {finding["packageVulnerabilityDetails"]["vulnerabilityId"]: finding for finding in self.list(**criteria)}

    def wait_for_active(self, *ids):
        poll(f"{len(ids)} findings, as {ids[:3]}", lambda: set(self.findings(findingStatus=equals("ACTIVE"))) == set(ids))
        return self.findings()

    def wait_for_reason(self, reason, **more):
        criteria = {"resourceId": equals(self.id), "scanStatusReason": equals(reason)}
        return poll(reason, lambda: self.inspector.list_coverage(filterCriteria=criteria)["coveredResources"], **more)[0]


@pytest.fixture(scope="module")
def own_session():
    with temporary_account() as session:
        yield session


@pytest.fixture(scope="module")
def inspector(own_session):
    return own_session.client("inspector2", config=ONCE)


@pytest.fixture(scope="module")
def own_fleet(own_session):
    with Fleet(own_session) as fleet:
        yield fleet


@pytest.fixture(scope="module")
def repository(own_fleet):
    repository = Repository(own_fleet.launch({"stage": "live"}).wait_for_ssh())
    repository.publish("libsample1", "1.8-1", fixes=["CVE-2020-0001"], Source="sample")
    repository.publish("libsample1", "1.9-1", is_security=True, fixes=[FIRST], Source="sample")
    repository.publish("libsample1", "1.10-1", is_security=True, fixes=[SECOND], Source="sample")
    return repository


@pytest.fixture
def node(inspector, repository):
    """An instance with the oldest version of the sample package, in an account that has just been enabled."""
    if repository.instance.ssh("dpkg-query -W libsample1").stdout.split()[1:] != ["1.8-1"]:
        repository.install("libsample1=1.8-1")
    inspector.enable(resourceTypes=["EC2"])
    yield Scanned(inspector, repository.instance.id)
    inspector.disable()


@pytest.fixture
def import_feed(tmp_path):
    def run(document):
        (tmp_path / "feed.json").write_text(json.dumps(document))
        return vulnerabilities("import", tmp_path / "feed.json")

    yield run
    vulnerabilities("remove")


def test_only_ec2_of_the_own_account_can_be_enabled(inspector):
    def status():
        return inspector.batch_get_account_status()["accounts"][0]["resourceState"]["ec2"]["status"]

    def failures(**members):
        return [failure["errorCode"] for failure in inspector.enable(**members)["failedAccounts"]]

    assert failures(resourceTypes=["EC2", "ECR"]) == ["RESOURCE_NOT_FOUND"]
    assert failures(resourceTypes=["EC2"], accountIds=["000000000000"]) == ["ACCESS_DENIED"]
    assert status() == "DISABLED"
    assert failures(resourceTypes=["EC2"]) == []
    assert inspector.disable(resourceTypes=["ECR", "LAMBDA"])["failedAccounts"] == []
    assert status() == "ENABLED"
    inspector.disable()
    assert status() == "DISABLED"
    assert inspector.get_configuration()["ec2Configuration"]["scanModeState"]["scanMode"] == "EC2_SSM_AGENT_BASED"
    assert outcome(inspector.update_configuration, ec2Configuration={"scanMode": "EC2_HYBRID"}) == "ValidationException"
    assert outcome(inspector.list_findings, filterCriteria={"ecrImageTags": equals("a")}) == "ValidationException"
    assert outcome(inspector.list_findings, nextToken="wrong") == "ValidationException"
    with pytest.raises(ClientError, match="not available"):
        inspector.list_members()


def test_findings_from_changelogs_follow_the_installed_version(inspector, repository, node):
    opened = node.wait_for_active(FIRST, SECOND)[FIRST]
    assert (opened["title"], opened["severity"], opened["fixAvailable"]) == (f"{FIRST} - libsample1", "HIGH", "YES")
    [package], [resource] = opened["packageVulnerabilityDetails"]["vulnerablePackages"], opened["resources"]
    assert (package["version"], package["release"], package["fixedInVersion"]) == ("1.8", "1", "0:1.9-1")
    assert (resource["tags"], resource["details"]["awsEc2Instance"]["platform"]) == ({"stage": "live"}, "DEBIAN_12")
    assert node.wait_for_reason("SUCCESSFUL")["scanStatus"]["statusCode"] == "ACTIVE"
    details = inspector.batch_get_finding_details(findingArns=[opened["findingArn"], opened["findingArn"][:-32] + "0" * 32])
    assert (len(details["findingDetails"]), details["errors"][0]["errorCode"]) == (1, "FINDING_DETAILS_NOT_FOUND")
    assert search(inspector, FIRST)["vendorSeverity"] == "HIGH"

    repository.install("libsample1=1.9-1")
    assert node.wait_for_active(SECOND)[FIRST]["status"] == "CLOSED"
    repository.install("libsample1=1.8-1")
    reopened = node.wait_for_active(FIRST, SECOND)[FIRST]
    assert (reopened["findingArn"], reopened["firstObservedAt"]) == (opened["findingArn"], opened["firstObservedAt"])

    repository.instance.sudo("mv /srv/repository /srv/moved; touch /etc/apt/sources.list")
    try:
        node.wait_for_reason("STALE_INVENTORY")
        node.wait_for_active(FIRST, SECOND)
    finally:
        repository.instance.sudo("mv /srv/moved /srv/repository; touch /etc/apt/sources.list")
    node.wait_for_reason("SUCCESSFUL")


def test_a_feed_replaces_the_changelogs_until_it_is_removed(inspector, node, import_feed):
    before = node.wait_for_active(FIRST, SECOND)
    many = {f"CVE-2025-{number:04}": issue("open", urgency="unimportant") for number in range(450)}
    sample = {FIRST: issue("resolved", fixed_version="1.10-1", urgency="medium"), UNFIXED: issue("open", urgency="high")}
    tracker = {"sample": sample | many, "absent": many, "bash": {SECOND: issue("resolved", fixed_version="1")}}
    assert "debian bookworm" in import_feed(tracker)
    found = node.wait_for_active(FIRST, UNFIXED, *many)
    assert (found[FIRST]["findingArn"], found[FIRST]["severity"]) == (before[FIRST]["findingArn"], "MEDIUM")
    assert (found[SECOND]["status"], found[UNFIXED]["fixAvailable"]) == ("CLOSED", "NO")
    ordered = node.list(sort={"field": "VULNERABILITY_ID", "sortOrder": "DESC"})
    assert [finding["title"].split()[0] for finding in ordered] == sorted(found, reverse=True)
    by_package = [{"name": equals("libsample1")[0], "version": {"comparison": "PREFIX", "value": "1."}}]
    assert set(node.findings(vulnerablePackages=by_package, severity=equals("MEDIUM", "LOW"))) == {FIRST}
    [group] = inspector.list_finding_aggregations(aggregationType="PACKAGE")["responses"]
    assert group["packageAggregation"]["severityCounts"] == {"all": 452, "medium": 1, "high": 1, "critical": 0}

    import_feed([osv(UNFIXED, "sample", {"fixed": "2"})])
    critical = node.wait_for_active(UNFIXED)[UNFIXED]
    assert (critical["severity"], critical["inspectorScore"]) == ("CRITICAL", 9.8)
    assert search(inspector, UNFIXED)["cvss3"]["baseScore"] == 9.8
    import_feed(osv(UNFIXED, "sample", ecosystem="Debian:11"))
    node.wait_for_reason("UNSUPPORTED_OS")
    vulnerabilities("remove")
    node.wait_for_active(FIRST, SECOND)


def test_feeds_are_read_as_people_save_them_and_a_wrong_one_changes_nothing(tmp_path, import_feed):
    record = json.dumps(osv(FIRST, "sample"), indent=2).replace("\n", "\r\n")
    (tmp_path / "osv/nested").mkdir(parents=True)
    (tmp_path / "osv/nested/first.json").write_text(record, encoding="utf-8-sig")
    (tmp_path / "json.gz").write_bytes(gzip.compress(record.encode("utf-16")))
    with zipfile.ZipFile(tmp_path / "all.zip", "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("first.json", record)
        archive.writestr("__MACOSX/._first.json", b"\0\5")
    for path in "osv", "json.gz", "all.zip":
        assert "debian 12" in vulnerabilities("import", tmp_path / path)
    imported = vulnerabilities("show")
    for text, message in (record[:-9], "line"), ("<html>", "HTML"), ("{}", "no vulnerability"), ("PK", "zip"):
        (tmp_path / "wrong").write_text(text)
        assert message in vulnerabilities("import", tmp_path / "wrong", check=False)
    assert vulnerabilities("show") == imported


@pytest.mark.smoke("inspector2", "breakwater vulnerabilities")
def test_hosts_are_scanned_in_the_first_account(session, import_feed):
    first = session.client("inspector2", config=ONCE)
    was_enabled = first.batch_get_account_status()["accounts"][0]["state"]["status"] == "ENABLED"
    import_feed(osv(FIRST, "dpkg"))
    first.enable(resourceTypes=["EC2"])
    try:
        host = {"comparison": "EQUALS", "key": "Name", "value": "control-node-a1"}
        criteria = {"vulnerabilityId": equals(FIRST), "resourceTags": [host]}
        [finding] = poll("a host's finding", lambda: first.list_findings(filterCriteria=criteria)["findings"])
        assert "dpkg" in finding["title"]
    finally:
        if not was_enabled:
            first.disable()


def test_a_filter_suppresses_findings(own_session, inspector, node):
    node.wait_for_active(FIRST, SECOND)
    criteria = {"vulnerabilityId": equals(FIRST), "resourceTags": [{"comparison": "EQUALS", "key": "stage", "value": "live"}]}
    request = {"name": "accepted", "action": "SUPPRESS", "filterCriteria": criteria}
    arn = inspector.create_filter(**request, tags={"team": "db", "ticket": "7"})["arn"]
    assert outcome(inspector.create_filter, **request) == "BadRequestException"
    assert set(node.findings(findingStatus=equals("SUPPRESSED"))) == {FIRST}
    [group] = inspector.list_finding_aggregations(aggregationType="AWS_EC2_INSTANCE")["responses"]
    assert group["ec2InstanceAggregation"]["severityCounts"]["all"] == 1
    inspector.update_filter(filterArn=arn, action="NONE")
    assert node.findings()[FIRST]["status"] == "ACTIVE"
    inspector.untag_resource(resourceArn=arn, tagKeys=["ticket"])
    inspector.tag_resource(resourceArn=arn, tags={"team": "web"})
    assert inspector.list_tags_for_resource(resourceArn=arn)["tags"] == {"team": "web"}
    assert [one["criteria"] for one in inspector.list_filters(arns=[arn])["filters"]] == [criteria]
    inspector.delete_filter(arn=arn)
    assert outcome(inspector.delete_filter, arn=arn) == "ResourceNotFoundException"

    lookup = {"LookupAttributes": [{"AttributeKey": "EventName", "AttributeValue": "UpdateFilter"}]}
    trail = own_session.client("cloudtrail")
    event = json.loads(poll("the event", lambda: trail.lookup_events(**lookup)["Events"])[0]["CloudTrailEvent"])
    assert event["eventSource"] == "inspector2.amazonaws.com"
    assert event["requestParameters"] == {"action": "NONE", "filterArn": arn}


def test_exports_are_written_with_the_permissions_of_their_caller(own_session, inspector, node):
    node.wait_for_active(FIRST, SECOND)
    s3, bucket = own_session.client("s3"), name("reports")
    s3.create_bucket(Bucket=bucket)
    key = own_session.client("kms").create_key()["KeyMetadata"]["Arn"]

    def export(report_format, client=inspector, **changes):
        is_sbom = report_format not in ("CSV", "JSON")
        create = client.create_sbom_export if is_sbom else client.create_findings_report
        get = inspector.get_sbom_export if is_sbom else inspector.get_findings_report_status
        destination = {"bucketName": bucket, "keyPrefix": report_format, "kmsKeyArn": key} | changes
        report_id = create(reportFormat=report_format, s3Destination=destination)["reportId"]
        poll("the export", lambda: get(reportId=report_id)["status"] != "IN_PROGRESS")
        if error := get(reportId=report_id).get("errorCode"):
            return error
        [written] = s3.list_objects_v2(Bucket=bucket, Prefix=report_format)["Contents"]
        exported = s3.get_object(Bucket=bucket, Key=written["Key"])
        assert exported["SSEKMSKeyId"] == key
        return exported["Body"].read().decode()

    assert {row["Vulnerability Id"] for row in csv.DictReader(io.StringIO(export("CSV")))} == {FIRST, SECOND}
    assert len(json.loads(export("JSON"))["findings"]) == 2
    components = {component["name"]: component for component in json.loads(export("CYCLONEDX_1_4"))["components"]}
    assert components["libsample1"]["purl"].startswith("pkg:deb/debian/libsample1@1.8-1?arch=all")
    assert {"libsample1", "bash"} <= {package["name"] for package in json.loads(export("SPDX_2_3"))["packages"]}
    assert export("CSV", bucketName=name("missing")) == "BUCKET_NOT_FOUND"
    assert export("CSV", kmsKeyArn=key[:-12] + "0" * 12) == "MALFORMED_KMS_KEY"
    iam = own_session.client("iam")
    user = Person(iam, own_session)
    statements = {"Version": "2012-10-17", "Statement": [allow(["inspector2:*", "kms:*"], "*")]}
    iam.put_user_policy(UserName=user.name, PolicyName="no-s3", PolicyDocument=json.dumps(statements))
    without_s3 = user.client("inspector2")
    settles(without_s3.list_filters, "OK")
    assert export("JSON", without_s3) == "INVALID_PERMISSIONS"


@pytest.mark.long
def test_the_real_package_sources_reveal_an_old_postgresql(inspector, own_fleet):
    instance = own_fleet.launch(InstanceType="t3.small").wait_for_ssh()
    instance.sudo("apt-get -qq update", timeout_s=600)
    versions = instance.run("apt-cache madison libpq5 | awk '{print $3}' | sort -uV").split()
    if len(versions) < 2:
        pytest.skip("the package sources have only one version of PostgreSQL")
    instance.sudo(f"apt-get -qq -y install --allow-downgrades libpq5={versions[0]}", timeout_s=600)
    inspector.enable(resourceTypes=["EC2"])
    node = Scanned(inspector, instance.id)
    criteria = {"vulnerablePackages": [{"name": equals("libpq5")[0]}], "findingStatus": equals("ACTIVE")}
    poll("PostgreSQL's findings", lambda: node.list(**criteria), timeout_s=600)
    node.wait_for_reason("SUCCESSFUL")
    instance.sudo("apt-get -qq -y install libpq5", timeout_s=600)
    poll("the findings to close", lambda: not node.list(**criteria))
    instance.terminate()


def test_new_and_closed_findings_are_events(own_session, inspector, node, import_feed):
    node.wait_for_active(FIRST, SECOND)
    with Capture(own_session, {"source": ["aws.inspector2"], "resources": [node.id]}) as bus:
        import_feed({"sample": {UNFIXED: issue("open", urgency="high")}})
        opened = bus.wait("Inspector2 Finding", lambda detail: detail["title"].startswith(UNFIXED))["detail"]
        assert (opened["status"], opened["findingArn"]) == ("ACTIVE", node.findings()[UNFIXED]["findingArn"])
        assert " UTC " in opened["firstObservedAt"] and None not in opened.values()
        bus.wait("Inspector2 Finding", lambda detail: detail["title"].startswith(FIRST) and detail["status"] == "CLOSED")
        inspector.disable()
        inspector.enable(resourceTypes=["EC2"])
        bus.wait("Inspector2 Scan", lambda detail: detail["finding-severity-counts"]["TOTAL"] == 1)


def test_coverage_explains_what_is_not_scanned_and_termination_closes_findings(inspector, own_fleet, repository, node):
    """It terminates the shared instance, so it comes last."""
    [unmanaged] = own_fleet.lab.run_instances()
    node.wait_for_active(FIRST, SECOND)
    Scanned(inspector, unmanaged.id).wait_for_reason("UNMANAGED_EC2_INSTANCE")
    repository.instance.stop(Force=True)
    node.wait_for_reason("EC2_INSTANCE_STOPPED")
    groups = inspector.list_coverage_statistics(groupBy="SCAN_STATUS_REASON")["countsByGroup"]
    assert {group["groupKey"]: group["count"] for group in groups} == {"EC2_INSTANCE_STOPPED": 1, "UNMANAGED_EC2_INSTANCE": 1}
    node.wait_for_active(FIRST, SECOND)
    repository.instance.terminate()
    assert node.wait_for_active()[FIRST]["status"] == "CLOSED"
    inspector.disable()
    assert inspector.list_findings()["findings"] == []
