schemaVersion: "0.3"
description: Enables or suspends versioning of a bucket.
assumeRole: "{{ AutomationAssumeRole }}"
parameters:
  BucketName:
    type: String
    description: The name of the bucket.
  VersioningState:
    type: String
    description: The new state of versioning.
    default: Enabled
    allowedValues: [Enabled, Suspended]
  AutomationAssumeRole:
    type: String
    description: The ARN of the role that the steps use. Without one, they have the caller's permissions.
    default: ""
mainSteps:
  - name: PutBucketVersioning
    action: aws:executeAwsApi
    inputs:
      Service: s3
      Api: PutBucketVersioning
      Bucket: "{{ BucketName }}"
      VersioningConfiguration: {Status: "{{ VersioningState }}"}
