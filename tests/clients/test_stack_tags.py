"""CloudFormation: resources have their own tags and those of their stack."""

import pytest
from calls import outcome
from identities import Person, allow, policy, settles
from stack_services import global_table
from stack_templates import Stack, resource, role, table

FAILING = resource("SSM::Parameter", Type="Nonsense", Value="1")
SUBNETS = ["subnet-0a", "subnet-0b"]


def listed(tags):
    return [{"Key": key, "Value": value} for key, value in tags.items()]


def mapped(tags):
    return {tag["Key"]: tag["Value"] for tag in tags}


@pytest.fixture
def stack(session):
    stack = Stack(session)
    yield stack
    stack.remove()


def template(own, **more):
    tags = listed(own)
    capacity = {"BillingMode": "PROVISIONED", "ProvisionedThroughput": {"ReadCapacityUnits": 1, "WriteCapacityUnits": 1}}
    return {
        "Resources": {
            "Role": role("ec2", Tags=tags),
            "Key": resource("KMS::Key", Tags=tags),
            "Bucket": resource("S3::Bucket", Tags=tags),
            "Topic": resource("SNS::Topic", Tags=tags),
            "Secret": resource("SecretsManager::Secret", Tags=tags),
            "Parameter": resource("SSM::Parameter", Type="String", Value="1", Tags=own),
            "Table": table(**capacity, Tags=tags),
            "Global": global_table({"Tags": tags}),
            "Target": resource(
                "ApplicationAutoScaling::ScalableTarget",
                ServiceNamespace="dynamodb",
                MinCapacity=1,
                MaxCapacity=2,
                ResourceId={"Fn::Sub": "table/${Table}"},
                ScalableDimension="dynamodb:table:ReadCapacityUnits",
                Tags=tags,
            ),
            "Dashboard": resource("CloudWatch::Dashboard", DashboardBody='{"widgets": []}', Tags=tags),
            "DbSubnets": resource("RDS::DBSubnetGroup", DBSubnetGroupDescription="tagged", SubnetIds=SUBNETS, Tags=tags),
            "CacheSubnets": resource("ElastiCache::SubnetGroup", Description="tagged", SubnetIds=SUBNETS, Tags=tags),
            **more,
        }
    }


def test_tags_are_added_changed_removed_and_rolled_back(session, stack, account):
    services = "iam kms s3 sns secretsmanager ssm dynamodb application-autoscaling cloudwatch rds elasticache"
    iam, kms, s3, sns, secrets, ssm, dynamodb, scaling, cloudwatch, rds, caches = map(session.client, services.split())

    def check(expected):
        def arn(service, path, logical):
            return f"arn:aws:{service}:us-east-1:{account}:{path}{ids[logical]}"

        [target] = scaling.describe_scalable_targets(ServiceNamespace="dynamodb", ResourceIds=[f"table/{ids['Table']}"])[
            "ScalableTargets"
        ]
        dashboard = cloudwatch.get_dashboard(DashboardName=ids["Dashboard"])["DashboardArn"]
        found = {
            "Role": iam.list_role_tags(RoleName=ids["Role"])["Tags"],
            "Key": listed({one["TagKey"]: one["TagValue"] for one in kms.list_resource_tags(KeyId=ids["Key"])["Tags"]}),
            "Bucket": [one for one in s3.get_bucket_tagging(Bucket=ids["Bucket"])["TagSet"] if one["Key"] != "manual"],
            "Topic": sns.list_tags_for_resource(ResourceArn=ids["Topic"])["Tags"],
            "Secret": secrets.describe_secret(SecretId=ids["Secret"]).get("Tags", []),
            "Parameter": ssm.list_tags_for_resource(ResourceType="Parameter", ResourceId=ids["Parameter"])["TagList"],
            **{
                one: dynamodb.list_tags_of_resource(ResourceArn=arn("dynamodb", "table/", one))["Tags"]
                for one in ("Table", "Global")
            },
            "Target": listed(scaling.list_tags_for_resource(ResourceARN=target["ScalableTargetARN"]).get("Tags", {})),
            "Dashboard": cloudwatch.list_tags_for_resource(ResourceARN=dashboard)["Tags"],
            "DbSubnets": rds.list_tags_for_resource(ResourceName=arn("rds", "subgrp:", "DbSubnets"))["TagList"],
            "CacheSubnets": caches.list_tags_for_resource(ResourceName=arn("elasticache", "subnetgroup:", "CacheSubnets"))[
                "TagList"
            ],
        }
        assert {logical: mapped(tags) for logical, tags in found.items()} == dict.fromkeys(ids, expected)

    own, first = {"both": "own", "own": "1"}, {"both": "stack", "team": "shop"}
    assert stack.create(template(own), Tags=listed(first)) == "CREATE_COMPLETE", stack.reasons()
    ids = stack.ids()
    check(first | own)
    s3.put_bucket_tagging(Bucket=ids["Bucket"], Tagging={"TagSet": listed(first | own | {"manual": "1"})})

    second = {"both": "stack", "stage": "live"}
    arn = stack.client.create_change_set(**stack.request(template(own), Tags=listed(second)), ChangeSetName="tags")["Id"]
    changes = [one["ResourceChange"] for one in stack.client.describe_change_set(ChangeSetName=arn)["Changes"]]
    assert {one["LogicalResourceId"]: (one["Scope"], one["Replacement"]) for one in changes} == dict.fromkeys(
        ids, (["Tags"], "False")
    )
    stack.client.execute_change_set(ChangeSetName=arn)
    assert stack.wait() == "UPDATE_COMPLETE", stack.reasons()
    check(second | own)

    failing = template({"new": "2"}, Z=FAILING | {"DependsOn": list(ids)})
    assert stack.update(failing, Tags=listed({"stage": "test", "more": "3"})) == "UPDATE_ROLLBACK_COMPLETE", stack.reasons()
    check(second | own)
    assert (stack.update(template({"own": "2"})), stack.ids()) == ("UPDATE_COMPLETE", ids)
    check(second | {"own": "2"})
    assert stack.update(template({}), Tags=[]) == "UPDATE_COMPLETE", stack.reasons()
    check({})
    assert mapped(s3.get_bucket_tagging(Bucket=ids["Bucket"])["TagSet"]) == {"manual": "1"}


def test_a_caller_who_may_not_tag_goes_without_the_stacks_tags(session, stack, iam, ssm):
    def untagged(**own):
        return {
            "Resources": {
                "P": resource("SSM::Parameter", Type="String", Value="1", Tags=own),
                "B": resource("S3::Bucket"),
                "K": resource("KMS::Key"),
            }
        }

    person, administrator = Person(iam, session), stack.client
    denial = {"Effect": "Deny", "Action": ["ssm:AddTagsToResource", "s3:PutBucketTagging", "kms:TagResource"], "Resource": "*"}
    document = policy(allow(["cloudformation:*", "kms:*", "s3:*", "ssm:*"], "*"), denial)
    iam.put_user_policy(UserName=person.name, PolicyName="test", PolicyDocument=document)
    try:
        stack.client = person.client("cloudformation")
        settles(stack.client.list_stacks, "OK")
        assert stack.create(untagged(), Tags=listed({"team": "shop"})) == "CREATE_COMPLETE", stack.reasons()
        assert stack.update(untagged(), Tags=listed({"team": "sales"})) == "UPDATE_COMPLETE", stack.reasons()
        assert stack.reasons().count("The stack's tags were not applied to the resource") == 6
        assert stack.update(untagged(own="1")) == "UPDATE_ROLLBACK_COMPLETE", stack.reasons()
    finally:
        stack.client = administrator
        person.remove()
    assert ssm.list_tags_for_resource(ResourceType="Parameter", ResourceId=stack.ids()["P"])["TagList"] == []
    assert outcome(stack.update, template=untagged()) == "ValidationError"
    assert stack.update(untagged(), Tags=listed({"team": "sales", "stage": "live"})) == "UPDATE_COMPLETE"
    assert len(ssm.list_tags_for_resource(ResourceType="Parameter", ResourceId=stack.ids()["P"])["TagList"]) == 2
