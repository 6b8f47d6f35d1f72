"""Small file systems under hosts of a region, which tests fill. Mounting them needs root."""

import contextlib
import errno
import pathlib
import subprocess
from collections.abc import Iterator

from own_region import OwnRegion


def can_mount(folder: pathlib.Path) -> bool:
    mounted = subprocess.run(["mount", "-t", "tmpfs", "tmpfs", folder], capture_output=True).returncode == 0
    return mounted and subprocess.run(["umount", folder]).returncode == 0


@contextlib.contextmanager
def small_disk(region: OwnRegion, hosts: list[str], megabytes: int) -> Iterator[pathlib.Path]:
    """Moves the whole folders of stopped hosts, with their logs and pid files, onto one new file system."""
    disk = region.directory / f"disk-{hosts[0]}"
    disk.mkdir()
    with contextlib.ExitStack() as mounts:
        def mount(*words: str | pathlib.Path) -> None:
            subprocess.run(["mount", *words], check=True)
            mounts.callback(subprocess.run, ["umount", "--lazy", words[-1]], check=True)

        mount("-t", "tmpfs", "-o", f"size={megabytes}m", "tmpfs", disk)
        for host in hosts:
            folder = region.root / region.name / "hosts" / host
            subprocess.run(["cp", "-a", folder, disk], check=True)
            mount("--bind", disk / host, folder)
        yield disk
        for host in hosts:
            subprocess.run(["cp", "-a", disk / host / "log", region.directory / f"log-{host}"], check=True)


def fill(disk: pathlib.Path) -> None:
    """Takes all free space. Call it again to take what has been freed since."""
    with open(disk / "filler", "ab", buffering=0) as filler:
        try:
            while True:
                filler.write(bytes(1 << 20))
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise


def free(disk: pathlib.Path) -> None:
    (disk / "filler").unlink()
