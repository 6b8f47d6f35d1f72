"""Bodies that clients compress, and large answers for those that take them compressed."""

import gzip
import json
import urllib.error
import urllib.request
import zlib

import pytest
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest

pytestmark = pytest.mark.uses("dynamodb")


def call(session, dynamodb, operation, body, headers):
    """Sends these very bytes, signed, and returns status, headers and body."""
    url = dynamodb.meta.endpoint_url + "/"
    headers = {
        "X-Amz-Target": f"DynamoDB_20120810.{operation}", "Content-Type": "application/x-amz-json-1.0", **headers}
    request = AWSRequest("POST", url, data=body, headers=headers)
    SigV4Auth(session.get_credentials(), "dynamodb", session.region_name).add_auth(request)
    sent = urllib.request.Request(url, data=body, headers=dict(request.headers), method="POST")
    try:
        with urllib.request.urlopen(sent) as answer:
            return answer.status, answer.headers, answer.read()
    except urllib.error.HTTPError as error:
        return error.code, error.headers, error.read()


@pytest.mark.parametrize("encoding, compress", [("gzip", gzip.compress), ("deflate", zlib.compress)])
def test_a_compressed_request_does_what_it_says(session, dynamodb, hash_table, encoding, compress):
    item = {"pk": {"S": encoding}, "text": {"S": "x" * 20_000}}
    put = compress(json.dumps({"TableName": hash_table, "Item": item}).encode())
    status, _, _ = call(session, dynamodb, "PutItem", put, {"Content-Encoding": encoding})
    assert status == 200
    read = {"TableName": hash_table, "Key": {"pk": {"S": encoding}}, "ConsistentRead": True}
    assert dynamodb.get_item(**read)["Item"] == item
    status, headers, answer = call(
        session, dynamodb, "GetItem", json.dumps(read).encode(), {"Accept-Encoding": "gzip"})
    assert (status, headers["Content-Encoding"]) == (200, "gzip")
    assert int(headers["x-amz-crc32"]) == zlib.crc32(answer)
    assert json.loads(gzip.decompress(answer))["Item"] == item


def test_a_body_that_cannot_be_unpacked_is_refused(session, dynamodb):
    status, _, answer = call(session, dynamodb, "ListTables", b"{}", {"Content-Encoding": "gzip"})
    assert status == 400 and "SerializationException" in json.loads(answer)["__type"]
    bomb = gzip.compress(b" " * (64 << 20))
    status, _, _ = call(session, dynamodb, "ListTables", bomb, {"Content-Encoding": "gzip"})
    assert status == 413
