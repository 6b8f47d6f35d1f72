"""The list of sections at two widths, and the files that every page loads."""

import urllib.request

import pytest
from selenium.webdriver import ActionChains, Keys
from selenium.webdriver.common.by import By


@pytest.fixture
def phone(at):
    metrics = {"width": 360, "height": 740, "deviceScaleFactor": 1, "mobile": False}
    at.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)
    yield at
    at.driver.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})


def test_every_section_marks_itself_and_fits_a_phone(phone, person, account):
    phone.sign_in(account, person, page="roles")
    links = phone.driver.execute_script("return [...document.querySelectorAll('#sections a')].map(link => link.href)")
    assert len(links) >= 19
    for link in links:
        phone.driver.get(link)
        marked, excess = phone.driver.execute_script("""
            const page = document.documentElement;
            const marked = [...document.querySelectorAll('#sections [aria-current=page]')];
            return [marked.map(link => link.href), page.scrollWidth - page.clientWidth]""")
        assert (marked, excess) == ([link], 0)


@pytest.mark.slow
def test_the_menu_works_by_keyboard(phone, person, account):
    phone.sign_in(account, person, page="roles")
    sections = phone.driver.find_element(By.ID, "sections")
    assert not sections.is_displayed()
    ActionChains(phone.driver).send_keys(Keys.TAB, Keys.TAB, Keys.ENTER, Keys.TAB).perform()
    assert sections.is_displayed() and phone.driver.switch_to.active_element.text == "Map"
    ActionChains(phone.driver).send_keys(Keys.ESCAPE).perform()
    assert not sections.is_displayed() and phone.driver.switch_to.active_element.text == "Menu"


@pytest.mark.slow
def test_a_wide_window_has_the_sections_beside_the_page(at, person, account):
    at.sign_in(account, person, page="roles")
    sections, main, menu = (at.driver.find_element(By.CSS_SELECTOR, one) for one in ("#sections", "main", ".menu"))
    assert sections.is_displayed() and not menu.is_displayed()
    assert sections.rect["x"] + sections.rect["width"] <= main.rect["x"]
    address = at.driver.find_element(By.CSS_SELECTOR, "link[rel=stylesheet]").get_property("href")
    with urllib.request.urlopen(address) as response:
        assert "immutable" in response.headers["Cache-Control"]
