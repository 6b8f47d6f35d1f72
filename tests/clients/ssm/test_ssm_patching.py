"""Patch Manager: baselines and groups, and AWS-RunPatchBaseline with apt and a repository inside an instance."""

import pytest
from calls import outcome
from ec2_lab import poll
from identities import name
from ssm_lab import Repository

pytestmark = pytest.mark.uses("ec2")

GROUP = name("group")


def rules(section, **members):
    rule = {"PatchFilterGroup": {"PatchFilters": [{"Key": "SECTION", "Values": [section]}]}, "ApproveAfterDays": 7, **members}
    return {"PatchRules": [rule]}


def create_baseline(fleet, **members):
    baseline_id = fleet.ssm.create_patch_baseline(**{"Name": name("baseline"), **members})["BaselineId"]
    fleet.lab.defer(fleet.ssm.delete_patch_baseline, BaselineId=baseline_id)
    return baseline_id


class Node:
    """An instance of GROUP. Each test has packages of its own section, and sets the group's baseline for them."""

    def __init__(self, fleet):
        self.fleet, self.ssm = fleet, fleet.ssm
        self.baseline_id = create_baseline(fleet, OperatingSystem="DEBIAN")
        registration = {"BaselineId": self.baseline_id, "PatchGroup": GROUP}
        self.ssm.register_patch_baseline_for_patch_group(**registration)
        fleet.lab.defer(self.ssm.deregister_patch_baseline_for_patch_group, **registration)
        self.instance = fleet.launch({"PatchGroup": GROUP})
        self.repository = Repository(self.instance)

    def prepare(self, section, packages, **baseline):
        """Installs version 1 of the packages."""
        for package in packages:
            self.repository.publish(package, "1", Section=section)
        self.repository.install(*packages)
        baseline = {"Name": name("baseline"), "ApprovalRules": rules(section), **baseline}
        self.ssm.update_patch_baseline(BaselineId=self.baseline_id, Replace=True, **baseline)

    def send(self, operation, reboot="NoReboot"):
        parameters = {"Operation": [operation], "RebootOption": [reboot]}
        return self.fleet.send(self.instance, "", DocumentName="AWS-RunPatchBaseline", Parameters=parameters)

    def wait(self, command_id, status="Success"):
        self.fleet.wait_for_command(command_id)
        invocation = self.ssm.get_command_invocation(CommandId=command_id, InstanceId=self.instance.id)
        assert invocation["Status"] == status, invocation
        return invocation

    def patch(self, operation, status="Success", reboot="NoReboot"):
        return self.wait(self.send(operation, reboot), status)

    def states(self, section):
        filters = [{"Key": "Classification", "Values": [section]}]
        patches = self.ssm.describe_instance_patches(InstanceId=self.instance.id, Filters=filters)["Patches"]
        return {patch["Title"].replace(".all:", "="): patch["State"] for patch in patches}

    def summary(self):
        return self.ssm.describe_instance_patch_states(InstanceIds=[self.instance.id])["InstancePatchStates"][0]

    def compliance(self):
        filters = [{"Key": "InstanceId", "Values": [self.instance.id]}, {"Key": "ComplianceType", "Values": ["Patch"]}]
        [summary] = self.ssm.list_resource_compliance_summaries(Filters=filters)["ResourceComplianceSummaryItems"]
        return summary["Status"], summary["OverallSeverity"]


@pytest.fixture(scope="module")
def node(fleet):
    return Node(fleet)


def test_a_baseline_is_stored_updated_and_deleted(fleet, ssm):
    request = {"Name": name("baseline"), "ClientToken": name("token"), "ApprovedPatches": ["KB1"], "Description": "first"}
    baseline_id = create_baseline(fleet, **request, Tags=[{"Key": "Team", "Value": "shop"}])
    assert ssm.create_patch_baseline(**request)["BaselineId"] == baseline_id
    assert outcome(ssm.create_patch_baseline, **{**request, "Description": "other"}) == "IdempotentParameterMismatch"
    baseline = ssm.get_patch_baseline(BaselineId=baseline_id)
    assert (baseline["OperatingSystem"], baseline["RejectedPatchesAction"]) == ("WINDOWS", "ALLOW_AS_DEPENDENCY")
    assert (baseline["ApprovalRules"], baseline["GlobalFilters"]) == ({"PatchRules": []}, {"PatchFilters": []})
    assert ssm.list_tags_for_resource(ResourceType="PatchBaseline", ResourceId=baseline_id)["TagList"][0]["Value"] == "shop"
    filters = [{"Key": "OWNER", "Values": ["Self"]}, {"Key": "NAME_PREFIX", "Values": [request["Name"]]}]
    assert [found["BaselineId"] for found in ssm.describe_patch_baselines(Filters=filters)["BaselineIdentities"]] == [baseline_id]

    assert ssm.update_patch_baseline(BaselineId=baseline_id, Description="second")["ApprovedPatches"] == ["KB1"]
    assert outcome(ssm.update_patch_baseline, BaselineId=baseline_id, Replace=True) == "ValidationException"
    assert ssm.update_patch_baseline(BaselineId=baseline_id, Replace=True, Name="replaced")["ApprovedPatches"] == []
    ssm.delete_patch_baseline(BaselineId=baseline_id)
    assert outcome(ssm.get_patch_baseline, BaselineId=baseline_id) == "DoesNotExistException"


@pytest.mark.parametrize(
    "members",
    [
        {"GlobalFilters": {"PatchFilters": [{"Key": "MSRC_SEVERITY", "Values": ["Critical"]}]}},
        {"ApprovalRules": rules("utils", ApproveUntilDate="2026-01-01")},
        {"ApprovalRules": {"PatchRules": [{"PatchFilterGroup": {"PatchFilters": []}, "ApproveUntilDate": "2026-02-30"}]}},
        {"Sources": [{"Name": "other", "Products": ["Debian12"], "Configuration": "deb file:/srv ./"}]},
    ],
)
def test_an_invalid_baseline_is_refused(ssm, members):
    assert outcome(ssm.create_patch_baseline, Name="invalid", OperatingSystem="DEBIAN", **members) == "ValidationException"


def test_a_group_has_its_registered_baseline_or_the_default(fleet, ssm):
    system, group = {"OperatingSystem": "RASPBIAN"}, name("group")
    first, second = create_baseline(fleet, **system), create_baseline(fleet, **system)
    predefined = ssm.get_default_patch_baseline(**system)["BaselineId"]
    assert ssm.get_patch_baseline(BaselineId=predefined)["Name"] == "AWS-RaspbianDefaultPatchBaseline"
    assert outcome(ssm.delete_patch_baseline, BaselineId=predefined) == "ValidationException"

    def current():
        return ssm.get_patch_baseline_for_patch_group(PatchGroup=group, **system)["BaselineId"]

    assert current() == predefined
    ssm.register_default_patch_baseline(BaselineId=second)
    assert current() == second
    ssm.register_patch_baseline_for_patch_group(BaselineId=first, PatchGroup=group)
    assert (current(), ssm.get_patch_baseline(BaselineId=first)["PatchGroups"]) == (first, [group])
    [mapping] = ssm.describe_patch_groups(Filters=[{"Key": "NAME_PREFIX", "Values": [group]}])["Mappings"]
    assert (mapping["BaselineIdentity"]["BaselineId"], mapping["BaselineIdentity"]["DefaultBaseline"]) == (first, False)
    assert outcome(ssm.register_patch_baseline_for_patch_group, BaselineId=second, PatchGroup=group) == "AlreadyExistsException"
    assert {outcome(ssm.delete_patch_baseline, BaselineId=used) for used in (first, second)} == {"ResourceInUseException"}
    ssm.deregister_patch_baseline_for_patch_group(BaselineId=first, PatchGroup=group)
    ssm.register_default_patch_baseline(BaselineId=predefined)
    assert current() == predefined


def test_only_approved_updates_are_installed_and_a_reboot_completes_them(ssm, node):
    baseline = {"ApprovalRules": rules("approval", ComplianceLevel="HIGH"), "RejectedPatches": ["rejected"]}
    node.prepare("approval", ["server", "feature", "rejected"], **baseline)
    node.repository.publish("library", "1", Section="approval")
    node.repository.publish("server", "2", is_security=True, Section="approval", Depends="library")
    node.repository.publish("feature", "2", Section="approval")
    node.repository.publish("rejected", "2", is_security=True, Section="approval")
    others = {"feature=1": "INSTALLED_OTHER", "rejected=1": "INSTALLED_OTHER"}

    node.patch("Scan")
    assert node.states("approval") == {"server=2": "MISSING", **others}
    summary = node.summary()
    assert (summary["BaselineId"], summary["MissingCount"], summary["SecurityNonCompliantCount"]) == (node.baseline_id, 1, 1)
    assert node.compliance() == ("NON_COMPLIANT", "HIGH")
    assert ssm.describe_patch_group_state(PatchGroup=GROUP)["InstancesWithMissingPatches"] == 1
    for operator, expected in ("GreaterThan", [summary]), ("Equal", []):
        filters = [{"Key": "MissingCount", "Values": ["0"], "Type": operator}]
        assert (
            ssm.describe_instance_patch_states_for_patch_group(PatchGroup=GROUP, Filters=filters)["InstancePatchStates"]
            == expected
        )
    [available] = ssm.describe_available_patches(Filters=[{"Key": "NAME", "Values": ["feature"]}])["Patches"]
    assert (available["Product"], available["Version"]) == ("Debian12", "2")

    node.instance.sudo("touch /run/not-rebooted")
    node.patch("Install")
    assert node.states("approval") == {"server=2": "INSTALLED_PENDING_REBOOT", "library=1": "INSTALLED_PENDING_REBOOT", **others}
    assert node.instance.ssh("test -e /run/not-rebooted").returncode == 0
    node.patch("Install", reboot="RebootIfNeeded")
    assert node.instance.wait_for_ssh().ssh("test -e /run/not-rebooted").returncode == 1
    assert node.states("approval") == {"server=2": "INSTALLED", "library=1": "INSTALLED_OTHER", **others}
    assert (node.summary()["Operation"], node.compliance()[0]) == ("Install", "COMPLIANT")


@pytest.mark.slow
def test_updates_that_fail_do_not_hold_back_the_others(node):
    node.prepare("failure", ["good", "broken", "dependent"], RejectedPatches=["blocked"], RejectedPatchesAction="BLOCK")
    node.repository.publish("blocked", "1", Section="failure")
    node.repository.publish("good", "2", is_security=True, Section="failure")
    node.repository.publish("broken", "2", is_security=True, Section="failure", postinst="echo cannot migrate; exit 1")
    node.repository.publish("dependent", "2", is_security=True, Section="failure", Depends="blocked")
    errors = node.patch("Install", "Failed")["StandardErrorContent"]
    assert errors.startswith("Failed to install: broken, dependent") and "cannot migrate" in errors and "blocks" in errors
    assert node.states("failure") == {"good=2": "INSTALLED_PENDING_REBOOT", "broken=2": "FAILED", "dependent=2": "FAILED"}
    assert (node.summary()["FailedCount"], node.repository.installed_version("dependent")) == (2, "1")

    node.repository.publish("broken", "3", is_security=True, Section="failure")
    node.ssm.update_patch_baseline(BaselineId=node.baseline_id, RejectedPatchesAction="ALLOW_AS_DEPENDENCY")
    node.patch("Install")
    assert sorted(node.states("failure")) == ["blocked=1", "broken=3", "dependent=2", "good=2"]


# It signals to the test that dpkg has reached it, and waits for the test.
WAITING_POSTINST = "echo run >>/srv/{0}.runs; until [ -e /srv/{0}.continue ]; do sleep 0.1; done"


def wait_for_postinst(node, package):
    poll("dpkg", lambda: node.instance.ssh(f"test -e /srv/{package}.runs").returncode == 0)


@pytest.mark.long
def test_an_installation_survives_a_restart_of_the_agent(node):
    node.prepare("restart", ["slow"])
    node.repository.publish("slow", "2", is_security=True, Section="restart", postinst=WAITING_POSTINST.format("slow"))
    command_id = node.send("Install")
    wait_for_postinst(node, "slow")
    node.instance.sudo("systemctl restart amazon-ssm-agent; touch /srv/slow.continue")
    node.wait(command_id)
    assert (node.states("restart"), node.instance.run("cat /srv/slow.runs")) == ({"slow=2": "INSTALLED_PENDING_REBOOT"}, "run")


@pytest.mark.long
def test_an_interrupted_dpkg_is_recovered(node):
    node.prepare("recovery", ["interrupted", "later"])
    node.repository.publish("interrupted", "2", Section="recovery", postinst=WAITING_POSTINST.format("interrupted"))
    node.repository.publish("later", "2", is_security=True, Section="recovery")
    node.instance.sudo("apt-get -qq update; systemd-run --unit=by-hand apt-get -y install interrupted")
    wait_for_postinst(node, "interrupted")
    node.instance.sudo("systemctl kill --signal=KILL by-hand; touch /srv/interrupted.continue")
    node.patch("Install")
    assert node.states("recovery") == {"interrupted=2": "INSTALLED_OTHER", "later=2": "INSTALLED_PENDING_REBOOT"}


def test_a_missing_source_fails_the_scan(node):
    node.instance.sudo("echo 'deb [trusted=yes] file:/srv/missing bookworm main' >/etc/apt/sources.list.d/missing.list")
    errors = node.patch("Scan", "Failed")["StandardErrorContent"]
    node.instance.sudo("rm /etc/apt/sources.list.d/missing.list")
    assert "/srv/missing" in errors
