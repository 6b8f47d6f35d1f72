"""The commands of README.md and docs/ work as they are written. Each page begins with a new, empty region."""

import concurrent.futures
import os
import re

import machine
import pages
import pytest
from machine import REPOSITORY
from pages import RUN_ELSEWHERE, Command

LONG = bool(os.environ.get("BREAKWATER_LONG"))
# Pages mostly wait for the region, so several run at once.
CONCURRENCY = int(os.environ.get("BREAKWATER_MANUAL_JOBS", "2"))
UNTESTED_BLOCKS_MAX = 3

PATHS = [REPOSITORY / "README.md", *sorted(REPOSITORY.glob("docs/**/*.md"))]
TEXTS = {str(path.relative_to(REPOSITORY)): path.read_text() for path in PATHS}
COMMANDS = {
    name: found for name in TEXTS if name not in RUN_ELSEWHERE and (found := pages.with_prerequisite(REPOSITORY / name, LONG))
}

# Files that a page takes for the reader's own.
READERS_FILES = {
    "docs/services/kms/README.md": "echo 'Dear Ann' >letter.txt",
    "docs/services/s3/README.md": "mkdir ~/Pictures && echo tree >~/Pictures/tree.jpg",
}


def run_page(name):
    setup = [Command(0, f"{line}\n") for line in ("scripts/up", READERS_FILES.get(name)) if line]
    return machine.run(name, setup + COMMANDS[name])


@pytest.fixture(scope="module")
def results(request):
    """Starts all selected pages, in the order of their tests."""
    selected = [item.callspec.params["page"] for item in request.session.items if "page" in item.fixturenames]
    with concurrent.futures.ThreadPoolExecutor(CONCURRENCY) as pool:
        yield {name: pool.submit(run_page, name) for name in selected}
        pool.shutdown(cancel_futures=True)


needs_namespaces = pytest.mark.skipif(not machine.can_unshare(), reason="this user can't create network namespaces")


@needs_namespaces
@pytest.mark.parametrize("page", [
    pytest.param(page, marks=[getattr(pytest.mark, name) for name in pages.markers(TEXTS[page])]) for page in COMMANDS
])
def test_the_commands_of_a_page_work_as_written(results, page):
    if failure := results[page].result():
        pytest.fail(failure, pytrace=False)


@needs_namespaces
@pytest.mark.parametrize(("text", "problem"), [
    ("true\nfalse\ntrue", "page:3: failed"),
    ("false && true\ntrue", "page:2: failed"),
    ("false | cat", "page:2: failed"),
    ("echo $UNDEFINED", "page:2: failed"),
    ("echo 1270  # prints 127", "page:2: didn't print"),
    ("echo denied  # fails with denied", "page:2: succeeded"),
    ("exit 0\ntrue", "page: the shell exited"),
])
def test_a_wrong_page_is_detected(text, problem, tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    assert machine.run("page", list(pages.commands(f"```sh\n{text}\n```\n", LONG))).startswith(problem)


@pytest.mark.smoke
def test_few_blocks_are_left_out_and_each_has_a_reason():
    marked = [block for text in TEXTS.values() for block in pages.blocks(text) if block.marker]
    assert all(block.reason for block in marked)
    assert len([block for block in marked if block.marker == "not tested"]) <= UNTESTED_BLOCKS_MAX
    for name, text in TEXTS.items():
        assert len(re.findall(r"^ *```", text, re.MULTILINE)) == 2 * len(list(pages.blocks(text))), name


@pytest.mark.smoke
def test_the_readme_says_which_acknowledged_writes_can_be_lost():
    [paragraph] = [" ".join(text.split()) for text in TEXTS["README.md"].split("\n\n") if "acknowledged" in text]
    promise, _, exceptions = paragraph.partition("is lost")
    assert "DynamoDB" in promise and "Multi-AZ" in promise
    assert all(word in exceptions for word in ("Redis", "read replicas", "asynchronously"))
