schemaVersion: "0.3"
description: Makes a database's snapshots get its tags.
assumeRole: "{{ AutomationAssumeRole }}"
parameters:
  DbiResourceId:
    type: String
    description: The resource id of the instance, which begins with db-.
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
  - name: ModifyInstance
    action: aws:executeAwsApi
    inputs:
      Service: rds
      Api: ModifyDBInstance
      DBInstanceIdentifier: "{{ FindInstance.Identifier }}"
      CopyTagsToSnapshot: true
      ApplyImmediately: "{{ ApplyImmediately }}"
  - name: VerifyChange
    action: aws:waitForAwsResourceProperty
    timeoutSeconds: 3600
    inputs:
      Service: rds
      Api: DescribeDBInstances
      DBInstanceIdentifier: "{{ FindInstance.Identifier }}"
      PropertySelector: $.DBInstances[0].CopyTagsToSnapshot
      DesiredValues: ["true"]
