"""A region from the Helm chart. Each test continues with the region that the previous one has left."""

import base64
import gzip
import json
import time

import joined_refusals
import pytest
from account_contents import differences, read_lists
from botocore.exceptions import ClientError
from derived import coverage_table, fixtures
from derived.account import Account
from joined_region import KINDS
from lab import IMAGE_CACHE, LAB, address, on, run, set_up
from own_region import HERE, retried

CHART = HERE / "packaging/helm"
IMAGE = "localhost/breakwater"
VALUES = {
    "image": {"tag": "1"},
    "defaults": {"storageClass": "local"},
    "operatorService": {"type": "NodePort"},
    # All nodes share this computer's cores.
    "hosts": {kind: {"replicas": 3, "resources": {"requests": {"cpu": "100m", "memory": "64Mi"}}} for kind in KINDS},
}
VALUES["hosts"]["compute"] |= {
    "settings": {"cache_dir": "/cache"},
    "extraVolumes": [{"name": "cache", "hostPath": {"path": IMAGE_CACHE}}],
    "extraVolumeMounts": [{"name": "cache", "mountPath": "/cache"}],
}


def kubectl(*words):
    return run("kubernetes", "kubectl", *words)


def items(kind):
    return json.loads(kubectl("get", kind, "-o", "json"))["items"]


def load_images():
    """Both tags have this build, on the machines' own Debian system."""
    unused = [f"--exclude={name}" for name in ("containerd*", "ctr", "runc", "cni", "etcd")]
    run("tar", "-C", LAB / "root", "-cf", LAB / "debian.tar", *unused, ".")
    run("dpkg-deb", "--extract", LAB / "share/breakwater.deb", LAB / "package")
    run("tar", "-C", LAB / "package", "-cf", LAB / "nodes.tar", "--transform=s,lib/breakwater,local/bin,", "usr/lib/breakwater")
    run("image", f"{IMAGE}:1", LAB / "image.tar", LAB / "debian.tar", LAB / "nodes.tar", "--", "/usr/local/bin/host-agent")
    run("kubernetes", "load", LAB / "image.tar")
    for machine in "abc":
        on(machine, f"ctr -n k8s.io images tag {IMAGE}:1 {IMAGE}:2")


def wait_for_pods(region):
    for kind in KINDS:
        if kind != "compute":
            kubectl("rollout", "status", f"statefulset/breakwater-{kind}", "--timeout=6m")
    kubectl("wait", "statefulset", "--all", "--for=jsonpath={.status.readyReplicas}=3", "--timeout=4m")
    region.wait_settled(27)


def pods_with(tag):
    return sum(pod["spec"]["containers"][0]["image"] == f"{IMAGE}:{tag}" for pod in items("pods"))


@pytest.fixture(scope="module")
def region(created):
    run("kubernetes", "up")
    load_images()
    for machine in "abc":
        set_up(machine)
    kubectl("create", "secret", "generic", "breakwater-tokens", "--from-file", created.folder / "tokens")
    began = time.monotonic()
    run("kubernetes", "helm", "install", "breakwater", CHART, "--values", "-", stdin=json.dumps(VALUES))
    port = kubectl("get", "service", "breakwater-operator", "-o", "jsonpath={.spec.ports[0].nodePort}")
    created.init(f"{address('a')}:{port}")
    retried(created.client("sts").get_caller_identity)
    print(f"from helm install to the first response: {time.monotonic() - began:.0f} s")
    wait_for_pods(created)
    return created


def test_every_service_works(region, endpoints):
    endpoints.check()
    account = Account(region.url)
    empty = read_lists(account.administrator)
    with pytest.raises(ClientError, match="Faults are off"):
        fixtures.create("fis", account)
    region.run("region", "faults", "allow")
    try:
        for service in coverage_table.read():
            fixtures.create(service, account)
    finally:
        region.run("region", "faults", "deny")
    filled = differences(read_lists(account.administrator), empty)
    assert {name.split()[0] for name in filled} >= {name.split()[0] for name in empty} - {"sts"}
    account.delete()


def test_no_secret_and_no_argument_has_a_private_key(region):
    secrets = {one["type"]: {key: base64.b64decode(value) for key, value in one["data"].items()} for one in items("secrets")}
    assert len(items("secrets")) == 2
    has_only_tokens = secrets["Opaque"] == {kind: (region.folder / "tokens" / kind).read_bytes() for kind in KINDS}
    assert has_only_tokens
    release = gzip.decompress(base64.b64decode(secrets["helm.sh/release.v1"]["release"]))
    assert b"StatefulSet" in release and b"PRIVATE KEY" not in release and b"bw1." not in release
    joined_refusals.check_arguments(region)
    joined_refusals.check_forged_headers(region)


def test_an_upgrade_and_its_rollback(region, workload, endpoints):
    boot = endpoints.instance.run("stat -c %Y /run/systemd/system")
    with workload.during("an upgrade"):
        run("kubernetes", "helm", "upgrade", "breakwater", CHART, "--reset-then-reuse-values", "--set", "image.tag=2")
        wait_for_pods(region)
    assert pods_with("2") == 24
    with workload.during("a rollback"):
        run("kubernetes", "helm", "rollback", "breakwater")
        wait_for_pods(region)
    assert pods_with("1") == 27
    endpoints.check()
    assert endpoints.instance.run("stat -c %Y /run/systemd/system") == boot


def test_one_node_is_drained_and_a_second_is_refused(region, workload):
    # Its database must fail over, because the pod can't return to a drained node.
    first = region.client("rds").describe_db_instances()["DBInstances"][0]["AvailabilityZone"][-1]
    second = "abc".replace(first, "")[0]
    with workload.during("a node's drain"):
        kubectl("drain", f"machine-{first}", "--delete-emptydir-data", "--timeout=4m")
        with pytest.raises(AssertionError, match="disruption budget"):
            kubectl("drain", f"machine-{second}", "--delete-emptydir-data", "--timeout=10s")
        workload.continues()
        kubectl("uncordon", f"machine-{first}", f"machine-{second}")
        wait_for_pods(region)


def test_all_pods_are_deleted(region, workload, endpoints):
    with workload.during("deleting all pods"):
        kubectl("delete", "pods", "--all")
        wait_for_pods(region)
    endpoints.check()


def test_volumes_are_deleted(region, workload, endpoints):
    zones = {"control": "az-a", "dynamo": "az-b", "blob": "az-c", "sql": "az-a", "kms": "az-b"}
    pods = {host["kind"]: host["slot"] for host in region.listed() if zones.get(host["kind"]) == host["zone"]}
    with workload.during("deleting five volumes"):
        kubectl("delete", "pvc", "--wait=false", *(f"state-{pod}" for pod in pods.values()))
        kubectl("delete", "pod", *pods.values())
        for kind in "control", "kms":
            region.approve(kind, pods[kind])
        region.wait_settled(len(pods), generation=1)
        wait_for_pods(region)
    endpoints.check()
