"""Public buckets, and requests as browsers send them."""

from typing import Any
from urllib.parse import urlsplit

import requests
from buckets import statement
from identities import policy


def make_public(s3: Any, bucket: str, *statements: dict) -> None:
    """By default everyone may read every object."""
    s3.delete_public_access_block(Bucket=bucket)
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(*(statements or [statement("Allow", bucket)])))


def allow_origin(s3: Any, bucket: str, origin: str, *methods: str, **more: Any) -> None:
    rule = {"AllowedOrigins": [origin], "AllowedMethods": list(methods), **more}
    s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": [rule]})


def send(s3: Any, method: str, path: str, subdomain: str = "", headers: dict[str, str] | None = None,
         **more: Any) -> requests.Response:
    """Sends an unsigned request. The subdomain of localhost is only named in a header, because not every system resolves it."""
    endpoint = s3.meta.endpoint_url
    host = {"Host": f"{subdomain}.localhost:{urlsplit(endpoint).port}"} if subdomain else {}
    return requests.request(method, endpoint + path, headers=host | (headers or {}), allow_redirects=False, timeout=60, **more)


def code_of(response: requests.Response) -> tuple[int, str]:
    """Returns the status, and the error's code if there is one."""
    return response.status_code, response.text.partition("<Code>")[2].partition("<")[0]
