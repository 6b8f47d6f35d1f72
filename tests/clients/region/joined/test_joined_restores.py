"""Restores and upgrades of regions whose hosts join with tokens. Each test has regions of its own."""

import shutil

import pytest
from ec2_lab import Lab
from joined_region import KINDS, LoopbackRegion, stop
from own_region import OwnRegion, wait_for
from region_workload import MySql, Postgres, Redis, Table, folder, losses, quorum_stores, refusal, writing

pytestmark = [pytest.mark.no_retry, pytest.mark.uses("ec2")]


def backup_options(region):
    region.run("backup", region.directory / "backups")
    return "--from", region.directory / "backups", "--key", folder(region) / "operator/backup.key"


def check_restored(region, stores):
    for store in stores:
        store.use(region)
    with writing(stores):
        region.wait_whole()
    assert losses(stores) == {}


def test_the_backup_of_a_region_on_one_machine_restores_onto_several(request):
    laptop = OwnRegion()
    request.addfinalizer(laptop.remove)
    laptop.up()
    stores = [*quorum_stores(laptop), Postgres(laptop), Redis(laptop)]
    assert all(store.write_next() for store in stores)
    with LoopbackRegion(*backup_options(laptop), number=1) as region:
        laptop.down()
        region.found(KINDS[4:8])
        check_restored(region, stores)


@pytest.mark.long
def test_the_interrupted_restore_of_a_sealed_region_continues_without_shares_once_it_is_unsealed(request):
    laptop = OwnRegion()
    request.addfinalizer(laptop.remove)
    laptop.up()
    table = Table(laptop)
    assert table.write_next()
    output = laptop.run("kms", "seal", "--shares", "2", "--threshold", "2")
    shares = "".join(f"{line}\n" for line in output.splitlines() if line.startswith("share1-"))
    with LoopbackRegion(*backup_options(laptop), number=1) as region:
        laptop.down()
        region.add_first_hosts(KINDS[4:8])
        assert "stays sealed" in refusal(region, "region", "init", region.control_hosts())
        region.run("kms", "unseal", stdin=shares)
        region.init(region.control_hosts())
        check_restored(region, [table])


@pytest.mark.long
def test_the_backup_of_a_region_on_several_machines_restores_at_other_addresses():
    with LoopbackRegion(number=1) as original:
        original.found(KINDS[4:8])
        lab = Lab(original.client("ec2"))
        instance = lab.launch()
        instance.run("echo kept > file && sync")
        stores = [*quorum_stores(original), Postgres(original, MultiAZ=True), MySql(original), Redis(original)]
        assert all(store.write_next() for store in stores)
        with pytest.raises(AssertionError, match="has public addresses"):
            LoopbackRegion(*backup_options(original), number=2)
        instance.stop()
        with LoopbackRegion(*backup_options(original), number=2) as region:
            stop(*original.hosts.values())
            region.found(KINDS[4:8])
            check_restored(region, stores)
            instance.ec2 = region.client("ec2")
            assert instance.start().run("cat file") == "kept"
            instance.terminate()
    shutil.rmtree(lab.directory)


@pytest.mark.long
def test_an_upgrade_can_be_rolled_back_until_it_is_finalized():
    def restart(is_previous):
        stop(*region.hosts.values())
        region.node_environment["BREAKWATER_PREVIOUS_FORMAT"] = str(is_previous).lower()
        for host in region.hosts.values():
            host.start()
        region.wait_settled(len(region.hosts))

    with LoopbackRegion(number=1) as region:
        region.node_environment["BREAKWATER_PREVIOUS_FORMAT"] = "true"
        region.found()
        table, before = Table(region), region.run("upgrade").splitlines()[-1]
        for is_previous in False, True, False:
            restart(is_previous)
            wait_for("a write", table.write_next)
            assert before in region.run("upgrade")
        assert before not in region.run("upgrade", "--finalize")
        assert not table.lost()
