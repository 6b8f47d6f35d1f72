"""Reads the console's map in a browser, presses its buttons, and creates what it shows."""

import threading
import uuid
from collections.abc import Callable
from typing import Any

import databases
from botocore.exceptions import BotoCoreError, ClientError
from own_region import create, wait_for
from selenium.webdriver.common.by import By

# One script reads everything, so that the page can't change between two of its parts.
READ = """
const all = (selector, within = document) => [...within.querySelectorAll(selector)];
const states = (selector, key) => Object.fromEntries(all(selector).map(one => [one.dataset[key], one.dataset.state]));
return {
  node: document.getElementById("map")?.dataset.node,
  summary: document.getElementById("map-summary")?.textContent,
  notices: all("#map-notices p").map(one => one.textContent),
  zones: states(".zone", "zone"),
  hosts: states("[data-host]", "host"),
  names: all(".label[data-name]").map(one => one.dataset.name),
  chips: all("[data-chip]").map(one => ({
    id: one.dataset.chip, name: one.dataset.name, role: one.dataset.role, leads: Number(one.dataset.leads),
    zone: one.closest(".cell").dataset.zone, off: one.classList.contains("off")})),
  links: all(".link").map(one => ({
    from: one.dataset.from, to: one.dataset.to, lag: one.textContent, broken: one.classList.contains("broken")})),
  traffic: Object.fromEntries(all("[data-service]", document.getElementById("map") ?? document.head).map(row =>
    [row.dataset.service, all("td:not(.spark)", row).map(cell => cell.textContent)])),
  balancers: Object.fromEntries(all("[data-balancer]").map(row =>
    [row.querySelector("th").textContent, all("td:not(.spark)", row).map(cell => cell.textContent)])),
  targets: all("[data-target-of]").map(one => ({
    of: one.dataset.targetOf, id: one.textContent, state: one.dataset.state, zone: one.closest(".cell").dataset.zone})),
  stalls: all("[data-stall]").map(one => one.dataset.host),
  timeline: all("#map-timeline > [data-kind]").reverse().map(row => ({
    kind: row.dataset.kind, at: row.querySelector("time").dateTime, text: row.lastChild.textContent})),
  buttons: all("#map [data-action], #map [data-menu]").map(one => one.getAttribute("aria-label")),
};
"""

State = dict[str, Any]


def leader_zones(state: State, name: str) -> set[str]:
    """The zones that lead a partition of a table or group, or have a database's or cache's primary."""
    chips = [chip for chip in state["chips"] if chip["name"] == name and not chip["off"]]
    return {chip["zone"] for chip in chips if chip["leads"] or chip["role"] == "primary"}


def rows_since(state: State, earlier: State) -> list[State]:
    start = max((row["at"] for row in earlier["timeline"]), default="")
    return [row for row in state["timeline"] if row["at"] > start]


def has_rows(rows: list[State], *texts: str) -> bool:
    """Whether rows with these texts appear in this order."""
    remaining = iter(rows)
    return all(any(text in row["text"] for row in remaining) for text in texts)


class MapPage:
    def __init__(self, driver: Any, link: str) -> None:
        self.driver, self.console = driver, link.split("/link#")[0]
        driver.get(link)
        self.until("the map", lambda state: state["zones"])

    def read(self) -> State:
        return self.driver.execute_script(READ)

    def until(self, what: str, holds: Callable[[State], object]) -> State:
        try:
            return wait_for(what, lambda: holds(state := self.read()) and state)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.read()}") from None

    def until_healthy(self) -> State:
        return self.until("a healthy region", lambda state: state["summary"].startswith("All "))

    def press(self, label: str) -> None:
        """`label` is as `Kill az-b`. A host's buttons are in its menu."""
        target = label.split()[1]
        if not target.startswith("az-"):
            self.driver.find_element(By.CSS_SELECTOR, f"[data-menu={target}]").click()
        self.driver.find_element(By.CSS_SELECTOR, f"button[aria-label='{label}']").click()


class Load(threading.Thread):
    """Writes to a table until the block ends."""

    def __init__(self, dynamodb: Any, table: str) -> None:
        super().__init__(daemon=True)
        self.dynamodb, self.table, self.written, self.over = dynamodb, table, 0, threading.Event()

    def __enter__(self) -> "Load":
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.over.set()
        self.join()

    def run(self) -> None:
        while not self.over.wait(0.02):
            try:
                self.dynamodb.put_item(TableName=self.table, Item={"pk": {"S": uuid.uuid4().hex}})
                self.written += 1
            except (BotoCoreError, ClientError):
                continue


def create_shop(dynamodb: Any, rds: Any, chaos: Callable[..., object]) -> tuple[str, str]:
    """Returns the names of a table with two partitions, and of a Multi-AZ database."""
    table = f"orders-{uuid.uuid4().hex[:6]}"
    create(dynamodb, table)
    database = databases.create(rds, MultiAZ=True)
    databases.has_standby(rds, database)
    # The timeline shows a split only of a table that it has observed before.
    chaos("split", table)
    return table, database


def check_zone_loss(page: MapPage, load: Load, database: str, kill: Callable[[str], object]) -> tuple[str, list[State]]:
    """Kills the zone of the database's primary, and checks what the map shows. Returns the zone and the new rows."""
    def is_replicating(state: State) -> bool:
        standby = [chip["id"] for chip in state["chips"] if (chip["name"], chip["role"]) == (database, "standby")]
        return any(link["to"] in standby and link["lag"].endswith("s") for link in state["links"])

    page.until("the standby's lag", is_replicating)
    before = page.until("requests", lambda state: state["traffic"].get("dynamodb", ["0"])[0] != "0")
    [zone] = leader_zones(before, database)
    kill(zone)

    def has_moved(state: State) -> bool:
        leaders = sum(chip["leads"] for chip in state["chips"] if chip["name"] == load.table and not chip["off"])
        zones = [leader_zones(state, name) for name in (database, load.table, "Control store")]
        return state["zones"][zone] == "down" and leaders == 2 and all(found and zone not in found for found in zones)

    after = page.until("leaders and the primary in other zones", has_moved)
    assert f"{zone} is down" in after["summary"]
    assert {name for name, state in after["hosts"].items() if state == "down"} == {
        name for name in after["hosts"] if name.endswith(f"-{zone[-1]}1")}
    assert any(link["broken"] for link in after["links"])
    [new_zone] = leader_zones(after, database)
    steps = [["stopped responding"], [f"{database} is failing over from {zone} to {new_zone}", f"{database} has a new primary"]]
    steps += [[f"of {load.table} elected"]] if zone in leader_zones(before, load.table) else []
    steps += [["Control store elected a leader"]] if zone in leader_zones(before, "Control store") else []
    after = page.until("each step", lambda state: all(has_rows(rows_since(state, before), *step) for step in steps))
    written = load.written
    wait_for("writes", lambda: load.written > written + 5)
    return zone, rows_since(after, before)
