"""With each program that a region needs missing or broken in turn, `doctor` names it, and so does the first call."""

import contextlib
import os
import pathlib
import re
import subprocess

import pytest
from botocore.exceptions import ClientError
from identities import name
from ordinary_user import as_nobody, copy_programs, new_cgroup
from own_region import OwnRegion, wait_for

pytestmark = [
    pytest.mark.slow,
    pytest.mark.uses("rds", "elasticache", "ec2", "elasticloadbalancing"),
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a region its own view of /usr"),
]

BROKEN = "#!/bin/sh\necho 'error while loading shared libraries: libgone.so.1' >&2\nexit 127\n"
OVERLAY = 'mount -t overlay -o "lowerdir=/usr,upperdir=$0/upper,workdir=$0/work" overlay /usr && echo && exec sleep infinity'


class Machine:
    """A region of an ordinary user, in a mount namespace in which /usr can be changed without changing this machine's."""

    def __init__(self, stack):
        self.region = region = OwnRegion()
        copy_programs(region.directory / "bin")
        subprocess.run(["chown", "-R", "nobody:nogroup", region.directory], check=True)
        for folder in "upper", "work":
            (region.directory / folder).mkdir()
        holder = subprocess.Popen(["unshare", "--mount", "sh", "-c", OVERLAY, region.directory], stdout=subprocess.PIPE)
        stack.enter_context(holder)
        stack.callback(holder.kill)
        assert holder.stdout.readline(), "failed to mount an overlay"
        self.root = pathlib.Path(f"/proc/{holder.pid}/root")
        cache = region.directory / "cache"
        region.environment = {"HOME": str(region.directory), "BREAKWATER_CACHE_DIR": str(cache), "PATH": "/usr/bin"}
        as_user = as_nobody(stack.enter_context(new_cgroup()), region.directory)
        region.command = ["nsenter", f"--target={holder.pid}", "--mount", *as_user, str(region.directory / "bin/breakwater")]
        stack.callback(region.remove)

    @contextlib.contextmanager
    def with_program(self, pattern, content):
        """Without content, the program is missing."""
        files = list(self.root.glob(pattern))
        assert files, pattern
        for file in files:
            file.rename(f"{file}.original")
            if content:
                file.write_text(content)
                file.chmod(0o755)
        try:
            yield
        finally:
            for file in files:
                pathlib.Path(f"{file}.original").replace(file)

    def problems(self, feature):
        done = self.region.process("doctor", "--require", feature)
        assert done.returncode == 1, done.stdout
        return "\n".join(line for line in done.stdout.splitlines() if line.lstrip().startswith("!"))


@pytest.fixture(scope="module")
def machine():
    with contextlib.ExitStack() as stack:
        machine = Machine(stack)
        assert "Won't work" not in machine.region.run("up", "--port-offset", str(machine.region.offset))
        machine.region.run("doctor", "--require", "all,mariadb")
        yield machine


def create_database(region, engine):
    region.client("rds").create_db_instance(
        DBInstanceIdentifier=name("db"), Engine=engine, DBInstanceClass="db.t3.micro", AllocatedStorage=20,
        MasterUsername="app", MasterUserPassword="secret99")


def create_cache(region, engine):
    region.client("elasticache").create_cache_cluster(
        CacheClusterId=name("cache"), Engine=engine, CacheNodeType="cache.t3.micro", NumCacheNodes=1)


def create_balancer(region):
    subnets = [subnet["SubnetId"] for subnet in region.client("ec2").describe_subnets()["Subnets"]]
    elb = region.client("elbv2")
    arn = elb.create_load_balancer(Name=name("lb"), Subnets=subnets)["LoadBalancers"][0]["LoadBalancerArn"]
    return wait_for("a reason", lambda: (
        elb.describe_load_balancers(LoadBalancerArns=[arn])["LoadBalancers"][0]["State"].get("Reason")))


def run_instance(region):
    ec2 = region.client("ec2")
    (instance,) = ec2.run_instances(ImageId="ami-0deb1a00000000012", InstanceType="t3.nano", MinCount=1, MaxCount=1)["Instances"]

    def reason():
        (reservation,) = ec2.describe_instances(InstanceIds=[instance["InstanceId"]])["Reservations"]
        described = reservation["Instances"][0]
        return described["State"]["Name"] == "terminated" and described["StateReason"]["Message"]

    return wait_for("a reason", reason)


def failure_of(feature, region):
    """The call's error, or the reason in the resource's description if it fails in the background."""
    try:
        return CALLS[feature](region)
    except ClientError as error:
        return str(error)


CALLS = {
    "postgresql": lambda region: create_database(region, "postgres"),
    "mariadb": lambda region: create_database(region, "mariadb"),
    "redis": lambda region: create_cache(region, "redis"),
    "memcached": lambda region: create_cache(region, "memcached"),
    "load-balancers": create_balancer,
    "instances": run_instance,
}
PROGRAMS = [
    *(("postgresql", f"usr/lib/postgresql/*/bin/{name}") for name in ("postgres", "initdb", "pg_basebackup", "pg_rewind")),
    ("mariadb", "usr/sbin/mariadbd"),
    *(("mariadb", f"usr/bin/{name}") for name in (
        "mariadb-install-db", "mariadb-backup", "mbstream", "mariadb-binlog", "mariadb")),
    ("redis", "usr/bin/redis-server"),
    ("memcached", "usr/bin/memcached"),
    ("load-balancers", "usr/sbin/haproxy"),
    *(("instances", f"usr/*bin/{name}") for name in (
        "ip", "nft", "e2fsck", "mke2fs", "debugfs", "resize2fs", "fuse2fs", "newuidmap", "newgidmap", "mmdebstrap")),
]


@pytest.mark.parametrize("content", [pytest.param(None, id="missing", marks=pytest.mark.long), pytest.param(BROKEN, id="broken")])
@pytest.mark.parametrize(("feature", "pattern"), PROGRAMS)
def test_the_program_is_named(machine, feature, pattern, content):
    region, program = machine.region, pattern.rpartition("/")[2]
    with machine.with_program(pattern, content):
        assert program in machine.problems(feature)
        if feature == "instances":
            # A compute-node checks its programs when it starts.
            region.down()
            line = region.run("up").splitlines()[-1]
            assert line.startswith("Won't work on this machine: instances") or program == "mmdebstrap", line
        assert re.search(rf"\b{program} (is missing|doesn't run)|has no {program}", failure_of(feature, region))


@pytest.mark.parametrize(("feature", "pattern"), [
    ("postgresql", "usr/lib/postgresql/*/bin/postgres"), ("mariadb", "usr/sbin/mariadbd"), ("redis", "usr/bin/redis-server"),
    ("memcached", "usr/bin/memcached"), ("load-balancers", "usr/sbin/haproxy"), ("instances", "usr/*bin/fuse2fs"),
    ("instances", "usr/sbin/nft")])
def test_doctor_finds_a_program_that_prints_its_version_but_does_not_work(machine, feature, pattern):
    script = '#!/bin/sh\ncase "$*" in -[vV] | *--version) exec "$0.original" "$@" ;; esac\necho "out of order" >&2\nexit 1\n'
    with machine.with_program(pattern, script):
        assert "out of order" in machine.problems(feature)
