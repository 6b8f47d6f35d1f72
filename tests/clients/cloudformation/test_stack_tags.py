"""CloudFormation: resources have their own tags and those of their stack."""

import pytest
from calls import outcome
from identities import Person, allow, policy, settles
from stack_services import global_table
from stack_templates import Stack, resource, role, table

pytestmark = pytest.mark.uses(
    "autoscaling", "cloudtrail", "cloudwatch", "config", "dax", "dynamodb", "ec2", "elasticache", "fis", "logs", "rds",
    "s3", "secretsmanager", "sns", "sqs", "ssm",
)

FAILING = resource("SSM::Parameter", Type="Nonsense", Value="1")
WITHOUT_SYSTEM_TAGS = ("Role", "Key", "Table", "Global", "CacheSubnets")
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
        assert {logical: mapped(tags) for logical, tags in found.items()} == {
            logical: expected | ({} if logical in WITHOUT_SYSTEM_TAGS else stack.system_tags(logical)) for logical in ids
        }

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
    assert mapped(s3.get_bucket_tagging(Bucket=ids["Bucket"])["TagSet"]) == {"manual": "1"} | stack.system_tags("Bucket")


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
    parameter = {"ResourceType": "Parameter", "ResourceId": stack.ids()["P"]}
    assert mapped(ssm.list_tags_for_resource(**parameter)["TagList"]) == stack.system_tags("P")
    assert outcome(stack.update, template=untagged()) == "ValidationError"
    assert stack.update(untagged(), Tags=listed({"team": "sales", "stage": "live"})) == "UPDATE_COMPLETE"
    assert mapped(ssm.list_tags_for_resource(**parameter)["TagList"]).keys() - stack.system_tags("P").keys() == {"team", "stage"}


def test_users_can_neither_set_nor_remove_system_tags(session, stack, ssm):
    s3, sns, ec2, tagging = map(session.client, ("s3", "sns", "ec2", "resourcegroupstaggingapi"))
    most = {f"key-{number}": "1" for number in range(50)}
    resources = {
        "Bucket": resource("S3::Bucket", Tags=listed(most)),
        "Topic": resource("SNS::Topic", Tags=listed(most)),
        "Group": resource("EC2::SecurityGroup", GroupDescription="tagged", Tags=listed(most)),
        "Parameter": resource("SSM::Parameter", Type="String", Value="1", Tags=most),
    }
    assert stack.create({"Resources": resources}) == "CREATE_COMPLETE", stack.reasons()
    ids, key = stack.ids(), "aws:cloudformation:stack-name"

    def of_stack():
        pages = tagging.get_paginator("get_resources").paginate(TagFilters=[{"Key": key, "Values": [stack.name]}])
        tags = {one["ResourceARN"]: mapped(one["Tags"]) for page in pages for one in page["ResourceTagMappingList"]}
        return list(tags), {one["aws:cloudformation:logical-id"]: one for one in tags.values()}

    arns, tags = of_stack()
    assert tags == {logical: most | stack.system_tags(logical) for logical in ids}
    assert tagging.untag_resources(ResourceARNList=arns, TagKeys=[key])["FailedResourcesMap"].keys() == set(arns)
    group = ec2.describe_security_groups(GroupNames=[ids["Group"]])["SecurityGroups"][0]["GroupId"]
    bucket, forged = {"Bucket": ids["Bucket"]}, listed({key: "other"})
    assert [
        outcome(sns.untag_resource, ResourceArn=ids["Topic"], TagKeys=[key]),
        outcome(sns.tag_resource, ResourceArn=ids["Topic"], Tags=forged),
        outcome(ec2.delete_tags, Resources=[group], Tags=[{"Key": key}]),
        outcome(ssm.remove_tags_from_resource, ResourceType="Parameter", ResourceId=ids["Parameter"], TagKeys=[key]),
        outcome(s3.put_bucket_tagging, **bucket, Tagging={"TagSet": forged}),
    ] == ["InvalidParameterValue", "InvalidParameterValue", "InvalidParameterValue", "ValidationException", "InvalidTag"]

    # These calls worked before the resources had system tags.
    s3.put_bucket_tagging(**bucket, Tagging={"TagSet": s3.get_bucket_tagging(**bucket)["TagSet"]})
    assert sns.create_topic(Name=ids["Topic"].split(":")[-1], Tags=listed(most))["TopicArn"] == ids["Topic"]
    assert tagging.tag_resources(ResourceARNList=arns, Tags={"key-0": "1"})["FailedResourcesMap"] == {}
    assert of_stack()[1] == tags
    s3.delete_bucket_tagging(**bucket)
    ec2.delete_tags(Resources=[group])
    assert of_stack()[1] == tags | {logical: stack.system_tags(logical) for logical in ("Bucket", "Group")}


@pytest.mark.parametrize("kind", ["SNS::Topic", "S3::Bucket", "DynamoDB::Table"])
def test_a_template_cannot_set_a_system_tag(stack, kind):
    tags = listed({"aws:cloudformation:stack-name": stack.name})
    forged = table(Tags=tags) if kind == "DynamoDB::Table" else resource(kind, Tags=tags)
    assert stack.create({"Resources": {"Forged": forged}}) == "ROLLBACK_COMPLETE"
    assert "tag" in stack.reasons().lower()
