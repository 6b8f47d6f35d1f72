# A compose file in LocalStack's usual style. Only the image and the two key variables are Breakwater's.
version: "3.8"

services:
  localstack:
    image: "${IMAGE}"
    ports:
      - "127.0.0.1:${PORT}:4566"
    environment:
      - AWS_ACCESS_KEY_ID=test
      - AWS_SECRET_ACCESS_KEY=test
      - DEFAULT_REGION=eu-west-1
      - DEBUG=1
      - SERVICES=s3,dynamodb,sns,cloudformation
    volumes:
      - ./ready.d:/etc/localstack/init/ready.d:ro
      - state:/var/lib/localstack
    healthcheck:
      test: >-
        curl -sf localhost:4566/_localstack/init/ready | grep -q '"completed": true,'
      interval: 1s
      timeout: 5s
      retries: 5

  app:
    image: "${IMAGE}"
    entrypoint: [python3, -c]
    command: ["import boto3; print(boto3.client('s3').get_object(Bucket='uploads', Key='greeting.txt')['Body'].read())"]
    environment:
      - AWS_ACCESS_KEY_ID=test
      - AWS_SECRET_ACCESS_KEY=test
      - AWS_DEFAULT_REGION=eu-west-1
      - AWS_ENDPOINT_URL=http://localstack:4566
    depends_on:
      localstack:
        condition: service_healthy

volumes:
  state:
