"""Volumes as an instance uses them: formatted, mounted, grown, filled, moved, copied and encrypted."""

import contextlib
import errno
import hashlib
import os
import pathlib
import signal
import uuid

import pytest
from calls import chaos, outcome
from ec2_lab import killed, poll

REGION = pathlib.Path(os.environ["BREAKWATER_ROOT"], os.environ.get("BREAKWATER_NAME", "breakwater"))
ZONE, OTHER_ZONE = "us-east-1c", "us-east-1b"
# It writes numbered files without end, and records the number of the last one that is synced.
WRITER = """
import hashlib, itertools, os
directory = os.open("/mnt/busy", os.O_RDONLY)
for number in itertools.count():
    with open("/mnt/busy/new", "wb") as file:
        file.write(hashlib.sha256(b"%d" % number).digest() * 200)
        file.flush()
        os.fsync(file.fileno())
    os.rename("/mnt/busy/new", f"/mnt/busy/{number}")
    os.fsync(directory)
    with open("/run/synced.new", "w") as file:
        file.write(str(number))
    os.rename("/run/synced.new", "/run/synced")
"""


class Volume:
    def __init__(self, lab, zone=ZONE, **members):
        self.lab, self.ec2 = lab, lab.ec2
        size = {} if "SnapshotId" in members else {"Size": 1}
        self.id = self.ec2.create_volume(AvailabilityZone=zone, **size, **members)["VolumeId"]
        lab.defer(self.ec2.delete_volume, VolumeId=self.id)
        self.wait_for_state("available")

    def describe(self):
        return self.ec2.describe_volumes(VolumeIds=[self.id])["Volumes"][0]

    def wait_for_state(self, state):
        def has_state():
            current = self.describe()["State"]
            assert current != "error"
            return current == state

        poll(f"{self.id} to be {state}", has_state)

    def attachment_states(self):
        return [attachment["State"] for attachment in self.describe()["Attachments"]]

    def attach(self, instance, device):
        self.ec2.attach_volume(VolumeId=self.id, InstanceId=instance.id, Device=device)
        poll(f"{self.id} to be attached", lambda: self.attachment_states() == ["attached"])
        return self

    def detach(self, **members):
        self.ec2.detach_volume(VolumeId=self.id, **members)
        self.wait_for_state("available")

    def snapshot(self):
        snapshot_id = self.ec2.create_snapshot(VolumeId=self.id)["SnapshotId"]
        self.lab.defer(self.ec2.delete_snapshot, SnapshotId=snapshot_id)

        def is_completed():
            snapshot = self.ec2.describe_snapshots(SnapshotIds=[snapshot_id])["Snapshots"][0]
            assert snapshot["State"] != "error", snapshot
            return snapshot["State"] == "completed"

        poll(f"{snapshot_id} to be completed", is_completed)
        return snapshot_id


@pytest.fixture(scope="module")
def instance(lab):
    return lab.launch(ZONE)


@pytest.fixture(scope="module")
def neighbour(lab):
    return lab.launch(ZONE)


@pytest.fixture(scope="module")
def remote(lab):
    return lab.launch(OTHER_ZONE)


def mounted_volume(lab, instance, device, directory, **members):
    volume = Volume(lab, **members).attach(instance, device)
    instance.sudo(f"mkfs -t ext4 -q {device}; mkdir -p {directory}; mount {device} {directory}")
    return volume


def has_block_devices(instance):
    """A region of an ordinary user has none."""
    return instance.ssh("test -b /dev/xvda").returncode == 0


def grow(volume, instance, device, gib):
    volume.ec2.modify_volume(VolumeId=volume.id, Size=gib)
    poll("the device to grow", lambda: instance.run(f"lsblk -bno SIZE {device}") == str(gib << 30))


def size_gib(instance, directory):
    return round(int(instance.run(f"df --output=size -B1 {directory}").split()[1]) / 2**30)


def contains(path, marker):
    """Searches a file, but not its holes."""
    with open(path, "rb", buffering=0) as file:
        end = 0
        while True:
            try:
                start = file.seek(end, os.SEEK_DATA)
            except OSError as error:
                if error.errno == errno.ENXIO:
                    return False
                raise
            end = min(file.seek(start, os.SEEK_HOLE), start + (16 << 20))
            if marker in os.pread(file.fileno(), end - start + len(marker), start):
                return True


def files_with(marker):
    found = []
    for directory, _, names in os.walk(REGION):
        for path in (pathlib.Path(directory, name) for name in names):
            try:
                found += [path] if path.is_file() and contains(path, marker.encode()) else []
            except FileNotFoundError:
                continue
    return found


def test_a_volume_is_formatted_and_mounted_again_at_boot(lab, instance):
    volume = Volume(lab).attach(instance, "/dev/sdf")
    assert instance.sudo("file -s /dev/xvdf") == "/dev/xvdf: data"
    assert instance.ssh("sudo mount /dev/xvdf /mnt").returncode == 32
    instance.sudo("""
        mkfs -t ext4 -q -L data /dev/sdf
        if grep -q /dev/xvdf /proc/mounts; then exit 1; fi
        mkdir /data
        echo "UUID=$(blkid -s UUID -o value /dev/xvdf) /data ext4 defaults,noexec,nofail 0 2" >> /etc/fstab
        echo "/dev/xvdz /absent ext4 defaults,nofail 0 2" >> /etc/fstab
        mount -a
        mount -a
        install -o admin -d /data/home
    """)
    instance.run("echo stored > /data/home/file")
    assert "ext4 filesystem data" in instance.sudo("file -s /dev/xvdf")
    assert instance.sudo("blkid -L data") == "/dev/xvdf"
    listed = instance.run("lsblk -rno NAME,SIZE,MOUNTPOINT,SERIAL").splitlines()
    assert listed[0].startswith("xvda 8G / vol") and listed[1:] == [f"xvdf 1G /data {volume.id.replace('-', '')}"]
    instance.stop().start()
    assert instance.run("stat -c %U /data/home/file; cat /data/home/file").split() == ["admin", "stored"]
    assert {"nodev", "noexec"} <= set(instance.run("findmnt -no OPTIONS /data").split(","))
    instance.assert_no_failed_units()
    instance.sudo("mount -o remount,ro /data")
    assert "Read-only" in instance.ssh("touch /data/home/other").stderr
    instance.sudo("umount /dev/sdf; mount /data; umount /data; sed -i '/nofail/d' /etc/fstab")
    volume.detach()
    assert instance.ssh("test -e /dev/xvdf || test -L /dev/sdf").returncode == 1


def test_mount_refuses_other_users_and_unknown_options(lab, instance):
    volume = Volume(lab).attach(instance, "/dev/sdg")
    instance.sudo("mkfs.ext4 -q /dev/xvdg")
    assert "must be superuser" in instance.ssh("mount /dev/xvdg /mnt").stderr
    assert "not supported" in instance.ssh("sudo mount -o data=sideways /dev/xvdg /mnt").stderr
    assert "wrong fs type" in instance.ssh("sudo mount -t xfs /dev/xvdg /mnt").stderr
    assert "does not exist" in instance.ssh("sudo mount /dev/xvdg /absent").stderr
    instance.sudo("mount -o dev /dev/xvdg /mnt")
    if has_block_devices(instance):
        assert instance.ssh("sudo mount --no-canonicalize -o remount,bind,dev /mnt").returncode == 32
    assert "nodev" in instance.sudo("findmnt -no OPTIONS /mnt; umount /mnt").split(",")
    volume.detach()


def test_a_mounted_volume_grows(lab, instance):
    volume = mounted_volume(lab, instance, "/dev/sdh", "/mnt/grown")
    instance.sudo("echo stored > /mnt/grown/file")
    grow(volume, instance, "/dev/xvdh", 3)
    assert size_gib(instance, "/mnt/grown") == 1
    instance.sudo("resize2fs /dev/xvdh")
    assert size_gib(instance, "/mnt/grown") == 3
    assert instance.run("cat /mnt/grown/file") == "stored"


@pytest.mark.no_retry
def test_a_volume_moves_to_another_instance(lab, instance, neighbour):
    volume = mounted_volume(lab, instance, "/dev/sdi", "/mnt/moved")
    instance.sudo("echo first > /mnt/moved/file")
    lab.ec2.detach_volume(VolumeId=volume.id)
    instance.sudo("echo second >> /mnt/moved/file")
    assert volume.attachment_states() in (["detaching"], ["busy"])
    instance.sudo("umount /mnt/moved")
    volume.wait_for_state("available")
    volume.attach(neighbour, "/dev/xvdb")
    assert neighbour.sudo("mount /dev/xvdb /mnt; cat /mnt/file").split() == ["first", "second"]

    # A forced detachment takes the volume from a process that is still writing to it.
    neighbour.sudo("systemd-run -q sh -c 'exec >> /mnt/log; while :; do echo line; sync /dev/stdout; sleep 0.05; done'")
    poll("the first line", lambda: neighbour.sudo("sync; test ! -s /mnt/log || echo written"))
    volume.detach(Force=True)
    volume.attach(instance, "/dev/sdi")
    before = instance.sudo("sha256sum < <(head -c 8M /dev/xvdi)")
    assert neighbour.ssh("test -e /dev/xvdb || test -e /mnt/file").returncode == 1
    assert instance.sudo("sha256sum < <(head -c 8M /dev/xvdi)") == before
    assert instance.sudo("mount /dev/xvdi /mnt/moved; cat /mnt/moved/file").split() == ["first", "second"]


@pytest.mark.no_retry
def test_a_full_volume_affects_nothing_else(lab, instance, neighbour):
    volume = mounted_volume(lab, instance, "/dev/sdj", "/mnt/full")
    # Writing all of it would take most of this file's time.
    instance.sudo("fallocate -l $(($(df --output=avail /mnt/full | tail -1) - 10000))K /mnt/full/reserved")
    assert "No space left" in instance.ssh("sudo dd if=/dev/zero of=/mnt/full/file bs=1M count=200").stderr
    for one in (instance, neighbour):
        one.run("dd if=/dev/zero of=file bs=1M count=5 conv=fsync")
    instance.sudo("umount /mnt/full")
    assert "No space left" in instance.ssh("sudo dd if=/dev/zero of=/dev/xvdj bs=1M seek=1023 count=2").stderr
    assert instance.run("lsblk -bno SIZE /dev/xvdj") == str(1 << 30)
    volume.detach()


@pytest.mark.no_retry
def test_no_file_has_the_plaintext_of_an_encrypted_volume(lab, instance, remote):
    secret, control = uuid.uuid4().hex, uuid.uuid4().hex
    volume = mounted_volume(lab, instance, "/dev/sdk", "/mnt/secret", Encrypted=True)
    mounted_volume(lab, instance, "/dev/sdl", "/mnt/control")
    # The markers are sent as input, because sudo logs its arguments.
    instance.sudo("dd of=/mnt/secret/file conv=fsync", stdin=secret)
    instance.sudo("dd of=/mnt/control/file conv=fsync", stdin=control)
    restored = Volume(lab, OTHER_ZONE, SnapshotId=volume.snapshot()).attach(remote, "/dev/sdk")
    assert restored.describe()["Encrypted"]
    assert remote.sudo("mkdir /mnt/secret; mount /dev/xvdk /mnt/secret; cat /mnt/secret/file") == secret
    assert files_with(control)
    assert files_with(secret) == []


@pytest.mark.long
@pytest.mark.no_retry
def test_a_volume_whose_key_is_disabled_is_not_attached(lab, kms, instance):
    key_id = kms.create_key()["KeyMetadata"]["KeyId"]
    lab.defer(kms.schedule_key_deletion, KeyId=key_id, PendingWindowInDays=7)
    volume = mounted_volume(lab, instance, "/dev/sdm", "/mnt/locked", Encrypted=True, KmsKeyId=key_id)
    kms.disable_key(KeyId=key_id)
    instance.sudo("echo stored > /mnt/locked/file; umount /mnt/locked")
    volume.detach()
    outcome(lab.ec2.attach_volume, VolumeId=volume.id, InstanceId=instance.id, Device="/dev/sdm")
    volume.wait_for_state("available")
    assert instance.ssh("test -e /dev/xvdm").returncode == 1
    kms.enable_key(KeyId=key_id)
    volume.attach(instance, "/dev/sdm")
    assert instance.sudo("mount /dev/xvdm /mnt/locked; cat /mnt/locked/file") == "stored"


def encryption_process(volume_id):
    """The process that serves the plaintext of a volume, whose id is unique on the machine."""
    found = []
    for arguments in pathlib.Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            if b"ServeEncrypted" in (text := arguments.read_bytes()) and volume_id.encode() in text:
                found.append(int(arguments.parent.name))
    [pid] = found
    return pid


@pytest.mark.no_retry
@pytest.mark.slow
def test_an_instance_that_loses_its_root_volumes_process_fails_its_check_and_restarts(lab, kms):
    key_id = kms.create_key()["KeyMetadata"]["KeyId"]
    lab.defer(kms.schedule_key_deletion, KeyId=key_id, PendingWindowInDays=7)
    root = {"DeviceName": "/dev/xvda", "Ebs": {"Encrypted": True, "KmsKeyId": key_id}}
    instance = lab.launch(ZONE, BlockDeviceMappings=[root])
    instance.sudo("echo stored > /var/tmp/file; touch /run/first-boot; sync")

    def status():
        return lab.ec2.describe_instance_status(InstanceIds=[instance.id])["InstanceStatuses"][0]["InstanceStatus"]

    assert status()["Status"] == "ok"
    # Without the key it can't boot, so the check fails for as long as the test needs.
    kms.disable_key(KeyId=key_id)
    os.kill(encryption_process(instance.describe()["BlockDeviceMappings"][0]["Ebs"]["VolumeId"]), signal.SIGKILL)
    poll("the check to fail", lambda: status()["Status"] == "impaired")
    kms.enable_key(KeyId=key_id)
    poll("the check to pass", lambda: status()["Status"] == "ok")
    assert instance.wait_for_ssh().run("test ! -e /run/first-boot && cat /var/tmp/file") == "stored"
    instance.terminate()


@pytest.mark.no_retry
def test_volumes_work_across_a_restart_of_the_node(lab, instance):
    volume = mounted_volume(lab, instance, "/dev/sdn", "/mnt/restart", Encrypted=True)
    chaos("kill-node", instance.host)
    instance.wait_for_ssh()
    instance.sudo("echo stored > /mnt/restart/file; umount /mnt/restart; mount /dev/xvdn /mnt/restart")
    assert instance.sudo("cat /mnt/restart/file; umount /mnt/restart") == "stored"
    volume.detach()


@pytest.mark.no_retry
@pytest.mark.slow
def test_a_snapshot_under_writes_outlives_its_zone(lab, instance, remote):
    volume = mounted_volume(lab, instance, "/dev/sdo", "/mnt/busy")
    instance.sudo("cat > /run/writer.py; echo 0 > /run/synced; systemd-run -q python3 /run/writer.py", stdin=WRITER)
    synced = poll("some synced files", lambda: count if (count := int(instance.run("cat /run/synced"))) >= 20 else None)
    snapshot_id = volume.snapshot()
    after = int(instance.run("cat /run/synced"))
    poll("more writes", lambda: int(instance.run("cat /run/synced")) > after)
    expected = hashlib.sha256(b"".join(hashlib.sha256(b"%d" % number).digest() * 200 for number in range(synced + 1)))
    digest = f"(cd /mnt/busy; seq 0 {synced} | xargs cat | sha256sum)"

    with killed(f"az-{ZONE[-1]}"):
        Volume(lab, OTHER_ZONE, SnapshotId=snapshot_id).attach(remote, "/dev/sdo")
        remote.sudo("e2fsck -fn /dev/xvdo; mkdir /mnt/busy; mount /dev/xvdo /mnt/busy")
        assert remote.sudo(digest).split()[0] == expected.hexdigest()

    instance.wait_for_ssh()
    assert instance.sudo(f"mount /dev/xvdo /mnt/busy; {digest}").split()[0] == expected.hexdigest()


@pytest.mark.long
def test_xfs_is_mounted_and_grown(lab, remote):
    if not has_block_devices(remote):
        pytest.skip("only a region of root mounts XFS")
    volume = Volume(lab, OTHER_ZONE).attach(remote, "/dev/sdp")
    remote.sudo("mkfs -t xfs -q /dev/sdp; mkdir /mnt/xfs; mount /dev/sdp /mnt/xfs; echo stored > /mnt/xfs/file")
    grow(volume, remote, "/dev/xvdp", 3)
    remote.sudo("xfs_growfs -d /mnt/xfs")
    assert size_gib(remote, "/mnt/xfs") == 3
    Volume(lab, OTHER_ZONE, SnapshotId=volume.snapshot()).attach(remote, "/dev/sdq")
    assert remote.sudo("mkdir /mnt/copy; mount /dev/sdq /mnt/copy; cat /mnt/copy/file") == "stored"


@pytest.mark.long
def test_an_encrypted_root_volume_has_its_full_size_at_each_boot(lab):
    instance = lab.launch(BlockDeviceMappings=[{"DeviceName": "/dev/xvda", "Ebs": {"VolumeSize": 12, "Encrypted": True}}])
    assert size_gib(instance, "/") == 12
    instance.sudo("resize2fs /dev/xvda")
    lab.ec2.modify_volume(VolumeId=instance.describe()["BlockDeviceMappings"][0]["Ebs"]["VolumeId"], Size=16)
    poll("the device to grow", lambda: instance.run("lsblk -no SIZE /dev/xvda") == "16G")
    assert size_gib(instance.stop().start(), "/") == 16
