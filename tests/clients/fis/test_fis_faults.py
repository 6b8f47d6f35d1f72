"""FIS's actions on hosts and zones, and experiments whose control node dies."""

import pytest
from botocore.exceptions import BotoCoreError
from calls import make_table, outcome
from ec2_lab import poll
from fis_lab import LONG_DURATION, experiments_of, target
from identities import allow
from own_region import OwnRegion, retried

pytestmark = pytest.mark.uses("dynamodb")

KEY = {"pk": {"S": "a"}}


@pytest.fixture(scope="module")
def region():
    region = OwnRegion()
    try:
        region.up()
        yield region
    finally:
        region.remove()


@pytest.fixture
def experiments(region):
    region.wait_whole()
    with experiments_of(region.client) as experiments:
        yield experiments


def hosts(experiments, *names):
    return target("aws:breakwater:host", *(experiments.arn("breakwater", f"host/{name}") for name in names))


def is_ready(region, host):
    return region.status()[host].get("ready")


@pytest.mark.no_retry
def test_faults_are_undone_after_the_experiment_has_killed_its_own_leader(region, experiments):
    dynamodb, leader, alarm = region.client("dynamodb"), region.meta_leader(), experiments.alarm()
    table, lasting = make_table(dynamodb), {"duration": LONG_DURATION}

    def write():
        try:
            return outcome(dynamodb.put_item, TableName=table, Item=KEY)
        except BotoCoreError:
            return None

    template_id = experiments.template(
        experiments.role(allow(["breakwater:InjectFault", "fis:InjectApiThrottleError"], "*")),
        {
            "fault": {"actionId": "aws:breakwater:kill-hosts", "parameters": lasting, "targets": {"Hosts": "leader"}},
            "throttle": {"actionId": "aws:breakwater:throttle-tables", "parameters": lasting, "targets": {"Tables": "table"}},
        },
        targets={
            "leader": hosts(experiments, leader),
            "table": target("aws:dynamodb:table", experiments.arn("dynamodb", f"table/{table}")),
        },
        stopConditions=[{"source": "aws:cloudwatch:alarm", "value": alarm}],
    )
    experiment = experiments.start(template_id).wait_until_injected().wait_until_injected("throttle")
    assert not is_ready(region, leader)
    poll("throttling", lambda: write() == "ThrottlingException")

    retried(lambda: experiments.set_alarm(alarm, "ALARM"))
    experiment.wait_for("stopped")
    poll("writes", lambda: write() == "OK")
    region.wait_whole()
    assert len(experiments.events(experiment, "InjectFault")) >= 1


@pytest.mark.no_retry
def test_the_role_needs_the_permission_on_every_host_of_a_zone(region, experiments):
    role = experiments.role(allow("breakwater:InjectFault", experiments.arn("breakwater", "host/dynamo-*")))
    zone = target("aws:breakwater:zone", resourceTags={"Name": "us-east-1c"})
    failed = experiments.run(role, "aws:breakwater:kill-zones", zone, duration=LONG_DURATION).wait_for("failed")
    assert "not authorized to perform: breakwater:InjectFault" in failed["state"]["reason"]
    assert all(host.get("ready") for name, host in region.status().items() if name.startswith(("dynamo", "control")))


@pytest.mark.long
@pytest.mark.parametrize(("action", "shown"), [("pause", None), ("cut", "cut"), ("slow", "slow"), ("fill-disk", "disk")])
def test_each_fault_of_a_host_is_applied_and_undone(region, experiments, action, shown):
    victims = target("aws:breakwater:host", resourceTags={"Kind": "dynamo-node", "AvailabilityZone": "us-east-1b"})
    parameters = {"duration": LONG_DURATION} | ({"delayMilliseconds": "50"} if action == "slow" else {})
    role = experiments.role(allow("breakwater:InjectFault", "*"))
    experiment = experiments.run(role, f"aws:breakwater:{action}-hosts", victims, **parameters).wait_until_injected()
    host = experiment.resolved_arns()[0].rsplit("/", 1)[1]
    poll("the fault in the status", lambda: shown in region.table() if shown else not is_ready(region, host))
    experiment.stop()
    region.wait_whole()
    assert not shown or shown not in region.table()


@pytest.mark.long
def test_faults_end_on_time_while_no_control_node_leads(region, experiments):
    zones = target("aws:breakwater:zone", *(experiments.arn("breakwater", f"zone/us-east-1{zone}") for zone in "ab"))
    role = experiments.role(allow("breakwater:InjectFault", "*"))
    experiment = experiments.run(role, "aws:breakwater:kill-zones", zones, duration="PT15S")
    poll("both zones to die", lambda: not is_ready(region, "control-node-a1") and not is_ready(region, "control-node-b1"))
    experiment.wait_for("completed")
    region.wait_whole()
