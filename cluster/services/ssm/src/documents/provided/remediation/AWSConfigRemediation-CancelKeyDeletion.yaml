schemaVersion: "0.3"
description: Cancels the deletion of a KMS key. The key is then disabled.
assumeRole: "{{ AutomationAssumeRole }}"
parameters:
  KeyId:
    type: String
    description: The id of the key.
  AutomationAssumeRole:
    type: String
    description: The ARN of the role that the steps use.
mainSteps:
  - name: CancelKeyDeletion
    action: aws:executeAwsApi
    inputs:
      Service: kms
      Api: CancelKeyDeletion
      KeyId: "{{ KeyId }}"
  - name: VerifyState
    action: aws:waitForAwsResourceProperty
    timeoutSeconds: 600
    inputs:
      Service: kms
      Api: DescribeKey
      KeyId: "{{ KeyId }}"
      PropertySelector: $.KeyMetadata.KeyState
      DesiredValues: [Disabled, Enabled]
