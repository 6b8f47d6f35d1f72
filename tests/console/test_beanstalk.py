"""Elastic Beanstalk in the console: applications, an environment's instances by zone, and a deployment as it goes."""

import pytest
from beanstalk_lab import COMMAND, LAUNCH, SINGLE_INSTANCE, TWO_INSTANCES, BeanstalkLab, python_files
from derived.account import Account
from ec2_lab import poll
from identities import allow
from people import PASSWORD
from selenium.common.exceptions import WebDriverException

pytestmark = pytest.mark.uses("ec2", "elasticbeanstalk")

EVERYTHING = allow("*", "*")
HANGING = {"application.py": "import time\ntime.sleep(3600)\n"}


@pytest.fixture(scope="module")
def own_account(endpoint):
    account = Account(endpoint)
    yield account
    account.delete()


@pytest.fixture(scope="module")
def lab(own_account):
    lab = BeanstalkLab(own_account.client)
    yield lab
    lab.close()


@pytest.fixture(scope="module")
def failed(lab):
    """An environment whose stack has failed before it launched an instance."""
    environment = lab.begin_creation(python_files("first"), SINGLE_INSTANCE | {LAUNCH: {"EC2KeyName": "<i>missing</i>"}})
    assert environment.wait(environment.creation)[-1] == "Failed to launch environment."
    return environment


def sign_in(at, account, page, denied=()):
    denials = [{"Effect": "Deny", "Action": action, "Resource": "*"} for action in denied]
    user = account.create_user(EVERYTHING, *denials)
    account.client("iam").create_login_profile(UserName=user.name, Password=PASSWORD)
    user.wait_until_allowed()
    at.driver.delete_all_cookies()
    at.sign_in(account.id, user.name, page=page)


def evaluate(at, selector, expression="e.textContent"):
    """Evaluates an expression for all elements in one step, because the page reloads itself."""
    try:
        return at.driver.execute_script(f"return [...document.querySelectorAll(arguments[0])].map(e => {expression})", selector)
    except WebDriverException:
        return []


def press(at, action, version=None):
    form = f"form:has([name=action][value={action}])" + (f":has([name=version][value='{version}'])" if version else "")
    poll(f"the button to {action}", lambda: evaluate(at, f"{form} button", "e.click()"))


def zones(at):
    """Returns the health, version, deployment status and target health of each zone's only instance."""
    cells = "['.health .tag', '.version', '.deployment', '.target .tag'].map(one => e.querySelector(one)?.textContent)"
    return dict(evaluate(at, "#zones section", f"[e.querySelector('h3').textContent, {cells}]"))


def test_a_failed_environment_shows_its_reason_and_names_as_text(at, own_account, lab, failed):
    lab.client.update_application(ApplicationName=lab.application, Description="<b>shop</b>")
    lab.client.create_application(ApplicationName="<u>empty & new")
    lab.client.create_application_version(ApplicationName=lab.application, VersionLabel='"><b>next')
    sign_in(at, own_account, "applications")
    assert sorted(evaluate(at, ".application h2")) == ["<u>empty & new", lab.application]
    assert "<b>shop</b>" in at.text("main")
    assert [failed.name, "Ready"] in [row[:2] for row in at.rows(".application")]
    at.follow(failed.name)
    assert evaluate(at, "#url a", "e.href") == [f"http://{failed.address}/"]
    assert evaluate(at, "#health .tag", "e.className") == ["tag bad"]
    assert any(row[1] == "ERROR" and "<i>missing</i>" in row[2] for row in at.rows("#timeline"))
    assert [(row[0], row[3]) for row in at.rows("#versions")] == [
        ('"><b>next', "Deploy"),
        (failed.describe()["VersionLabel"], "current"),
    ]
    assert evaluate(at, "#versions [name=version]", "e.value") == ['"><b>next']
    assert "There are no instances." in at.text("main")
    assert evaluate(at, "main b, main i, main u") == []
    at.follow(failed.stack_name)
    assert "AWSEBAutoScalingGroup" in at.text("#resources")
    at.open("environment?id=e-missing")
    assert at.title == "Not found"


@pytest.mark.slow
def test_a_denial_replaces_only_its_part(at, own_account, lab, failed):
    denied = [f"elasticbeanstalk:{action}" for action in ("DescribeEvents", "DescribeEnvironmentHealth", "RestartAppServer")]
    sign_in(at, own_account, f"environment?id={failed.id}", denied)
    [denial] = evaluate(at, ".notice")
    assert denied[0] in denial and denied[1] in at.text("#health")
    assert at.text("#state") == "Ready" and at.rows("#versions")
    at.press("Restart the application")
    assert denied[2] in at.notice
    at.follow("Back to the environment")
    assert at.title == failed.name

    sign_in(at, own_account, "applications", ["elasticbeanstalk:DescribeEnvironments"])
    assert "elasticbeanstalk:DescribeEnvironments" in at.notice
    assert lab.application in evaluate(at, ".application h2")


@pytest.mark.long
def test_the_page_follows_deployments_in_each_zone(at, own_account, lab):
    def wait_for(version):
        expected = [["Ok", version, "Deployed", "healthy"]] * 2
        poll(f"both zones to have {version}", lambda: list(zones(at).values()) == expected)
        poll("the state Ready", lambda: evaluate(at, "#state, #version") == ["Ready", version])

    rolling = {COMMAND: {"DeploymentPolicy": "Rolling", "BatchSizeType": "Fixed", "BatchSize": 1}}
    environment = lab.create(python_files("first"), TWO_INSTANCES | rolling)
    environment.wait_for_health("Ok")
    first, hanging, second = environment.describe()["VersionLabel"], lab.version(HANGING), lab.version(python_files("second"))
    page = f"environment?id={environment.id}"
    sign_in(at, own_account, page)
    wait_for(first)
    assert list(zones(at)) == sorted(instance["AvailabilityZone"] for instance in environment.instances())
    assert len(set(evaluate(at, "#zones section", "e.offsetTop"))) == 1

    press(at, "deploy", hanging)
    halfway = [[first, "Deployed"], [hanging, "In Progress"]]
    poll("the first batch", lambda: sorted(cells[1:3] for cells in zones(at).values()) == sorted(halfway))
    poll("the progress", lambda: any("complete on 0 of 2 instances" in text for text in evaluate(at, "#progress")))
    press(at, "abort")
    wait_for(first)

    press(at, "deploy", second)
    wait_for(second)
    assert environment.response()["version"] == "second"
    press(at, "restart")
    poll("the restart's event", lambda: any("restart" in text.lower() for text in evaluate(at, "#timeline .message")))
    wait_for(second)

    sign_in(at, own_account, page, ["elasticloadbalancing:DescribeTargetHealth"])
    assert "elasticloadbalancing:DescribeTargetHealth" in at.notice
    assert [cells[1:] for cells in zones(at).values()] == [[second, "Deployed", None]] * 2

    assert environment.update({"aws:elasticbeanstalk:healthreporting:system": {"SystemType": "basic"}}) == []
    sign_in(at, own_account, page)
    assert list(zones(at).values()) == [["running", None, None, "healthy"]] * 2
    assert at.notice == ""

    environment.terminate()
    at.open(page)
    assert (at.text("#state"), at.text("#url")) == ("Terminated", "–")
    assert "terminateEnvironment completed successfully." in at.text("#timeline")
