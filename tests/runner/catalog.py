"""The parts of the test suite. Single tests describe themselves, with the markers of tests/pytest.ini."""

import functools
import pathlib
import re
import sys
from dataclasses import dataclass, field

sys.path.insert(0, str(pathlib.Path(__file__).parents[1] / "manual"))
import pages as manual

ROOT = pathlib.Path(__file__).resolve().parents[2]
SHARES = 15
# As an argument of `uses`, it stands for every service.
ALL = "all"


@dataclass(frozen=True)
class Part:
    """A function of `step`. The markers of a part that isn't divided into files stand here."""

    # Its sources, if they aren't in tests/NAME.
    folder: str = ""
    uses: tuple[str, ...] = (ALL,)
    is_long: bool = False
    is_alone: bool = False
    # It exits with 3 if it lacks Docker or root's rights.
    may_skip: bool = False
    needs_docker: bool = False


# They run while the code compiles, and their failure ends the run.
CHECKS = ("format", "lints", "dependencies")
END_TO_END = {
    "histories": Part(uses=("dynamodb",)),
    "clients": Part(),
    "console": Part(),
    "manual": Part(),
    "databases": Part(uses=("rds",)),
    "released": Part(),
    "terraform": Part(is_long=True),
    "observability": Part(),
    "javascript": Part("tests/clients/javascript"),
    "upgrade": Part(uses=("cloudtrail", "dax", "dynamodb", "elasticache", "rds", "s3", "secretsmanager")),
    "plugin": Part("tests/python"),
    "bugs": Part("docs/examples/bugs", ("dynamodb", "elasticache", "elasticbeanstalk", "elasticloadbalancing", "rds")),
    "slow-link": Part(uses=("dynamodb",), is_long=True),
    "redis-suite": Part(uses=("elasticache",), is_long=True),
    "postgresql-versions": Part(uses=("rds",), is_long=True),
    "redis-versions": Part(uses=("elasticache",), is_long=True),
    # It compiles.
    "broken": Part(uses=("dynamodb",), is_long=True, is_alone=True),
    # The story's alarm needs most of a core for its database.
    "rehearsed": Part("tests/terraform", is_long=True, is_alone=True),
    "article": Part("scripts/lib/story", is_long=True, is_alone=True),
    "example": Part("tests/python", is_long=True, is_alone=True, may_skip=True),
    "package": Part(is_long=True, is_alone=True, may_skip=True),
    "checkout": Part("tests/package", is_long=True, is_alone=True, may_skip=True),
    # The kernel gives all containers together the share of one process, so busy tests would starve their nodes.
    "image": Part("tests/package", is_long=True, is_alone=True, may_skip=True, needs_docker=True),
    "containers": Part("tests/docker", is_alone=True, may_skip=True, needs_docker=True),
    "debian-13": Part(is_long=True, is_alone=True, may_skip=True),
    "machines": Part(is_long=True, is_alone=True, may_skip=True),
}
# Their steps pass arguments on to pytest.
PARTS_WITH_MARKERS = ("clients", "console", "manual", "plugin", "observability")
# They need no region.
CARGO_PARTS = ("units", "features", "benchmarks")
PARTS = (*CHECKS, *CARGO_PARTS, *END_TO_END, "share")


@dataclass
class Markers:
    """The markers of a file or a page, by name, with their arguments."""

    of_all: dict[str, list[str]] = field(default_factory=dict)
    of_any: dict[str, list[str]] = field(default_factory=dict)


def paths(pattern: str) -> list[str]:
    return sorted(str(path.relative_to(ROOT)) for path in ROOT.glob(pattern) if path.is_file())


@functools.cache
def read(file: str) -> str:
    return (ROOT / file).read_text(errors="replace")


def markers_in(source: str) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for name, arguments in re.findall(r"pytest\.mark\.(\w+)(?=(\([^)]*)?)", source):
        found.setdefault(name, []).extend(re.findall(r"""["']([^"']*)["']""", arguments))
    return found


@functools.cache
def markers_of(test: str) -> Markers:
    """Reads them from the source, because pytest needs half a minute and a region to collect all tests."""
    if test.endswith(".md"):
        markers: dict[str, list[str]] = {name: [] for name in manual.markers(read(test))} if is_runnable(test) else {}
        return Markers(markers, markers)
    if not test.endswith(".py"):
        return Markers()
    of_module = re.search(r"^pytestmark = .*(\n[ \])].*)*", read(test), re.MULTILINE)
    return Markers(markers_in(of_module[0] if of_module else ""), markers_in(read(test)))


@functools.cache
def pages() -> list[str]:
    return ["README.md", *paths("docs/**/*.md")]


@functools.cache
def has_commands(page: str, long: bool) -> bool:
    return any(manual.commands(read(page), long))


@functools.cache
def is_runnable(page: str) -> bool:
    """Whether tests/manual has commands to run for it."""
    return page not in manual.RUN_ELSEWHERE and has_commands(page, long=True)


def folder_of(part: str) -> str:
    return END_TO_END[part].folder or f"tests/{part}"


@functools.cache
def tests_of(part: str) -> list[str]:
    """The files or the folder that can be selected of an end-to-end part."""
    if part in ("clients", "console", "terraform"):
        return [file for file in paths(f"tests/{part}/**/test_*.py") if "node_modules" not in file]
    return pages() if part == "manual" else [folder_of(part)]


def is_slow(test: str) -> bool:
    """Whether all its tests are."""
    return "slow" in markers_of(test).of_all


def is_long(test: str) -> bool:
    return "long" in markers_of(test).of_all


@functools.cache
def smoke_files(part: str) -> list[str]:
    files = paths(f"{folder_of(part)}/test_*.py") if part != "clients" else tests_of(part)
    return [file for file in files if "smoke" in markers_of(file).of_any]


@functools.cache
def share(number: int) -> list[str]:
    """The files and pages whose slow tests a share has. The numbers begin at 1."""
    files = [file for part in ("clients", "console") for file in tests_of(part) if "slow" in markers_of(file).of_any]
    # Sorted by what they are likely to take, so that each share gets as many of each kind.
    files.sort(key=lambda file: (not is_long(file), not is_slow(file)))
    slow_pages = sorted(filter(is_slow, pages()), key=lambda page: not has_commands(page, long=False))
    return [*files, *slow_pages][number - 1::SHARES]


def services_of(part: str, test: str) -> set[str]:
    """What a test names as its services. Those of a page are the aws CLI's names."""
    if test.endswith(".md"):
        return {*re.findall(r"\baws (?:--\S+ \S+ )*([a-z0-9-]+)", read(test)), *([ALL] if test == "README.md" else [])}
    if not test.endswith(".py"):
        return set(END_TO_END[part].uses)
    # The service of tests/clients/rds/mysql is rds, and that of tests/console is the console.
    return {test.split("/")[2 if part == "clients" else 1], *markers_of(test).of_any.get("uses", [])}
