"""Adds the programs to the pure Python wheel that hatchling has built, and prints the path of the result.

Hatchling could add them itself, but it has no compression level, and its default takes too long for tests.
https://packaging.python.org/en/latest/specifications/binary-distribution-format/
"""

import argparse
import base64
import csv
import hashlib
import io
import os
import stat
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from zipfile import ZIP_DEFLATED, ZipFile, ZipInfo

from platform_tag import NotPortable, platform_tag

# ZIP archives have no earlier time than 1980.
EPOCH_MIN = 315_532_800


@dataclass
class Member:
    name: str
    content: bytes
    mode: int = 0o644


def members(pure: Path, distribution: str, tag: str, launcher: Path, programs: list[Path]) -> Iterator[Member]:
    yield Member(f"{distribution}.data/scripts/{launcher.name}", launcher.read_bytes(), 0o755)
    # Installers put `data` beside the scripts' folder. `pip install --target` would drop a folder named `lib`.
    for program in programs:
        yield Member(f"{distribution}.data/data/libexec/breakwater/{program.name}", program.read_bytes(), 0o755)
    with ZipFile(pure) as archive:
        for name in archive.namelist():
            if name == f"{distribution}.dist-info/WHEEL":
                lines = archive.read(name).decode().splitlines()
                lines = [line for line in lines if line and not line.startswith(("Root-Is-Purelib:", "Tag:"))]
                yield Member(name, "\n".join([*lines, "Root-Is-Purelib: false", f"Tag: {tag}", ""]).encode())
            elif name != f"{distribution}.dist-info/RECORD":
                yield Member(name, archive.read(name))


def write(path: Path, contents: Iterator[Member], record_name: str, level: int) -> None:
    timestamp = time.gmtime(max(int(os.environ["SOURCE_DATE_EPOCH"]), EPOCH_MIN))[:6]
    record = io.StringIO()
    rows = csv.writer(record, lineterminator="\n")
    with ZipFile(path, "w") as archive:

        def add(member: Member) -> None:
            info = ZipInfo(member.name, timestamp)
            info.external_attr = (stat.S_IFREG | member.mode) << 16
            archive.writestr(info, member.content, ZIP_DEFLATED, level)

        for member in contents:
            add(member)
            digest = base64.urlsafe_b64encode(hashlib.sha256(member.content).digest()).rstrip(b"=").decode()
            rows.writerow([member.name, f"sha256={digest}", len(member.content)])
        rows.writerow([record_name, "", ""])
        add(Member(record_name, record.getvalue().encode()))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--level", type=int, choices=range(10), required=True, help="of compression")
    parser.add_argument("pure", type=Path, help="the pure Python wheel; the result is written beside it")
    parser.add_argument("launcher", type=Path, help="the program for the scripts' folder")
    parser.add_argument("programs", type=Path, nargs="+", help="the programs of hosts")
    arguments = parser.parse_args()
    try:
        tag = f"py3-none-{platform_tag([arguments.launcher, *arguments.programs])}"
    except NotPortable as error:
        sys.exit(f"can't build the wheel: {error}")
    distribution = arguments.pure.name.removesuffix("-py3-none-any.whl")
    path = arguments.pure.with_name(f"{distribution}-{tag}.whl")
    contents = members(arguments.pure, distribution, tag, arguments.launcher, sorted(arguments.programs))
    write(path, contents, f"{distribution}.dist-info/RECORD", arguments.level)
    print(path)


if __name__ == "__main__":
    main()
