"""A Python hook as LocalStack's users write it."""

import boto3

s3 = boto3.client("s3", endpoint_url="http://localhost:4566", aws_access_key_id="test", aws_secret_access_key="test")
s3.put_object(Bucket="uploads", Key="greeting.txt", Body=b"hello")
