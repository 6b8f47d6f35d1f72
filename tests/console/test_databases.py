"""Databases in the console: who replicates to whom, and what has happened."""

import pytest
from conftest import ONCE
from databases import create, delete, has_standby
from own_region import wait_for
from selenium.webdriver.common.by import By

pytestmark = pytest.mark.uses("rds")


@pytest.fixture
def instance(session):
    rds = session.client("rds", config=ONCE)
    instance = create(rds, MultiAZ=True)
    yield instance
    delete(rds, instance)


def test_a_failover_is_seen_and_can_be_asked_for(at, session, person, account, instance):
    before = has_standby(session.client("rds", config=ONCE), instance)
    at.sign_in(account, person, page="databases")
    assert at.title == "Databases"
    at.follow(instance)
    assert (at.text("#state"), at.text("#primary"), at.text("#standby")) == ("available", *before)
    assert at.text("#engine").startswith("PostgreSQL ")
    colour = lambda selector, name: at.driver.find_element(By.CSS_SELECTOR, selector).value_of_css_property(name)
    assert colour("main form button", "color") != colour("main .card", "background-color"), "the button is invisible"
    at.press("Fail over to the standby")

    def completed():
        at.open(f"database?name={instance}")
        return at.text("#primary") == before[1] and any("failover completed" in row[1] for row in at.rows("#timeline"))

    wait_for("the failover's end", completed)
    assert any("DB instance created" in row[1] for row in at.rows("#timeline"))
