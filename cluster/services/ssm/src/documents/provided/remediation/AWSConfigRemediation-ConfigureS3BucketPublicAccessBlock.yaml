schemaVersion: "0.3"
description: Sets a bucket's block of public access.
assumeRole: "{{ AutomationAssumeRole }}"
parameters:
  BucketName:
    type: String
    description: The name of the bucket.
  BlockPublicAcls:
    type: Boolean
    description: Whether to refuse public ACLs.
    default: true
  BlockPublicPolicy:
    type: Boolean
    description: Whether to refuse a public policy.
    default: true
  IgnorePublicAcls:
    type: Boolean
    description: Whether existing public ACLs have no effect.
    default: true
  RestrictPublicBuckets:
    type: Boolean
    description: Whether an existing public policy applies only within the account.
    default: true
  AutomationAssumeRole:
    type: String
    description: The ARN of the role that the steps use.
mainSteps:
  - name: PutPublicAccessBlock
    action: aws:executeAwsApi
    inputs:
      Service: s3
      Api: PutPublicAccessBlock
      Bucket: "{{ BucketName }}"
      PublicAccessBlockConfiguration:
        BlockPublicAcls: "{{ BlockPublicAcls }}"
        BlockPublicPolicy: "{{ BlockPublicPolicy }}"
        IgnorePublicAcls: "{{ IgnorePublicAcls }}"
        RestrictPublicBuckets: "{{ RestrictPublicBuckets }}"
