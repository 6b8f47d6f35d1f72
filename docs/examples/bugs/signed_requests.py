"""A long-running client that signs its own requests with requests-aws4auth, as those of OpenSearch do."""

import os

import boto3
import requests
from requests_aws4auth import AWS4Auth


def flawed(session: boto3.Session) -> AWS4Auth:
    copy = session.get_credentials().get_frozen_credentials()
    return AWS4Auth(copy.access_key, copy.secret_key, session.region_name, "sts", session_token=copy.token)


def correct(session: boto3.Session) -> AWS4Auth:
    return AWS4Auth(refreshable_credentials=session.get_credentials(), region=session.region_name, service="sts")


def call(auth: AWS4Auth) -> requests.Response:
    request = {"Action": "GetCallerIdentity", "Version": "2011-06-15"}
    verify = os.environ.get("AWS_CA_BUNDLE") or True
    return requests.post(os.environ["AWS_ENDPOINT_URL"], data=request, auth=auth, verify=verify, timeout=30)
