"""FIS's experiments in the console."""

import pytest
from conftest import ONCE
from ec2_lab import poll
from fis_lab import LONG_DURATION, experiments_of, target
from identities import allow
from selenium.common.exceptions import WebDriverException
from selenium.webdriver.common.by import By

pytestmark = pytest.mark.uses("fis")


def test_an_experiment_is_shown_with_its_actions_targets_and_effect(at, session, person, account):
    def state():
        """It doesn't reload, since the page updates itself."""
        try:
            return at.text("#state")
        except WebDriverException:
            return None

    with experiments_of(lambda service: session.client(service, config=ONCE)) as experiments:
        role, action_id = experiments.role(allow("fis:InjectApiThrottleError", "*")), "aws:fis:inject-api-throttle-error"
        parameters = {"service": "sns", "operations": "Publish", "percentage": "1", "duration": LONG_DURATION}
        actions = {"<i>fault</i>": {"actionId": action_id, "parameters": parameters, "targets": {"Roles": "<b>own</b>"}}}
        template_id = experiments.template(role, actions, targets={"<b>own</b>": target("aws:iam:role", role)})
        experiment = experiments.start(template_id).wait_until_injected("<i>fault</i>")
        at.sign_in(account, person, page=f"experiment?id={experiment.id}")
        poll("the page", lambda: state() == "running")
        experiment.stop()
        poll("the page to follow", lambda: state() == "stopped")

    assert [row[:3] for row in at.rows("#actions")] == [["<i>fault</i>", action_id, "stopped"]]
    assert at.rows("#targets") == [["<b>own</b>", role]]
    charts = at.driver.find_elements(By.CSS_SELECTOR, "#effect [data-chart]")
    at.driver.execute_script("arguments[0].scrollIntoView()", charts[1])
    poll("the action's mark on the chart of errors", lambda: "fault" in charts[1].text)
    assert "Errors of load balancers" in charts[1].text
    assert any("throttling errors in 1 % of sns Publish calls" in row[1] for row in at.rows("#effect-events"))
    at.follow("Experiments")
    assert [experiment.id, template_id, "stopped", "Experiment stopped by user."] in [row[:4] for row in at.rows("#experiments")]
