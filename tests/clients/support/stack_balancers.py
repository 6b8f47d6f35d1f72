"""A network and a classic load balancer, and a listener with a further certificate, each with properties that equal defaults."""

from cryptography.hazmat.primitives.asymmetric import ec
from identity_provider import certificate, pem, private_pem
from stack_networks import VPC, attribute, ref
from stack_templates import Json, resource

_KEY = ec.generate_private_key(ec.SECP256R1())
CERTIFICATES = [{"CertificateArn": attribute("BalancerCertificate", "Arn")}]

BALANCER_RESOURCES: dict[str, tuple[Json, Json]] = {
    "BalancerCertificate": (
        resource(
            "IAM::ServerCertificate",
            CertificateBody=pem(certificate("balancer", _KEY)).decode(),
            PrivateKey=private_pem(_KEY).decode(),
        ),
        {},
    ),
    "NetworkBalancer": (
        resource("ElasticLoadBalancingV2::LoadBalancer", Type="network", Scheme="internal", Subnets=[ref("Subnet")]),
        {"IpAddressType": "ipv4"},
    ),
    "TcpTargets": (
        resource("ElasticLoadBalancingV2::TargetGroup", Port=80, Protocol="TCP", **VPC),
        {"HealthCheckProtocol": "TCP", "HealthCheckTimeoutSeconds": 10},
    ),
    "TlsListener": (
        resource(
            "ElasticLoadBalancingV2::Listener",
            LoadBalancerArn=ref("NetworkBalancer"),
            Port=443,
            Protocol="TLS",
            Certificates=CERTIFICATES,
            DefaultActions=[{"Type": "forward", "TargetGroupArn": ref("TcpTargets")}],
        ),
        {},
    ),
    "ListenerCertificate": (
        resource("ElasticLoadBalancingV2::ListenerCertificate", ListenerArn=ref("TlsListener"), Certificates=CERTIFICATES),
        {},
    ),
    "ClassicBalancer": (
        resource(
            "ElasticLoadBalancing::LoadBalancer",
            Scheme="internal",
            Subnets=[ref("Subnet")],
            Listeners=[{"Protocol": "HTTP", "LoadBalancerPort": 80, "InstancePort": 80, "PolicyNames": ["sticky"]}],
            LBCookieStickinessPolicy=[{"PolicyName": "sticky", "CookieExpirationPeriod": 60}],
            HealthCheck={"Target": "HTTP:80/", "Interval": 30, "Timeout": 5, "HealthyThreshold": 3, "UnhealthyThreshold": 5},
            ConnectionDrainingPolicy={"Enabled": True, "Timeout": 10},
        ),
        {"CrossZone": False, "Instances": []},
    ),
}

BALANCER_DESCRIPTION_CALLS: dict[str, str] = {}
