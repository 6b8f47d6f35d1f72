schemaVersion: "0.3"
description: Encrypts a table with a KMS key.
assumeRole: "{{ AutomationAssumeRole }}"
parameters:
  TableName:
    type: String
    description: The name of the table.
  KMSKeyId:
    type: String
    description: The ARN of the key.
  AutomationAssumeRole:
    type: String
    description: The ARN of the role that the steps use.
mainSteps:
  - name: SetKey
    action: aws:executeAwsApi
    inputs:
      Service: dynamodb
      Api: UpdateTable
      TableName: "{{ TableName }}"
      SSESpecification: {Enabled: true, SSEType: KMS, KMSMasterKeyId: "{{ KMSKeyId }}"}
  - name: VerifyEncryption
    action: aws:waitForAwsResourceProperty
    timeoutSeconds: 3600
    inputs:
      Service: dynamodb
      Api: DescribeTable
      TableName: "{{ TableName }}"
      PropertySelector: $.Table.SSEDescription.Status
      DesiredValues: [ENABLED]
