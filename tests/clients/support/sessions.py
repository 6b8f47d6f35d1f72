"""boto3 sessions that share the parsed service models. A session of its own parses them again, which takes 0.1 s."""

import boto3
import botocore.loaders
import botocore.session

MODELS = botocore.loaders.create_loader()


def new_session(*keys: str | None, region_name: str = "us-east-1", **named: str | None) -> boto3.Session:
    core = botocore.session.Session()
    core.register_component("data_loader", MODELS)
    return boto3.Session(*keys, region_name=region_name, botocore_session=core, **named)
