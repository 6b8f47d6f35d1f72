"""CloudFormation: an update keeps data, sends only what differs, and ignores nothing silently."""

import json
import pathlib
import re
import subprocess

import psycopg
import pytest
import redis
from botocore.exceptions import ClientError
from calls import error_of, outcome, until
from identities import name
from own_region import BREAKWATER
from stack_templates import TIMEOUT_S, Stack, database, resource, role, table
from subscribers import Subscriber

pytestmark = pytest.mark.uses("autoscaling", "dynamodb", "elasticache", "rds", "s3", "secretsmanager", "sns", "ssm")

ITEM = {"id": {"S": "1"}}
FAILING = resource("SSM::Parameter", Type="Nonsense", Value="1")


@pytest.fixture
def stack(session):
    stack = Stack(session)
    yield stack
    stack.remove()


def of(**resources):
    return {"Resources": resources}


def refusal(call, *arguments, **more):
    with pytest.raises(ClientError) as info:
        call(*arguments, **more)
    assert error_of(info)[0] == "ValidationError"
    return error_of(info)[1]


@pytest.mark.no_retry
def test_use_previous_value_keeps_a_value_that_was_the_default(stack, dynamodb):
    def template(default):
        parameters = {"Name": {"Type": "String", "Default": f"{stack.name}-{default}"}}
        return {"Parameters": parameters, "Outputs": {"Default": {"Value": default}}, **of(T=table(TableName={"Ref": "Name"}))}

    assert stack.create(template("one")) == "CREATE_COMPLETE"
    dynamodb.put_item(TableName=f"{stack.name}-one", Item=ITEM)
    previous = [{"ParameterKey": "Name", "UsePreviousValue": True}]
    for default in "two", "three":
        assert stack.update(template(default), Parameters=previous) == "UPDATE_COMPLETE"
        assert stack.describe()["Parameters"][0]["ParameterValue"] == f"{stack.name}-one"
    assert dynamodb.get_item(TableName=stack.ids()["T"], Key=ITEM, ConsistentRead=True)["Item"] == ITEM


@pytest.mark.no_retry
def test_keys_and_tables_are_replaced_only_as_their_schemas_say(stack):
    def indexed(*names):
        keys = [{"AttributeName": "id", "KeyType": "HASH"}, {"AttributeName": "at", "KeyType": "RANGE"}]
        indexes = [{"IndexName": f"by-{one}", "Projection": {"ProjectionType": "ALL"},
                    "KeySchema": [keys[0], {"AttributeName": one, "KeyType": "RANGE"}]} for one in names]
        attributes = [{"AttributeName": one, "AttributeType": "S"} for one in ("id", "at", *names)]
        return table(KeySchema=keys, AttributeDefinitions=attributes, LocalSecondaryIndexes=indexes)

    assert stack.create(of(K=resource("KMS::Key", MultiRegion=False), T=indexed("a", "b"))) == "CREATE_COMPLETE"
    ids = stack.ids()
    same = of(K=resource("KMS::Key", MultiRegion="false", KeySpec="SYMMETRIC_DEFAULT"), T=indexed("b", "a"))
    assert (stack.update(same), stack.ids()) == ("UPDATE_COMPLETE", ids)
    for changed in {"K": resource("KMS::Key", KeySpec="HMAC_256", KeyUsage="GENERATE_VERIFY_MAC")}, {"T": indexed("a")}:
        assert (stack.update(of(**same["Resources"] | changed)), stack.ids()) == ("UPDATE_ROLLBACK_COMPLETE", ids)
    assert "Updates to the property KeySpec are not supported" in stack.reasons()
    retyped = of(**same["Resources"] | {"T": resource("SNS::Topic")})
    assert refusal(stack.update, retyped).startswith("Update of resource type is not permitted.")


@pytest.mark.no_retry
def test_values_that_users_set_survive_updates_and_rollbacks(session, stack):
    secrets, ssm = session.client("secretsmanager"), session.client("ssm")

    def template(description, **secret):
        return of(S=resource("SecretsManager::Secret", **description, **secret),
                  P=resource("SSM::Parameter", Type="String", Value="first", **description))

    def value():
        return secrets.get_secret_value(SecretId=ids["S"])["SecretString"]

    assert stack.create(template({"Description": "one"}, SecretString="first")) == "CREATE_COMPLETE"
    ids = stack.ids()
    secrets.put_secret_value(SecretId=ids["S"], SecretString="rotated")
    ssm.put_parameter(Name=ids["P"], Value="changed", Overwrite=True)
    for description in {"Description": "two"}, {}:
        assert stack.update(template(description, SecretString="first")) == "UPDATE_COMPLETE"
        assert secrets.describe_secret(SecretId=ids["S"]).get("Description", "") == description.get("Description", "")
        assert (value(), ssm.get_parameter(Name=ids["P"])["Parameter"]["Value"]) == ("rotated", "changed")
    generated = template({}, GenerateSecretString={"PasswordLength": 21})
    assert stack.update(of(**generated["Resources"], Z=FAILING | {"DependsOn": "S"})) == "UPDATE_ROLLBACK_COMPLETE"
    assert value() == "rotated"
    assert (stack.update(generated), len(value())) == ("UPDATE_COMPLETE", 21)


@pytest.mark.no_retry
@pytest.mark.slow
def test_a_database_keeps_its_password_and_a_replica_its_data(session, stack):
    rds = session.client("rds")

    def describe(logical):
        return rds.describe_db_instances(DBInstanceIdentifier=ids[logical])["DBInstances"][0]

    def query(logical, statement):
        endpoint = describe(logical)["Endpoint"]
        try:
            with psycopg.connect(host=endpoint["Address"], port=endpoint["Port"], dbname="shop", user="shop",
                                 password="changed-later") as connection:
                return connection.execute(statement).statusmessage
        except psycopg.Error as e:
            return str(e)

    def eventually(logical, statement, result):
        until(lambda: query(logical, statement), lambda status: status == result, TIMEOUT_S)

    login = {"Engine": "postgres", "AllocatedStorage": 20, "DBName": "shop", "MasterUsername": "shop"}
    first = login | {"MasterUserPassword": "from-the-template"}
    group = resource("RDS::DBParameterGroup", Family="postgres15", Description="memory", Parameters={"work_mem": 8192})
    replica = database(SourceDBInstanceIdentifier={"Ref": "Main"})
    main = database(**first, CopyTagsToSnapshot=True, DBParameterGroupName={"Ref": "Group"})
    assert stack.create(of(Group=group, Main=main, Replica=replica)) == "CREATE_COMPLETE", stack.reasons()
    ids = stack.ids()
    rds.modify_db_instance(DBInstanceIdentifier=ids["Main"], MasterUserPassword="changed-later")
    eventually("Main", "CREATE TABLE orders AS SELECT 1", "SELECT 1")
    eventually("Replica", "SELECT * FROM orders", "SELECT 1")

    del group["Properties"]["Parameters"]
    main = database(**first, PreferredMaintenanceWindow="mon:01:00-mon:02:00")
    assert stack.update(of(Group=group, Main=main, Replica=database(**login))) == "UPDATE_COMPLETE", stack.reasons()
    assert stack.ids() == ids
    eventually("Replica", "INSERT INTO orders SELECT * FROM orders", "INSERT 0 1")
    assert query("Main", "SELECT * FROM orders") == "SELECT 1"
    now = describe("Main")
    assert (now["PreferredMaintenanceWindow"], now["CopyTagsToSnapshot"]) == ("mon:01:00-mon:02:00", False)
    assert now["DBParameterGroups"][0]["DBParameterGroupName"] == "default.postgres15"
    assert rds.describe_db_parameters(DBParameterGroupName=ids["Group"], Source="user")["Parameters"] == []
    # A database with data of its own never becomes a replica again. The rollback can't shrink the other one's storage.
    main["Properties"]["AllocatedStorage"] = 50
    assert (stack.update(of(Group=group, Main=main, Replica=replica)), stack.ids()) == ("UPDATE_ROLLBACK_COMPLETE", ids)
    assert describe("Main")["AllocatedStorage"] == 50


@pytest.mark.no_retry
def test_a_cache_loses_its_removed_settings_and_its_previous_token(session, stack):
    def template(**properties):
        cache = resource("ElastiCache::ReplicationGroup", ReplicationGroupDescription="carts", CacheNodeType="cache.t3.micro",
                         TransitEncryptionEnabled=True, **properties)
        return of(Group=group, Cache=cache)

    def accepts(token):
        try:
            return redis.Redis(endpoint["Address"], endpoint["Port"], password=token, ssl=True, ssl_cert_reqs="none").ping()
        except redis.AuthenticationError:
            return False

    caches = session.client("elasticache")
    family = caches.describe_cache_engine_versions(Engine="redis")["CacheEngineVersions"][0]["CacheParameterGroupFamily"]
    group = resource("ElastiCache::ParameterGroup", CacheParameterGroupFamily=family, Description="eviction",
                     Properties={"maxmemory-policy": "allkeys-lru"})
    first = template(AuthToken="first-token-of-the-cache", CacheParameterGroupName={"Ref": "Group"}, SnapshotRetentionLimit=3)
    assert stack.create(first) == "CREATE_COMPLETE", stack.reasons()
    ids = stack.ids()
    del group["Properties"]["Properties"]
    assert (stack.update(template(AuthToken="second-token-of-the-cache")), stack.ids()) == ("UPDATE_COMPLETE", ids)
    [cache] = caches.describe_replication_groups(ReplicationGroupId=ids["Cache"])["ReplicationGroups"]
    [member] = caches.describe_cache_clusters(CacheClusterId=cache["MemberClusters"][0])["CacheClusters"]
    assert (cache["SnapshotRetentionLimit"], member["CacheParameterGroup"]["CacheParameterGroupName"]) == (0, f"default.{family}")
    assert caches.describe_cache_parameters(CacheParameterGroupName=ids["Group"], Source="user")["Parameters"] == []
    endpoint = cache["NodeGroups"][0]["PrimaryEndpoint"]
    until(lambda: accepts("second-token-of-the-cache"), bool, TIMEOUT_S)
    assert not accepts("first-token-of-the-cache")
    assert stack.update(template()) == "UPDATE_ROLLBACK_COMPLETE"


def test_removed_properties_return_to_their_defaults(session, stack, dynamodb):
    iam, kms, s3, scaling = (session.client(one) for one in ("iam", "kms", "s3", "application-autoscaling"))
    boundary = "arn:aws:iam::aws:policy/ReadOnlyAccess"
    target = {"ServiceNamespace": "dynamodb", "ResourceId": {"Fn::Sub": "table/${Table}"}, "MinCapacity": 1, "MaxCapacity": 9,
              "ScalableDimension": "dynamodb:table:WriteCapacityUnits"}
    action = {"ScheduledActionName": "night", "Schedule": "rate(1 day)", "StartTime": "2100-01-01T00:00:00Z",
              "ScalableTargetAction": {"MaxCapacity": 2}}
    provisioned = {"BillingMode": "PROVISIONED", "ProvisionedThroughput": {"ReadCapacityUnits": 1, "WriteCapacityUnits": 1}}

    def settings():
        found, described = iam.get_role(RoleName=ids["Role"])["Role"], dynamodb.describe_table(TableName=ids["Table"])["Table"]
        actions = scaling.describe_scheduled_actions(ServiceNamespace="dynamodb", ResourceId=f"table/{ids['Table']}")
        return [
            found["MaxSessionDuration"], found.get("Description", ""), "PermissionsBoundary" in found,
            kms.get_key_rotation_status(KeyId=ids["Key"])["RotationPeriodInDays"],
            s3.get_public_access_block(Bucket=ids["Bucket"])["PublicAccessBlockConfiguration"].get("BlockPublicPolicy"),
            described.get("TableClassSummary", {}).get("TableClass"),
            described.get("StreamSpecification", {}).get("StreamViewType"),
            dynamodb.describe_time_to_live(TableName=ids["Table"])["TimeToLiveDescription"]["TimeToLiveStatus"],
            [one["StartTime"].year >= 2099 for one in actions["ScheduledActions"]],
        ]

    custom = of(
        Role=role("ec2", MaxSessionDuration=7200, Description="reads", PermissionsBoundary=boundary),
        Key=resource("KMS::Key", EnableKeyRotation=True, RotationPeriodInDays=90),
        Bucket=resource("S3::Bucket", PublicAccessBlockConfiguration={"BlockPublicPolicy": False}),
        Table=table(**provisioned, TableClass="STANDARD_INFREQUENT_ACCESS", StreamSpecification={"StreamViewType": "KEYS_ONLY"},
                    TimeToLiveSpecification={"AttributeName": "ends", "Enabled": True}),
        Target=resource("ApplicationAutoScaling::ScalableTarget", **target, ScheduledActions=[action]))
    plain = of(
        Role=role("ec2"), Key=resource("KMS::Key", EnableKeyRotation=True), Bucket=resource("S3::Bucket"),
        Table=table(**provisioned), Target=resource("ApplicationAutoScaling::ScalableTarget", **target))
    assert stack.create(custom) == "CREATE_COMPLETE", stack.reasons()
    ids, expected = stack.ids(), [7200, "reads", True, 90, False, "STANDARD_INFREQUENT_ACCESS", "KEYS_ONLY", "ENABLED", [True]]
    until(settings, lambda found: found == expected)
    failing = of(**plain["Resources"], Z=FAILING | {"DependsOn": list(ids)})
    assert stack.update(failing) == "UPDATE_ROLLBACK_COMPLETE", stack.reasons()
    until(settings, lambda found: found == expected)
    assert (stack.update(plain), stack.ids()) == ("UPDATE_COMPLETE", ids)
    until(settings, lambda found: found == [3600, "", False, 365, True, "STANDARD", None, "DISABLED", []])


def test_states_that_earlier_releases_left_are_corrected(session, stack):
    kms, s3 = session.client("kms"), session.client("s3")
    assert stack.create(of(K=resource("KMS::Key", Enabled="yes"), B=resource("S3::Bucket"))) == "CREATE_COMPLETE"
    ids = stack.ids()
    kms.disable_key(KeyId=ids["K"])
    s3.delete_public_access_block(Bucket=ids["B"])
    block = dict.fromkeys(["BlockPublicAcls", "BlockPublicPolicy", "IgnorePublicAcls", "RestrictPublicBuckets"], True)
    explicit = of(K=resource("KMS::Key", Enabled=True), B=resource("S3::Bucket", PublicAccessBlockConfiguration=block))
    assert stack.update(explicit) == "UPDATE_COMPLETE", stack.reasons()
    assert kms.describe_key(KeyId=ids["K"])["KeyMetadata"]["Enabled"]
    assert s3.get_public_access_block(Bucket=ids["B"])["PublicAccessBlockConfiguration"] == block


def test_a_stack_with_an_unconfirmed_subscription_can_be_deleted(stack):
    subscription = resource("SNS::Subscription", TopicArn={"Ref": "T"}, Protocol="http", Endpoint=Subscriber().url("/never"))
    assert stack.create(of(T=resource("SNS::Topic"), S=subscription)) == "CREATE_COMPLETE"
    assert stack.delete() == "DELETE_COMPLETE", stack.reasons()


def test_a_nested_filter_policy_is_set_with_its_scope(session, stack):
    subscriber = Subscriber()
    endpoint, scope = subscriber.url("/orders"), {"FilterPolicyScope": "MessageBody"}

    def template(**more):
        subscription = resource("SNS::Subscription", TopicArn={"Ref": "T"}, Protocol="http", Endpoint=endpoint, **more)
        return of(T=resource("SNS::Topic"), S=subscription)

    nested = template(**scope, FilterPolicy={"order": {"size": ["large"]}})
    assert stack.create(template()) == "CREATE_COMPLETE"
    request = until(lambda: subscriber.messages("/orders", "SubscriptionConfirmation"), bool, TIMEOUT_S)[0]
    session.client("sns").confirm_subscription(TopicArn=request["TopicArn"], Token=request["Token"])
    for step in nested, template(**scope), nested:
        assert stack.update(step) == "UPDATE_COMPLETE", stack.reasons()
    attributes = session.client("sns").get_subscription_attributes(SubscriptionArn=stack.ids()["S"])["Attributes"]
    assert attributes["FilterPolicyScope"] == "MessageBody" and "large" in attributes["FilterPolicy"]


def test_indexes_follow_the_billing_mode_of_their_table(stack, dynamodb):
    def template(names, units=None):
        capacity = {"ProvisionedThroughput": {"ReadCapacityUnits": units, "WriteCapacityUnits": units}} if units else {}
        indexes = [{"IndexName": f"by-{one}", "KeySchema": [{"AttributeName": one, "KeyType": "HASH"}],
                    "Projection": {"ProjectionType": "ALL"}, **capacity} for one in names]
        attributes = [{"AttributeName": one, "AttributeType": "S"} for one in ("id", *names)]
        mode = "PROVISIONED" if units else "PAY_PER_REQUEST"
        return of(T=table(BillingMode=mode, AttributeDefinitions=attributes, GlobalSecondaryIndexes=indexes, **capacity))

    assert stack.create(template("a")) == "CREATE_COMPLETE"
    for names, units in ("ab", 2), ("b", 3), ("b", None):
        assert stack.update(template(names, units)) == "UPDATE_COMPLETE", stack.reasons()
        indexes = dynamodb.describe_table(TableName=stack.ids()["T"])["Table"]["GlobalSecondaryIndexes"]
        assert {one["IndexName"]: one["ProvisionedThroughput"]["ReadCapacityUnits"] for one in indexes} \
            == {f"by-{one}": units or 0 for one in names}


@pytest.mark.parametrize(("wrong", "reason"), [
    (table(DeletionProtectionEnable=True), "#: extraneous key [DeletionProtectionEnable] is not permitted"),
    (table(SSESpecification={"SSEEnabled": True, "KmsKeyId": "k"}), "#/SSESpecification: extraneous key [KmsKeyId]"),
    (table(ResourcePolicy={"PolicyDocument": {"Version": "2012-10-17"}}), "not supported in this region"),
    (resource("S3::Bucket", AbacStatus="Enabled"), "#/AbacStatus: not supported in this region"),
    (resource("KMS::Key", Enabled="maybe"), "#/Enabled: expected type: Boolean"),
], ids=["misspelt", "nested", "policy", "abac", "type"])
def test_unknown_properties_and_missing_protections_are_refused(stack, wrong, reason):
    assert stack.create(of(A=wrong)) == "ROLLBACK_COMPLETE"
    assert reason in stack.reasons() and stack.ids() == {"A": None}


def test_requests_that_rely_on_ignored_protections_are_refused(stack):
    misspelt = of(T=table() | {"Deletionpolicy": "Retain"})
    assert refusal(stack.create, misspelt) == "Invalid template resource property 'Deletionpolicy'"
    assert "does not support deletion policy Snapshot" in refusal(stack.create, of(T=table() | {"DeletionPolicy": "Snapshot"}))
    hidden = {"Parameters": {"P": {"Type": "String", "Default": "x", "Noecho": True}}, **of(T=table())}
    assert refusal(stack.create, hidden) == "Invalid template parameter property 'Noecho'"
    assert "ResourceTypes" in refusal(stack.create, of(T=table()), ResourceTypes=["AWS::SNS::*"])
    assert stack.create(of(A=resource("SNS::Topic", FifoTopic=True))) == "CREATE_COMPLETE"


def test_an_event_names_properties_without_effect(stack):
    assert stack.create(of(B=resource("S3::Bucket", MetricsConfigurations=[{"Id": "all"}]))) == "CREATE_COMPLETE"
    assert stack.reasons() == "The following properties have no effect in this region: [MetricsConfigurations]"
    assert stack.update(of(B=resource("S3::Bucket", Versioning={"Status": "Enabled"}))) == "UPDATE_ROLLBACK_COMPLETE"
    assert "extraneous key [Versioning]" in stack.reasons()


def test_booleans_are_true_in_each_spelling(session, stack):
    spellings = ["yes", "'True'", "On", "TRUE"]
    lines = ["Parameters:", *(f"  P{n}: {{Type: String, NoEcho: {one}}}" for n, one in enumerate(spellings)), "Resources:"]
    lines += [f"  K{n}: {{Type: AWS::KMS::Key, Properties: {{Enabled: {one}}}}}" for n, one in enumerate([*spellings, "no"])]
    parameters = [{"ParameterKey": f"P{n}", "ParameterValue": "open-sesame"} for n in range(len(spellings))]
    assert stack.create("\n".join(lines), Parameters=parameters) == "CREATE_COMPLETE"
    assert {one["ParameterValue"] for one in stack.describe()["Parameters"]} == {"****"}
    kms = session.client("kms")
    enabled = [kms.describe_key(KeyId=key)["KeyMetadata"]["Enabled"] for _, key in sorted(stack.ids().items())]
    assert enabled == [True] * 4 + [False]


@pytest.mark.no_retry
def test_an_imported_export_can_be_neither_deleted_nor_changed(session, stack):
    def exporting(value):
        return {"Outputs": {"O": {"Value": value, "Export": {"Name": f"{stack.name}-table"}}}, **of(T=table())}

    def importing(is_on):
        value = {"Fn::If": ["On", {"Fn::ImportValue": {"Fn::Sub": "${From}-table"}}, "none"]}
        return {"Parameters": {"From": {"Type": "String", "Default": stack.name}},
                "Conditions": {"On": {"Fn::Equals": [is_on, True]}},
                **of(P=resource("SSM::Parameter", Type="String", Value=value))}

    importer = Stack(session)
    assert stack.create(exporting({"Ref": "T"})) == "CREATE_COMPLETE"
    ids, in_use = stack.ids(), f"as it is in use by {importer.name}"
    try:
        assert importer.create(importing(True)) == "CREATE_COMPLETE"
        assert stack.delete() == "CREATE_COMPLETE"
        assert stack.describe()["StackStatusReason"] == f"Export {stack.name}-table cannot be deleted {in_use}"
        for template in exporting("other"), of(A=resource("SNS::Topic")):
            assert (stack.update(template), stack.ids()) == ("UPDATE_ROLLBACK_COMPLETE", ids)
        assert f"cannot be updated {in_use}" in stack.reasons()
        assert importer.update(importing(False)) == "UPDATE_COMPLETE"
        assert stack.delete() == "DELETE_COMPLETE"
    finally:
        importer.remove()


def test_a_change_set_shows_all_replacements_and_becomes_obsolete(stack):
    def template(topic, **more):
        return of(A=resource("SNS::Topic", TopicName=f"{stack.name}-{topic}"), **more,
                  B=resource("SSM::Parameter", Type="String", Value={"Ref": "A"}))

    assert stack.create(template("one")) == "CREATE_COMPLETE"
    arn = stack.client.create_change_set(**stack.request(template("two")), ChangeSetName="next")["Id"]
    changes = [one["ResourceChange"] for one in stack.client.describe_change_set(ChangeSetName=arn)["Changes"]]
    assert {one["LogicalResourceId"]: one["Replacement"] for one in changes} == {"A": "True", "B": "False"}
    # The change set would delete this table, and doesn't say so.
    assert stack.update(template("one", T=table())) == "UPDATE_COMPLETE"
    assert stack.client.describe_change_set(ChangeSetName=arn)["ExecutionStatus"] == "OBSOLETE"
    assert outcome(stack.client.execute_change_set, ChangeSetName=arn) == "InvalidChangeSetStatus"


def test_a_join_that_would_be_too_large_is_refused_before_it_is_allocated(stack):
    def peaks_kb():
        status = subprocess.run([BREAKWATER, "status", "--json"], capture_output=True, text=True, check=False).stdout
        pids = [host["pid"] for host in json.loads(status)["hosts"] if host["name"].startswith("control-node")]
        return sum(int(re.search(r"VmHWM:\s*(\d+)", pathlib.Path(f"/proc/{pid}/status").read_text())[1]) for pid in pids)

    before = peaks_kb()
    # The result would have 625 MB.
    value = {"Fn::Join": ["x" * 25_000, {"Fn::Split": [",", "," * 25_000]}]}
    assert stack.create(of(P=resource("SSM::Parameter", Type="String", Value=value))) == "ROLLBACK_COMPLETE"
    assert "the template's values have more than" in stack.reasons()
    assert peaks_kb() - before < 400_000


def test_dynamic_references_are_limited(session, stack):
    ssm, source = session.client("ssm"), name("large")
    ssm.put_parameter(Name=source, Type="String", Value="x" * 4_000)
    value = f"{{{{resolve:ssm:{source}}}}}" * 300
    assert stack.create(of(P=resource("SSM::Parameter", Type="String", Value=value))) == "ROLLBACK_COMPLETE"
    assert "dynamic references have more than" in stack.reasons()
    ssm.delete_parameter(Name=source)


def test_a_template_in_a_bucket_may_be_utf16(session, stack):
    s3, bucket = session.client("s3"), name("templates")
    text = "Description: grün\r\nResources:\r\n  A: {Type: AWS::SNS::Topic}\r\n"
    s3.create_bucket(Bucket=bucket)
    url = f"https://{bucket}.s3.amazonaws.com/t.yaml"
    for encoding in "utf-8-sig", "utf-16":
        s3.put_object(Bucket=bucket, Key="t.yaml", Body=text.encode(encoding))
        assert stack.client.validate_template(TemplateURL=url)["Description"] == "grün"
    s3.put_object(Bucket=bucket, Key="t.yaml", Body=text.encode("cp1252"))
    assert refusal(stack.client.validate_template, TemplateURL=url).endswith("Save the template as UTF-8.")
    s3.delete_object(Bucket=bucket, Key="t.yaml")
    s3.delete_bucket(Bucket=bucket)
