"""What an end-to-end test consists of: its file, the modules that it imports, and the files that it names."""

import functools
import pathlib
import re
import subprocess

from catalog import ROOT, read

IMPORT_FOLDERS = ("tests/clients/support", "tests/manual")
# The folders of tests/clients that hold an application of a client.
APPLICATIONS = ("cdk", "chalice", "sam")
# What a folder's script adds to PYTHONPATH besides.
MORE_IMPORT_FOLDERS = {"tests/docker": ("tests/console",)}


@functools.cache
def all_files() -> set[str]:
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "tests", "docs", "scripts"]
    found = subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout.split("\0")
    return {file for file in found if (ROOT / file).is_file() and not file.endswith(("-lock.json", ".xz"))}


@functools.cache
def folders() -> dict[str, list[str]]:
    """Returns the files in each folder, at any depth."""
    found: dict[str, list[str]] = {}
    for file in all_files():
        for folder in pathlib.PurePath(file).parents:
            found.setdefault(str(folder), []).append(file)
    return found


def files_in(folder: str) -> list[str]:
    return folders().get(folder, [])


@functools.cache
def references(file: str) -> set[str]:
    """The modules that a file imports, and the tests, pages, examples and neighbouring folders that it names."""
    found = {example for example in files_in("docs/examples") if example.split("/")[2] in read(file)}
    if not file.endswith(".py"):
        scripts = re.findall(r"tests/[\w/-]+\.py", read(file)) if read(file).startswith("#!") else []
        return found | {script for script in scripts if (ROOT / script).is_file()}
    folder = str(pathlib.PurePath(file).parent)
    modules = []
    for module, names in re.findall(r"^ *(?:from|import) ([\w.]+)(?: import (.*))?", read(file), re.MULTILINE):
        modules += [module, *(f"{module}.{name}" for name in re.findall(r"\w+", names))]
    bases = (folder, *IMPORT_FOLDERS, *MORE_IMPORT_FOLDERS.get(folder, ()))
    found |= {f"{base}/{module.replace('.', '/')}.py" for module in modules for base in bases}
    found |= set(re.findall(r'"(docs/[\w/-]+\.md)"', read(file)))
    for name in set(re.findall(r'"(?:tests/clients/)?(\w{1,40})["/]', read(file))):
        found.update(files_in(f"{folder}/{name}"))
        if folder.startswith("tests/clients") and name in APPLICATIONS:
            found.update(files_in(f"tests/clients/{name}"))
    return found & all_files()


@functools.cache
def files_of(test: str) -> set[str]:
    """`test` is a file or a folder."""
    pending = list(files_in(test)) if (ROOT / test).is_dir() else [test]
    found: set[str] = set()
    while pending:
        if (file := pending.pop()) not in found:
            found.add(file)
            pending += references(file)
    return found


@functools.cache
def conftest_of(test: str) -> str:
    """Returns the test itself if it has none."""
    conftests = (str(folder / "conftest.py") for folder in pathlib.PurePath(test).parents if test.endswith(".py"))
    return next((conftest for conftest in conftests if (ROOT / conftest).is_file()), test)
