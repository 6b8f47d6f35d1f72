"""AWS Config records load balancers, Auto Scaling and Elastic Beanstalk, and its items have AWS's schemas."""

import json

import config_schemas
import pytest
from calls import until
from config_schemas import select
from config_schemas.differences import DIFFERENCES, DIFFERENCES_MAX
from ec2_lab import BASE_IMAGE, FIRST_BOOT_TIMEOUT_S
from ec2_volumes import ZONE, temporary_account, wait_for_volume
from identities import policy
from recorded_accounts import BAD, GOOD, TIMEOUT_S, Account
from stack_groups import PLATFORM

pytestmark = pytest.mark.uses("cloudformation", "ec2", "ec2-autoscaling", "elasticbeanstalk", "elasticloadbalancing", "s3")

BALANCER = "ElasticLoadBalancingV2::LoadBalancer"
GROUP = "AutoScaling::AutoScalingGroup"
TAGS = [{"Key": "team", "Value": "shop"}]
REDIRECTION = "ALB_HTTP_TO_HTTPS_REDIRECTION_CHECK"
LOGGING = "ELB_LOGGING_ENABLED"
PROTECTION = "ELB_DELETION_PROTECTION_ENABLED"
HEALTH_CHECKS = "AUTOSCALING_GROUP_ELB_HEALTHCHECK_REQUIRED"
HEADERS = "ALB_HTTP_DROP_INVALID_HEADER_ENABLED"


def create_site(a):
    """A load balancer with a plain listener, in front of a group without instances."""
    subnets = a.ec2.describe_subnets(Filters=[{"Name": "default-for-az", "Values": ["true"]}])["Subnets"][:2]
    a.vpc, a.subnets = subnets[0]["VpcId"], [subnet["SubnetId"] for subnet in subnets]
    a.balancer = a.elbv2.create_load_balancer(Name="shop", Subnets=a.subnets, Tags=TAGS)["LoadBalancers"][0]["LoadBalancerArn"]
    targets = a.elbv2.create_target_group(Name="web", Protocol="HTTP", Port=80, VpcId=a.vpc)["TargetGroups"][0]["TargetGroupArn"]
    a.forward = [{"Type": "forward", "TargetGroupArn": targets}]
    listeners = a.elbv2.create_listener(LoadBalancerArn=a.balancer, Protocol="HTTP", Port=80, DefaultActions=a.forward)
    a.listener = listeners["Listeners"][0]["ListenerArn"]
    machine = {"ImageId": BASE_IMAGE, "InstanceType": "t3.micro"}
    a.autoscaling.create_launch_configuration(
        LaunchConfigurationName="web", AssociatePublicIpAddress=True, UserData="PASSWORD=1", **machine
    )
    a.launch = a.autoscaling.describe_launch_configurations()["LaunchConfigurations"][0]["LaunchConfigurationARN"]
    a.autoscaling.create_auto_scaling_group(
        AutoScalingGroupName="web",
        LaunchConfigurationName="web",
        MinSize=0,
        MaxSize=1,
        VPCZoneIdentifier=",".join(a.subnets),
        TargetGroupARNs=[targets],
    )
    a.group = a.autoscaling.describe_auto_scaling_groups()["AutoScalingGroups"][0]["AutoScalingGroupARN"]
    data = machine | {"UserData": "c2VjcmV0"}
    a.template = a.ec2.create_launch_template(LaunchTemplateName="web", LaunchTemplateData=data)["LaunchTemplate"]


@pytest.fixture(scope="module")
def account():
    with temporary_account() as session:
        account = Account(session)
        create_site(account)
        with account.recording():
            yield account


def test_a_pack_finds_a_load_balancer_with_a_plain_listener(account):
    a = account
    resources = {
        f"Rule{number}": {
            "Type": "AWS::Config::ConfigRule",
            "Properties": {"ConfigRuleName": rule, "Source": {"Owner": "AWS", "SourceIdentifier": rule}},
        }
        for number, rule in enumerate([REDIRECTION, LOGGING, PROTECTION, HEALTH_CHECKS, HEADERS])
    }
    a.config.put_conformance_pack(ConformancePackName="site", TemplateBody=json.dumps({"Resources": resources}))
    [status] = a.config.describe_conformance_pack_status()["ConformancePackStatusDetails"]
    assert (status["ConformancePackState"], status.get("ConformancePackStatusReason")) == ("CREATE_COMPLETE", None)

    def results():
        details = a.config.get_conformance_pack_compliance_details(ConformancePackName="site")
        return {
            (qualifier["ConfigRuleName"].split("-")[0], qualifier["ResourceId"]): one["ComplianceType"]
            for one in details["ConformancePackRuleEvaluationResults"]
            for qualifier in [one["EvaluationResultIdentifier"]["EvaluationResultQualifier"]]
        }

    def wait_for(*compliant):
        evaluated = {rule: a.balancer for rule in (REDIRECTION, LOGGING, PROTECTION, HEADERS)} | {HEALTH_CHECKS: a.group}
        expected = {(rule, resource): GOOD if rule in compliant else BAD for rule, resource in evaluated.items()}
        until(results, expected.__eq__, TIMEOUT_S)

    wait_for()
    redirect = {"Type": "redirect", "RedirectConfig": {"Protocol": "HTTPS", "Port": "443", "StatusCode": "HTTP_301"}}
    a.elbv2.modify_listener(ListenerArn=a.listener, DefaultActions=[redirect])
    wait_for(REDIRECTION)
    keys = ["deletion_protection.enabled", "routing.http.drop_invalid_header_fields.enabled"]
    a.elbv2.modify_load_balancer_attributes(LoadBalancerArn=a.balancer, Attributes=[{"Key": k, "Value": "true"} for k in keys])
    a.autoscaling.update_auto_scaling_group(AutoScalingGroupName="web", HealthCheckType="ELB")
    wait_for(REDIRECTION, PROTECTION, HEADERS, HEALTH_CHECKS)
    conditions = [{"Field": "path-pattern", "Values": ["/cart/*"]}]
    a.elbv2.create_rule(ListenerArn=a.listener, Priority=1, Conditions=conditions, Actions=a.forward)
    wait_for(PROTECTION, HEADERS, HEALTH_CHECKS)


def test_items_have_awss_ids_and_relationships(account):
    a, related = account, account.wait_for_relationships
    related(BALANCER, a.balancer, ("Is contained in Vpc", a.vpc), ("Is attached to Subnet", a.subnets[1]))
    related(GROUP, a.group, ("Is associated with LaunchConfiguration", a.launch), ("Is associated with Subnet", a.subnets[1]))
    balancer = a.item(BALANCER, a.balancer)
    assert (balancer["resourceName"], balancer["arn"], balancer["tags"]) == ("shop", a.balancer, {"team": "shop"})
    assert json.loads(balancer["supplementaryConfiguration"]["Tags"]) == [{"key": "team", "value": "shop"}]
    assert a.item(GROUP, a.group)["resourceName"] == "web"
    schedule = {"AutoScalingGroupName": "web", "ScheduledActionName": "yearly", "Recurrence": "0 3 1 1 *", "MaxSize": 1}
    a.autoscaling.put_scheduled_update_group_action(**schedule)
    action = a.autoscaling.describe_scheduled_actions()["ScheduledUpdateGroupActions"][0]["ScheduledActionARN"]
    related("AutoScaling::ScheduledAction", action, ("Is associated with AutoScalingGroup", a.group))
    versions = {}
    for application in ("shop", "blog"):
        a.elasticbeanstalk.create_application(ApplicationName=application)
        version = a.elasticbeanstalk.create_application_version(ApplicationName=application, VersionLabel="one")
        versions[application] = version["ApplicationVersion"]["ApplicationVersionArn"]
    for application, version in versions.items():
        related("ElasticBeanstalk::Application", application, ("Contains ApplicationVersion", version))
        related("ElasticBeanstalk::ApplicationVersion", version, ("Is contained in Application", application))


def test_the_rules_about_launches_follow_the_default_version(account):
    a, template = account, account.template["LaunchTemplateId"]
    expected = {
        "AUTOSCALING_LAUNCH_CONFIG_PUBLIC_IP_DISABLED": {a.launch: BAD},
        "AUTOSCALING_LAUNCH_TEMPLATE": {a.group: BAD},
        "AUTOSCALING_MULTIPLE_AZ": {a.group: GOOD},
        "EC2_LAUNCH_TEMPLATE_IMDSV2_CHECK": {template: BAD},
        "ELBV2_LISTENER_ENCRYPTION_IN_TRANSIT": {a.listener: BAD},
    }
    for rule in expected:
        a.put_rule(rule)
    a.wait_for_results(expected)
    assert "UserData" not in a.item("EC2::LaunchTemplate", template)["configuration"]
    assert "userData" not in a.item("AutoScaling::LaunchConfiguration", a.launch)["configuration"]
    data = {"MetadataOptions": {"HttpTokens": "required"}}
    a.ec2.create_launch_template_version(LaunchTemplateId=template, SourceVersion="1", LaunchTemplateData=data)
    a.ec2.modify_launch_template(LaunchTemplateId=template, DefaultVersion="2")
    a.wait_for_results({"EC2_LAUNCH_TEMPLATE_IMDSV2_CHECK": {template: GOOD}})


def test_queries_in_the_spelling_of_awss_guide_find_rows(account):
    a = account
    volume = a.ec2.create_volume(AvailabilityZone=ZONE, Size=1)["VolumeId"]
    wait_for_volume(a.ec2, volume)
    # A call brings the next scan forward.
    a.ec2.create_tags(Resources=[volume], Tags=TAGS)

    def wait_for(expression, *rows):
        until(lambda: select(a.config, expression), list(rows).__eq__, TIMEOUT_S)

    volumes = "WHERE resourceType = 'AWS::EC2::Volume' AND"
    row = {"resourceId": volume, "configuration": {"size": 1, "state": {"value": "available"}}}
    fields = "resourceId, configuration.size, configuration.state.value"
    wait_for(f"SELECT {fields} {volumes} configuration.state.value = 'available'", row)
    wait_for(f"SELECT resourceId {volumes} configuration.state = 'available'", {"resourceId": volume})
    wait_for(f"SELECT resourceId WHERE configuration.vpczoneIdentifier LIKE '{a.subnets[0]}%'", {"resourceId": a.group})
    off = "supplementaryConfiguration.BucketVersioningConfiguration.status = 'Off'"
    for time in ("'2020-01-01T00:00:00Z'", "1577836800"):
        wait_for(f"SELECT resourceId WHERE {off} AND configuration.creationDate > {time}", {"resourceId": a.bucket})


def test_a_buckets_settings_have_awss_form(account):
    s3, bucket = account.s3, f"{account.bucket}-site"
    s3.create_bucket(Bucket=bucket)
    s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": [{"Key": "Team", "Value": "shop"}]})
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    cors = {"AllowedMethods": ["GET"], "AllowedOrigins": ["*"], "ExposeHeaders": ["ETag"]}
    s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": [cors]})
    rule = {"ID": "old", "Status": "Enabled", "Filter": {"And": {"Prefix": "logs/", "Tags": TAGS}}, "Expiration": {"Days": 7}}
    s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})
    s3.put_bucket_website(Bucket=bucket, WebsiteConfiguration={"IndexDocument": {"Suffix": "index.html"}})

    def read():
        return {name: json.loads(one) for name, one in account.item("S3::Bucket", bucket)["supplementaryConfiguration"].items()}

    names = {f"Bucket{name}Configuration" for name in ("Tagging", "CrossOrigin", "Lifecycle", "Website")}
    entries = until(read, lambda entries: names <= entries.keys(), TIMEOUT_S)
    assert entries["BucketTaggingConfiguration"] == {"tagSets": [{"tags": {"Team": "shop"}}]}
    assert entries["BucketCrossOriginConfiguration"]["rules"][0]["exposedHeaders"] == ["ETag"]
    assert entries["BucketWebsiteConfiguration"]["indexDocumentSuffix"] == "index.html"
    assert (entries["BucketPolicy"], entries["IsRequesterPaysEnabled"]) == ({"policyText": None}, False)
    [lifecycle] = entries["BucketLifecycleConfiguration"]["rules"]
    assert (lifecycle["expirationInDays"], lifecycle["noncurrentVersionExpirationInDays"]) == (7, -1)
    assert lifecycle["filter"]["predicate"]["operands"] == [
        {"type": "LifecyclePrefixPredicate", "prefix": "logs/"},
        {"type": "LifecycleTagPredicate", "tag": {"key": "team", "value": "shop"}},
    ]
    s3.delete_bucket(Bucket=bucket)


def test_the_schemas_are_those_of_the_recorded_types():
    assert config_schemas.PUBLISHED.keys() == config_schemas.recorded_types(), "run scripts/config-schemas"
    assert {f"AWS::{kind}" for types in DIFFERENCES.values() for kind in types} <= config_schemas.PUBLISHED.keys()
    assert sum(len(config_schemas.listed(kind)) for kind in config_schemas.PUBLISHED) <= DIFFERENCES_MAX


def test_the_comparison_finds_each_kind_of_difference():
    configuration = {"KmsKeyId": "key", "size": "8", "createTime": 1, "state": "available", "colour": "red", "iops": 3}
    item = {"configuration": configuration, "supplementaryConfiguration": {"Extra": {"a": 1}}}
    found = config_schemas.differences("AWS::EC2::Volume", [item])
    assert found == {".KmsKeyId misspells .kmsKeyId", "!.size", "!.createTime", "+.colour", "+Extra"}


@pytest.mark.long
def test_an_instance_that_a_policy_launches_joins_the_groups_item(account):
    a = account
    scale = {"AutoScalingGroupName": "web", "PolicyName": "grow"}
    arn = a.autoscaling.put_scaling_policy(**scale, AdjustmentType="ExactCapacity", ScalingAdjustment=1)["PolicyARN"]
    a.wait_for_relationships("AutoScaling::ScalingPolicy", arn, ("Is associated with AutoScalingGroup", a.group))
    a.autoscaling.execute_policy(**scale)
    [instance] = until(lambda: a.autoscaling.describe_auto_scaling_instances()["AutoScalingInstances"], len, TIMEOUT_S)
    a.wait_for_relationships(GROUP, a.group, ("Contains Instance", instance["InstanceId"]))
    # The group replaces it without a call to Auto Scaling.
    a.ec2.terminate_instances(InstanceIds=[instance["InstanceId"]])

    def recorded():
        return {one["instanceId"] for one in json.loads(a.item(GROUP, a.group)["configuration"])["instances"]}

    until(recorded, lambda ids: ids - {instance["InstanceId"]}, FIRST_BOOT_TIMEOUT_S)
    a.autoscaling.set_desired_capacity(AutoScalingGroupName="web", DesiredCapacity=0)


@pytest.mark.long
def test_an_environment_is_recorded_without_its_variables(account):
    a, beanstalk = account, account.elasticbeanstalk
    trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"Service": "ec2.amazonaws.com"}})
    a.iam.create_role(RoleName="web", AssumeRolePolicyDocument=trust)
    a.iam.attach_role_policy(RoleName="web", PolicyArn="arn:aws:iam::aws:policy/AWSElasticBeanstalkWebTier")
    a.iam.create_instance_profile(InstanceProfileName="web")
    a.iam.add_role_to_instance_profile(InstanceProfileName="web", RoleName="web")
    created = beanstalk.create_application_version(ApplicationName="site", VersionLabel="one", AutoCreateApplication=True)
    version = created["ApplicationVersion"]["ApplicationVersionArn"]
    options = [
        ("aws:autoscaling:launchconfiguration", "IamInstanceProfile", "web"),
        ("aws:elasticbeanstalk:application:environment", "PASSWORD", "vermilion"),
        ("aws:elasticbeanstalk:environment", "EnvironmentType", "SingleInstance"),
    ]
    environment = beanstalk.create_environment(
        ApplicationName="site",
        EnvironmentName="live",
        VersionLabel="one",
        SolutionStackName=PLATFORM,
        OptionSettings=[dict(zip(("Namespace", "OptionName", "Value"), option, strict=True)) for option in options],
    )["EnvironmentId"]
    expected = {
        "BEANSTALK_ENHANCED_HEALTH_REPORTING_ENABLED": {environment: GOOD},
        "ELASTIC_BEANSTALK_MANAGED_UPDATES_ENABLED": {environment: BAD},
    }
    for rule in expected:
        a.put_rule(rule)
    a.wait_for_results(expected)
    kind = "ElasticBeanstalk::Environment"
    a.wait_for_relationships(kind, environment, ("Is associated with ApplicationVersion", version))
    a.wait_for_relationships("ElasticBeanstalk::ApplicationVersion", version, ("Is associated with Environment", environment))
    assert "vermilion" not in str(a.history(kind, environment))
    assert config_schemas.problems(a.config, {f"AWS::{kind}"}) == []
