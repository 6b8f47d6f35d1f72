"""Lets a test that runs as root start a region as `nobody`."""

import contextlib
import pathlib
import shutil
import subprocess
from collections.abc import Iterator

import pytest
from ec2_lab import poll
from identities import name
from own_region import BREAKWATER

# Only in this mount namespace, the user has a range of ids, and the devices that udev opens to everybody where it runs.
AS_NOBODY = """
echo $$ >"$1/cgroup.procs"
cd "$2"
shift 2
echo nobody:2000000000:65536 >ids
mount --bind ids /etc/subuid
mount --bind ids /etc/subgid
mkdir -p devices
mount -t tmpfs tmpfs devices
for device in /dev/fuse /dev/net/tun; do
  copy=devices/${device##*/}
  cp -a "$device" "$copy"
  chmod 666 "$copy"
  mount --bind "$copy" "$device"
done
exec setpriv --reuid=nobody --regid=nogroup --clear-groups "$@"
"""


def as_nobody(cgroup: pathlib.Path, folder: pathlib.Path) -> list[str]:
    """Returns the words that precede a command, which then runs in the cgroup and the folder."""
    return ["unshare", "--mount", "bash", "-ec", AS_NOBODY, "bash", str(cgroup), str(folder)]


def copy_programs(target: pathlib.Path) -> None:
    """Root's programs may be in a folder that no other user can enter."""
    source = pathlib.Path(BREAKWATER).parent
    target.mkdir()
    for program in (source / "breakwater", source / "host-agent", *source.glob("*-node")):
        shutil.copy(program, target)


@contextlib.contextmanager
def new_cgroup() -> Iterator[pathlib.Path]:
    top = subprocess.check_output(["findmnt", "-nf", "-t", "cgroup2", "-o", "TARGET"], text=True).strip()
    cgroup = pathlib.Path(top, name("user"))
    cgroup.mkdir()
    subprocess.run(["chown", "-R", "nobody:nogroup", cgroup], check=True)
    yield cgroup
    # Fails if a process or a cgroup of the region is left.
    poll("the region's processes to exit", lambda: not (cgroup / "cgroup.procs").read_text())
    cgroup.rmdir()


@pytest.fixture
def delegated_cgroup() -> Iterator[pathlib.Path]:
    with new_cgroup() as cgroup:
        yield cgroup
