from derived.account import Account
from derived.fixtures import TAGS, Fixtures, Members, Resource

NAME = "tagged"
ACTIONS = [{"Type": "fixed-response", "FixedResponseConfig": {"StatusCode": "200"}}]
CERTIFICATES = [{"CertificateArn": "arn:aws:iam::111122223333:server-certificate/absent"}]
CONDITIONS = [{"Field": "path-pattern", "Values": ["/tagged"]}]


def _resource(kind: str, member: str, arn: str, **names: object) -> Resource:
    tagging: dict[str, Members] = {operation: {"ResourceArns": [arn]} for operation in ("AddTags", "RemoveTags")}
    return Resource(kind, arn, {member: arn, **names}, tagging)


def create(account: Account) -> Fixtures:
    elb = account.client("elbv2")
    # EC2's fixtures add a second VPC to the account.
    subnets = account.client("ec2").describe_subnets(Filters=[{"Name": "default-for-az", "Values": ["true"]}])["Subnets"]
    subnet_ids = [subnet["SubnetId"] for subnet in subnets[:2]]
    balancer = elb.create_load_balancer(Name=NAME, Subnets=subnet_ids, Tags=TAGS)["LoadBalancers"][0]
    balancer_arn, http = balancer["LoadBalancerArn"], {"Protocol": "HTTP", "Port": 80, "Tags": TAGS}
    group = elb.create_target_group(Name=NAME, VpcId=balancer["VpcId"], **http)["TargetGroups"][0]["TargetGroupArn"]
    listener = elb.create_listener(LoadBalancerArn=balancer_arn, DefaultActions=ACTIONS, **http)["Listeners"][0]["ListenerArn"]
    rules = elb.create_rule(ListenerArn=listener, Priority=1, Conditions=CONDITIONS, Actions=ACTIONS, Tags=TAGS)["Rules"]
    rule = rules[0]["RuleArn"]
    return Fixtures(
        [
            _resource("loadbalancer", "LoadBalancerArn", balancer_arn),
            _resource("listener", "ListenerArn", listener),
            _resource("listener-rule", "RuleArn", rule, RulePriorities=[{"RuleArn": rule, "Priority": 1}]),
            _resource("targetgroup", "TargetGroupArn", group),
        ],
        values={"Certificates": CERTIFICATES, "Conditions": CONDITIONS},
        key_members={
            "elasticloadbalancing:ListenerProtocol": {"Protocol": "HTTP"},
            "elasticloadbalancing:SecurityGroup": {"SecurityGroups": balancer["SecurityGroups"]},
            "elasticloadbalancing:SecurityPolicy": {"SslPolicy": "ELBSecurityPolicy-2016-08"},
            "elasticloadbalancing:Subnet": {"Subnets": subnet_ids},
        },
    )
