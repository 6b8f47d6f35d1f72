schemaVersion: "0.3"
description: Sets the default encryption of a bucket.
assumeRole: "{{ AutomationAssumeRole }}"
parameters:
  BucketName:
    type: String
    description: The name of the bucket.
  SSEAlgorithm:
    type: String
    description: The encryption of new objects, as AES256 or aws:kms.
    default: AES256
  AutomationAssumeRole:
    type: String
    description: The ARN of the role that the steps use. Without one, they have the caller's permissions.
    default: ""
mainSteps:
  - name: PutBucketEncryption
    action: aws:executeAwsApi
    inputs:
      Service: s3
      Api: PutBucketEncryption
      Bucket: "{{ BucketName }}"
      ServerSideEncryptionConfiguration:
        Rules: [{ApplyServerSideEncryptionByDefault: {SSEAlgorithm: "{{ SSEAlgorithm }}"}}]
