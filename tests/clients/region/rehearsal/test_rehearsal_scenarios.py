"""The scenarios, by command, by the plugin and in FIS, and the actions of AWS's scenario of a power interruption."""

import json
import pathlib
import re
import subprocess

import caches
import databases
import psycopg
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError, ReadTimeoutError
from calls import chaos, has_standby, outcome
from ec2_lab import BASE_IMAGE, Lab, poll
from ec2_volumes import attach, create_volume
from fis_lab import LONG_DURATION, experiments_of, target
from identities import ONCE, allow
from own_region import BREAKWATER
from rehearsal_lab import new_account
from scaling_lab import Group

pytestmark = pytest.mark.uses("dynamodb", "ec2", "ec2-autoscaling", "elasticache", "fis", "rds", "sns")

EXAMPLES = pathlib.Path(__file__).parents[4] / "docs/examples/scenarios"
ZONE, OTHER_ZONE = "us-east-1b", "us-east-1c"
NO_CAPACITY = "InsufficientInstanceCapacity"
# It counts its synced writes to the volume, and beside them the time in which it could have written.
WRITER = """
while sleep 0.1; do echo >>/run/ticks; done &
while sleep 0.1; do date >>/mnt/log && sync /mnt/log && echo >>/run/writes; done
"""
WRITER_UNIT = "[Unit]\nRequiresMountsFor=/mnt\n[Service]\nExecStart=/bin/bash /writer\n[Install]\nWantedBy=multi-user.target\n"


def clients_of(account):
    return lambda service: account.client(service, config=ONCE)


def launch(ec2, zone):
    request = {"ImageId": BASE_IMAGE, "InstanceType": "t3.nano", "MinCount": 1, "MaxCount": 1}
    return outcome(ec2.run_instances, **request, Placement={"AvailabilityZone": zone})


def running_faults(account):
    return [(fault.action, fault.target) for fault in account.region.client.list_faults(account.id)]


def timeline(account):
    return [event.text for event in account.region.client.get_timeline(account=account.id)]


@pytest.fixture(scope="module")
def writer(rehearsal_module_account):
    """An instance that writes to a data volume from each boot on, and that volume's id."""
    with Lab(rehearsal_module_account.client("ec2", config=ONCE)) as lab:
        [instance] = lab.run_instances(1, ZONE)
        volume = create_volume(lab, ZONE)
        attach(instance.wait_for_ssh(), volume, "/dev/sdf")
        instance.sudo("cat >/writer", WRITER)
        instance.sudo(
            "cat >/etc/systemd/system/writer.service; mkfs -q -t ext4 /dev/sdf; mount /dev/sdf /mnt;"
            "echo '/dev/sdf /mnt ext4 defaults 0 0' >>/etc/fstab; systemctl enable --now writer; sync /writer /etc/fstab; sync",
            WRITER_UNIT,
        )
        yield instance, volume


def counts(instance):
    return [int(instance.run(f"cat /run/{name} 2>/dev/null | wc -l")) for name in ("writes", "ticks")]


def wait_until_stalled(instance):
    """Returns the number of writes, once it hasn't changed for 20 ticks."""
    since = counts(instance)

    def has_stalled():
        current = counts(instance)
        if current[0] != since[0]:
            since[:] = current
        return current[1] >= since[1] + 20

    poll("the writes to stall", has_stalled)
    return since[0]


def volume_status(instance, volume):
    return instance.ec2.describe_volume_status(VolumeIds=[volume])["VolumeStatuses"][0]["VolumeStatus"]["Status"]


def test_a_power_interruption_stops_the_instances_of_one_account(rehearsal_module_account, writer):
    account, (instance, _) = rehearsal_module_account, writer
    instance.sudo("touch /run/first-boot")
    with account.faults.zone_power_interruption(ZONE):
        assert instance.wait_for_state("stopped").describe()["StateReason"]["Code"] == "Server.PowerInterruption"
        assert outcome(instance.ec2.start_instances, InstanceIds=[instance.id]) == NO_CAPACITY
        assert launch(instance.ec2, ZONE) == NO_CAPACITY
        with new_account(account.region) as other:
            assert launch(other.client("ec2"), ZONE) == "OK"
    assert instance.state == "running"
    instance.wait_for_ssh().run("test ! -e /run/first-boot")
    assert any(text.startswith("end of zone-power-interruption az-b") for text in timeline(account))


@pytest.mark.parametrize("is_rehearsed", [False, pytest.param(True, marks=pytest.mark.long)])
def test_a_power_interruption_fails_over_a_database_and_a_cache(rehearsal_account, is_rehearsed):
    rds, elasticache = rehearsal_account.client("rds"), rehearsal_account.client("elasticache")
    database = databases.create(rds, MultiAZ=True)
    zones = databases.has_standby(rds, database)
    cache = caches.make(elasticache, PreferredCacheClusterAZs=zones, NumCacheClusters=2, AutomaticFailoverEnabled=True)
    poll("the cache's standby", lambda: has_standby(cache))
    endpoint = databases.describe(rds, database)["Endpoint"]

    def query(statement):
        address = {"host": endpoint["Address"], "port": endpoint["Port"], "dbname": "shop", "connect_timeout": 5}
        try:
            with psycopg.connect(**address, user="app", password=databases.PASSWORD) as connection:
                return connection.execute(statement).rowcount
        except psycopg.OperationalError:
            return None

    def cache_roles():
        nodes = caches.described(elasticache, cache)["NodeGroups"][0]["NodeGroupMembers"]
        return [node["CurrentRole"] for zone in zones for node in nodes if node["PreferredAvailabilityZone"] == zone]

    poll("a write", lambda: query("CREATE TABLE stock AS SELECT generate_series(1, 100) AS item"))
    if is_rehearsed:
        mode = rehearsal_account.rehearsal(scale=0.1)
    with rehearsal_account.faults.zone_power_interruption(zones[0]):
        poll("the cache's failover", lambda: cache_roles() == ["unavailable", "primary"])
        poll("the database's failover", lambda: databases.zones(rds, database) == (zones[1], None))
        assert poll("a write", lambda: query("UPDATE stock SET item = 0")) == 100
    assert databases.zones(rds, database) == zones[::-1]
    poll("the cache's node to return", lambda: cache_roles() == ["replica", "primary"])
    if is_rehearsed:
        assert {"rds-outage", "cache-node-loss"} <= {delay.behaviour for delay in mode.delays()}


def test_an_experiment_pauses_a_volume_and_resumes_it(rehearsal_module_account, writer):
    instance, volume = writer
    poll("a write", lambda: counts(instance)[0])
    with experiments_of(clients_of(rehearsal_module_account)) as experiments:
        volumes = target("aws:ec2:ebs-volume", experiments.arn("ec2", f"volume/{volume}"))
        role = experiments.role(allow("ec2:PauseVolumeIO", "*"))
        experiment = experiments.run(role, "aws:ebs:pause-volume-io", volumes, duration=LONG_DURATION).wait_until_injected()
        writes = wait_until_stalled(instance)
        assert volume_status(instance, volume) == "impaired"
        assert counts(instance)[0] == writes
        experiment.stop()
    poll("the writes to continue", lambda: counts(instance)[0] > writes)
    assert volume_status(instance, volume) == "ok"


def test_an_api_outage_fails_calls_and_holds_up_auto_scaling(rehearsal_account, session):
    account = rehearsal_account
    ec2, dynamodb = account.client("ec2", config=ONCE), account.client("dynamodb", config=ONCE)
    impatient = account.client("sns", config=Config(read_timeout=1, retries={"total_max_attempts": 1}))
    group = Group(account.client, 0)

    def hangs():
        try:
            assert outcome(impatient.list_topics) == "ServiceUnavailable"
        except ReadTimeoutError:
            return True
        return False

    with account.faults.api_outage():
        poll("a call that hangs", hangs)
        poll("a call that fails at once", lambda: not hangs())
        assert outcome(dynamodb.list_tables) == outcome(session.client("sns", config=ONCE).list_topics) == "OK"

    printed = chaos("scenario", "api-outage", "ec2", "--hang-ms", "0", "--account", account.id)
    assert "for 1800 s" in printed
    assert outcome(ec2.describe_instances) == "Unavailable"
    group.call("set_desired_capacity", DesiredCapacity=1)
    group.wait_until("an attempt to launch", group.activities)
    # Another scenario's time passes meanwhile, which is more than a launch takes.
    account.faults.name_without_addresses("dynamodb", seconds=3).wait()
    assert group.states() == {}
    assert "ended an API outage" in chaos("clear", re.findall(r"fault-\w+", printed)[0])
    group.wait_until("the launch", group.instances_in_ec2)


def test_the_command_lists_starts_and_ends_scenarios(rehearsal_account):
    account = rehearsal_account
    assert "slow-zone ZONE [--delay-ms MS] [--loss-percent N]" in chaos("scenario")
    with pytest.raises(subprocess.CalledProcessError) as refusal:
        chaos("scenario", "slow-zone", "az-z", "--account", account.id)
    assert "the zones are az-a, az-b, az-c" in refusal.value.stderr
    with account.rehearsal("pages", scale=0.5):
        printed = chaos("scenario", "slow-zone", ZONE, "--account", account.id)
    description = f"slow-zone az-b (200 ms, 15 % loss) in account {account.id}"
    assert printed.startswith(f"{description}, for 900 s")
    assert description in subprocess.run([BREAKWATER, "status"], capture_output=True, text=True, check=False).stdout
    assert chaos("clear", re.findall(r"fault-\w+", printed)[0]) == f"ended {description}\n"
    poll("the timeline", lambda: {description, f"end of {description}"} <= set(timeline(account)))

    chaos("scenario", "zone-power-interruption", "az-b", "--account", account.id)
    chaos("scenario", "api-outage", "all", "--account", account.id)
    assert sorted(running_faults(account)) == [("api-outage", "all"), ("zone-power-interruption", "az-b")]
    account.reset()
    assert running_faults(account) == []


def test_the_manual_s_templates_run_each_scenario(rehearsal_account):
    expected = {"zone-power-interruption": "az-b", "slow-zone": "az-b", "api-outage": "default"}
    expected["name-without-addresses"] = "dynamodb"
    assert {path.stem for path in EXAMPLES.iterdir()} == set(expected)
    with experiments_of(clients_of(rehearsal_account)) as experiments:
        role = experiments.role(allow("breakwater:InjectFault", "arn:aws:breakwater:*:*:account/*"))
        for name, victim in expected.items():
            template = json.loads((EXAMPLES / f"{name}.json").read_text())
            experiment = experiments.start(experiments.template(role, **template)).wait_until_injected("scenario")
            assert running_faults(rehearsal_account) == [(name, victim)]
            experiment.stop()
            assert running_faults(rehearsal_account) == []
        refused = experiments.run(experiments.role(), "aws:breakwater:api-outage", duration="PT1M").wait_for("failed")
        assert "breakwater:InjectFault" in refused["state"]["reason"]
        with pytest.raises(ClientError, match="aws:breakwater:slow-zone"):
            experiments.run(role, "aws:ecs:task-network-latency", duration="PT1M")


@pytest.mark.long
def test_a_volume_stalls_after_an_interruption_and_its_instance_can_still_stop(rehearsal_module_account, writer):
    instance, volume = writer
    with rehearsal_module_account.faults.zone_power_interruption(ZONE, seconds=5, recovery_seconds=900):
        poll("the recovery", lambda: volume_status(instance, volume) == "impaired")
        wait_until_stalled(instance.wait_for_ssh())
        writes = wait_until_stalled(instance.stop().start())
    poll("the writes to continue", lambda: counts(instance)[0] > writes)


@pytest.mark.long
def test_a_template_with_the_actions_of_aws_s_scenario_moves_a_group_to_another_zone(rehearsal_account):
    tags = {"AzImpairmentPower": "IceAsg"}
    group_tags = [{"Key": key, "Value": value, "PropagateAtLaunch": True} for key, value in tags.items()]
    group = Group(rehearsal_account.client, 2, AvailabilityZones=[ZONE, OTHER_ZONE], Tags=group_tags)
    group.wait_for_size(2)
    assert group.spread() == [0, 1, 1]
    in_zone = [{"path": "Placement.AvailabilityZone", "values": [ZONE]}]
    capacity = {"availabilityZoneIdentifiers": ZONE, "duration": LONG_DURATION, "percentage": "100"}
    stop = {"startInstancesAfterDuration": LONG_DURATION, "completeIfInstancesTerminated": "true"}

    def action(action_id, key, name, parameters):
        return {"actionId": action_id, "targets": {key: name}, "parameters": parameters}

    with experiments_of(clients_of(rehearsal_account)) as experiments:
        launcher, ec2 = experiments.application("ec2")
        targets = {
            "group": target("aws:ec2:autoscaling-group", resourceTags=tags),
            "instances": target("aws:ec2:instance", resourceTags=tags, filters=in_zone),
            "launcher": target("aws:iam:role", launcher),
            "no-role": target("aws:iam:role", resourceArns=[]),
            "cluster": target("aws:rds:cluster", resourceTags=tags, parameters={"writerAvailabilityZoneIdentifiers": ZONE}),
        }
        actions = {
            "a-group": action("aws:ec2:asg-insufficient-instance-capacity-error", "AutoScalingGroups", "group", capacity),
            "b-launcher": action("aws:ec2:api-insufficient-instance-capacity-error", "Roles", "launcher", capacity),
            "c-no-role": action("aws:ec2:api-insufficient-instance-capacity-error", "Roles", "no-role", capacity),
            "d-cluster": action("aws:rds:failover-db-cluster", "Clusters", "cluster", {}),
            "e-stop": action("aws:ec2:stop-instances", "Instances", "instances", stop),
        }
        injects = allow("ec2:InjectApiError", "*") | {
            "Condition": {"ForAnyValue:StringLike": {"ec2:FisActionId": "aws:ec2:*-insufficient-instance-capacity-error"}}
        }
        role, options = experiments.role(injects, managed="EC2"), {"emptyTargetResolutionMode": "skip"}
        experiment = experiments.start(experiments.template(role, actions, targets=targets, experimentOptions=options))
        statuses = experiment.wait_until_injected("e-stop").describe()["actions"]
        assert [statuses[name]["state"]["status"] for name in actions] == ["running", "running", "skipped", "skipped", "running"]
        group.wait_until("both instances in the other zone", lambda: group.spread() == [0, 0, 2])
        assert any("sufficient capacity" in activity.get("StatusMessage", "") for activity in group.activities())
        assert (launch(ec2, ZONE), launch(ec2, OTHER_ZONE), launch(group.ec2, ZONE)) == (NO_CAPACITY, "OK", "OK")
        experiment.stop()
        poll("the capacity to return", lambda: launch(ec2, ZONE) == "OK")


@pytest.mark.long
def test_a_group_replaces_what_a_power_interruption_stops(rehearsal_account):
    group = Group(rehearsal_account.client, 2, AvailabilityZones=[ZONE, OTHER_ZONE])
    group.wait_for_size(2)
    with rehearsal_account.faults.zone_power_interruption(ZONE):
        group.wait_until("both instances in the other zone", lambda: group.spread() == [0, 0, 2])
        assert any("sufficient capacity" in activity.get("StatusMessage", "") for activity in group.activities())


@pytest.mark.long
@pytest.mark.no_retry
def test_a_scenario_ends_on_time_although_the_leader_and_the_compute_node_die(rehearsal_module_account, writer):
    instance, volume = writer
    faults = rehearsal_module_account.faults
    scenario = faults.zone_power_interruption(ZONE, seconds=15, recovery_seconds=900)
    instance.wait_for_state("stopped")
    faults.restart("meta-leader").end()
    wait_until_stalled(instance.wait_for_ssh())
    faults.kill_node(instance.host).end()
    wait_until_stalled(instance.wait_for_ssh())
    faults.restart(instance.host).end()
    writes = wait_until_stalled(instance.wait_for_ssh())
    scenario.end()
    poll("the writes to continue", lambda: counts(instance)[0] > writes)
    assert volume_status(instance, volume) == "ok"
