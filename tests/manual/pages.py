"""Reads the commands of a page of the manual, and turns them into one bash script.

docs/development/manual.md describes the comments and markers that pages use.
"""

import dataclasses
import pathlib
import re
import shlex
import subprocess
import textwrap
from collections.abc import Iterator

# Blocks in these languages contain no commands. A block in any other language but Python runs in the shell.
NOT_COMMANDS = {"hcl", "ini", "js", "json", "rust", "sql", "text", "toml", "yaml"}
# These pages install packages or providers, which the namespace would prevent. tests/clients/support/page_story.py runs them.
RUN_ELSEWHERE = (
    "docs/guides/compliance.md",
    "docs/guides/patching.md",
    "docs/guides/web-server.md",
    "docs/services/elasticbeanstalk/README.md",
)

BLOCK = re.compile(
    r"^(?: *<!-- *(?P<marker>not tested|tested by|tested with --long): *(?P<reason>[^\n]*?) *-->\s*\n)?"
    r"(?P<indent> *)```(?P<language>\w*)[^\n]*\n(?P<text>.*?)^(?P=indent)``` *$",
    re.MULTILINE | re.DOTALL,
)
FIRST_RUN = re.compile(r"^<!-- first run: (\S+) -->$", re.MULTILINE)
MARKER = re.compile(r"^<!-- test marker: (smoke|short|alone) -->$", re.MULTILINE)
FILE_NAME = re.compile(r'(?:# |""")([\w-]+\.(?:json|py|sql|toml|yaml))\b')
EXPECTATION = re.compile(r"# (prints|fails with) ([^;\n]+)")


@dataclasses.dataclass
class Block:
    line: int
    language: str
    text: str
    marker: str | None
    reason: str | None


@dataclasses.dataclass
class Command:
    line: int
    text: str
    must_fail: bool = False
    expected: str = ""

    def accepts(self, output: str) -> bool:
        """Whether the output has the expected words. Any white space matches any other, and `…` matches anything."""
        parts = (re.escape(" ".join(part.split())) for part in self.expected.split("…"))
        pattern = ".*".join(parts)
        before = r"(?<!\w)" if re.match(r"\w", self.expected) else ""
        after = r"(?!\w)" if re.search(r"\w$", self.expected) else ""
        return re.search(before + pattern + after, " ".join(output.split())) is not None


def markers(page: str) -> list[str]:
    """Returns the page's markers of pytest. A page is slow unless it says otherwise."""
    named = MARKER.findall(page)
    return [name for name in named if name != "short"] + ([] if {"smoke", "short"} & set(named) else ["slow"])


def blocks(page: str) -> Iterator[Block]:
    for found in BLOCK.finditer(page):
        line = page.count("\n", 0, found.start("text")) + 1
        yield Block(line, found["language"], textwrap.dedent(found["text"]), found["marker"], found["reason"])


def is_complete(text: str) -> bool:
    if text.endswith("\\\n"):
        return False
    # An open here-document is only a warning.
    parsed = subprocess.run(["bash", "-n"], input=text, text=True, capture_output=True, check=False)
    return parsed.returncode == 0 and not parsed.stderr


def split(block: Block) -> Iterator[Command]:
    pending, first = "", block.line
    for number, line in enumerate(block.text.splitlines(keepends=True), block.line):
        if not pending:
            first = number
            if not line.strip() or line.lstrip().startswith("#"):
                continue
        pending += line
        if is_complete(pending):
            yield with_expectation(first, pending)
            pending = ""
    if pending:
        raise ValueError(f"line {first}: the command is incomplete: {pending}")


def with_expectation(line: int, text: str) -> Command:
    found = EXPECTATION.search(text)
    return Command(line, text, found[1] == "fails with", found[2].strip()) if found else Command(line, text)


def commands(page: str, long: bool) -> Iterator[Command]:
    for block in blocks(page):
        if block.marker in ("not tested", "tested by") or (block.marker and not long):
            continue
        if file := FILE_NAME.match(block.text):
            yield Command(block.line, f"cat >{file[1]} <<'END_OF_BLOCK'\n{block.text}END_OF_BLOCK\n")
        elif block.language == "python":
            yield with_expectation(block.line, f"python3 - <<'END_OF_BLOCK'\n{block.text}END_OF_BLOCK\n")
        elif block.language not in NOT_COMMANDS:
            yield from split(block)


def with_prerequisite(path: pathlib.Path, long: bool) -> list[Command]:
    """The commands of a page, after those of the page that the reader must run first."""
    text = path.read_text()
    own, first = list(commands(text, long)), FIRST_RUN.search(text)
    return with_prerequisite(path.parent / first[1], long) + own if own and first else own


def script(steps: list[Command], outputs: pathlib.Path) -> str:
    """Runs the commands in one shell until one has an unexpected status. Command N writes to the file N in `outputs`."""
    lines = ["set -euo pipefail"]
    for number, command in enumerate(steps):
        group = f"{{ {command.text}}} >{shlex.quote(str(outputs / str(number)))} 2>&1"
        # errexit ignores a failure on the left of &&, so the status is checked as well.
        lines.append(f"if {group}; then exit 1; fi" if command.must_fail else f"{group}\n[ $? -eq 0 ]")
    return "\n".join(lines) + "\n"
