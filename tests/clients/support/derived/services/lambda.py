from lambda_lab import ARCHITECTURE, TRUST, skip_if_unsupported, zip_of

from derived.account import Account
from derived.fixtures import TAG_KEY, TAG_VALUE, Fixtures, Resource


def create(account: Account) -> Fixtures:
    client = account.client("lambda")
    role = account.client("iam").create_role(RoleName="function", AssumeRolePolicyDocument=TRUST)["Role"]["Arn"]
    with skip_if_unsupported():
        arn = client.create_function(
            FunctionName="tagged",
            Runtime="provided.al2023",
            Handler="bootstrap",
            Role=role,
            Architectures=[ARCHITECTURE],
            Code={"ZipFile": zip_of({"bootstrap": ""})},
            Tags={TAG_KEY: TAG_VALUE},
        )["FunctionArn"]
    client.publish_layer_version(LayerName="a", Content={"ZipFile": zip_of({"a": ""})})
    permission = {"StatementId": "url", "Action": "lambda:InvokeFunctionUrl", "Principal": account.id}
    client.add_permission(FunctionName=arn, FunctionUrlAuthType="AWS_IAM", **permission)
    client.create_function_url_config(FunctionName=arn, AuthType="AWS_IAM")
    ec2 = account.client("ec2")
    vpc = ec2.create_vpc(CidrBlock="10.9.0.0/16")["Vpc"]["VpcId"]
    subnet = ec2.create_subnet(VpcId=vpc, CidrBlock="10.9.0.0/24")["Subnet"]["SubnetId"]
    network = {"VpcConfig": {"SubnetIds": [subnet], "SecurityGroupIds": ["sg-0123456789abcdef0"]}}
    account.client("iam").attach_role_policy(
        RoleName="function", PolicyArn="arn:aws:iam::aws:policy/AmazonSQSFullAccess"
    )
    account.client("sqs").create_queue(QueueName="event-source")
    mapping = client.create_event_source_mapping(
        FunctionName=arn, EventSourceArn=account.arn("sqs", "event-source"), Enabled=False, Tags={TAG_KEY: TAG_VALUE}
    )
    mapping_arn = mapping["EventSourceMappingArn"]
    tagging = {operation: {"Resource": mapping_arn} for operation in ("ListTags", "TagResource", "UntagResource")}
    return Fixtures(
        [
            Resource("function", arn, {"FunctionName": "tagged", "Resource": arn}),
            Resource("event-source-mapping", mapping_arn, {"UUID": mapping["UUID"]}, names_in=tagging),
        ],
        values={"Role": role, "FunctionVersion": "1", **permission},
        key_members={
            "lambda:FunctionArn": {"Resource": mapping_arn},
            "lambda:Layer": {"Layers": [account.arn("lambda", "layer:a:1")]},
            **dict.fromkeys(("lambda:SecurityGroupIds", "lambda:SubnetIds", "lambda:VpcIds"), network),
        },
    )
