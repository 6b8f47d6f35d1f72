"""Searching and following a log group, and the rows of queues and logs on the map."""

import pytest
from conftest import ONCE
from logs_lab import DAY_MS, log_group, now_ms
from own_region import wait_for
from people import name
from region_map import READ, leader_zones

pytestmark = pytest.mark.uses("logs")


@pytest.fixture
def group(session):
    with log_group(session.client("logs", config=ONCE), logGroupName=name("/shop/#web")) as group:
        group.create_streams("<b>")
        yield group


def shown(at):
    return at.driver.execute_script("return [...document.querySelectorAll('#log-events .message')].map(cell => cell.textContent)")


def test_events_are_searched_by_pattern_stream_and_time(at, group, person, account):
    orders = [f"order {number}" for number in range(201)]
    group.put(*orders, "ERROR")
    group.put_at([(-2 * DAY_MS, "<i>old</i> order")], "<b>")
    at.sign_in(account, person, page="log-groups")
    at.follow(group.name)
    at.fill(Filter_pattern="{")
    at.press("Search")
    assert at.notice.count("Invalid filter pattern") == 1
    at.fill(Filter_pattern="order")
    at.press("Search")
    assert shown(at) == orders[:200]
    at.follow("Next page")
    assert shown(at) == orders[200:]
    at.follow("<b>")
    assert shown(at) == ["<i>old</i> order"]
    at.follow("Settings and tags")
    at.follow("Overview")
    assert at.title == group.name


def test_following_shows_new_and_late_events_once(at, group, person, account):
    at.sign_in(account, person, page="log-groups")
    at.follow(group.name)
    group.start_ms = now_ms()
    group.put("INFO", "ERROR <i>first</i>")
    at.fill(Filter_pattern="ERROR")
    at.press("Follow")
    assert wait_for("the first event", lambda: shown(at)) == ["ERROR <i>first</i>"]
    group.put_at([(-5_000, "ERROR late"), (0, "ERROR second")], "<b>")
    assert wait_for("more events", lambda: shown(at)[1:]) == ["ERROR late", "ERROR second"]
    burst = [f"ERROR {number}" for number in range(2_500)]
    group.put_at(list(enumerate(burst, 1)))
    wait_for("the end of the burst", lambda: shown(at) == burst[-1_000:])
    group.call("delete_log_group")
    wait_for("the error", lambda: "ResourceNotFoundException" in at.notice)


def test_the_map_has_the_replicas_of_queues_and_logs(at, person, account):
    at.sign_in(account, person, page="")
    for row, page in (("Queues", "queues"), ("Logs", "log-groups")):
        wait_for(f"the leader of {row}", lambda row=row: leader_zones(at.driver.execute_script(READ), row))
        assert len({chip["zone"] for chip in at.driver.execute_script(READ)["chips"] if chip["name"] == row}) == 3
        link = at.driver.execute_script(f"return document.querySelector('.label[data-name={row}] a').href")
        assert link == f"{at.console}/{page}"
