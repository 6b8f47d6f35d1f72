"""The manual's index, links and reference agree with the files and the code. No test here needs a region."""

import functools
import pathlib
import re
import subprocess

import pages
import pytest
from machine import REPOSITORY

pytestmark = pytest.mark.smoke

DOCS = REPOSITORY / "docs"
INDEX = DOCS / "SUMMARY.md"
PAGES = sorted(DOCS.glob("**/*.md"))

FOLDERS_WITH_EXAMPLES = ("start", "guides", "services", "operations")
NAMES_WITHOUT_EXAMPLES = ("limits.md", "troubleshooting.md")
PAGES_WITHOUT_EXAMPLES_MAX = 5


def name(path):
    return str(path.relative_to(REPOSITORY))


def prose(text):
    return pages.BLOCK.sub("", text)


@functools.cache
def anchors(page):
    """As GitHub and mdBook derive them from the headings. A repeated heading gets a number."""
    found = []
    for heading in re.findall(r"^#+ (.+)$", prose(page.read_text()), re.MULTILINE):
        found.append(re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-"))
    return {f"{anchor}-{count}" if (count := found[:n].count(anchor)) else anchor for n, anchor in enumerate(found)}


def links(page):
    """The files and anchors in the repository that a page links to."""
    text = re.sub(r"`[^`\n]*`", "", prose(page.read_text()))
    for target in re.findall(r"\]\((?!\w+:)([^)]+)\)", text):
        file, _, anchor = target.partition("#")
        yield (page.parent / file).resolve() if file else page, anchor


def exists(file, anchor):
    return file.is_file() and (not anchor or anchor in anchors(file))


def search(pattern, *paths):
    """The file and the text of each match in the repository, uncommitted files included."""
    command = ["git", "grep", "--untracked", "-I", "--only-matching", "--extended-regexp", pattern, "--", *paths]
    output = subprocess.run(command, cwd=REPOSITORY, capture_output=True, text=True, check=True).stdout
    return [line.split(":", 1) for line in output.splitlines()]


def test_the_index_names_every_page_once():
    assert sorted(file for file, _ in links(INDEX)) == [page for page in PAGES if page != INDEX]


def test_no_link_is_broken():
    found = [(page, *link) for page in [REPOSITORY / "README.md", *PAGES] for link in links(page)]
    assert [f"{name(page)}: {file}#{anchor}" for page, file, anchor in found if not exists(file, anchor)] == []


def test_the_pages_that_source_files_name_exist():
    found = [(source, *text.partition("#")[::2]) for source, text in search(r"docs/[[:alnum:]/_-]+\.md(#[a-z0-9_-]+)?", ":!*.md")]
    assert [f"{source}: {file}" for source, file, anchor in found if not exists(REPOSITORY / file, anchor)] == []


def test_every_service_has_its_limits_and_is_linked():
    from_readme = {file for file, _ in links(REPOSITORY / "README.md")}
    from_limits = {file for file, _ in links(DOCS / "limits.md")}
    for folder in sorted((DOCS / "services").iterdir()):
        assert folder / "README.md" in from_readme, f"README.md has no link to {name(folder)}/README.md"
        assert folder / "limits.md" in from_limits, f"docs/limits.md has no link to {name(folder)}/limits.md"


def test_only_the_pages_of_limits_have_sections_of_limits():
    headings = {"limits", "limits-and-differences", "limits-and-differences-from-aws", "differences-from-aws"}
    assert [name(page) for page in PAGES if page.name != "limits.md" and anchors(page) & headings] == []


def is_example(block):
    runs = block.language not in pages.NOT_COMMANDS and not pages.FILE_NAME.match(block.text)
    return runs and block.marker != "not tested"


def test_every_page_has_an_example_that_a_test_runs():
    candidates = [page for page in PAGES if page.relative_to(DOCS).parts[0] in FOLDERS_WITH_EXAMPLES]
    texts = {name(page): page.read_text() for page in candidates if page.name not in NAMES_WITHOUT_EXAMPLES}
    exempt = [page for page, text in texts.items() if re.search(r"^<!-- no example: \w.* -->$", text, re.MULTILINE)]
    assert [page for page, text in texts.items() if not any(map(is_example, pages.blocks(text)))] == exempt
    assert len(exempt) <= PAGES_WITHOUT_EXAMPLES_MAX


def test_the_readme_begins_with_the_first_test_of_the_example():
    block = next(pages.blocks((REPOSITORY / "README.md").read_text()))
    assert "\ndef test_" in block.text
    assert (REPOSITORY / "packaging/python/example/test_shop.py").read_text().startswith(block.text + "\n")


def test_what_a_marker_names_exists():
    for page in PAGES:
        text = page.read_text()
        for block in pages.blocks(text):
            assert block.marker != "tested by" or (REPOSITORY / block.reason).exists(), name(page)
        if first := pages.FIRST_RUN.search(text):
            assert (page.parent / first[1]).resolve() in {file for file, _ in links(page)}, name(page)
    run_by_stories = {text.strip('"') for _, text in search(r'"docs/[^"]+\.md"', "tests/clients/*/test_*_story.py")}
    assert set(pages.RUN_ELSEWHERE) <= run_by_stories


def test_the_reference_has_every_port():
    found = search(r"[ _]PORT: u16 = [0-9_]+", "cluster/launcher/src/hosts.rs", "cluster/contracts/dax", "cluster/contracts/sql")
    ports = {text.split()[-1].replace("_", "") for _, text in found}
    assert ports - set(re.findall(r"\d+", (DOCS / "reference/ports.md").read_text())) == set()


def test_the_reference_has_every_namespace_and_only_metrics_that_exist():
    cloudwatch, prometheus = (DOCS / "reference/metrics.md").read_text().split("\n## Prometheus\n")
    strings = search(r'"(AWS/[[:alnum:]]+|[a-z]+_[a-z_]+)"', "cluster/*.rs", "nodes/*.rs")
    words = {text.strip('"') for file, text in strings if "test" not in pathlib.PurePath(file).name}
    assert {word for word in words if word.startswith("AWS/")} == set(re.findall(r"^\| (AWS/\w+)", cloudwatch, re.MULTILINE))
    for metric in re.findall(r"`([a-z]+_[a-z_]+)`", prometheus):
        # The registry adds the suffix of a counter, and may add that of a unit.
        assert {metric.removesuffix("_total"), re.sub(r"(_seconds|_bytes)?(_total)?$", "", metric)} & words, metric
