schemaVersion: "0.3"
description: Enables automatic rotation of a KMS key.
assumeRole: "{{ AutomationAssumeRole }}"
parameters:
  KeyId:
    type: String
    description: The id of the key.
  AutomationAssumeRole:
    type: String
    description: The ARN of the role that the steps use.
mainSteps:
  - name: EnableKeyRotation
    action: aws:executeAwsApi
    inputs:
      Service: kms
      Api: EnableKeyRotation
      KeyId: "{{ KeyId }}"
  - name: VerifyRotation
    action: aws:waitForAwsResourceProperty
    timeoutSeconds: 600
    inputs:
      Service: kms
      Api: GetKeyRotationStatus
      KeyId: "{{ KeyId }}"
      PropertySelector: $.KeyRotationEnabled
      DesiredValues: ["true"]
