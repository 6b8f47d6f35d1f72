"""The console's map after `docker kill`, in the containers of docker-compose.yml. tests/docker/run starts those and runs this."""

import os
import shutil
import subprocess

import boto3
import databases
from conftest import browser
from region_map import Load, MapPage, check_zone_loss, create_shop, has_rows, rows_since


def breakwater(*words):
    command = [os.environ["BREAKWATER_BIN"], "--docker", *words]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, timeout=180).stdout.strip()


def test_the_map_shows_a_killed_zone_and_its_buttons_work():
    dynamodb, rds = boto3.client("dynamodb"), boto3.client("rds")
    table, database = create_shop(dynamodb, rds, lambda *words: breakwater("chaos", *words))
    driver, directory = browser()
    try:
        page = MapPage(driver, breakwater("console"))
        hosts = page.until_healthy()["hosts"]

        def kill(zone):
            containers = [f"breakwater-{host}" for host in hosts if host.endswith(f"-{zone[-1]}1")]
            subprocess.run(["docker", "kill", *containers], check=True, capture_output=True)

        with Load(dynamodb, table) as load:
            zone, rows = check_zone_loss(page, load, database, kill)
        assert all(row["kind"] != "Fault" for row in rows), "the map observed it, and no controller reported it"
        breakwater("up")
        page.until_healthy()

        before = page.until("buttons", lambda state: f"Kill {zone}" in state["buttons"])
        host = f"dax-node-{zone[-1]}1"
        page.press(f"Kill {host}")
        page.until("the host down", lambda state: has_rows(rows_since(state, before), f"kill {host}", "stopped responding"))
        page.press(f"Restore {host}")
        page.until_healthy()
    finally:
        driver.quit()
        shutil.rmtree(directory, ignore_errors=True)
    breakwater("up")
    databases.delete(rds, database)
    dynamodb.delete_table(TableName=table)
