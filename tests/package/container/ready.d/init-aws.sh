#!/bin/bash
# The idioms of hooks that were written for LocalStack. A second run would fail, because the table exists.
set -euo pipefail
until curl -s http://localhost:4566/_localstack/health | grep -q '"s3": "available"'; do sleep 1; done
export AWS_ACCESS_KEY_ID=test AWS_SECRET_ACCESS_KEY=test

awslocal s3 mb s3://uploads
aws --endpoint-url=http://localhost:4566 dynamodb create-table --table-name users --billing-mode PAY_PER_REQUEST \
  --attribute-definitions AttributeName=id,AttributeType=S --key-schema AttributeName=id,KeyType=HASH |
  jq -r .TableDescription.TableArn
awslocal cloudformation create-stack --stack-name events --template-body file:///etc/localstack/init/ready.d/topic.yaml
echo "Initialized the resources"
