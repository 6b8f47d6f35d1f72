schemaVersion: "0.3"
description: Sets the default encryption of a bucket, with a bucket key.
assumeRole: "{{ AutomationAssumeRole }}"
parameters:
  BucketName:
    type: String
    description: The name of the bucket.
  KMSKeyId:
    type: String
    description: The id, ARN or alias of a KMS key. Without one, the encryption is AES256.
    default: ""
  AutomationAssumeRole:
    type: String
    description: The ARN of the role that the steps use. Without one, they have the caller's permissions.
    default: ""
mainSteps:
  - name: ChooseEncryptionType
    action: aws:branch
    inputs:
      Choices: [{NextStep: PutBucketKeysAES256, Variable: "{{ KMSKeyId }}", StringEquals: ""}]
      Default: PutBucketKeysKMS
  - name: PutBucketKeysKMS
    action: aws:executeAwsApi
    nextStep: VerifyBucketKeys
    inputs:
      Service: s3
      Api: PutBucketEncryption
      Bucket: "{{ BucketName }}"
      ServerSideEncryptionConfiguration:
        Rules:
          - ApplyServerSideEncryptionByDefault: {SSEAlgorithm: "aws:kms", KMSMasterKeyID: "{{ KMSKeyId }}"}
            BucketKeyEnabled: true
  - name: PutBucketKeysAES256
    action: aws:executeAwsApi
    inputs:
      Service: s3
      Api: PutBucketEncryption
      Bucket: "{{ BucketName }}"
      ServerSideEncryptionConfiguration:
        Rules: [{ApplyServerSideEncryptionByDefault: {SSEAlgorithm: AES256}, BucketKeyEnabled: true}]
  - name: VerifyBucketKeys
    action: aws:assertAwsResourceProperty
    inputs:
      Service: s3
      Api: GetBucketEncryption
      Bucket: "{{ BucketName }}"
      PropertySelector: $.ServerSideEncryptionConfiguration.Rules[0].BucketKeyEnabled
      DesiredValues: ["true"]
