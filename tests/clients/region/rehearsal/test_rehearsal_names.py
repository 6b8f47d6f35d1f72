"""DNS names that move: rds-address, cache-address, alb-addresses, the names of services, and `breakwater with-names`."""

import contextlib
import json
import os
import pathlib
import shutil
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import time
import urllib.parse

import beanstalk_lab
import databases
import psycopg
import pytest
import redis
from calls import chaos
from ec2_lab import Lab, killed, tcp_rule
from own_region import BREAKWATER
from rehearsal_lab import new_account
from socket_probes import Probes

from breakwater import BreakwaterError, wait_for  # isort: skip

pytestmark = pytest.mark.uses("ec2", "elasticache", "elasticbeanstalk", "elasticloadbalancing", "rds")

PORT = 7105
NOBODY = 65534
NO_SUCH_NAME, REFUSED = 3, 5
# glibc would pass a name that the hosts file lacks on to the machine's name server.
NO_NAME_SERVER = {"RES_OPTIONS": "attempts:0"}
# Evaluates each line of its input, and prints the result or the error.
INTERPRETER = """
import json, sys
names = {}
exec("import boto3, botocore.config, os, psycopg, redis, socket", names)
for line in sys.stdin:
    try:
        result = eval(line, names)
    except Exception as error:
        result = type(error).__name__
    print(json.dumps(result, default=str), flush=True)
"""


@contextlib.contextmanager
def wrapped_python(account, **variables):
    """Yields a function that evaluates an expression in one process under the wrapper."""
    command = account.with_names([sys.executable, "-c", INTERPRETER])
    environment = account.environment() | NO_NAME_SERVER | variables
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=environment) as process:

        def evaluate(expression):
            print(expression, file=process.stdin, flush=True)
            return json.loads(process.stdout.readline())

        yield evaluate


def query(account, name):
    """Returns the edge's addresses with their TTLs, or its error code."""
    endpoint = urllib.parse.urlsplit(account.region.endpoint)
    question = b"".join(bytes([len(label)]) + label.encode() for label in [*name.split("."), ""]) + b"\0\1\0\1"
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(30)
        client.sendto(b"\0\7\1\0\0\1" + bytes(6) + question, (endpoint.hostname, endpoint.port))
        response = client.recv(512)
    records = struct.iter_unpack("!6xI2x4s", response[12 + len(question) :])
    return response[3] & 15 or {socket.inet_ntoa(address): ttl for ttl, address in records}


def resolve(account, name, until=bool):
    return set(wait_for(lambda: query(account, name), lambda found: isinstance(found, dict) and until(set(found)), what=name))


def attempt(address, port):
    try:
        socket.create_connection((address, port), timeout=1).close()
    except TimeoutError:
        return "hangs"
    except ConnectionRefusedError:
        return "refused"
    return "accepted"


def wait_for_attempts(addresses, port, result):
    wait_for(lambda: {attempt(address, port) for address in addresses}, {result}.__eq__)


def serves(address):
    with socket.create_connection((address, PORT), timeout=30) as connection:
        connection.sendall(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n")
        return connection.recv(100).startswith(b"HTTP/1.1 200")


def create_balancer(account):
    ec2, elb = account.client("ec2"), account.client("elbv2")
    subnets = sorted(ec2.describe_subnets()["Subnets"], key=lambda subnet: subnet["AvailabilityZone"])[:2]
    group = ec2.create_security_group(GroupName="web", Description="web")["GroupId"]
    ec2.authorize_security_group_ingress(GroupId=group, IpPermissions=[tcp_rule(PORT)])
    balancer = elb.create_load_balancer(Name="web", Subnets=[one["SubnetId"] for one in subnets], SecurityGroups=[group])
    action = {"Type": "fixed-response", "FixedResponseConfig": {"StatusCode": "200"}}
    arn = balancer["LoadBalancers"][0]["LoadBalancerArn"]
    elb.create_listener(LoadBalancerArn=arn, Protocol="HTTP", Port=PORT, DefaultActions=[action])
    return balancer_name(account)


def balancer_name(account):
    return account.client("elbv2").describe_load_balancers(Names=["web"])["LoadBalancers"][0]["DNSName"]


@pytest.mark.smoke("breakwater with-names")
def test_the_wrapper_becomes_the_command_and_leaves_nothing_behind(rehearsal_account, tmp_path):
    account, before = rehearsal_account, pathlib.Path("/etc/hosts").read_bytes()
    environment = os.environ | {"TMPDIR": str(tmp_path)}
    script = 'echo $$; grep -c breakwater.internal /etc/hosts; read -r line; exit "$line"'
    for ending, code in ((lambda it: it.communicate("7\n"), 7), (lambda it: it.terminate(), -signal.SIGTERM)):
        command = account.with_names(["sh", "-c", script])
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=environment) as process:
            assert int(process.stdout.readline()) == process.pid
            assert int(process.stdout.readline()) > 0
            assert pathlib.Path("/etc/hosts").read_bytes() == before
            ending(process)
            assert process.wait() == code
    assert subprocess.run(account.with_names(["no-such-program"]), capture_output=True, env=environment).returncode == 127
    wait_for(lambda: not list(tmp_path.iterdir()), what="the hosts files to be deleted")
    assert (query(account, "www.example"), query(account, "none.breakwater.internal")) == (REFUSED, NO_SUCH_NAME)


@pytest.mark.skipif(os.geteuid() != 0, reason="the other tests already run as an ordinary user")
def test_an_ordinary_user_keeps_its_uid_under_the_wrapper(rehearsal_region):
    folder = rehearsal_region.folder
    with tempfile.TemporaryDirectory() as root:
        # The user can enter neither the region's folder nor, perhaps, the program's.
        os.chmod(root, 0o755)
        own = pathlib.Path(root, folder.name)
        own.mkdir()
        own.joinpath("region.json").write_text(folder.joinpath("region.json").read_text())
        account = json.loads(own.joinpath("region.json").read_text())["account"]
        shutil.copy(BREAKWATER, root)
        script = f"id -u; getent ahostsv4 kms-{account}.us-east-1.breakwater.internal"
        command = [f"{root}/breakwater", "with-names", f"--root={root}", f"--name={folder.name}", "sh", "-c", script]
        environment = {"PATH": os.defpath, **NO_NAME_SERVER}
        done = subprocess.run(command, user=NOBODY, group=NOBODY, extra_groups=[], cwd="/", env=environment, capture_output=True)
    assert done.stdout.split()[:2] == [str(NOBODY).encode(), b"127.0.0.1"], done.stderr


def test_a_service_s_name_loses_its_addresses_in_one_account(rehearsal_account, rehearsal_region):
    account = rehearsal_account
    new_client = "boto3.client({!r}, config=botocore.config.Config(retries={{'total_max_attempts': 1}}))"
    list_tables = new_client.format("dynamodb") + ".list_tables()['TableNames']"
    https = {"AWS_ENDPOINT_URL": account.region.endpoint.replace("http:", "https:")}
    with new_account(rehearsal_region) as other, wrapped_python(account, **https) as own, wrapped_python(other) as others:
        url = own(f"(connected := {new_client.format('dynamodb')}).meta.endpoint_url")
        assert url.startswith(f"https://dynamodb-{account.id}.us-east-1.breakwater.internal:")
        wait_for(lambda: own("connected.list_tables()['TableNames']"), [].__eq__)
        with account.faults.name_without_addresses("dynamodb"):
            wait_for(lambda: own(list_tables), lambda result: result == "EndpointConnectionError")
            assert query(account, urllib.parse.urlsplit(url).hostname) == {}
            assert own("connected.list_tables()['TableNames']") == []
            assert own(new_client.format("sts") + ".get_caller_identity()['Account']") == account.id
            assert others(list_tables) == []
        wait_for(lambda: own(list_tables), lambda result: result == [])


def test_a_load_balancer_s_addresses_are_replaced(rehearsal_account, rehearsal_region):
    account = rehearsal_account
    constant = create_balancer(account)
    with pytest.raises(BreakwaterError, match="alb-addresses"):
        account.faults.replace_addresses("web")
    with account.rehearsal("alb-addresses", scale=0.05) as mode, wrapped_python(account) as evaluate:
        name = balancer_name(account)
        first = resolve(account, name, lambda addresses: len(addresses) == 2)
        assert constant not in first and set(query(account, name).values()) == {3}
        wait_for(lambda: all(serves(address) for address in {constant, *first}))
        with pytest.raises(BreakwaterError, match="no load balancer"):
            account.faults.replace_addresses("other")
        with new_account(rehearsal_region) as other, pytest.raises(BreakwaterError, match="not authorized"):
            type(account.region.client)(account.region.endpoint, other.key, "us-east-1").inject_fault(
                "replace-addresses", "web", Account=account.id
            )

        assert "go silent in 6 s" in chaos("replace-addresses", "web", "--account", account.id)
        second = resolve(account, name, lambda addresses: len(addresses) == 2 and not addresses & first)
        wait_for(lambda: set(evaluate(f"socket.gethostbyname_ex({name!r})[2]")), second.__eq__)
        wait_for_attempts(first, PORT, "hangs")
        assert all(serves(address) for address in {constant, *second})
        assert wait_for(lambda: [delay.seconds for delay in mode.delays("alb-addresses")]) == [6]

    assert balancer_name(account) == constant
    resolve(account, name, {constant}.__eq__)
    wait_for(lambda: all(serves(address) for address in first | second))


def test_the_names_of_a_database_and_a_cache_move_in_a_failover(rehearsal_account):
    account = rehearsal_account
    rds, elasticache, ca = account.client("rds"), account.client("elasticache"), account.region.client.ca_file
    create_cache(elasticache)
    instance = databases.create(rds, MultiAZ=True, Port=5432, EnableIAMDatabaseAuthentication=True)
    constant = databases.describe(rds, instance)["Endpoint"]["Address"]
    wait_for(lambda: describe_cache(elasticache)["Status"] == "available")
    behaviours = ("rds-address", "cache-address", "cache-role-change")
    with account.rehearsal(*behaviours), wrapped_python(account) as evaluate:
        name = databases.describe(rds, instance)["Endpoint"]["Address"]
        options = {"host": name, "user": "app", "password": databases.PASSWORD, "dbname": "shop", "connect_timeout": 10}
        options |= {"sslmode": "verify-full", "sslrootcert": ca, "autocommit": True}

        def run_sql(sql, **more):
            return evaluate(f"psycopg.connect(**{options | more!r}).execute({sql!r}).statusmessage")

        first = resolve(account, name)
        assert constant not in first and set(query(account, name).values()) == {5}
        assert run_sql("CREATE USER reader; GRANT rds_iam TO reader") == "CREATE ROLE"
        assert run_sql("SELECT 1", user="reader", password=rds.generate_db_auth_token(name, 5432, "reader")) == "SELECT 1"
        account.faults.failover(instance)
        resolve(account, name, lambda addresses: addresses != first)
        wait_for(lambda: run_sql("CREATE TABLE IF NOT EXISTS a ()"), "CREATE TABLE".__eq__, ignore=())
        wait_for_attempts(first, 5432, "hangs")
        assert attempt(constant, 5432) == "accepted"

        def write(host):
            return evaluate(f"redis.Redis({host!r}, ssl=True, ssl_ca_certs={ca!r}, ssl_check_hostname=True).set('a', 1)")

        nodes = describe_cache(elasticache)["NodeGroups"][0]
        cache = nodes["PrimaryEndpoint"]["Address"]
        (demoted,) = resolve(account, cache)
        assert write(cache) is True and resolve(account, nodes["ReaderEndpoint"]["Address"]) != {demoted}
        replica = next(one["CacheClusterId"] for one in nodes["NodeGroupMembers"] if one["CurrentRole"] == "replica")
        elasticache.modify_replication_group(ReplicationGroupId="sessions", PrimaryClusterId=replica, ApplyImmediately=True)
        promoted = resolve(account, cache, lambda addresses: addresses != {demoted})
        wait_for(lambda: write(cache) is True)
        with pytest.raises(redis.ReadOnlyError):
            redis.Redis(demoted, ssl=True, ssl_ca_certs=ca, ssl_check_hostname=False).set("a", 2)

        wait_for(lambda: elasticache.test_failover(ReplicationGroupId="sessions", NodeGroupId="0001"))
        resolve(account, cache, {demoted}.__eq__)
        wait_for_attempts(promoted, 6379, "hangs")

    assert databases.describe(rds, instance)["Endpoint"]["Address"] == constant
    resolve(account, name, {constant}.__eq__)
    wait_for_attempts(first, 5432, "accepted")


def create_cache(elasticache):
    elasticache.create_replication_group(
        ReplicationGroupId="sessions",
        ReplicationGroupDescription="sessions",
        Engine="redis",
        CacheNodeType="cache.t3.micro",
        NumCacheClusters=2,
        AutomaticFailoverEnabled=True,
        TransitEncryptionEnabled=True,
    )


def describe_cache(elasticache):
    return elasticache.describe_replication_groups(ReplicationGroupId="sessions")["ReplicationGroups"][0]


@pytest.mark.long
def test_a_dead_zone_s_address_leaves_the_name(rehearsal_account):
    account = rehearsal_account
    with account.rehearsal("alb-addresses"):
        name = create_balancer(account)
        both = resolve(account, name, lambda addresses: len(addresses) == 2)
        wait_for(lambda: all(serves(address) for address in both))
        with killed("compute-node-b1"):
            (living,) = resolve(account, name, lambda addresses: len(addresses) == 1)
            assert serves(living)
            wait_for_attempts(both - {living}, PORT, "hangs")
        resolve(account, name, both.__eq__)
        wait_for(lambda: all(serves(address) for address in both))


@pytest.mark.long
def test_connections_to_a_dead_node_stay_silent_after_its_address_has_left_the_name(rehearsal_account):
    account, probes = rehearsal_account, Probes()
    with account.rehearsal("alb-addresses", "alb-dead-target"):
        name = create_balancer(account)
        both = resolve(account, name, lambda addresses: len(addresses) == 2)
        wait_for(lambda: all(serves(address) for address in both))
        for address in both:
            probes.connections[address] = socket.create_connection((address, PORT))
            probes.connections[address].sendall(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n")
            assert probes.connections[address].recv(1000).startswith(b"HTTP/1.1 200")
        with killed("compute-node-b1"):
            (dead,) = both - resolve(account, name, lambda addresses: len(addresses) == 1)
            for _ in range(3):
                wait_for_attempts([dead], PORT, "hangs")
            assert probes.state(dead) == "waits"


@pytest.mark.long
def test_an_instance_s_connection_stays_silent_after_the_name_has_moved(rehearsal_account):
    account, rds = rehearsal_account, rehearsal_account.client("rds")
    ec2 = account.client("ec2")
    with account.rehearsal("rds-address", "rds-sockets", "rds-outage", scale=0.05), Lab(ec2) as lab:
        instance = lab.run_instances()[0]
        group = ec2.create_security_group(GroupName="database", Description="database")["GroupId"]
        ec2.authorize_security_group_ingress(GroupId=group, IpPermissions=[tcp_rule(5432)])
        identifier = databases.create(rds, MultiAZ=True, Port=5432, VpcSecurityGroupIds=[group])
        name = databases.describe(rds, identifier)["Endpoint"]["Address"]
        instance.wait_for_ssh()
        # PostgreSQL responds with S to a request for TLS, and then waits for a minute.
        greet = rf"exec 3<>/dev/tcp/{name}/5432; printf '\0\0\0\10\4\322\26\57' >&3; timeout 20 head -c1 <&3"
        wait_for(lambda: instance.run("bash", stdin=greet) == "S")
        wait_for(lambda: databases.describe(rds, identifier).get("SecondaryAvailabilityZone"))
        assert instance.run("bash", stdin=f"{greet}; (cat <&3; touch ended) >/dev/null 2>&1 &") == "S"
        account.faults.failover(identifier)
        wait_for(lambda: instance.run("bash", stdin=greet) == "S")
        assert instance.ssh("test -e ended").returncode == 1
        account.region.client.call("DisableRehearsal", Account=account.id)
        wait_for(lambda: instance.ssh("test -e ended").returncode == 0)


@pytest.mark.long
def test_instances_resolve_names_and_reach_their_addresses(rehearsal_account):
    account = rehearsal_account
    ec2, rds = account.client("ec2"), account.client("rds")
    with account.rehearsal("names", scale=0.05), Lab(ec2) as lab:
        instance = lab.run_instances()[0]
        balancer = create_balancer(account)
        group = ec2.create_security_group(GroupName="database", Description="database")["GroupId"]
        identifier = databases.create(rds, MultiAZ=True, Port=5432, VpcSecurityGroupIds=[group])
        database = databases.describe(rds, identifier)["Endpoint"]["Address"]
        instance.wait_for_ssh()

        def addresses(name):
            return {line.split()[0] for line in instance.ssh(f"getent ahostsv4 {name}.").stdout.splitlines()}

        def wait_for_connections(hosts, port, code):
            """124 is the exit code after the timeout."""
            wait_for(lambda: {instance.ssh(f"timeout 3 bash -c ': </dev/tcp/{to}/{port}'").returncode for to in hosts} == {code})

        first = wait_for(lambda: addresses(balancer), lambda found: len(found) == 2)
        wait_for(lambda: all(instance.run(f"curl -sm9 -w '%{{http_code}}' {address}:{PORT}") == "200" for address in first))
        account.faults.replace_addresses("web")
        wait_for_connections(first, PORT, 124)
        assert instance.run(f"curl -sm30 -w '%{{http_code}}' {balancer}:{PORT}") == "200"

        previous = wait_for(lambda: addresses(database))
        wait_for_connections([database], 5432, 124)
        ec2.authorize_security_group_ingress(GroupId=group, IpPermissions=[tcp_rule(5432)])
        wait_for_connections([database], 5432, 0)
        account.faults.failover(identifier)
        wait_for(lambda: addresses(database), lambda found: found and found != previous)
        wait_for_connections(previous, 5432, 124)
        # PostgreSQL responds with S to a request for TLS.
        request = rf"exec 3<>/dev/tcp/{database}/5432; printf '\0\0\0\10\4\322\26\57' >&3; timeout 20 head -c1 <&3"
        wait_for(lambda: instance.run("bash", stdin=request) == "S")

        call = 'curl -sm30 "$AWS_ENDPOINT_URL_DYNAMODB/_breakwater/health"'
        assert instance.ssh(call).returncode == 0
        with account.faults.name_without_addresses("dynamodb"):
            # curl couldn't resolve the host.
            wait_for(lambda: instance.ssh(call).returncode == 6)
        wait_for(lambda: instance.ssh(call).returncode == 0)


@pytest.mark.long
def test_a_database_s_name_moves_only_when_its_outage_ends(rehearsal_account):
    account, rds = rehearsal_account, rehearsal_account.client("rds")
    instance = databases.create(rds, MultiAZ=True)
    with account.rehearsal("all", scale=0.15) as mode:
        endpoint = databases.describe(rds, instance)["Endpoint"]
        name, port = endpoint["Address"], endpoint["Port"]
        (first,) = resolve(account, name)
        options = {"port": port, "user": "app", "password": databases.PASSWORD, "dbname": "shop", "tcp_user_timeout": 2000}
        with contextlib.closing(psycopg.connect(host=first, **options)) as connection:
            wait_for(lambda: databases.describe(rds, instance).get("SecondaryAvailabilityZone"))
            rds.reboot_db_instance(DBInstanceIdentifier=instance, ForceFailover=True)
            (second,) = resolve(account, name, lambda addresses: addresses != {first})
            assert time.time() >= mode.delays("rds-outage")[0].end_time
            with pytest.raises(psycopg.OperationalError, match="timed out"):
                connection.execute("SELECT 1")
        wait_for(lambda: psycopg.connect(host=second, connect_timeout=5, **options)).close()
        assert attempt(first, port) == "hangs"


@pytest.mark.long
def test_an_environment_and_its_database_work_by_their_names(rehearsal_account):
    account = rehearsal_account
    with account.rehearsal("names", scale=0.05), contextlib.closing(beanstalk_lab.BeanstalkLab(account.client)) as lab:
        database = {"DBEngine": "postgres", "DBUser": "shop", "DBPassword": databases.PASSWORD}
        environment = lab.create(beanstalk_lab.python_files("first"), {beanstalk_lab.DATABASE: database})
        name = environment.address
        assert name.endswith(".elasticbeanstalk.us-east-1.breakwater.internal")

        def variables(address):
            _, body = wait_for(lambda: beanstalk_lab.get(address, "/database"), lambda response: response[0] == 200)
            return json.loads(body)["variables"]

        first = resolve(account, name)
        reported = variables(min(first))
        assert reported["RDS_HOSTNAME"].endswith(".rds.us-east-1.breakwater.internal")
        assert reported["AWS_ENDPOINT_URL_DYNAMODB"] == f"https://dynamodb-{account.id}.us-east-1.breakwater.internal"
        account.faults.replace_addresses(environment.resources()["LoadBalancers"][0]["Name"].split("/")[-2])
        variables(min(resolve(account, name, lambda addresses: addresses and not addresses & first)))
