"""What an end-to-end test consists of: its file, the modules that it imports, its fixtures, and the files that it names."""

import ast
import functools
import pathlib
import re

from catalog import ROOT, paths

IMPORT_FOLDERS = ("tests/clients", "tests/manual")
# What a folder's script adds to PYTHONPATH besides.
MORE_IMPORT_FOLDERS = {"tests/docker": ("tests/console",)}


@functools.cache
def read(file: str) -> str:
    return (ROOT / file).read_text(errors="replace")


@functools.cache
def syntax(file: str) -> ast.Module:
    try:
        return ast.parse(read(file))
    except SyntaxError:
        # The lints or the test itself report it.
        return ast.parse("")


@functools.cache
def files_in(folder: str) -> list[str]:
    return [file for file in paths(f"{folder}/**/*") if not re.search(r"node_modules|__pycache__|-lock\.json$|\.xz$", file)]


@functools.cache
def references(file: str) -> set[str]:
    """The modules that a file imports, and the tests, pages, examples and neighbouring folders that it names."""
    found = {example for example in files_in("docs/examples") if example.split("/")[2] in read(file)}
    if not file.endswith(".py"):
        scripts = re.findall(r"tests/[\w/-]+\.py", read(file)) if read(file).startswith("#!") else []
        return found | {script for script in scripts if (ROOT / script).is_file()}
    folder = str(pathlib.PurePath(file).parent)
    modules = []
    for node in ast.walk(syntax(file)):
        if isinstance(node, ast.Import):
            modules += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            modules += [node.module or "", *(f"{node.module}.{alias.name}" for alias in node.names)]
    bases = (folder, *IMPORT_FOLDERS, *MORE_IMPORT_FOLDERS.get(folder, ()))
    found |= {f"{base}/{module.replace('.', '/')}.py" for module in modules for base in bases}
    found |= set(re.findall(r'"(docs/[\w/-]+\.md)"', read(file)))
    for name in set(re.findall(r'"(\w{1,40})"', read(file))):
        found.update(files_in(f"{folder}/{name}"))
    return {path for path in found if (ROOT / path).is_file()}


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


def conftest_of(test: str) -> str | None:
    conftest = str(pathlib.PurePath(test).with_name("conftest.py"))
    return conftest if test.endswith(".py") and (ROOT / conftest).is_file() else None


def fixture_text(test: str) -> str:
    """The source of the shared fixtures that a test uses, and of the modules that they take names from."""
    if not (conftest := conftest_of(test)):
        return ""
    definitions = {}
    for node in syntax(conftest).body:
        if isinstance(node, ast.FunctionDef):
            definitions[node.name] = ast.get_source_segment(read(conftest), node) or ""
        elif isinstance(node, ast.ImportFrom):
            modules = [file for file in references(conftest) if file.endswith(f"/{node.module}.py")]
            definitions |= {alias.name: "\n".join(map(read, modules)) for alias in node.names if modules}
    text = ""
    names = {node.arg for node in ast.walk(syntax(test)) if isinstance(node, ast.arg)}
    while used := names & definitions.keys():
        sources = [definitions.pop(name) for name in used]
        text += "\n".join(["", *sources])
        names = {name for source in sources if source.startswith("def ") for name in re.findall(r"\w+", source)}
    return text


@functools.cache
def text_of(test: str) -> str:
    text = "\n".join([test, fixture_text(test), *map(read, files_of(test))]).lower()
    # That is the aws CLI's file, and not AWS Config.
    return text.replace('/ "config"', "")


def mentions(test: str, word: str) -> bool:
    """An underscore separates words too, as in `aws_fis_experiment_template`."""
    return word in text_of(test) and bool(re.search(rf"(?<![a-z0-9]){re.escape(word)}(?![a-z0-9])", text_of(test)))
