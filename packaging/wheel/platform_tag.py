"""Derives a wheel's manylinux tag (PEP 600) from the shared libraries and symbol versions that its programs need.

auditwheel reads only a wheel's files. Nodes also embed shared libraries, which they write out for database servers.
"""

import io
import re
from collections.abc import Iterator
from pathlib import Path

from elftools.elf.elffile import ELFFile

Version = tuple[int, ...]

# Ubuntu 22.04's.
GLIBC_MAX: Version = (2, 35)
# That of manylinux2014, and the oldest that Rust supports.
GLIBC_MIN: Version = (2, 17)
# The newest symbol version of libgcc_s that each of these tags guarantees.
LIBGCC_OF_GLIBC: dict[Version, Version] = {GLIBC_MIN: (4, 8, 0), (2, 28): (7, 0, 0), (2, 35): (12, 0, 0)}
ARCHITECTURES = {"EM_X86_64": "x86_64", "EM_AARCH64": "aarch64"}
SYSTEM_LIBRARIES = {
    "ld-linux-aarch64.so.1",
    "ld-linux-x86-64.so.2",
    "libc.so.6",
    "libdl.so.2",
    "libgcc_s.so.1",
    "libm.so.6",
    "libpthread.so.0",
    "librt.so.1",
}
# The header of a 64-bit, little-endian executable or shared library, up to its version.
ELF_HEADER = re.compile(rb"\x7fELF\x02\x01\x01[\x00\x03]\x00{8}[\x02\x03]\x00..\x01\x00\x00\x00", re.DOTALL)


class NotPortable(Exception):
    """A program needs more than the oldest supported system has."""


def elf_files(program: Path) -> Iterator[tuple[str, ELFFile]]:
    """Yields the program, and each file that it embeds."""
    content = program.read_bytes()
    if not ELF_HEADER.match(content):
        raise NotPortable(f"{program.name} is not a 64-bit Linux program")
    for header in ELF_HEADER.finditer(content):
        name = f"the library at byte {header.start()} of {program.name}" if header.start() else program.name
        yield name, ELFFile(io.BytesIO(content[header.start() :]))


def glibc_for_symbol_version(name: str) -> Version | None:
    """Returns the oldest glibc whose manylinux tag guarantees a symbol version, such as GLIBC_2.34 or GCC_4.2.0."""
    match = re.fullmatch(r"(GLIBC|GCC)_(\d+(?:\.\d+)+)", name)
    if not match:
        return None
    version = tuple(int(number) for number in match[2].split("."))
    if match[1] == "GLIBC":
        return version[:2]
    return next((glibc for glibc, libgcc in LIBGCC_OF_GLIBC.items() if version <= libgcc), None)


def needed_glibc(name: str, elf: ELFFile) -> Version:
    for section in elf.iter_sections("SHT_DYNAMIC"):
        for library in (tag.needed for tag in section.iter_tags("DT_NEEDED")):
            if library not in SYSTEM_LIBRARIES:
                raise NotPortable(f"{name} needs {library}, which not every Linux system has")
    needed = GLIBC_MIN
    for section in elf.iter_sections("SHT_GNU_verneed"):
        for version in (entry.name for _, entries in section.iter_versions() for entry in entries):
            glibc = glibc_for_symbol_version(version)
            if glibc is None or glibc > GLIBC_MAX:
                raise NotPortable(f"{name} needs {version}, which Ubuntu 22.04 lacks: build there, or on Debian 12")
            needed = max(needed, glibc)
    return needed


def platform_tag(programs: list[Path]) -> str:
    glibc = GLIBC_MIN
    machines = set()
    for program in programs:
        for name, elf in elf_files(program):
            glibc = max(glibc, needed_glibc(name, elf))
            machines.add(elf["e_machine"])
    if len(machines) != 1 or not machines <= ARCHITECTURES.keys():
        raise NotPortable(f"the programs must all be for x86-64 or all for AArch64, but are for {sorted(machines)}")
    return f"manylinux_{glibc[0]}_{glibc[1]}_{ARCHITECTURES[machines.pop()]}"
