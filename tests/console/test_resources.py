"""The layout of the derived pages and of a stack's graph. tests/clients/region/test_console_resources.py tests their contents."""

import json

import pytest
from derived.account import Account
from derived.services import elbv2
from identities import allow
from own_region import wait_for
from people import PASSWORD

pytestmark = pytest.mark.uses("cloudformation", "ec2", "elasticloadbalancing")

PREFIX = "AVeryLongLogicalIdAsTheCdkGeneratesThem"
# What is wrong with a page at its present width.
PROBLEMS = """
    const all = selector => [...document.querySelectorAll(selector)];
    const page = document.documentElement;
    const card = document.querySelector("#graph")?.parentElement.getBoundingClientRect();
    const isOutside = box => box.left < card.left || box.right > card.right || box.bottom > card.bottom;
    const isUnnamed = one => !one.textContent.trim() && !one.ariaLabel;
    return [
        page.scrollWidth > page.clientWidth && "the page scrolls sideways",
        all("h1").length !== 1 && "it has no single title",
        all("#sections [aria-current]").length !== 1 && "no single section is marked",
        ...all("main a, main th").filter(isUnnamed).map(one => `${one.outerHTML} has no name`),
        ...all("main .scroll").filter(one => one.tabIndex !== 0 || !one.ariaLabel).map(() => "a table needs a mouse"),
        ...all("#graph :is(.node, .edge)").filter(one => isOutside(one.getBoundingClientRect())).map(one => one.outerHTML),
        ...all("#graph .logical").filter(one => one.scrollWidth > one.clientWidth).map(one => `${one.textContent} is cut`),
    ].filter(Boolean)"""


@pytest.fixture
def own(endpoint, driver):
    account = Account(endpoint)
    yield account
    driver.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})
    account.delete()


def create_stack(account):
    """Returns the logical ids of a stack that is eight resources deep and twelve wide."""
    names = [f"{PREFIX}{number:02}" for number in range(20)]
    resources = {
        name: {"Type": "AWS::CloudFormation::WaitConditionHandle", "DependsOn": names[:number][:8][-1:]}
        for number, name in enumerate(names)
    }
    stacks = account.client("cloudformation")
    stacks.create_stack(StackName="graph", TemplateBody=json.dumps({"Resources": resources}))
    wait_for("the stack", lambda: stacks.describe_stacks()["Stacks"][0]["StackStatus"] == "CREATE_COMPLETE")
    return names


def test_pages_and_graphs_fit_wide_and_narrow_screens(at, own):
    names = create_stack(own)
    elbv2.create(own)
    [group] = own.client("elbv2").describe_load_balancers()["LoadBalancers"][0]["SecurityGroups"]
    user = own.create_user(allow("*", "*"))
    own.client("iam").create_login_profile(UserName=user.name, Password=PASSWORD)
    user.wait_until_allowed()

    def assert_fits():
        for width in (360, 1200):
            metrics = {"width": width, "height": 900, "deviceScaleFactor": 1, "mobile": False}
            at.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", metrics)
            # The graph's lines follow in the next frame.
            at.driver.execute_async_script("requestAnimationFrame(() => requestAnimationFrame(arguments[0]))")
            assert at.driver.execute_script(PROBLEMS) == [], (at.title, width)

    at.sign_in(own.id, user.name, page="stack?name=graph")
    assert_fits()
    assert sorted(label.text for label in at.driver.find_elements("css selector", "#graph .logical")) == names
    lengths = at.driver.execute_script("return [...document.querySelectorAll('#graph .edge')].map(e => e.getTotalLength())")
    assert len(lengths) == len(names) - 1 and min(lengths) > 0
    at.follow("Load balancers")
    assert_fits()
    at.follow(elbv2.NAME)
    assert [row[1:] for row in at.rows("#listeners")] == [["HTTP", "80", "fixed-response"]]
    assert_fits()
    at.follow(group)
    assert at.text("#type") == "AWS::EC2::SecurityGroup" and "0.0.0.0/0" in at.text("main")
    assert_fits()
    assert [entry for entry in at.driver.get_log("browser") if entry["level"] == "SEVERE"] == []
