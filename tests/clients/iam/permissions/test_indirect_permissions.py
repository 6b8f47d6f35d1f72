"""A Deny also stops a request that changes a resource or a tag without naming it."""

import pytest
from calls import outcome
from identities import Person, allow, name, policy, settles
from stack_templates import Stack, resource

pytestmark = pytest.mark.uses("cloudformation", "config", "elasticache", "ssm")

LIVE, TEAM = {"Key": "stage", "Value": "live"}, {"Key": "team", "Value": "shop"}


@pytest.fixture
def client_denied(session, iam):
    """Returns a client of a new user who may do everything but one action, once the policy applies to `probe`."""
    user = Person(iam, session)

    def create(action, resource, probe, **more):
        deny = allow(action, resource, **more) | {"Effect": "Deny"}
        iam.put_user_policy(UserName=user.name, PolicyName="test", PolicyDocument=policy(allow("*", "*"), deny))
        client = user.client(action.split(":")[0])
        settles(getattr(client, probe), "OK")
        return client

    yield create
    user.remove()


def test_evaluating_all_rules_needs_the_permission_on_each(session, client_denied):
    config, rule = session.client("config"), name("rule")
    source = {"Owner": "AWS", "SourceIdentifier": "RDS_MULTI_AZ_SUPPORT"}
    tag = {"Key": rule, "Value": "live"}
    client = client_denied("config:StartConfigRulesEvaluation", "*", "describe_config_rules",
                           Condition={"StringEquals": {f"aws:ResourceTag/{rule}": "live"}})
    config.put_config_rule(ConfigRule={"ConfigRuleName": rule, "Source": source}, Tags=[tag])
    try:
        assert outcome(client.start_config_rules_evaluation) == "AccessDeniedException"
        arn = config.describe_config_rules(ConfigRuleNames=[rule])["ConfigRules"][0]["ConfigRuleArn"]
        config.untag_resource(ResourceArn=arn, TagKeys=[rule])
        assert outcome(client.start_config_rules_evaluation) == "OK"
    finally:
        config.delete_config_rule(ConfigRuleName=rule)


def test_a_stacks_tags_need_no_allow_of_the_tagging_actions(session, iam):
    stack, user = Stack(session), Person(iam, session)
    try:
        allowed = [allow(f"cloudformation:{action}", "*") for action in ("UpdateStack", "ListStacks")]
        iam.put_user_policy(UserName=user.name, PolicyName="test", PolicyDocument=policy(*allowed, allow("ssm:*", "*")))
        template = {"Resources": {"A": resource("SSM::Parameter", Type="String", Value="1")}}
        assert stack.create(template, Tags=[LIVE]) == "CREATE_COMPLETE"
        client = user.client("cloudformation")
        settles(client.list_stacks, "OK")
        client.update_stack(StackName=stack.name, UsePreviousTemplate=True, Tags=[TEAM])
        assert (stack.wait(), stack.describe()["Tags"]) == ("UPDATE_COMPLETE", [TEAM])
    finally:
        stack.remove()
        user.remove()


def test_dropping_a_stacks_tag_needs_untag_resource(session, client_denied):
    stack = Stack(session)
    client = client_denied("cloudformation:UntagResource", "*", "list_stacks",
                           Condition={"ForAnyValue:StringEquals": {"aws:TagKeys": "stage"}})
    try:
        template = {"Resources": {"A": resource("SSM::Parameter", Type="String", Value="1")}}
        assert stack.create(template, Tags=[LIVE, TEAM]) == "CREATE_COMPLETE"
        same = {"StackName": stack.name, "UsePreviousTemplate": True}
        for tags in ([], [TEAM]):
            assert outcome(client.update_stack, **same, Tags=tags) == "AccessDenied"
            assert outcome(client.create_change_set, **same, ChangeSetName="next", Tags=tags) == "AccessDenied"
        client.update_stack(**same, Tags=[LIVE])
        assert (stack.wait(), stack.describe()["Tags"]) == ("UPDATE_COMPLETE", [LIVE])
    finally:
        stack.remove()


def test_tagging_a_member_needs_the_permission_on_its_group(session, client_denied):
    elasticache, group = session.client("elasticache"), name("group")
    created = elasticache.create_replication_group(
        ReplicationGroupId=group, ReplicationGroupDescription="x", CacheNodeType="cache.t3.micro", Tags=[LIVE])
    try:
        arn = created["ReplicationGroup"]["ARN"]
        member = arn.replace(":replicationgroup:", ":cluster:") + "-001"
        client = client_denied("elasticache:*Tags*", arn, "describe_events")
        assert outcome(client.add_tags_to_resource, ResourceName=member, Tags=[TEAM]) == "AccessDenied"
        assert outcome(client.remove_tags_from_resource, ResourceName=member, TagKeys=["stage"]) == "AccessDenied"
        assert elasticache.add_tags_to_resource(ResourceName=member, Tags=[TEAM])["TagList"] == [LIVE, TEAM]
    finally:
        elasticache.delete_replication_group(ReplicationGroupId=group)
