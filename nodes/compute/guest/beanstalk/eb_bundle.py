"""Unpacks a source bundle."""

from __future__ import annotations

import os
import shutil
import stat
import zipfile
import zlib
from pathlib import Path

from eb_steps import DeploymentError

UNPACKED_BYTES_MAX = 2 << 30
ENTRIES_MAX = 100_000
LINK_BYTES_MAX = 4096
UTF8_FLAG, ENCRYPTED_FLAG = 0x800, 0x1
APPLICATION_FILES = ("Procfile", "application.py", "requirements.txt", "package.json", "app.js", "server.js", ".ebextensions")


def name_of(entry: zipfile.ZipInfo) -> str:
    """Windows writes backslashes, and macOS writes UTF-8 without saying so."""
    name = entry.filename.replace("\\", "/")
    try:
        return name if entry.flag_bits & UTF8_FLAG else name.encode("cp437").decode()
    except UnicodeError:
        return name


def parts_of(name: str) -> list[str]:
    parts = [part for part in name.split("/") if part not in ("", ".")]
    if ".." in parts or (parts and name.startswith("/")) or name[1:3] == ":/":
        raise DeploymentError(f"the path {name} leaves the application's folder")
    return parts


def unpack(archive: Path, root: Path) -> None:
    """`root` must not exist."""
    try:
        with zipfile.ZipFile(archive) as bundle:
            extract(bundle, root)
    except (zipfile.BadZipFile, zlib.error, EOFError, NotImplementedError, ValueError) as error:
        raise DeploymentError(f"it is not a valid zip file ({error})") from None
    except (FileExistsError, NotADirectoryError, IsADirectoryError) as error:
        name = os.path.relpath(error.filename2 or error.filename, root)
        raise DeploymentError(f"{name} is both a folder and a file or link") from None


def extract(bundle: zipfile.ZipFile, root: Path) -> None:
    entries = bundle.infolist()
    if len(entries) > ENTRIES_MAX:
        raise DeploymentError(f"it has more than {ENTRIES_MAX} files")
    # zipfile reads no more of an entry than its declared size.
    if sum(entry.file_size for entry in entries) > UNPACKED_BYTES_MAX:
        raise DeploymentError(f"it is larger than {UNPACKED_BYTES_MAX >> 20} MiB when unpacked")
    root.mkdir()
    links: dict[Path, str] = {}
    for entry in entries:
        parts = parts_of(name := name_of(entry))
        if not parts or "__MACOSX" in parts or parts[-1] == ".DS_Store" or parts[-1].startswith("._"):
            continue
        if entry.flag_bits & ENCRYPTED_FLAG:
            raise DeploymentError(f"{name} is encrypted")
        path, mode = root.joinpath(*parts), entry.external_attr >> 16
        if name.endswith("/") or stat.S_ISDIR(mode):
            path.mkdir(parents=True, exist_ok=True)
            continue
        path.parent.mkdir(parents=True, exist_ok=True)
        with bundle.open(entry) as source:
            if stat.S_ISLNK(mode):
                links[path] = os.fsdecode(source.read(LINK_BYTES_MAX))
                continue
            with path.open("wb") as target:
                shutil.copyfileobj(source, target)
        # nginx must be able to read static files, whatever their mode was on the author's machine.
        path.chmod(0o755 if mode & 0o111 else 0o644)
    # Links come last, so that nothing is written through one. They are checked together, as one can redirect another.
    for path, destination in links.items():
        path.symlink_to(destination)
    for path, destination in links.items():
        if os.path.isabs(destination) or not Path(os.path.realpath(path)).is_relative_to(root.resolve()):
            raise DeploymentError(f"the link {path.relative_to(root)} leaves the application's folder")


def check_top_folder(root: Path, package: str) -> None:
    """Detects a bundle of the project's folder instead of its contents. Only the Python `package` may be alone."""
    entries = list(root.iterdir())
    if len(entries) == 1 and entries[0].name != package and any((entries[0] / name).exists() for name in APPLICATION_FILES):
        raise DeploymentError(f"all its files are in the folder {entries[0].name}. Zip the folder's contents, not the folder")
