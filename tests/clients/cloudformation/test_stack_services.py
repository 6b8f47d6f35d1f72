"""CloudFormation: resources of IAM, Systems Manager and other services are updated in place, rolled back and deleted."""

import copy
import json
import urllib.parse

import psycopg
import pytest
from calls import outcome, until
from derived.account import Account
from saml_provider import SamlProvider
from stack_services import PACK, PASSWORD, SERVICES, allows, allows_account, global_table, ref, script
from stack_templates import TIMEOUT_S, Stack, database, resource, role, table
from subscribers import Subscriber

pytestmark = pytest.mark.uses(
    "autoscaling", "cloudtrail", "cloudwatch", "config", "dax", "dynamodb", "elasticache", "fis", "inspector2", "logs",
    "rds", "s3", "secretsmanager", "sns", "sqs", "ssm",
)

FAILING = resource("SSM::Parameter", Type="Nonsense", Value="1")


class Session:
    def __init__(self, account):
        self.account = account

    def client(self, service, **_):
        return self.account.client(service)


@pytest.fixture
def own(sts):
    account = Account(sts.meta.endpoint_url)
    yield Session(account)
    account.delete()


@pytest.fixture
def stack(session):
    stack = Stack(session)
    yield stack
    stack.remove()


def of(**resources):
    return {"Resources": resources}


def action_of(document):
    document = json.loads(urllib.parse.unquote(document)) if isinstance(document, str) else document
    return document["Statement"][0]["Action"]


CHANGES = {
    "Group": {"Path": "/teams/", "Policies": []},
    "User": {"Path": "/people/", "Groups": [], "LoginProfile": {"Password": PASSWORD, "PasswordResetRequired": True}},
    "Addition": {"Users": []},
    "AccessKey": {"Status": "Inactive"},
    "Managed": {"PolicyDocument": allows("s3:PutObject"), "Users": [], "Groups": [ref("Group")]},
    **{f"{holder}Policy": {"PolicyDocument": allows("s3:PutObject")} for holder in ("Role", "User", "Group")},
    "Oidc": {"ClientIdList": ["two"], "ThumbprintList": ["b" * 40]},
    "Saml": {"SamlMetadataDocument": SamlProvider().metadata()},
    "Certificate": {"Path": "/web/"},
    "TopicPolicy": {"PolicyDocument": allows_account("sns:Subscribe")},
    "Jobs": {"VisibilityTimeout": 90, "RedrivePolicy": ref("AWS::NoValue")},
    "Inbox": {"KmsMasterKeyId": ref("AWS::NoValue")},
    "JobsPolicy": {"Queues": [ref("DeadLetters")]},
    "Events": {"Enabled": False, "EventCategories": []},
    "SecretPolicy": {"ResourcePolicy": allows_account("secretsmanager:DescribeSecret")},
    "Rotation": {"RotationRules": {"AutomaticallyAfterDays": 7}},
    "Trail": {"S3KeyPrefix": "audit", "IsLogging": True, "EventSelectors": []},
    "Document": {"Content": script("false")},
    "Association": {"ScheduleExpression": "rate(1 day)"},
    "Window": {"Duration": 3},
    "WindowTarget": {"Name": "servers"},
    "WindowTask": {"TaskInvocationParameters": {"MaintenanceWindowRunCommandParameters": {"Comment": "second"}}},
    "Baseline": {"PatchGroups": ["batch"], "DefaultBaseline": False},
    "Remediation": {"MaximumAutomaticAttempts": 3},
    "Pack": {"TemplateBody": PACK.replace("versioned", "renamed")},
    "GlobalTable": global_table({"PointInTimeRecoverySpecification": {"PointInTimeRecoveryEnabled": True}})["Properties"],
    "CacheUser": {"AccessString": "on ~* +@write"},
    "CacheUsers": {"UserIds": ["default", ref("CacheUser")]},
    "DaxParameters": {"ParameterNameValues": {}},
    "Composite": {"ActionsEnabled": False},
    "Filter": {"FilterAction": "SUPPRESS"},
    "Experiment": {"ExperimentOptions": {"EmptyTargetResolutionMode": "skip"}},
}


def observed(client, ids):
    """One setting for each resource of CHANGES."""
    iam, ssm, config, secrets, caches = map(client, ("iam", "ssm", "config", "secretsmanager", "elasticache"))
    user, window = {"UserName": ids["User"]}, {"WindowId": ids["Window"]}
    version = iam.get_policy(PolicyArn=ids["Managed"])["Policy"]["DefaultVersionId"]
    oidc = iam.get_open_id_connect_provider(OpenIDConnectProviderArn=ids["Oidc"])
    [events] = client("rds").describe_event_subscriptions()["EventSubscriptionsList"]
    recovery = client("dynamodb").describe_continuous_backups(TableName=ids["GlobalTable"])["ContinuousBackupsDescription"]
    experiment = client("fis").get_experiment_template(id=ids["Experiment"])["experimentTemplate"]
    queue = lambda logical: client("sqs").get_queue_attributes(QueueUrl=ids[logical], AttributeNames=["All"])["Attributes"]
    inline = [("Role", "Worker"), ("User", "User"), ("Group", "Group")]
    return {
        "Group": (
            iam.get_group(GroupName=ids["Group"])["Group"]["Path"],
            iam.list_group_policies(GroupName=ids["Group"])["PolicyNames"],
        ),
        "User": (
            iam.get_user(**user)["User"]["Path"],
            iam.get_login_profile(**user)["LoginProfile"]["PasswordResetRequired"],
            len(iam.get_group(GroupName=ids["Group"])["Users"]),
        ),
        "Addition": len(iam.get_group(GroupName=ids["Auditors"])["Users"]),
        "AccessKey": [one["Status"] for one in iam.list_access_keys(**user)["AccessKeyMetadata"]],
        "Managed": (
            action_of(iam.get_policy_version(PolicyArn=ids["Managed"], VersionId=version)["PolicyVersion"]["Document"]),
            len(iam.list_attached_user_policies(**user)["AttachedPolicies"]),
        ),
        **{
            f"{holder}Policy": action_of(
                getattr(iam, f"get_{holder.lower()}_policy")(PolicyName="inline", **{f"{holder}Name": ids[logical]})[
                    "PolicyDocument"
                ]
            )
            for holder, logical in inline
        },
        "Oidc": (oidc["ClientIDList"], oidc["ThumbprintList"]),
        "Saml": iam.get_saml_provider(SAMLProviderArn=ids["Saml"])["SAMLMetadataDocument"],
        "Certificate": [one["Path"] for one in iam.list_server_certificates()["ServerCertificateMetadataList"]],
        "TopicPolicy": action_of(client("sns").get_topic_attributes(TopicArn=ids["News"])["Attributes"]["Policy"]),
        "Jobs": (queue("Jobs")["VisibilityTimeout"], queue("Jobs").get("RedrivePolicy")),
        "Inbox": (queue("Inbox").get("KmsMasterKeyId"), queue("Inbox")["SqsManagedSseEnabled"]),
        "JobsPolicy": [logical for logical in ("Jobs", "DeadLetters") if "Policy" in queue(logical)],
        "Events": (events["Enabled"], events.get("EventCategoriesList", [])),
        "SecretPolicy": action_of(secrets.get_resource_policy(SecretId=ids["Login"])["ResourcePolicy"]),
        "Rotation": secrets.describe_secret(SecretId=ids["Login"])["RotationRules"],
        "Trail": (
            client("cloudtrail").get_trail(Name=ids["Trail"])["Trail"].get("S3KeyPrefix"),
            client("cloudtrail").get_trail_status(Name=ids["Trail"])["IsLogging"],
            client("cloudtrail").get_event_selectors(TrailName=ids["Trail"])["EventSelectors"][0]["ReadWriteType"],
        ),
        "Document": json.loads(ssm.get_document(Name=ids["Document"])["Content"]),
        "Association": [one.get("ScheduleExpression") for one in ssm.list_associations()["Associations"]],
        "Window": ssm.get_maintenance_window(**window)["Duration"],
        "WindowTarget": [one.get("Name") for one in ssm.describe_maintenance_window_targets(**window)["Targets"]],
        "WindowTask": ssm.get_maintenance_window_task(**window, WindowTaskId=ids["WindowTask"])["TaskInvocationParameters"],
        "Baseline": (
            ssm.get_patch_baseline(BaselineId=ids["Baseline"])["PatchGroups"],
            ssm.get_default_patch_baseline(OperatingSystem="DEBIAN")["BaselineId"] == ids["Baseline"],
        ),
        "Remediation": config.describe_remediation_configurations(ConfigRuleNames=[ids["Versioned"]])[
            "RemediationConfigurations"
        ][0].get("MaximumAutomaticAttempts"),
        "Pack": any(one["ConfigRuleName"].startswith("renamed") for one in config.describe_config_rules()["ConfigRules"]),
        "GlobalTable": recovery["PointInTimeRecoveryDescription"]["PointInTimeRecoveryStatus"],
        "CacheUser": "+@write" in caches.describe_users(UserId="reader")["Users"][0]["AccessString"],
        "CacheUsers": caches.describe_user_groups()["UserGroups"][0]["UserIds"],
        "DaxParameters": [
            one["ParameterValue"]
            for one in client("dax").describe_parameters(ParameterGroupName=ids["DaxParameters"])["Parameters"]
        ],
        "Composite": client("cloudwatch").describe_alarms(AlarmTypes=["CompositeAlarm"])["CompositeAlarms"][0]["ActionsEnabled"],
        "Filter": client("inspector2").list_filters()["filters"][0]["action"],
        "Experiment": (
            experiment["experimentOptions"]["emptyTargetResolutionMode"],
            experiment["targets"]["Web"]["resourceTags"],
        ),
    }


UPDATED = {
    "Group": ("/teams/", ["inline"]),
    "User": ("/people/", True, 0),
    "Addition": 0,
    "AccessKey": ["Inactive"],
    "Managed": ("s3:PutObject", 0),
    "RolePolicy": "s3:PutObject",
    "UserPolicy": "s3:PutObject",
    "GroupPolicy": "s3:PutObject",
    "Oidc": (["two"], ["b" * 40]),
    "Saml": CHANGES["Saml"]["SamlMetadataDocument"],
    "Certificate": ["/web/"],
    "TopicPolicy": "sns:Subscribe",
    "Jobs": ("90", None),
    "Inbox": (None, "true"),
    "JobsPolicy": ["DeadLetters"],
    "Events": (False, []),
    "SecretPolicy": "secretsmanager:DescribeSecret",
    "Rotation": {"AutomaticallyAfterDays": 7},
    "Trail": ("audit", True, "All"),
    "Document": script("false"),
    "Association": ["rate(1 day)"],
    "Window": 3,
    "WindowTarget": ["servers"],
    "WindowTask": {"RunCommand": {"Comment": "second"}},
    "Baseline": (["batch"], False),
    "Remediation": 3,
    "Pack": True,
    "GlobalTable": "ENABLED",
    "CacheUser": True,
    "CacheUsers": ["default", "reader"],
    "DaxParameters": ["300000", "300000"],
    "Composite": False,
    "Filter": "SUPPRESS",
    "Experiment": ("skip", {"Tier": "web"}),
}


def test_every_update_is_made_in_place_and_can_be_rolled_back(own):
    stack, resources = Stack(own), {logical: one for logical, (one, _) in SERVICES.items()}
    secret = {"Fn::GetAtt": ["AccessKey", "SecretAccessKey"]}
    resources["Copy"] = resource("SNS::Topic", DisplayName=secret)
    # The trail may deliver a file once it is logging, and a bucket with objects can't be deleted.
    resources["Logs"] = resources["Logs"] | {"DeletionPolicy": "Retain"}
    outputs = {"Outputs": {"Secret": {"Value": secret}}}
    tags = [{"Key": "team", "Value": "shop"}]
    assert stack.create(of(**resources) | outputs, Tags=tags) == "CREATE_COMPLETE", stack.reasons()
    assert stack.reasons() == ""
    ids = stack.ids()
    assert ids["Managed"].startswith("arn:aws:iam::") and ids["RolePolicy"] == f"inline|{ids['Worker']}"
    first = observed(own.client, ids)
    assert [logical for logical in CHANGES if first[logical] == UPDATED[logical]] == []

    changed = copy.deepcopy(resources)
    for logical, properties in CHANGES.items():
        changed[logical]["Properties"] |= properties
    failing = of(**changed, Z=FAILING | {"DependsOn": list(changed)}) | outputs
    assert stack.update(failing, Tags=[{"Key": "stage", "Value": "test"}]) == "UPDATE_ROLLBACK_COMPLETE", stack.reasons()
    assert [one["LogicalResourceId"] for one in stack.events() if one["ResourceStatus"].endswith("_FAILED")] == ["Z"], (
        stack.reasons()
    )
    assert "tags were not applied" not in stack.reasons()
    assert observed(own.client, ids) == first
    assert (stack.update(of(**changed) | outputs), stack.ids()) == ("UPDATE_COMPLETE", ids), stack.reasons()
    assert observed(own.client, ids) == UPDATED
    assert own.client("iam").list_user_tags(UserName=ids["User"])["Tags"] == tags

    events, [output] = json.dumps(stack.events(), default=str), stack.describe()["Outputs"]
    assert [one for one in (PASSWORD, "PRIVATE KEY", output["OutputValue"]) if one in events] == []
    assert stack.delete() == "DELETE_COMPLETE", stack.reasons()
    assert own.client("iam").list_policies(Scope="Local")["Policies"] == []
    assert own.client("config").describe_config_rules()["ConfigRules"] == []
    assert own.client("ssm").describe_maintenance_windows()["WindowIdentities"] == []


def test_a_managed_policy_can_be_updated_more_often_than_it_has_versions(stack, iam):
    def template(number):
        policy = resource("IAM::ManagedPolicy", PolicyDocument=allows("s3:GetObject", Sid=f"N{number}"))
        return of(P=policy) | {"Outputs": {"Version": {"Value": {"Fn::GetAtt": ["P", "DefaultVersionId"]}}}}

    assert stack.create(template(1)) == "CREATE_COMPLETE", stack.reasons()
    for _ in range(4):
        iam.create_policy_version(PolicyArn=stack.ids()["P"], PolicyDocument=json.dumps(allows("s3:*")))
    assert stack.update(template(2)) == "UPDATE_COMPLETE", stack.reasons()
    assert stack.describe()["Outputs"][0]["OutputValue"] == "v6"


def test_a_topics_own_subscriptions_are_updated(stack, session):
    sns, subscriber = session.client("sns"), Subscriber()

    def template(*paths):
        return of(T=resource("SNS::Topic", Subscription=[{"Protocol": "http", "Endpoint": subscriber.url(one)} for one in paths]))

    assert stack.create(template("/old", "/unconfirmed")) == "CREATE_COMPLETE"
    request = until(lambda: subscriber.messages("/old", "SubscriptionConfirmation"), bool, TIMEOUT_S)[0]
    sns.confirm_subscription(TopicArn=request["TopicArn"], Token=request["Token"])
    assert stack.update(template("/new")) == "UPDATE_COMPLETE", stack.reasons()
    endpoints = {one["Endpoint"] for one in sns.list_subscriptions_by_topic(TopicArn=stack.ids()["T"])["Subscriptions"]}
    assert endpoints == {subscriber.url("/new"), subscriber.url("/unconfirmed")}


def test_resources_that_share_a_record_are_created_at_once(stack, iam):
    statement = {
        "Sid": "Twice",
        "Effect": "Deny",
        "Principal": "*",
        "Action": "s3:GetObject",
        "Resource": {"Fn::Sub": "${B.Arn}/*"},
    }
    policies = {
        f"P{n}": resource("IAM::RolePolicy", RoleName=ref("R"), PolicyName=f"p{n}", PolicyDocument=allows("s3:*"))
        for n in range(12)
    }
    resources = of(
        R=role("ec2", MaxSessionDuration=7200),
        **policies,
        B=resource("S3::Bucket"),
        F=resource("SNS::Topic", FifoTopic=True),
        T=table(TimeToLiveSpecification={"AttributeName": "ends", "Enabled": False}),
        BP=resource("S3::BucketPolicy", Bucket=ref("B"), PolicyDocument={"Version": "2012-10-17", "Statement": [statement] * 2}),
    )
    outputs = {"Outputs": {"Domain": {"Value": {"Fn::GetAtt": ["B", "RegionalDomainName"]}}}}
    assert stack.create(resources | outputs) == "CREATE_COMPLETE", stack.reasons()
    assert len(iam.list_role_policies(RoleName=stack.ids()["R"])["PolicyNames"]) == len(policies)
    assert stack.describe()["Outputs"][0]["OutputValue"] == f"{stack.ids()['B']}.s3.us-east-1.amazonaws.com"


def test_a_global_table_scales_its_provisioned_capacity(stack, session, dynamodb):
    def template(maximum):
        scaling = {"MinCapacity": 2, "MaxCapacity": maximum, "TargetTrackingScalingPolicyConfiguration": {"TargetValue": 70}}
        return of(
            T=global_table(
                {"ReadProvisionedThroughputSettings": {"ReadCapacityUnits": maximum}},
                BillingMode="PROVISIONED",
                WriteProvisionedThroughputSettings={"WriteCapacityAutoScalingSettings": scaling},
            )
        )

    def maximums():
        found = session.client("application-autoscaling").describe_scalable_targets(
            ServiceNamespace="dynamodb", ResourceIds=[f"table/{name}"]
        )
        return [one["MaxCapacity"] for one in found["ScalableTargets"]]

    assert stack.create(template(5)) == "CREATE_COMPLETE", stack.reasons()
    name = stack.ids()["T"]
    assert maximums() == [5]
    assert stack.update(template(9)) == "UPDATE_COMPLETE", stack.reasons()
    throughput = dynamodb.describe_table(TableName=name)["Table"]["ProvisionedThroughput"]
    assert (maximums(), throughput["ReadCapacityUnits"], throughput["WriteCapacityUnits"]) == ([9], 9, 2)
    replicated = template(9)
    replicated["Resources"]["T"]["Properties"]["Replicas"].append({"Region": "eu-west-1"})
    assert stack.update(replicated) == "UPDATE_ROLLBACK_COMPLETE"
    assert stack.update(of(T=global_table({}))) == "UPDATE_COMPLETE", stack.reasons()
    assert maximums() == []


@pytest.mark.long
def test_a_database_with_its_secret_two_replicas_and_a_snapshot(stack, session, secrets):
    def member(name):
        return {"Fn::Sub": f"{{{{resolve:secretsmanager:${{Secret}}:SecretString:{name}::}}}}"}

    generated = {"SecretStringTemplate": '{"username": "shop"}', "GenerateStringKey": "password", "ExcludePunctuation": True}
    resources = {
        "Secret": resource("SecretsManager::Secret", GenerateSecretString=generated),
        "Main": database(
            Engine="postgres",
            AllocatedStorage=20,
            DBName="shop",
            StorageEncrypted=True,
            CopyTagsToSnapshot=True,
            Tags=[{"Key": "team", "Value": "shop"}],
            MasterUsername=member("username"),
            MasterUserPassword=member("password"),
        ),
        "One": database(SourceDBInstanceIdentifier=ref("Main")),
        "Two": database(SourceDBInstanceIdentifier=ref("Main")),
        "Snapshot": resource("RDS::DBSnapshot", DBInstanceIdentifier=ref("Main")),
    }
    attachment = resource(
        "SecretsManager::SecretTargetAttachment", SecretId=ref("Secret"), TargetId=ref("Main"), TargetType="AWS::RDS::DBInstance"
    )
    assert stack.create(of(**resources, Attachment=attachment)) == "CREATE_COMPLETE", stack.reasons()
    ids = stack.ids()
    rds = session.client("rds")
    assert rds.list_tags_for_resource(ResourceName=ids["Snapshot"])["TagList"] == [{"Key": "team", "Value": "shop"}]
    [replica] = rds.describe_db_instances(DBInstanceIdentifier=ids["One"])["DBInstances"]
    assert {tag["Key"]: tag["Value"] for tag in replica["TagList"]} == stack.system_tags("One")
    login = json.loads(secrets.get_secret_value(SecretId=ids["Attachment"])["SecretString"])
    with psycopg.connect(user=login["username"], **{name: login[name] for name in ("host", "port", "dbname", "password")}) as db:
        assert db.execute("SELECT 1").fetchone() == (1,)
    assert login["password"] not in json.dumps(stack.events(), default=str)
    assert stack.update(of(**resources)) == "UPDATE_COMPLETE", stack.reasons()
    assert set(json.loads(secrets.get_secret_value(SecretId=ids["Secret"])["SecretString"])) == {"username", "password"}
    assert stack.delete() == "DELETE_COMPLETE", stack.reasons()
    name = ids["Snapshot"].rsplit(":", 1)[1]
    assert outcome(session.client("rds").describe_db_snapshots, DBSnapshotIdentifier=name) == "DBSnapshotNotFound"
