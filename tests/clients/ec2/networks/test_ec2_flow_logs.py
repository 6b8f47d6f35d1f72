"""VPC flow logs: their operations, and the records of real traffic in CloudWatch Logs and S3."""

import gzip
import json
import re
import shlex

import pytest
from calls import outcome
from ec2_lab import Lab, poll, tcp_rule
from ec2_networks import Network, attempt, wait_until_reachable
from ec2_volumes import temporary_account
from identities import name, settles
from sessions import new_session

pytestmark = pytest.mark.uses("logs", "s3")

CLIENT, SERVER = "10.20.1.10", "10.20.2.10"
DATAGRAMS = f"""
import socket
client = socket.socket(type=socket.SOCK_DGRAM)
client.bind(("0.0.0.0", 4000))
for port in (9, 9, 9, 10):
    client.sendto(bytes(100), ("{SERVER}", port))
"""


@pytest.fixture(scope="module")
def account():
    with temporary_account() as session:
        yield session


def policy(**statement):
    return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", **statement}]})


def create_role(iam, name):
    condition = {"ArnLike": {"aws:SourceArn": "arn:aws:ec2:*:*:vpc-flow-log/fl-*"}}
    trust = policy(Action="sts:AssumeRole", Principal={"Service": "vpc-flow-logs.amazonaws.com"}, Condition=condition)
    return iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust)["Role"]["Arn"]


def test_flow_logs_are_validated_listed_and_deleted_with_their_resource(account):
    ec2 = account.client("ec2")
    vpc = ec2.create_vpc(CidrBlock="10.0.0.0/16")["Vpc"]["VpcId"]
    tags = [{"Key": "team", "Value": "network"}]
    request = {
        "ResourceType": "VPC",
        "ResourceIds": [vpc],
        "TrafficType": "ALL",
        "LogGroupName": "flows",
        "DeliverLogsPermissionArn": create_role(account.client("iam"), "unused"),
        "TagSpecifications": [{"ResourceType": "vpc-flow-log", "Tags": tags}],
    }
    ids = ec2.create_flow_logs(**request)["FlowLogIds"]
    foreign_group = "arn:aws:logs:us-east-1:999999999999:log-group:flows"
    for change, code in [
        ({}, "FlowLogAlreadyExists"),
        ({"LogDestinationType": "kinesis-data-firehose"}, "UnsupportedOperation"),
        ({"LogDestinationType": "s3"}, "InvalidParameterCombination"),
        ({"DestinationOptions": {"PerHourPartition": True}}, "InvalidParameterCombination"),
        ({"ResourceType": "TransitGateway"}, "UnsupportedOperation"),
        ({"LogFormat": "${traffic-path}"}, "UnsupportedOperation"),
        ({"LogFormat": "srcaddr"}, "InvalidParameterValue"),
        ({"MaxAggregationInterval": 5}, "InvalidParameterValue"),
        ({"LogDestination": foreign_group}, "InvalidParameterCombination"),
        ({"LogDestination": foreign_group, "LogGroupName": ""}, "InvalidParameterValue"),
        ({"DeliverLogsPermissionArn": "arn:aws:iam::999999999999:role/flows"}, "UnauthorizedOperation"),
        ({"ResourceIds": ["vpc-0123"]}, "InvalidVpcID.NotFound"),
        ({"TrafficType": "REJECT"}, "OK"),
    ]:
        assert outcome(ec2.create_flow_logs, **request | change) == code, change
    of_vpc = [{"Name": "resource-id", "Values": [vpc]}]
    [log] = ec2.describe_flow_logs(Filters=[*of_vpc, {"Name": "traffic-type", "Values": ["ALL"]}])["FlowLogs"]
    assert (log["FlowLogId"], log["Tags"], log["MaxAggregationInterval"]) == (ids[0], tags, 600)
    ec2.delete_flow_logs(FlowLogIds=ids)
    assert ec2.describe_flow_logs(FlowLogIds=ids)["FlowLogs"] == []
    assert outcome(ec2.delete_flow_logs, FlowLogIds=ids) == "InvalidFlowLogId.NotFound"
    ec2.delete_vpc(VpcId=vpc)
    assert ec2.describe_flow_logs(Filters=of_vpc)["FlowLogs"] == []


def test_a_bucket_must_admit_the_delivery_unless_the_caller_may_change_its_policy(account):
    ec2, iam, s3 = (account.client(service) for service in ("ec2", "iam", "s3"))
    bucket = name("flows")
    vpc = ec2.describe_vpcs()["Vpcs"][0]["VpcId"]
    request = {"ResourceType": "VPC", "ResourceIds": [vpc], "TrafficType": "ALL", "LogDestinationType": "s3"}
    request["LogDestination"] = f"arn:aws:s3:::{bucket}/network"
    assert outcome(ec2.create_flow_logs, **request) == "InvalidParameter"
    s3.create_bucket(Bucket=bucket)
    assert outcome(ec2.create_flow_logs, **request, DestinationOptions={"FileFormat": "parquet"}) == "UnsupportedOperation"
    own = policy(Action="s3:GetObject", Principal={"Service": "config.amazonaws.com"}, Resource=f"arn:aws:s3:::{bucket}/*")
    s3.put_bucket_policy(Bucket=bucket, Policy=own)

    def statements():
        return [one.get("Sid") for one in json.loads(s3.get_bucket_policy(Bucket=bucket)["Policy"])["Statement"]]

    iam.create_user(UserName="networker")
    permissions = policy(Action=["ec2:*", "logs:CreateLogDelivery"], Resource="*")
    iam.put_user_policy(UserName="networker", PolicyName="network", PolicyDocument=permissions)
    key = iam.create_access_key(UserName="networker")["AccessKey"]
    networker = new_session(key["AccessKeyId"], key["SecretAccessKey"]).client("ec2", endpoint_url=ec2.meta.endpoint_url)
    settles(networker.describe_vpcs, "OK")
    assert outcome(networker.create_flow_logs, **request) == "InvalidParameter"
    assert statements() == [None]
    ids = ec2.create_flow_logs(**request)["FlowLogIds"]
    ids += networker.create_flow_logs(**request | {"TrafficType": "REJECT"})["FlowLogIds"]
    assert statements() == [None, "AWSLogDeliveryWrite", "AWSLogDeliveryAclCheck"]
    [log] = ec2.describe_flow_logs(FlowLogIds=ids[:1])["FlowLogs"]
    assert log["DestinationOptions"] == {"FileFormat": "plain-text", "HiveCompatiblePartitions": False, "PerHourPartition": False}
    assert (log["LogDestinationType"], log["LogDestination"]) == ("s3", request["LogDestination"])
    assert not {"LogGroupName", "DeliverLogsPermissionArn"} & set(log)
    ec2.delete_flow_logs(FlowLogIds=ids)


def test_accepted_and_rejected_traffic_is_delivered_as_the_role(account):
    ec2, iam, logs = (account.client(service) for service in ("ec2", "iam", "logs"))
    role = create_role(iam, "flows")

    def allow(group):
        document = policy(Action="logs:*", Resource=f"arn:aws:logs:*:*:log-group:{group}:*")
        iam.put_role_policy(RoleName="flows", PolicyName=group, PolicyDocument=document)

    def create(kind, resource, traffic, group, **members):
        members |= {"TrafficType": traffic, "LogGroupName": group, "DeliverLogsPermissionArn": role}
        return ec2.create_flow_logs(ResourceType=kind, ResourceIds=[resource], **members)["FlowLogIds"]

    def records(group, stream):
        try:
            return [event["message"] for event in logs.get_log_events(logGroupName=group, logStreamName=stream)["events"]]
        except logs.exceptions.ResourceNotFoundException:
            return []

    def datagrams(interface, port, action):
        """The packets and bytes, which two reports may share."""
        start = f"2 {role.split(':')[4]} {interface} {CLIENT} {SERVER} 4000 {port} 17 "
        lines = records("vpc", f"{interface}-all")
        rows = [line.split() for line in lines if line.startswith(start) and line.endswith(f" {action} OK")]
        return [sum(int(row[column]) for row in rows) for column in (8, 9)]

    def status(ids):
        [log] = ec2.describe_flow_logs(FlowLogIds=ids)["FlowLogs"]
        return log["DeliverLogsStatus"], log.get("DeliverLogsErrorMessage")

    s3, bucket = account.client("s3"), name("flows")
    s3.create_bucket(Bucket=bucket)

    def files():
        keys = [one["Key"] for one in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]
        return {key: gzip.decompress(s3.get_object(Bucket=bucket, Key=key)["Body"].read()).decode() for key in keys}

    allow("vpc")
    allow("subnet")
    with Lab(ec2) as lab:
        vpc = Network(lab)
        subnets, group = [vpc.create_subnet(1, "a"), vpc.create_subnet(2, "b")], vpc.create_group()
        vpc.allow(group, tcp_rule(7000))
        everything = {"IpProtocol": "-1", "IpRanges": [{"CidrIp": "0.0.0.0/0"}]}
        for one in (group, vpc.ssh_group):
            ec2.revoke_security_group_egress(GroupId=one, IpPermissions=[everything])
        outbound = [tcp_rule(7000), tcp_rule(7001), tcp_rule(9) | {"IpProtocol": "udp"}]
        ec2.authorize_security_group_egress(GroupId=group, IpPermissions=outbound)
        create("VPC", vpc.id, "ALL", "vpc")
        custom = "${version} ${instance-id} ${flow-direction} ${pkt-srcaddr} ${dstport} ${tcp-flags} ${action}"
        create("Subnet", subnets[1], "REJECT", "subnet", LogFormat=custom)
        to_bucket = {"LogDestinationType": "s3", "LogDestination": f"arn:aws:s3:::{bucket}/net/", "LogFormat": custom}
        archived = ec2.create_flow_logs(ResourceType="VPC", ResourceIds=[vpc.id], TrafficType="ALL", **to_bucket)["FlowLogIds"]
        client, server = vpc.run_server(subnets[0], group, CLIENT), vpc.run_server(subnets[1], group, SERVER)
        sender, receiver = (one.describe()["NetworkInterfaces"][0]["NetworkInterfaceId"] for one in (client, server))
        late = create("NetworkInterface", sender, "ACCEPT", "interface", LogFormat="${srcaddr} ${srcport} ${action}")

        wait_until_reachable(client, SERVER, 7000)
        client.run(shlex.join(["python3", "-c", DATAGRAMS]))
        assert attempt(client, SERVER, 7001) == "failed: TimeoutError"
        poll("the failed delivery", lambda: status(late) == ("FAILED", "Access error"))
        allow("interface")
        wait_until_reachable(client, SERVER, 7000)
        poll("the server's response", lambda: f"{SERVER} 7000 ACCEPT" in records("interface", f"{sender}-accept"))
        poll("the status to recover", lambda: status(late) == ("SUCCESS", None))

        poll("the datagrams that left", lambda: datagrams(sender, 9, "ACCEPT") == [3, 384])
        poll("the datagram that couldn't leave", lambda: datagrams(sender, 10, "REJECT") == [1, 128])
        poll("the datagrams that couldn't enter", lambda: datagrams(receiver, 9, "REJECT") == [3, 384])
        assert datagrams(sender, 10, "ACCEPT") == datagrams(receiver, 9, "ACCEPT") == [0, 0]
        rejected = f"5 {server.id} ingress {CLIENT} 7001 2 REJECT"
        poll("the rejected connection", lambda: rejected in records("subnet", f"{receiver}-reject"))
        assert all(line.endswith("REJECT") for line in records("subnet", f"{receiver}-reject"))
        assert records("subnet", f"{sender}-reject") == []

        poll("the rejected connection in S3", lambda: any(rejected in text.splitlines() for text in files().values()))
        owner = role.split(":")[4]
        folder = rf"net/AWSLogs/{owner}/vpcflowlogs/us-east-1/(\d{{4}})/(\d\d)/(\d\d)"
        for key, text in files().items():
            assert re.fullmatch(rf"{folder}/{owner}_vpcflowlogs_us-east-1_{archived[0]}_\1\2\3T\d{{4}}Z_\w{{8}}\.log\.gz", key)
            assert text.startswith("version instance-id flow-direction pkt-srcaddr dstport tcp-flags action\n")
        s3.delete_bucket_policy(Bucket=bucket)
        wait_until_reachable(client, SERVER, 7000)
        poll("the refused delivery", lambda: status(archived) == ("FAILED", "Access error"))
