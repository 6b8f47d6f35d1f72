"""A function that reports what it can connect to."""

from identities import allow
from lambda_lab import Function, Functions

API_ADDRESS = "169.254.169.251"
MANAGE_INTERFACES = allow(["ec2:CreateNetworkInterface", "ec2:DescribeNetworkInterfaces", "ec2:DeleteNetworkInterface"], "*")
# Its event is an expression.
PROBE = f"""
import os, socket, urllib.error, urllib.parse, urllib.request

def attempt(address, port, request=b""):
    try:
        with socket.create_connection((address, port), 1) as connection:
            connection.settimeout(20)
            connection.sendall(request)
            return connection.recv(100).decode() or None
    except OSError:
        return None

def listen():
    global listener
    listener = socket.create_server(("0.0.0.0", 7000))
    with socket.create_connection(("{API_ADDRESS}", 80)) as connection:
        return connection.getsockname()[0]

def connects(address):
    with socket.socket() as connection:
        connection.settimeout(1)
        return connection.connect_ex((address, 7000)) == 0

def in_region(url):
    assert socket.gethostbyname(urllib.parse.urlsplit(url).hostname) == "{API_ADDRESS}", url

def status(url):
    in_region(url)
    try:
        return urllib.request.urlopen(url).status
    except urllib.error.HTTPError as error:
        return error.code

def client(service):
    import boto3, botocore.config
    made = boto3.client(service, config=botocore.config.Config(ignore_configured_endpoint_urls=True))
    assert made.meta.endpoint_url.endswith(".amazonaws.com")
    made.meta.events.register("before-send", lambda request, **_: in_region(request.url))
    return made

def handler(event, context):
    return eval(event)
"""


def in_vpc(functions: Functions, subnets: list[str], group: str) -> Function:
    return functions.create(PROBE, [MANAGE_INTERFACES], VpcConfig={"SubnetIds": subnets, "SecurityGroupIds": [group]})
