schemaVersion: "0.3"
description: Enables point-in-time recovery of a table.
assumeRole: "{{ AutomationAssumeRole }}"
parameters:
  TableName:
    type: String
    description: The name of the table.
  AutomationAssumeRole:
    type: String
    description: The ARN of the role that the steps use.
mainSteps:
  - name: EnableRecovery
    action: aws:executeAwsApi
    inputs:
      Service: dynamodb
      Api: UpdateContinuousBackups
      TableName: "{{ TableName }}"
      PointInTimeRecoverySpecification: {PointInTimeRecoveryEnabled: true}
  - name: VerifyRecovery
    action: aws:waitForAwsResourceProperty
    timeoutSeconds: 600
    inputs:
      Service: dynamodb
      Api: DescribeContinuousBackups
      TableName: "{{ TableName }}"
      PropertySelector: $.ContinuousBackupsDescription.PointInTimeRecoveryDescription.PointInTimeRecoveryStatus
      DesiredValues: [ENABLED]
