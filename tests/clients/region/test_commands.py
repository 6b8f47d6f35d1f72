"""A short test of each command that changes a whole region. The commands' own files have the faults and the details."""

import json
import pathlib
import shutil
import subprocess
import tomllib

import pytest
from lambda_lab import PYTHON
from own_region import BREAKWATER, OwnRegion, all_keys, create, load, retried, wait_for

pytestmark = [pytest.mark.uses("dynamodb", "ec2", "lambda"), pytest.mark.no_retry]

KEYS = {f"key-{number}" for number in range(100)}


@pytest.fixture(scope="module")
def started():
    region = OwnRegion()
    try:
        region.up()
        create(region.dynamodb(), "orders")
        load(region.dynamodb(), "orders", KEYS)
        yield region
    finally:
        region.remove()


@pytest.fixture
def region(started):
    """No command may lose the table's items."""
    started.wait_whole()
    yield started
    assert all_keys(started.dynamodb(), "orders") == KEYS


def folder(region):
    return region.root / region.name


@pytest.mark.smoke("breakwater up", "breakwater down", "breakwater backup", "breakwater restore")
def test_a_backup_brings_back_a_wiped_region(region):
    target = region.directory / "backups"
    region.run("backup", target)
    key = shutil.copy(folder(region) / "operator/backup.key", region.directory)
    region.run("down", "--wipe")
    assert not folder(region).exists()
    region.run("restore", target, "--key", key)


@pytest.mark.smoke("breakwater logs")
def test_the_log_of_a_host_is_printed(region):
    assert "ready" in region.run("logs", "dynamo-node-a1")


@pytest.mark.smoke("breakwater upgrade")
def test_an_upgrade_restarts_the_hosts_whose_settings_have_changed(region):
    before = region.status()
    region.up("--set", "dynamo-node:log=warn,breakwater=info")
    region.run("upgrade")
    restarted = {name for name, host in region.status().items() if host["pid"] != before[name]["pid"]}
    assert restarted == {f"dynamo-node-{zone}1" for zone in "abc"}


@pytest.mark.smoke("breakwater node")
def test_a_replaced_host_gets_its_replicas_again(region):
    before = region.raft_id("dynamo-node-a1")
    region.chaos("kill", "dynamo-node-a1")
    region.run("node", "replace", "dynamo-node-a1")
    assert region.raft_id("dynamo-node-a1") != before and region.is_whole()


@pytest.mark.smoke("breakwater ca")
def test_the_ca_is_rotated(region):
    bundle = folder(region) / "operator/ca.pem"
    before = bundle.read_text()
    region.run("ca", "rotate")
    assert bundle.read_text().count("BEGIN") == 1 and bundle.read_text() != before


@pytest.mark.smoke("breakwater recover")
def test_one_zone_recovers_the_region(region):
    # The survivor must have the items.
    wait_for("all replicas are in sync", region.is_whole)
    lost = [host for host in region.status() if host[-2] in "bc" and not host.startswith("edge")]
    for zone in "az-b", "az-c":
        region.chaos("kill", zone)
    for host in lost:
        (folder(region) / "hosts" / host).rename(region.directory / host)

    def planned():
        plan = json.loads(region.run("recover", "plan", "--json", check=False) or "null")
        return plan and sorted(plan["lost_hosts"]) == sorted(lost)

    wait_for("a plan", planned)
    region.run("recover", "apply", "--accept-loss")
    region.wait_whole()


@pytest.mark.smoke("breakwater peer")
def test_two_regions_become_peers(region):
    other = OwnRegion()
    other.root = region.root
    try:
        other.up("--region", "us-west-2")
        region.run("peer", other.name)
        assert "us-west-2" in region.run("peer") and "us-east-1" in other.run("peer")
        retried(lambda: region.run("peer", other.name, "--remove"))
        assert "us-west-2" not in region.run("peer")
    finally:
        other.remove()


@pytest.mark.smoke("breakwater init")
def test_the_files_of_a_region_of_containers_are_written(tmp_path):
    subprocess.run([BREAKWATER, "--root", tmp_path, "--name", "compose", "init", "--host-dir", "/host"], check=True)
    settings = tomllib.loads((tmp_path / "compose/hosts/dynamo-node-a1/node.toml").read_text())
    assert pathlib.Path(settings["data_dir"]).is_relative_to("/host")
    assert "BEGIN CERTIFICATE" in (tmp_path / "compose/operator/ca.pem").read_text()


@pytest.mark.smoke("breakwater generate")
def test_manual_pages_and_completions_are_written(tmp_path):
    subprocess.run([BREAKWATER, "generate", tmp_path], check=True)
    assert "port\\-offset" in (tmp_path / "man/man1/breakwater-up.1").read_text()
    script = 'source "$0" && complete -p breakwater'
    subprocess.run(["bash", "-c", script, tmp_path / "bash-completion/completions/breakwater"], check=True)


@pytest.mark.smoke("breakwater image")
def test_the_base_image_is_built_once():
    first, second = (subprocess.check_output([BREAKWATER, "image", "build"], text=True).strip() for _ in range(2))
    assert first == second
    assert "Type: regular" in subprocess.check_output(["/sbin/debugfs", "-R", "stat /bin/bash", first], text=True)


@pytest.mark.smoke("breakwater runtime")
@pytest.mark.skipif(not shutil.which("micromamba"), reason="micromamba isn't installed")
def test_a_runtime_is_installed():
    installed = pathlib.Path(subprocess.check_output([BREAKWATER, "runtime", "install", PYTHON], text=True).strip())
    assert any(installed.rglob("awslambdaric"))
