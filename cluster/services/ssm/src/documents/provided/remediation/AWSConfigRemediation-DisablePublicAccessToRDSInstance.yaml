schemaVersion: "0.3"
description: Disables public access to a database.
assumeRole: "{{ AutomationAssumeRole }}"
parameters:
  DbInstanceResourceId:
    type: String
    description: The resource id of the instance, which begins with db-.
  AutomationAssumeRole:
    type: String
    description: The ARN of the role that the steps use.
mainSteps:
  - name: FindInstance
    action: aws:executeAwsApi
    inputs:
      Service: rds
      Api: DescribeDBInstances
      Filters: [{Name: dbi-resource-id, Values: ["{{ DbInstanceResourceId }}"]}]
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
      PubliclyAccessible: false
      ApplyImmediately: true
  - name: VerifyChange
    action: aws:waitForAwsResourceProperty
    timeoutSeconds: 3600
    inputs:
      Service: rds
      Api: DescribeDBInstances
      DBInstanceIdentifier: "{{ FindInstance.Identifier }}"
      PropertySelector: $.DBInstances[0].PubliclyAccessible
      DesiredValues: ["false"]
