"""FIS's actions on instances, subnets, databases and caches: each has its effect, and is undone."""

import json

import caches
import databases
import pytest
import redis
from calls import has_standby
from ec2_lab import poll, tcp_rule
from ec2_networks import Network, attempt, greeting, wait_until_dropped, wait_until_reachable
from fis_lab import LONG_DURATION, experiments_of, target
from identities import ONCE, allow, name

pytestmark = pytest.mark.uses("ec2", "elasticache", "rds", "ssm")


@pytest.fixture
def experiments(session):
    with experiments_of(lambda service: session.client(service, config=ONCE)) as experiments:
        yield experiments


@pytest.fixture(scope="module")
def server(fleet):
    return fleet.launch()


def document_parameters(**values):
    return json.dumps(values)


def instances(experiments, *all_instances):
    return target("aws:ec2:instance", *(experiments.arn("ec2", f"instance/{one.id}") for one in all_instances))


def test_a_command_runs_fails_its_action_and_is_cancelled_by_a_stop(experiments, fleet, server):
    role = experiments.role(managed="SSM")

    def send(script, duration=LONG_DURATION):
        document = {
            "documentArn": "arn:aws:ssm:us-east-1::document/AWS-RunShellScript",
            "documentParameters": document_parameters(commands=script),
        }
        return experiments.run(role, "aws:ssm:send-command", instances(experiments, server), duration=duration, **document)

    assert "status Failed" in send("exit 3").wait_for("failed")["state"]["reason"]
    experiment = send("touch /run/began; sleep 1000").wait_until_injected()
    poll("the command", lambda: fleet.run(server, "test -e /run/began")["Status"] == "Success")
    experiment.stop()
    [command] = [one for one in fleet.ssm.list_commands(InstanceId=server.id)["Commands"] if one.get("Comment") == experiment.id]
    assert fleet.wait_for_command(command["CommandId"])["Status"] == "Cancelled"
    send("true", "PT1S").wait_for("completed")


@pytest.mark.no_retry
def test_a_stopped_instance_is_started_again_even_without_the_role(experiments, server):
    victims, stop = instances(experiments, server), "aws:ec2:stop-instances"
    one_way = experiments.role(allow("ec2:StopInstances", "*"))
    assert experiments.run(one_way, stop, victims, startInstancesAfterDuration="PT1S").wait_for("failed")
    assert server.state == "running"

    role = experiments.role(managed="EC2")
    experiment = experiments.run(role, stop, victims, startInstancesAfterDuration=LONG_DURATION).wait_until_injected()
    server.wait_for_state("stopped")
    assert len(experiments.events(experiment, "StopInstances")) == 1
    experiments.delete_role(role)
    experiment.stop()
    assert server.state == "running"


@pytest.mark.long
def test_instances_are_restarted_rebooted_and_terminated_by_tag(experiments, fleet, server):
    role, tags = experiments.role(managed="EC2"), {"experiment": name("tag")}
    victim = fleet.launch(tags)
    victims = target("aws:ec2:instance", resourceTags=tags, filters=[{"path": "State.Name", "values": ["running"]}])
    for action, parameters in (("stop", {"startInstancesAfterDuration": "PT2S"}), ("reboot", {})):
        victim.wait_for_ssh().sudo("touch /run/before")
        experiments.run(role, f"aws:ec2:{action}-instances", victims, **parameters).wait_for("completed")
        poll("a new boot", lambda: victim.wait_for_ssh().ssh("test -e /run/before").returncode == 1)
    experiments.run(role, "aws:ec2:stop-instances", victims).wait_for("completed")
    assert victim.state == "stopped"
    experiments.run(role, "aws:ec2:terminate-instances", target("aws:ec2:instance", resourceTags=tags)).wait_for("completed")
    assert (victim.state, server.state) == ("terminated", "running")


@pytest.mark.long
def test_a_runbook_runs_and_is_stopped_when_it_takes_too_long(experiments, ssm):
    role, document = experiments.role(managed="SSM"), name("runbook")
    content = {
        "schemaVersion": "0.3",
        "parameters": {"Time": {"type": "String"}},
        "mainSteps": [{"name": "sleep", "action": "aws:sleep", "inputs": {"Duration": "{{ Time }}"}}],
    }
    ssm.create_document(Name=document, DocumentType="Automation", Content=json.dumps(content))
    experiments.defer(ssm.delete_document, Name=document)

    def run(time, limit):
        parameters = {
            "documentArn": experiments.arn("ssm", f"document/{document}"),
            "documentParameters": document_parameters(Time=time),
        }
        return experiments.run(role, "aws:ssm:start-automation-execution", maxDuration=limit, **parameters)

    def statuses():
        executions = ssm.describe_automation_executions(Filters=[{"Key": "DocumentNamePrefix", "Values": [document]}])
        return sorted(one["AutomationExecutionStatus"] for one in executions["AutomationExecutionMetadataList"])

    run("PT1S", LONG_DURATION).wait_for("completed")
    assert "maxDuration" in run(LONG_DURATION, "PT1S").wait_for("failed")["state"]["reason"]
    poll("the runbook to stop", lambda: statuses() == ["Cancelled", "Success"])


@pytest.fixture(scope="module")
def site(lab):
    """A subnet, two instances in it, one in another subnet of its zone, and one in another zone."""
    vpc = Network(lab)
    group = vpc.create_group()
    vpc.allow(group, tcp_rule(7000))
    subnets = {number: vpc.create_subnet(number, zone) for number, zone in ((1, "a"), (2, "a"), (3, "b"))}
    servers = [vpc.run_server(subnets[number], group, f"10.20.{number}.{10 + i}") for i, number in enumerate((1, 1, 2, 3))]
    for one in servers:
        wait_until_reachable(one, "127.0.0.1", 7000)
    return subnets[1], *servers


@pytest.mark.long
@pytest.mark.parametrize(
    ("scope", "passes"),
    [
        ("all", {"near": False, "far": False, "public": False}),
        ("availability-zone", {"near": True, "far": False, "public": True}),
        ("vpc", {"near": True, "far": True, "public": False}),
    ],
)
def test_a_disrupted_subnet_loses_the_traffic_of_its_scope(experiments, site, scope, passes):
    subnet, victim, neighbour, near, far = site
    # It can't be reached by ssh meanwhile, so it notes what it reaches by itself.
    probes = {"neighbour": neighbour.private_address, "near": near.private_address, "far": far.private_address}
    addresses = " ".join(f"{address}/7000" for address in probes.values())
    loop = (
        f"while sleep 0.2; do for to in {addresses} 169.254.169.251/80; do "
        'timeout 1 bash -c ": </dev/tcp/$to" && printf 1 || printf 0; done; echo; done >/run/probes'
    )
    victim.sudo("cat >/run/probe; systemd-run --unit probe bash /run/probe", loop)
    experiments.cleanups.callback(victim.sudo, "systemctl stop probe")
    victims = target("aws:ec2:subnet", experiments.arn("ec2", f"subnet/{subnet}"))
    role = experiments.role(managed="Network")
    experiment = experiments.run(role, "aws:network:disrupt-connectivity", victims, scope=scope, duration=LONG_DURATION)
    experiment.wait_until_injected()

    clients = {"near": near, "far": far}
    if not passes["public"]:
        poll("the public address to close", lambda: greeting(victim.public_address, 7000) is None)
    for role_name, client in sorted(clients.items(), key=lambda item: passes[item[0]]):
        (wait_until_reachable if passes[role_name] else wait_until_dropped)(client, victim.private_address, 7000)
    assert bool(greeting(victim.public_address, 7000)) == passes["public"]
    wait_until_reachable(near, far.private_address, 7000)
    # These attempts time out, which gives the victim the time for a complete round of its own.
    for _ in range(7):
        assert attempt(far, "10.20.1.200", 7000).startswith("failed:")

    experiment.stop()
    for client in clients.values():
        wait_until_reachable(client, victim.private_address, 7000)
    poll("the public address to open", lambda: greeting(victim.public_address, 7000))
    expected = "1" + "".join(str(int(passes[peer])) for peer in ("near", "far", "public"))
    assert expected in victim.wait_for_ssh().run("cat /run/probes").split()


@pytest.mark.long
def test_a_database_fails_over_to_its_standby(experiments):
    rds = experiments.client("rds")
    database = databases.create(rds, MultiAZ=True)
    experiments.cleanups.callback(databases.delete, rds, database)
    before = poll("a standby", lambda: (one := databases.describe(rds, database)).get("SecondaryAvailabilityZone") and one)
    victims = target(
        "aws:rds:db", before["DBInstanceArn"], parameters={"availabilityZoneIdentifiers": before["AvailabilityZone"]}
    )
    experiments.run(experiments.role(managed="RDS"), "aws:rds:reboot-db-instances", victims, forceFailover="true").wait_for(
        "completed"
    )
    after = databases.describe(rds, database)
    assert (after["DBInstanceStatus"], after["AvailabilityZone"]) == ("available", before["SecondaryAvailabilityZone"])


def test_a_cache_loses_one_zone_while_others_on_its_hosts_keep_running(experiments):
    elasticache, zones = experiments.client("elasticache"), ["us-east-1a", "us-east-1b"]
    members = {"PreferredCacheClusterAZs": zones, "NumCacheClusters": 2, "AutomaticFailoverEnabled": True, "MultiAZEnabled": True}
    tags = {"experiment": name("tag")}
    victim = caches.make(elasticache, **members, Tags=[{"Key": key, "Value": value} for key, value in tags.items()])
    experiments.defer(elasticache.delete_replication_group, ReplicationGroupId=victim)
    bystander = caches.make(elasticache, **members)
    experiments.defer(elasticache.delete_replication_group, ReplicationGroupId=bystander)

    def roles(group):
        nodes = caches.described(elasticache, group)["NodeGroups"][0]["NodeGroupMembers"]
        return [node["CurrentRole"] for node in sorted(nodes, key=lambda node: node["PreferredAvailabilityZone"])]

    def execute(*command):
        endpoint = caches.described(elasticache, victim)["NodeGroups"][0]["PrimaryEndpoint"]
        try:
            with redis.Redis(endpoint["Address"], endpoint["Port"], socket_timeout=5) as client:
                return client.execute_command(*command)
        except redis.RedisError:
            return None

    poll("a standby", lambda: has_standby(victim))
    poll("a write", lambda: execute("INCR", "before"))
    poll("a replica that has it", lambda: execute("WAIT", 1, 100) and execute("INFO", "replication")["slave0"]["offset"])
    victims = target("aws:elasticache:replicationgroup", resourceTags=tags, parameters={"availabilityZoneIdentifier": "use1-az1"})
    role = experiments.role(allow("elasticache:InterruptClusterAzPower", "*"))
    experiment = experiments.run(role, "aws:elasticache:replicationgroup-interrupt-az-power", victims, duration=LONG_DURATION)
    experiment.wait_until_injected()
    poll("a failover", lambda: roles(victim) == ["unavailable", "primary"])
    poll("a write to the new primary", lambda: execute("INCR", "after"))
    assert poll("the earlier write", lambda: execute("GET", "before")) == b"1"
    assert roles(bystander) == ["primary", "replica"]

    other_zone = victims | {"parameters": {"availabilityZoneIdentifier": zones[1]}}
    second = experiments.run(role, "aws:elasticache:interrupt-cluster-az-power", other_zone, duration=LONG_DURATION)
    assert "interrupted already" in second.wait_for("failed")["state"]["reason"]
    assert roles(victim) == ["unavailable", "primary"]
    experiment.stop()
    poll("the node to return", lambda: roles(victim) == ["replica", "primary"])
    caches.available(elasticache, victim)
