schemaVersion: "0.3"
description: Enables automated backups of a database.
assumeRole: "{{ AutomationAssumeRole }}"
parameters:
  DbiResourceId:
    type: String
    description: The resource id of the instance, which begins with db-.
  BackupRetentionPeriod:
    type: Integer
    description: The number of days for which backups are retained, from 1 to 35.
    allowedPattern: "^([1-9]|[12][0-9]|3[0-5])$"
  PreferredBackupWindow:
    type: String
    description: The daily time of backups in UTC, as 03:00-03:30.
    default: ""
  ApplyImmediately:
    type: Boolean
    description: Passed on to ModifyDBInstance.
    default: false
  AutomationAssumeRole:
    type: String
    description: The ARN of the role that the steps use.
mainSteps:
  - name: FindInstance
    action: aws:executeAwsApi
    inputs:
      Service: rds
      Api: DescribeDBInstances
      Filters: [{Name: dbi-resource-id, Values: ["{{ DbiResourceId }}"]}]
    outputs:
      - {Name: Identifier, Selector: "$.DBInstances[0].DBInstanceIdentifier", Type: String}
  - name: WaitUntilAvailable
    action: aws:waitForAwsResourceProperty
    timeoutSeconds: 600
    inputs:
      Service: rds
      Api: DescribeDBInstances
      DBInstanceIdentifier: "{{ FindInstance.Identifier }}"
      PropertySelector: $.DBInstances[0].DBInstanceStatus
      DesiredValues: [available]
  - name: ChooseWindow
    action: aws:branch
    inputs:
      Choices: [{NextStep: ModifyInstance, Variable: "{{ PreferredBackupWindow }}", StringEquals: ""}]
      Default: ModifyInstanceAndWindow
  - name: ModifyInstanceAndWindow
    action: aws:executeAwsApi
    nextStep: VerifyChange
    inputs:
      Service: rds
      Api: ModifyDBInstance
      DBInstanceIdentifier: "{{ FindInstance.Identifier }}"
      BackupRetentionPeriod: "{{ BackupRetentionPeriod }}"
      ApplyImmediately: "{{ ApplyImmediately }}"
      PreferredBackupWindow: "{{ PreferredBackupWindow }}"
  - name: ModifyInstance
    action: aws:executeAwsApi
    inputs:
      Service: rds
      Api: ModifyDBInstance
      DBInstanceIdentifier: "{{ FindInstance.Identifier }}"
      BackupRetentionPeriod: "{{ BackupRetentionPeriod }}"
      ApplyImmediately: "{{ ApplyImmediately }}"
  - name: VerifyChange
    action: aws:waitForAwsResourceProperty
    timeoutSeconds: 3600
    inputs:
      Service: rds
      Api: DescribeDBInstances
      DBInstanceIdentifier: "{{ FindInstance.Identifier }}"
      PropertySelector: $.DBInstances[0].BackupRetentionPeriod
      DesiredValues: ["{{ BackupRetentionPeriod }}"]
