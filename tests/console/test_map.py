"""The live map in a browser, on a region of its own: its buttons, its timeline, and who may see what."""

import concurrent.futures
import json
import os
import signal
import time
import urllib.error
import urllib.parse
import urllib.request

import pytest
from identities import allow, name, policy
from own_region import FRONT, OwnRegion, create, retried, wait_for
from region_map import Load, MapPage, check_zone_loss, create_shop, has_rows, leader_zones, rows_since
from selenium.webdriver.common.by import By

pytestmark = pytest.mark.uses("cloudtrail", "cloudwatch", "dynamodb", "rds")

ACCOUNT = "111122223333"
CONTROL_NODES = [f"control-node-{zone}1" for zone in "abc"]
MARKUP = """<img src=x onerror="document.title='ran'"><b>&amp;"""


class NoRedirects(urllib.request.HTTPRedirectHandler):
    def redirect_request(self, *_):
        return None


def send(url, form=None, **headers):
    """Returns the status, the headers and the body."""
    request = urllib.request.Request(url, form and urllib.parse.urlencode(form).encode(), headers)
    try:
        response = urllib.request.build_opener(NoRedirects).open(request, timeout=30)
    except urllib.error.HTTPError as error:
        response = error
    with response:
        return response.status, response.headers, response.read().decode()


def cookie_of(page):
    [cookie] = [cookie for cookie in page.driver.get_cookies() if cookie["name"].endswith("-session")]
    return f"{cookie['name']}={cookie['value']}"


def post(page, action, target, token=None, **headers):
    """Sends what a button would, whether or not the page has it."""
    token = token or page.driver.find_element(By.ID, "map").get_attribute("data-token")
    form = {"token": token, "action": action, "target": target}
    return send(f"{page.console}/map/fault", form, Cookie=cookie_of(page), **headers)[0]


@pytest.fixture(scope="module")
def own():
    own = OwnRegion()
    try:
        own.up()
        yield own
    finally:
        own.remove()


@pytest.fixture(scope="module")
def shop(own):
    return create_shop(own.dynamodb(), own.client("rds"), own.chaos)


@pytest.fixture
def open_map(own, driver):
    """Signs in with a link. Afterwards the map is closed and every fault is undone."""
    yield lambda *words: MapPage(driver, own.run("console", *words).strip())
    driver.get("about:blank")
    if not own.is_whole():
        own.run("chaos", "clear")
        own.up()
        own.wait_whole()


def console_of(own, node):
    return f"{own.front_of(node).rsplit(':', 1)[0]}:{FRONT}/_console"


def user_with(own, *statements):
    iam, user = own.client("iam"), name("viewer")
    iam.create_user(UserName=user)
    iam.put_user_policy(UserName=user, PolicyName="map", PolicyDocument=policy(*statements))
    return user


def presses(own, user):
    lookup = [{"AttributeKey": "Username", "AttributeValue": user}]
    events = retried(lambda: own.client("cloudtrail").lookup_events(LookupAttributes=lookup))["Events"]
    records = [json.loads(event["CloudTrailEvent"]) for event in events if event["EventSource"] == "breakwater.amazonaws.com"]
    pressed = [one for one in records if one["eventName"] in ("InjectFault", "RestoreHosts")]
    return [(one["eventName"], one["requestParameters"]["action"], one["requestParameters"]["target"], one.get("errorCode"))
            for one in pressed]


def same_timeline(own, page):
    """Returns the rows once every control node has the same."""
    def timelines():
        responses = [send(f"{console_of(own, node)}/map/data", Cookie=cookie_of(page)) for node in CONTROL_NODES]
        return [json.loads(body)["timeline"] for _, _, body in responses]

    return wait_for("one timeline", lambda: (found := timelines())[0] == found[1] == found[2] and found[0][::-1])


@pytest.mark.smoke("breakwater console")
def test_a_zone_is_killed_by_its_button_under_load(own, shop, open_map):
    page, (table, database) = open_map(), shop
    page.until_healthy()
    with Load(own.dynamodb(), table) as load:
        zone, rows = check_zone_loss(page, load, database, lambda zone: page.press(f"Kill {zone}"))
        assert has_rows(rows, f"kill {zone} by administrator", "stopped responding", "is failing over", "has a new primary")
        assert not own.status()[f"sql-node-{zone[-1]}1"]["up"]
        down = page.read()
        page.press(f"Restore {zone}")
        page.until_healthy()
        steps = f"start {zone}", "again", f"{database} has a standby in {zone}"
        page.until("the recovery", lambda state: has_rows(rows_since(state, down), *steps))
    expected = {("InjectFault", "kill", zone, None), ("RestoreHosts", "restore", zone, None)}
    wait_for("both events", lambda: expected <= set(presses(own, "administrator")))
    faults = json.loads(send(f"{page.console}/faults?from=0&to={time.time()}", Cookie=cookie_of(page))[2])["faults"]
    assert any(fault["label"] == f"kill {zone}" and fault["start"] < fault["end"] for fault in faults)


@pytest.mark.slow
def test_the_page_survives_kill_9_of_the_node_that_serves_it(own, open_map):
    page = open_map()
    before = page.until_healthy()
    node, host = before["node"], own.status()[before["node"]]
    page.driver.execute_script("window.sameDocument = true")
    for pid in host["agent_pid"], host["pid"]:
        os.kill(pid, signal.SIGKILL)
    page.until("another node", lambda state: state["node"] != node and state["hosts"][node] == "down")
    page.until("the event", lambda state: has_rows(rows_since(state, before), f"{node} stopped responding"))
    page.press(f"Restore {node}")
    page.until_healthy()
    own.wait_whole()
    assert page.driver.execute_script("return window.sameDocument")
    wait_for("both steps", lambda: has_rows(same_timeline(own, page), f"{node} stopped responding", f"{node} responds again"))


@pytest.mark.long
def test_the_map_and_restore_need_no_quorum(own, open_map):
    page = open_map()
    before = page.until_healthy()
    for zone in "az-a", "az-b":
        page.press(f"Kill {zone}")
        page.until(f"{zone} down", lambda state, zone=zone: state["zones"][zone] == "down")
    page.driver.refresh()
    state = page.until("no quorum", lambda state: "az-a and az-b are down · no quorum" in state["summary"])
    assert not leader_zones(state, "Control store")
    steps = "kill az-a", "kill az-b", "az-b stopped responding"
    page.until("the steps", lambda state: has_rows(rows_since(state, before), *steps))
    assert post(page, "kill", "az-c") in (409, 503)
    for zone in "az-a", "az-b":
        page.press(f"Restore {zone}")
    page.until_healthy()
    own.wait_whole()
    wait_for("every step", lambda: has_rows(same_timeline(own, page), *steps, "start az-b", "again"))


@pytest.mark.parametrize(("button", "undo"), [("Pause", "resume"), ("Cut", "heal")])
@pytest.mark.long
def test_a_host_that_hangs_is_shown_and_restored(open_map, button, undo):
    page, host = open_map(), "kms-node-c1"
    before = page.until_healthy()
    page.press(f"{button} {host}")
    page.until("the host down", lambda state: (state["hosts"][host], state["zones"]["az-c"]) == ("down", "degraded"))
    page.until("its event", lambda state: has_rows(rows_since(state, before), "stopped responding"))
    page.press(f"Restore {host}")
    steps = f"{button.lower()} {host}", f"{undo} {host}", "again"
    page.until("the steps", lambda state: has_rows(rows_since(state, before), *steps))


@pytest.mark.slow
def test_a_stall_looks_different_from_an_injected_fault(own, open_map):
    page, host = open_map(), "kms-node-c1"
    before = page.until_healthy()
    [pid] = [one["pid"] for one in json.loads(own.run("status", "--json"))["hosts"] if one["name"] == host]
    os.kill(pid, signal.SIGSTOP)
    try:
        page.until("the stall", lambda state: host in state["stalls"] and "no fault was injected" in state["summary"])
        page.until("its event", lambda state: has_rows(rows_since(state, before), "without an injected fault"))
    finally:
        os.kill(pid, signal.SIGCONT)
    page.until_healthy()
    page.press(f"Pause {host}")
    page.until("the fault", lambda state: state["hosts"][host] == "down" and host not in state["stalls"])


def test_the_timeline_is_recorded_without_an_open_map_and_markup_stays_text(own, open_map):
    cloudwatch, table = own.client("cloudwatch"), name("table")
    create(own.dynamodb(), table)
    # The timeline shows a split only of a table that it has observed before, and nothing shows that without a map.
    time.sleep(3)
    own.chaos("split", table)
    cloudwatch.put_metric_alarm(
        AlarmName=MARKUP, Namespace="Shop", MetricName="Errors", Statistic="Sum", Period=3600, EvaluationPeriods=1, Threshold=1,
        ComparisonOperator="GreaterThanThreshold", TreatMissingData="breaching")
    cloudwatch.set_alarm_state(AlarmName=MARKUP, StateValue="ALARM", StateReason="test")
    own.run("chaos", "errors", "sns", "--resource", "<b>topic")
    try:
        page = open_map()
        steps = f"Partition 0 of {table} split in two", f"Alarm {MARKUP} is firing", "sns calls on <b>topic"
        state = page.until("the events", lambda state: all(has_rows(state["timeline"], step) for step in steps))
        assert all(any(text in notice for notice in state["notices"]) for text in (MARKUP, "<b>topic"))
        assert not page.driver.find_elements(By.CSS_SELECTOR, "#map img, #map-timeline b, #map-notices * * b")
        assert page.driver.title == "Map – Breakwater"
    finally:
        own.run("chaos", "clear")
        cloudwatch.delete_alarms(AlarmNames=[MARKUP])
    page.until("the fault's end", lambda state: not state["notices"] and has_rows(state["timeline"], "end of"))


@pytest.mark.no_retry
def test_a_user_without_permission_gets_neither_buttons_nor_their_effect(own, shop, open_map):
    table, database = shop
    secret = name("secret")
    create(own.dynamodb(), secret)
    own.chaos("split", secret)
    user = user_with(
        own, allow("dynamodb:DescribeTable", f"arn:aws:dynamodb:*:*:table/{table}"),
        allow("rds:DescribeDBInstances", "*", Condition={"StringEquals": {"aws:ResourceTag/team": "shop"}}))
    page = open_map("--user", user)
    page.until("the table alone", lambda state: state["names"] == [table])
    arn = f"arn:aws:rds:us-east-1:{ACCOUNT}:db:{database}"
    own.client("rds").add_tags_to_resource(ResourceName=arn, Tags=[{"Key": "team", "Value": "shop"}])
    state = page.until("the tagged database", lambda state: state["names"] == [table, database])
    assert not state["buttons"] and not state["hosts"] and not state["traffic"] and leader_zones(state, database)
    assert has_rows(state["timeline"], f"of {table} split")
    data = send(f"{page.console}/map/data", Cookie=cookie_of(page))[2]
    assert "-node-" not in data and secret not in data
    assert json.loads(send(f"{page.console}/faults", Cookie=cookie_of(page))[2]) == {"faults": []}
    assert [post(page, "kill", "az-b"), post(page, "restore", "sql-node-a1"), post(page, "kill", "nothing")] == [403] * 3
    wait_for("the denial", lambda: ("InjectFault", "kill", "az-b", "AccessDenied") in presses(own, user))
    assert all(host["up"] for host in own.status().values())


@pytest.mark.no_retry
def test_a_policy_names_hosts_and_counts_only_in_the_first_account(own, shop, open_map):
    arn = f"arn:aws:breakwater:us-east-1:{ACCOUNT}:host/"
    user = user_with(own, allow("breakwater:DescribeHosts", f"{arn}*"), allow("breakwater:InjectFault", f"{arn}dax-node-b1"))
    page = open_map("--user", user)
    assert page.until("hosts", lambda state: state["hosts"])["buttons"] == ["Faults of dax-node-b1"]
    assert [post(page, "kill", "az-b"), post(page, "restore", "dax-node-b1"), post(page, "kill", "edge")] == [403, 403, 400]
    assert post(page, "kill", "dax-node-b1", token="0" * 32) == 403
    assert post(page, "kill", "dax-node-b1", Origin="http://127.0.0.1:1") == 403

    own.run("account", "create", "444455556666", "--temporary")
    page = open_map("--account", "444455556666")
    state = page.read()
    assert not (state["names"] or state["hosts"] or state["buttons"] or state["timeline"])
    assert post(page, "kill", "dax-node-b1") == 403
    assert all(host["up"] for host in own.status().values())


@pytest.mark.no_retry
def test_a_link_signs_in_once(own, open_map):
    def redeem(token, node=CONTROL_NODES[0]):
        return send(f"{console_of(own, node)}/link", {"link": token})[0]

    short_lived = own.run("console", "--seconds", "1").strip().split("#")[1]
    expired_at = time.monotonic() + 2
    token = own.run("console").strip().split("#")[1]
    with concurrent.futures.ThreadPoolExecutor(9) as pool:
        assert sorted(pool.map(lambda node: redeem(token, node), CONTROL_NODES * 3)) == [303] + [403] * 8
    assert "has no user" in own.process("console", "--user", "nobody").stderr

    page = open_map()
    assert page.driver.current_url == f"{page.console}/"
    cookie = cookie_of(page)
    page.driver.find_element(By.XPATH, "//header//button[.='Sign out']").click()
    wait_for("the sign-out", lambda: "sign-in" in page.driver.current_url)
    assert send(f"{page.console}/", Cookie=cookie)[0] == 303
    time.sleep(max(0, expired_at - time.monotonic()))
    assert (redeem(short_lived), redeem("")) == (403, 403)
    assert not any(token.encode() in log.read_bytes() for log in own.root.rglob("*.log"))


@pytest.mark.long
def test_without_a_controller_the_page_says_so(own, open_map):
    page = open_map()
    page.until("buttons", lambda state: state["buttons"])
    os.kill(int((own.root / own.name / "faults/controller.pid").read_text().split()[0]), signal.SIGKILL)
    try:
        state = page.until("the notice", lambda state: any("No fault controller" in notice for notice in state["notices"]))
        assert not state["buttons"] and post(page, "kill", "az-b") == 503
    finally:
        own.up()
    page.until("buttons", lambda state: state["buttons"])


@pytest.mark.long
def test_hundreds_of_tables_take_a_few_rows(own, open_map):
    dynamodb, tables = own.dynamodb(), [f"many-{n}" for n in range(300)]
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda table: create(dynamodb, table), tables))
    try:
        page = open_map()
        with Load(dynamodb, "many-277"):
            page.until("a row for the busy table", lambda state: "many-277" in state["names"] and len(state["names"]) < 15)
        before = page.until_healthy()
        page.press("Kill dynamo-node-a1")
        page.until("one row for the elections", lambda state: has_rows(rows_since(state, before), " tables elected leaders"))
        page.driver.find_element(By.ID, "map-filter").send_keys("many-123")
        page.until("the filtered table", lambda state: [one for one in state["names"] if "-" in one] == ["many-123"])
    finally:
        for table in tables:
            retried(lambda table=table: dynamodb.delete_table(TableName=table))
