"""Rules of AWS Config in the console."""

from conftest import ONCE
from identities import name


def test_a_rule_is_followed(at, session, person, account):
    config, rule = session.client("config", config=ONCE), name("rule")
    source = {"Owner": "AWS", "SourceIdentifier": "RDS_MULTI_AZ_SUPPORT"}
    config.put_config_rule(ConfigRule={"ConfigRuleName": rule, "Source": source})
    at.sign_in(account, person, page="compliance")
    assert "INSUFFICIENT_DATA" in at.text("#rules")
    at.follow(rule)
    assert "not evaluated any resources yet" in at.text("main")
    config.delete_config_rule(ConfigRuleName=rule)
